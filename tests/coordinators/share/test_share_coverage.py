"""Randomized share group scenarios: every partition ends up assigned to a member."""

from __future__ import annotations

from typing import Any

from hypothesis import given
from hypothesis import strategies as st

from klamm.kproto import errors
from tests.coordinators.share.share_group_harness import ShareConsumer, ShareGroupHarness

TOPICS = (("t",), ("t", "u"), ("u",))
FENCED = (errors.UNKNOWN_MEMBER_ID, errors.FENCED_MEMBER_EPOCH, errors.GROUP_ID_NOT_FOUND)
steps = st.lists(
    st.one_of(
        st.tuples(st.sampled_from(("join", "subscribe")), st.integers(0, 4), st.sampled_from(TOPICS)),
        st.tuples(st.sampled_from(("beat", "lose", "leave", "crash")), st.integers(0, 4), st.none()),
        st.tuples(
            st.sampled_from(("wait", "restart", "grow", "refuse", "hold", "respond", "fail", "delete")),
            st.just(0),
            st.none(),
        ),
    ),
    max_size=40,
)


class Members:
    """Five clients of one group, and what happens around them."""

    def __init__(self, harness: ShareGroupHarness) -> None:
        self.harness = harness
        self.members: dict[int, ShareConsumer] = {}
        self.lives = 0

    def join(self, number: int, topics: tuple[str, ...]) -> None:
        if number not in self.members:
            self.lives += 1
            self.members[number] = self.harness.sharer(f"m{self.lives}", *topics)
            self.members[number].ask_join()

    def beat(self, number: int, _: None = None, **fields: Any) -> None:
        member = self.members.get(number)
        if member is None:
            return
        code = member.beat(**fields) if member.epoch else member.ask_join()
        if code in FENCED:
            member.epoch, member.owned = 0, {}
            member.ask_join()

    def lose(self, number: int, _: None) -> None:
        """The response does not arrive. The client repeats all that it has to say."""
        if (member := self.members.get(number)) is not None and member.epoch:
            before = member.epoch, member.owned
            member.beat()
            member.epoch, member.owned = before
            self.beat(number, subscribed_topic_names=list(member.topics))

    def subscribe(self, number: int, topics: tuple[str, ...]) -> None:
        if (member := self.members.get(number)) is not None and member.epoch:
            member.topics = topics
            self.beat(number, subscribed_topic_names=list(topics))

    def crash(self, number: int, _: None) -> None:
        self.members.pop(number, None)

    def leave(self, number: int, _: None) -> None:
        if (member := self.members.pop(number, None)) is not None:
            member.leave()

    def wait(self, _: int, __: None) -> None:
        self.harness.advance(22000)
        for number in self.members:
            self.beat(number)

    def restart(self, _: int, __: None) -> None:
        self.harness.restart()

    def grow(self, _: int, __: None) -> None:
        count = len(self.harness.image.topics.by_name["t"].partitions)
        if count < 8:
            self.harness.grow("t", count, count + 1)

    def delete(self, _: int, __: None) -> None:
        """A topic is deleted, and created again."""
        self.harness.delete("u")
        self.harness.create("u", 2)

    def refuse(self, _: int, __: None) -> None:
        """The log refuses the records of one round of heartbeats."""
        self.harness.partition.refuse = errors.NOT_ENOUGH_REPLICAS
        for member in self.members.values():
            member.beat()
        self.harness.partition.refuse = 0

    def hold(self, _: int, __: None) -> None:
        """The share coordinator does not respond for a while."""
        self.harness.states.hold = True

    def respond(self, _: int, __: None) -> None:
        self.harness.states.hold, self.harness.states.code = False, 0
        self.harness.states.respond()

    def fail(self, _: int, __: None) -> None:
        """The share coordinator refuses what it is asked until it `respond`s."""
        self.harness.states.code = errors.COORDINATOR_NOT_AVAILABLE


@given(steps=steps)
async def test_all_partitions_have_members(steps: list[tuple[str, int, Any]]) -> None:
    harness = ShareGroupHarness(t=3, u=2)
    members = Members(harness)
    for name, number, topics in steps:
        getattr(members, name)(number, topics)
    members.respond(0, None)
    # Crashed members lose their partitions with their sessions; an initialization without a response is repeated.
    for _ in range(4):
        members.wait(0, None)
    for _ in range(4):
        for number in members.members:
            members.beat(number)
    described = harness.described()
    assert len(described.members) == len(members.members)
    owned = {(t, p) for member in members.members.values() for t, found in member.owned.items() for p in found}
    read = {topic for member in members.members.values() for topic in member.topics}
    assert owned == {(topic, p) for topic in read for p in harness.image.topics.by_name[topic].partitions}
    assert all(topic in member.topics for member in members.members.values() for topic in member.owned)
    assert {member.epoch for member in members.members.values()} <= {described.group_epoch}
    assert described.group_epoch == described.assignment_epoch
