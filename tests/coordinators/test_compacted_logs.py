"""A follower that was away during a compaction has old records, followed by compacted ones. It can still coordinate."""

from __future__ import annotations

from random import Random
from typing import Any

import pytest

from klamm.coordinators.groups.streams.tasks import ACTIVE
from klamm.kproto.records import Record, batches, build_batch, iter_records
from tests.coordinators.consumer.consumer_harness import ConsumerHarness
from tests.coordinators.consumer.test_ownership import TOPICS, Clients
from tests.coordinators.group_harness import FakePartition, GroupHarness
from tests.coordinators.streams.streams_harness import StreamsHarness
from tests.coordinators.streams.test_ownership import Processes

SEEDS = range(100)
ACTIONS = ("join", "join", "beat", "beat", "beat", "leave")


def fail_over(harness: GroupHarness, away_from: int, *, has_tombstones: bool) -> None:
    """Continue on a replica that has fetched the offsets from `away_from` on only after a compaction."""
    records = [record for batch in batches(bytes(harness.partition.data)) for record in iter_records(batch)]
    latest = {record.key: record.offset for record in records}
    harness.partition = FakePartition()
    for record in records:
        is_retained = latest[record.key] == record.offset and (has_tombstones or record.value is not None)
        if record.offset < away_from or is_retained:
            harness.partition.append(build_batch([Record(0, 0, record.key, record.value)]))
    harness.restart()
    harness.advance(1)


def group_of(harness: GroupHarness) -> Any:
    (group,) = harness.shard.groups.values()
    return group


@pytest.mark.parametrize("has_tombstones", [True, False])
@pytest.mark.parametrize("subscriptions", [TOPICS, (["t", "u"],)], ids=["mixed", "equal"])
def test_each_partition_keeps_one_owner(has_tombstones: bool, subscriptions: tuple[list[str], ...]) -> None:
    for seed in SEEDS:
        random = Random(seed)
        harness = ConsumerHarness(t=5, u=3)
        clients = Clients(harness)
        clients.join(0, subscriptions[0])
        ends = []
        for step in range(30):
            ends.append(harness.partition.end)
            if step == 24:
                fail_over(harness, random.choice(ends), has_tombstones=has_tombstones)
            action = random.choice((*ACTIONS, "subscribe"))
            getattr(clients, action)(random.randrange(3), random.choice(subscriptions))
            for (name, partition), owners in clients.owners().items():
                assert len(owners) == 1, seed
                assert group_of(harness).is_taken(harness.image.topics.by_name[name].topic_id, partition), seed
        clients.join(3, ["t", "u"])
        for _ in range(8):
            clients.wait(0, None)
        assert (len(clients.owners()), harness.described().group_state) == (8, "Stable"), seed


@pytest.mark.parametrize("has_tombstones", [True, False])
def test_each_task_keeps_one_owner(has_tombstones: bool) -> None:
    for seed in SEEDS:
        random = Random(seed)
        harness = StreamsHarness(t=5, u=3, store=5)
        processes = Processes(harness)
        processes.standbys(seed % 2)
        processes.join(0)
        ends = []
        for step in range(30):
            ends.append(harness.partition.end)
            if step == 24:
                fail_over(harness, random.choice(ends), has_tombstones=has_tombstones)
            getattr(processes, random.choice(ACTIONS))(random.randrange(3))
            processes.check_processes()
            active = processes.active()
            assert len(active) == len(set(active)), seed
            assert all(group_of(harness).holders.of(ACTIVE, task) for task in active), seed
        processes.join(3)
        for _ in range(8):
            processes.wait(0)
        assert (len(processes.active()), harness.group().group_state) == (8, "Stable"), seed


def test_a_replaced_static_member_does_not_take_its_instance_id_along() -> None:
    harness = ConsumerHarness(t=2)
    old = harness.consumer("old", instance_id="i", subscribed_topic_names=["t"])
    assert old.ask_join() == 0
    away_from = harness.partition.end
    old.leave()
    new = harness.consumer("new", instance_id="i", subscribed_topic_names=["t"])
    assert new.ask_join() == 0
    fail_over(harness, away_from, has_tombstones=False)
    for _ in range(3):
        harness.advance(22000)
        assert new.beat() == 0
    assert list(group_of(harness).members) == ["new"]
    assert group_of(harness).static_members == {"i": "new"}
