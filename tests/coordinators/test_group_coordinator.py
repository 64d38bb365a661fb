"""The group coordinator routes requests to the group's shard, and returns errors if the shard is unavailable."""

from __future__ import annotations

from typing import Any

import pytest

from klamm.coordinators.groups.group_coordinator import GroupCoordinator
from klamm.coordinators.groups.group_settings import (
    ConsumerSettings,
    GroupSettings,
    ShareGroupSettings,
    StreamsSettings,
    group_settings,
)
from klamm.kproto import errors
from klamm.runtime.entropy import SeededEntropy
from klamm.runtime.runtime import Runtime
from tests.clock import FakeClock
from tests.coordinators.group_harness import FakePartition, GroupHarness, result
from tests.server.handlers.group_requests import commit, forget, heartbeat, join, leave, sync


@pytest.fixture
async def harness() -> GroupHarness:
    return GroupHarness()


def codes(harness: GroupHarness, group: str) -> dict[str, int]:
    """The error code of each API for `group`."""
    coordinator: Any = harness.coordinator
    context = harness.context(11, 9)
    return {
        "join": result(coordinator.join(context, join(group))).error_code,
        "sync": result(coordinator.sync(sync(group, 1, "m"))).error_code,
        "heartbeat": result(coordinator.heartbeat(heartbeat(group, 1, "m"))).error_code,
        "leave": result(coordinator.leave(leave(group, ("m", None)))).error_code,
        "commit": result(coordinator.commit_offsets(context, commit(group))).topics[0].partitions[0].error_code,
        "fetch": harness.fetch(group).error_code,
        "forget": result(coordinator.delete_offsets(forget(group, []))).error_code,
        "describe": harness.describe(group).error_code,
        "delete": result(coordinator.delete_groups([group]))[0].error_code,
    }


async def test_a_partition_that_is_not_led(harness: GroupHarness) -> None:
    harness.coordinator.on_resigned(0)
    assert set(codes(harness, "g").values()) == {errors.NOT_COORDINATOR}
    assert result(harness.coordinator.list_groups((), ())).groups == []


async def test_a_broker_that_stops(harness: GroupHarness) -> None:
    harness.coordinator.close()
    assert set(codes(harness, "g").values()) == {errors.COORDINATOR_NOT_AVAILABLE}
    assert result(harness.coordinator.list_groups((), ())).error_code == errors.COORDINATOR_NOT_AVAILABLE


async def test_the_empty_group_id_is_for_offsets_only(harness: GroupHarness) -> None:
    refused = {api for api, code in codes(harness, "").items() if code == errors.INVALID_GROUP_ID}
    assert refused == {"join", "sync", "heartbeat", "leave", "forget"}


async def test_groups_are_spread_over_partitions() -> None:
    coordinator = GroupCoordinator(GroupSettings(), Runtime(FakeClock()), SeededEntropy(1), lambda: 3)
    partitions = [FakePartition() for _ in range(3)]
    for index, partition in enumerate(partitions):
        coordinator.on_leadership(index, partition)
    context = GroupHarness().context(8, 9)
    for group in ("g1", "tx-1", "g3"):
        coordinator.commit_offsets(context, commit(group))
    assert [[r.key.group for r in p.records()] for p in partitions] == [["tx-1"], ["g3"], ["g1"]]  # type: ignore[attr-defined]
    assert sorted(g.group_id for g in result(coordinator.list_groups((), ())).groups) == ["g1", "g3", "tx-1"]
    described: Any = coordinator.describe_groups(context, ["g1", "g3", "tx-1", "no"])
    assert sorted((g.group_id, g.group_state) for g in described) == [
        ("g1", "Empty"),
        ("g3", "Empty"),
        ("no", "Dead"),
        ("tx-1", "Empty"),
    ]
    coordinator.close()


async def test_deletions_wait_for_the_slowest_partition() -> None:
    coordinator = GroupCoordinator(GroupSettings(), Runtime(FakeClock()), SeededEntropy(1), lambda: 3)
    partitions = [FakePartition() for _ in range(3)]
    for index, partition in enumerate(partitions):
        partition.commits = False
        coordinator.on_leadership(index, partition)
    context = GroupHarness().context(8, 9)
    for group in ("g1", "tx-1", "g3"):
        coordinator.commit_offsets(context, commit(group))
    assert result(coordinator.list_groups((), ())).groups == [], "nothing is committed yet"
    deleted: Any = coordinator.delete_groups(["g1", "g3", "no"])
    for partition in partitions[:2]:
        partition.commit()
    assert sorted(g.group_id for g in result(coordinator.list_groups((), ())).groups) == ["tx-1"]
    assert not deleted.is_resolved
    coordinator.on_resigned(2)  # where g1 and no are
    assert {d.group_id: d.error_code for d in deleted.result()} == {"g1": 16, "g3": 0, "no": 16}
    coordinator.close()


async def test_the_number_of_partitions_stays_while_the_broker_runs() -> None:
    count = 3
    coordinator = GroupCoordinator(GroupSettings(), Runtime(FakeClock()), SeededEntropy(1), lambda: count)
    assert coordinator.partition_for("g1") == 2
    count = 50
    before = coordinator.partition_for("g1")
    coordinator.on_leadership(before, FakePartition())
    count = 3
    assert coordinator.partition_for("g1") == before != 2
    coordinator.close()


async def test_settings_are_read_by_kafkas_names() -> None:
    class Config:
        def int(self, name: str) -> int:
            return {
                "group.max.size": 1,
                "group.initial.rebalance.delay.ms": 2,
                "group.min.session.timeout.ms": 3,
                "group.max.session.timeout.ms": 4,
                "offset.metadata.max.bytes": 5,
                "offsets.retention.minutes": 6,
                "offsets.retention.check.interval.ms": 7,
                "offsets.topic.compression.codec": 0,
                "offsets.load.buffer.size": 8,
                "offsets.commit.timeout.ms": 9,
                "group.consumer.max.size": 10,
                "group.consumer.regex.refresh.interval.ms": 11,
                "group.share.max.size": 12,
                "group.share.initialize.retry.interval.ms": 13,
                "group.streams.max.size": 14,
            }[name]

        def bool(self, name):
            return {"klamm.lenient": True, "klamm.replaces.cluster": True}[name]

        def string(self, name: str) -> str:
            return {"group.consumer.migration.policy": "Upgrade"}[name]

        def strings(self, name: str) -> tuple[str, ...]:
            return {
                "group.coordinator.rebalance.protocols": ("classic",),
                "group.consumer.assignors": ("range", "org.apache.kafka.coordinator.group.assignor.UniformAssignor"),
            }[name]

    consumer = ConsumerSettings(False, 10, ("range", "uniform"), True, False, 11, 0)
    share, streams = ShareGroupSettings(12, 13), StreamsSettings(False, 14, True)
    assert group_settings(Config()) == GroupSettings(
        1, 2, 3, 4, 300000, 5, 360000, 7, 0, 8, 9, consumer, share, streams, True
    )
