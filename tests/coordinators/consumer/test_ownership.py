"""Randomized consumer group scenarios: no partition ever has two owners, and each ends up with one."""

from __future__ import annotations

from typing import Any

from hypothesis import given
from hypothesis import strategies as st

from klamm.kproto import errors
from tests.coordinators.consumer.consumer_harness import Consumer, ConsumerHarness

FENCED = (errors.FENCED_MEMBER_EPOCH, errors.UNKNOWN_MEMBER_ID, errors.GROUP_ID_NOT_FOUND)
TOPICS = (["t"], ["u"], ["t", "u"])

steps = st.lists(
    st.one_of(
        st.tuples(st.just("join"), st.integers(0, 4), st.sampled_from(TOPICS)),
        st.tuples(st.sampled_from(("beat", "beat", "beat", "lose", "crash", "leave")), st.integers(0, 4), st.none()),
        st.tuples(st.just("subscribe"), st.integers(0, 4), st.sampled_from(TOPICS)),
        st.tuples(st.sampled_from(("wait", "restart", "grow", "refuse")), st.just(0), st.none()),
    ),
    max_size=40,
)


class Clients:
    """Five clients that may read what they own until they learn that they may not, or until their session ends."""

    def __init__(self, harness: ConsumerHarness) -> None:
        self.harness = harness
        self.clients: dict[int, Consumer] = {}
        self.lives = 0

    def _after(self, number: int, code: int) -> None:
        if code in FENCED:
            # A client gives up everything, and joins again.
            client = self.clients[number]
            client.epoch, client.owned = 0, {}
            client.ask_join()

    def join(self, number: int, topics: list[str]) -> None:
        if number not in self.clients:
            self.lives += 1
            self.clients[number] = self.harness.consumer(f"m{self.lives}", subscribed_topic_names=topics)
            self.clients[number].ask_join()

    def beat(self, number: int, _: None) -> None:
        if number in self.clients:
            self._after(number, self.clients[number].beat())

    def lose(self, number: int, _: None) -> None:
        """The response to a heartbeat does not arrive. The client repeats all that it has to say."""
        if (client := self.clients.get(number)) is not None:
            before = client.epoch, client.owned
            client.beat()
            client.epoch, client.owned = before
            self._after(number, client.beat(**client.fields) if client.epoch else client.ask_join())

    def subscribe(self, number: int, topics: list[str]) -> None:
        if (client := self.clients.get(number)) is not None and client.epoch:
            client.fields["subscribed_topic_names"] = topics
            client.owned = {name: partitions for name, partitions in client.owned.items() if name in topics}
            self._after(number, client.beat(subscribed_topic_names=topics))

    def crash(self, number: int, _: None) -> None:
        self.clients.pop(number, None)

    def leave(self, number: int, _: None) -> None:
        if (client := self.clients.pop(number, None)) is not None:
            client.leave()

    def wait(self, _: int, __: None) -> None:
        """Half a session: clients that do not beat in between may not read any more after two."""
        self.harness.advance(22000)
        for number in list(self.clients):
            self.beat(number, None)

    def restart(self, _: int, __: None) -> None:
        self.harness.restart()

    def grow(self, _: int, __: None) -> None:
        count = len(self.harness.image.topics.by_name["t"].partitions)
        if count < 12:
            self.harness.grow("t", count, count + 1)

    def refuse(self, _: int, __: None) -> None:
        """The log refuses the records of one round of heartbeats."""
        self.harness.partition.refuse = errors.NOT_ENOUGH_REPLICAS
        for client in self.clients.values():
            before = client.epoch, client.owned
            client.beat()
            client.epoch, client.owned = before
        self.harness.partition.refuse = 0

    def owners(self) -> dict[tuple[str, int], list[str]]:
        owners: dict[tuple[str, int], list[str]] = {}
        for client in self.clients.values():
            for name, partitions in client.owned.items():
                for partition in partitions:
                    owners.setdefault((name, partition), []).append(client.id)
        return owners


@given(steps=steps)
async def test_one_owner(steps: list[tuple[str, int, Any]]) -> None:
    harness = ConsumerHarness(t=5, u=3)
    clients = Clients(harness)
    for name, number, topics in steps:
        getattr(clients, name)(number, topics)
        shared = {partition: owners for partition, owners in clients.owners().items() if len(owners) > 1}
        assert not shared, f"after {name} {number}"
    # Crashed members lose their partitions with their sessions.
    for _ in range(4):
        clients.wait(0, None)
    for _ in range(8):
        for number in list(clients.clients):
            clients.beat(number, None)
    read = {name for client in clients.clients.values() for name in client.fields["subscribed_topic_names"]}
    partitions = {(name, p) for name in read for p in harness.image.topics.by_name[name].partitions}
    assert clients.owners().keys() == partitions
    assert harness.described().group_state in ("Stable", "Empty", "")
