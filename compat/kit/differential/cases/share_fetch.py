"""Cases for ShareFetch and ShareAcknowledge on the leader: sessions, acquired records and acknowledgements."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from compat.kit.differential.cases import case
from compat.kit.differential.cases.share_state import ShareState
from compat.kit.differential.run import Run, Show, Topic, batch
from klamm.kproto.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from klamm.kproto.messages.initialize_share_group_state import InitializeShareGroupStateRequest
from klamm.kproto.messages.share_acknowledge import ShareAcknowledgeRequest
from klamm.kproto.messages.share_fetch import ShareFetchRequest
from klamm.kproto.uuids import uuid_text

OPENS, ENDS = 0, -1
GAP, ACCEPT, RELEASE, REJECT, RENEW = 0, 1, 2, 3, 4
SHORT_MS = 150
"""The default `max_wait_ms` for ShareFetch. It is short because many fetches in these cases get no records."""

Acknowledged = tuple[int, int, Sequence[int]]
"""An acknowledgement batch: (first offset, last offset, types). `types` has one item for all offsets, or one each."""


class Sharer:
    """A share group member with its own connection and share session."""

    def __init__(self, run: Run, group: str, number: int, topic: Topic, version: int) -> None:
        self.run, self.group, self.topic, self.version = run, group, topic, version
        self.peer = run.peer(f"member-{number}")
        self.member = uuid_text(bytes([number]) * 16)
        self.epoch = OPENS

    def _acknowledgements(self, acknowledged: Sequence[Acknowledged], partition: int) -> dict[str, Any]:
        rows = [{"first_offset": a, "last_offset": b, "acknowledge_types": list(types)} for a, b, types in acknowledged]
        return {"partition_index": partition, "acknowledgement_batches": rows}

    def _next(self, epoch: int | None) -> int:
        used = self.epoch if epoch is None else epoch
        self.epoch = OPENS if used == ENDS else used + 1
        return used

    def fetch(
        self, note: str, *acknowledged: Acknowledged, epoch: int | None = None, partitions: Sequence[int] | None = None,
        show: Show | None = None, **more: Any,
    ) -> Any:  # fmt: skip
        """Send ShareFetch, with any given acknowledgements for partition 0, and return the response.

        Without `partitions`, the request lists partition 0 only if it opens the session or has acknowledgements.
        """
        first = 0 if acknowledged else None
        if partitions is None:
            opens = OPENS in (epoch, self.epoch if epoch is None else None)
            partitions = [0] if opens or acknowledged else []
        rows = [self._acknowledgements(acknowledged if p == first else (), p) for p in partitions]
        values = {
            "group_id": self.group,
            "member_id": self.member,
            "share_session_epoch": self._next(epoch),
            "max_wait_ms": SHORT_MS,
            "min_bytes": 1,
            "max_bytes": 1 << 20,
            "max_records": 500,
            "batch_size": 500,
            "topics": [{"topic_id": self.topic.topic_id, "partitions": rows}] if rows else [],
            "forgotten_topics_data": [],
            **more,
        }
        return self.peer.ask(ShareFetchRequest, self.version, note, show, **values)

    def receive(self, note: str) -> None:
        """Repeat ShareFetch until it returns data, and save the acquired offsets for comparing the servers."""
        for _ in self.run.attempts("no records"):
            values = {
                "group_id": self.group,
                "member_id": self.member,
                "share_session_epoch": self._next(None),
                "max_wait_ms": SHORT_MS,
                "min_bytes": 1,
                "max_records": 500,
                "batch_size": 500,
                "topics": [],
                "forgotten_topics_data": [],
            }
            answer = self.run.quiet(ShareFetchRequest, self.version, **values)
            if answer.responses:
                self.run.record("ShareFetch", self.version, note, acquired_only(answer))
                return

    def leave(self, note: str) -> None:
        """Close the session, and wait until other members can acquire its records."""
        self.fetch(f"{note}, ends", epoch=ENDS)
        self.run.settle()

    def acknowledge(self, note: str, *acknowledged: Acknowledged, epoch: int | None = None, **more: Any) -> Any:
        rows = [self._acknowledgements(acknowledged, 0)] if acknowledged else []
        values = {
            "group_id": self.group,
            "member_id": self.member,
            "share_session_epoch": self._next(epoch),
            "topics": [{"topic_id": self.topic.topic_id, "partitions": rows}] if rows else [],
            **more,
        }
        return self.peer.ask(ShareAcknowledgeRequest, self.version, note, **values)


def acquired_only(answer: Any) -> Any:
    """Reduce a ShareFetch response to its acquired offset ranges and their delivery counts.

    Use this if the record bytes cannot be compared, because they contain the current time.
    """
    partitions = [partition for topic in answer.responses for partition in topic.partitions]
    return [[(r.first_offset, r.last_offset, r.delivery_count) for r in p.acquired_records] for p in partitions]


class Shared:
    """Creates a topic and a share group for a test case. The group starts reading the topic at offset `start`."""

    def __init__(self, run: Run, partitions: int = 1, version: int = 2, start: int = 0, **configs: str) -> None:
        self.run, self.version = run, version
        self.topic = run.topic(partitions)
        self.state = ShareState(run, self.topic, partitions)
        self.group = self.state.group
        if configs:
            self.configure(**configs)
        rows = [{"partition": index, "state_epoch": 0, "start_offset": start} for index in range(partitions)]
        topics = [{"topic_id": self.topic.topic_id, "partitions": rows}]
        for _ in run.attempts("no share state"):
            # Retry, because on a busy machine Kafka's share coordinator may not know the new topic yet.
            response = run.quiet(InitializeShareGroupStateRequest, 0, group_id=self.group, topics=topics)
            if not any(row.error_code for topic in response.results for row in topic.partitions):
                return

    def configure(self, **configs: str) -> None:
        """Change the group's settings. Write their names with underscores instead of dots."""
        rows = [{"name": k.replace("_", "."), "config_operation": 0, "value": v} for k, v in configs.items()]
        resource = {"resource_type": 32, "resource_name": self.group, "configs": rows}
        self.run.quiet(IncrementalAlterConfigsRequest, 1, resources=[resource], validate_only=False)
        self.run.settle()

    def produce(self, *counts: int, partition: int = 0, **options: Any) -> None:
        """Produce one batch for each of `counts`, with that many records."""
        for count in counts:
            self.run.produce(self.topic, batch(*[b"v"] * count, **options), partition=partition)

    def member(self, number: int = 1) -> Sharer:
        return Sharer(self.run, self.group, number, self.topic, self.version)

    def stay(self) -> None:
        """Keep the group non-empty by opening a share session for an idle member.

        klamm unloads a group's partitions when the group has no members.
        """
        self.member(9).fetch("stays", topics=[])


@case
def one_member(run: Run) -> None:
    for version in run.versions(ShareFetchRequest):
        shared = Shared(run, version=version)
        shared.produce(3, 2)
        a = shared.member()
        a.fetch("opens")
        a.fetch("nothing new")
        shared.produce(4)
        a.fetch("accepts all and gets more", (0, 4, [ACCEPT]))
        a.acknowledge("one by one", (5, 8, [ACCEPT, RELEASE, REJECT, ACCEPT]))
        a.fetch("the released one")
        a.acknowledge("twice", (5, 5, [ACCEPT]))
        a.acknowledge("the released one", (6, 6, [ACCEPT]))
        a.fetch("nothing")
        shared.state.read("all delivered")
        a.fetch("ends", epoch=ENDS)
        a.fetch("ends again", epoch=ENDS)


@case
def two_members(run: Run) -> None:
    shared = Shared(run)
    shared.produce(3, 3)
    a, b = shared.member(1), shared.member(2)
    a.fetch("a: first batch", max_bytes=1)
    b.fetch("b: the rest")
    b.acknowledge("b: a record of a", (0, 0, [ACCEPT]))
    b.acknowledge("b: own", (3, 4, [ACCEPT]))
    a.acknowledge("a: releases", (0, 2, [RELEASE]))
    b.fetch("b: gets them")
    b.leave("b")
    a.fetch("a: gets what b had")
    a.acknowledge("a: ends with an acknowledgement", (0, 1, [ACCEPT]), epoch=ENDS)
    a.fetch("a: again")


@case
def odd_sessions(run: Run) -> None:
    shared = Shared(run)
    shared.produce(3)
    a = shared.member()
    a.acknowledge("no session", (0, 0, [ACCEPT]), epoch=1)
    a.acknowledge("epoch 0", (0, 0, [ACCEPT]), epoch=0)
    a.acknowledge("nothing at epoch 0", epoch=0)
    a.acknowledge("ends without a session", epoch=ENDS)
    a.fetch("no session", epoch=1)
    a.fetch("opens with an acknowledgement", (0, 0, [ACCEPT]), epoch=0)
    a.fetch("opens", epoch=0)
    a.fetch("wrong epoch", epoch=5)
    a.fetch("negative epoch", epoch=-2)
    a.acknowledge("wrong epoch", (0, 0, [ACCEPT]), epoch=5)
    a.fetch("opens again", epoch=0)
    a.fetch("right epoch", epoch=1)
    a.fetch("no member", epoch=2, member_id="")
    a.fetch("null member", epoch=2, member_id=None)
    a.fetch("no group", epoch=2, group_id="")
    a.fetch("null group", epoch=2, group_id=None)
    a.fetch("other member name", epoch=0, partitions=[0], member_id="me")
    a.fetch("ends with partitions", epoch=ENDS, partitions=[0])


@case
def odd_acknowledgements(run: Run) -> None:
    shared = Shared(run)
    shared.produce(5, 5)
    a = shared.member()
    a.fetch("opens")
    requests: dict[str, list[Acknowledged]] = {
        "types do not match": [(0, 2, [ACCEPT, ACCEPT])],
        "no types": [(0, 2, [])],
        "backwards": [(2, 0, [ACCEPT])],
        "overlap": [(0, 2, [ACCEPT]), (2, 3, [ACCEPT])],
        "not in order": [(3, 4, [ACCEPT]), (0, 1, [ACCEPT])],
        "unknown type": [(0, 0, [5])],
        "negative type": [(0, 0, [-1])],
        "beyond the end": [(8, 12, [ACCEPT])],
        "far beyond the end": [(100, 101, [ACCEPT])],
        "negative offset": [(-1, 0, [ACCEPT])],
        "gap": [(0, 0, [GAP])],
        "gap among others": [(1, 3, [ACCEPT, GAP, ACCEPT])],
        "one good, one bad": [(4, 4, [ACCEPT]), (0, 0, [ACCEPT])],
        "renew without the flag": [(5, 5, [RENEW])],
        "over two batches": [(4, 6, [ACCEPT])],
    }
    for note, acknowledged in requests.items():
        a.acknowledge(note, *acknowledged)
        a.fetch(f"{note}, by a fetch", *acknowledged)
    shared.state.read("what is left")


@case
def topics_and_partitions(run: Run) -> None:
    shared = Shared(run, partitions=3)
    for index in range(3):
        shared.produce(index + 1, partition=index)
    a = shared.member()
    a.fetch("one", partitions=[0])
    a.fetch("another one", partitions=[1])
    topic_id = shared.topic.topic_id
    forgotten = [{"topic_id": topic_id, "partitions": [0]}]
    a.fetch("forgets one", forgotten_topics_data=forgotten)
    a.acknowledge("the forgotten one", (0, 0, [ACCEPT]))
    a.fetch("unknown partition", partitions=[7])
    rows = [{"partition_index": 0, "acknowledgement_batches": []}]
    a.fetch("unknown topic", topics=[{"topic_id": b"\x07" * 16, "partitions": rows}])
    a.fetch("all", partitions=[0, 1, 2])
    a.fetch("no topics", epoch=0, topics=[])
    state = ShareState(run, shared.topic)
    b = Sharer(run, state.group, 2, shared.topic, 2)
    b.fetch("not initialized")


@case
def acknowledgements_without_records(run: Run) -> None:
    shared = Shared(run, partitions=2)
    shared.produce(4, 4)
    a = shared.member()
    a.fetch("another partition", partitions=[1])
    a.acknowledge("never fetched", (0, 0, [ACCEPT]))
    one = {"first_offset": 0, "last_offset": 0, "acknowledge_types": [ACCEPT]}
    for note, topic_id, index, batches in (
        ("unknown topic", b"\x07" * 16, 0, [one]),
        ("unknown partition", shared.topic.topic_id, 7, [one]),
        ("no batches", shared.topic.topic_id, 0, []),
    ):
        rows = [{"partition_index": index, "acknowledgement_batches": batches}]
        a.acknowledge(note, topics=[{"topic_id": topic_id, "partitions": rows}])
    a.acknowledge("nothing")
    a.fetch("the partition", partitions=[0])
    a.acknowledge("gaps", (2, 3, [GAP]), (5, 6, [GAP, RELEASE]))
    shared.state.read("gaps")
    a.acknowledge("released", (6, 6, [ACCEPT]))
    a.acknowledge("acquired and released", (0, 1, [ACCEPT]), (6, 6, [ACCEPT]))
    a.acknowledge("nothing has changed", (0, 1, [ACCEPT]))
    shared.state.read("the end")
    a.fetch("a long member id", member_id="x" * 37, epoch=OPENS)
    a.fetch("the longest", member_id="x" * 36, epoch=OPENS)


@case
def ends_of_share_sessions(run: Run) -> None:
    shared = Shared(run, share_delivery_count_limit="10")
    shared.produce(4, 4)
    a, b = shared.member(1), shared.member(2)
    a.fetch("a")
    a.peer.close()
    run.settle()
    b.fetch("b, after a has disconnected")
    b.acknowledge("b ends", epoch=ENDS)
    b.acknowledge("b ends again", epoch=ENDS)
    run.settle()
    a.fetch("a, after the end of b", epoch=OPENS)
    a.fetch("a ends, and accepts some", (0, 5, [ACCEPT]), epoch=ENDS)
    run.settle()
    b.fetch("b gets the rest", epoch=OPENS)
