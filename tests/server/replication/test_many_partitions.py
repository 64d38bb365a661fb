"""Thousands of partitions are opened, maintained and deleted without blocking the event loop."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest

from compat.harness.waiting import eventually
from klamm.kproto.formats import metadata_records as m
from klamm.kproto.records import Record, build_batch
from tests.loop_watchdog import LoopWatchdog
from tests.server.replication.replication_harness import TOPIC, TOPIC_ID, ReplicationHarness

PARTITIONS = 3000
LIMIT_MS = 60
"""Several times the budget of one event loop iteration, but a small part of the time for all partitions."""

pytestmark = pytest.mark.asyncio(loop_factories=["asyncio"])


@pytest.fixture
async def harness() -> AsyncIterator[ReplicationHarness]:
    harness = ReplicationHarness()
    yield harness
    await harness.stop()


@pytest.mark.soak("measures time, so it needs a quiet machine")
async def test_partitions_are_created_and_deleted_in_steps(
    harness: ReplicationHarness, loop_watchdog: type[LoopWatchdog]
) -> None:
    await harness.start(1, dirs=("/a", "/b"))
    harness.create([1])  # the first use imports and compiles modules
    records = [
        m.PartitionRecord(
            partition_id=index, topic_id=TOPIC_ID, replicas=[1], isr=[1], removing_replicas=[], adding_replicas=[],
            leader=1, leader_epoch=0, partition_epoch=0, directories=[bytes(15) + b"\1"],
        )
        for index in range(1, PARTITIONS)
    ]  # fmt: skip
    broker, logs = harness[1].replicas, harness[1].log_dirs
    harness.publish(*records)
    with loop_watchdog(limit_ms=LIMIT_MS):
        assert broker.applied_offset(harness.image.offset) < harness.image.offset, "not all at once"
        assert not broker.leads(TOPIC, PARTITIONS - 1)
        await broker.applied().future()
        assert broker.leads(TOPIC, PARTITIONS - 1)
        await broker.applied().future()  # also when there is nothing to apply
        await eventually(lambda: broker.applied_offset(harness.image.offset) == harness.image.offset, timeout_s=60)
    assert len(logs.logs) == PARTITIONS
    assert abs(len(logs.logs_in[logs.directories[0]]) - len(logs.logs_in[logs.directories[1]])) <= 1
    last = list(logs.logs.values())[-1]
    data = build_batch([Record(0, 0, b"k", b"v")], producer_id=1, producer_epoch=0, base_sequence=0)
    await harness[1].produced(data, index=last.partition)
    assert last.producers.producers
    with loop_watchdog(limit_ms=LIMIT_MS):
        logs.check_retention(harness.clock.time_ms())
        logs.flush_due(harness.clock.time_ms())
        logs.remove_expired_producers(harness.clock.time_ms())
        await eventually(lambda: not last.producers.producers, timeout_s=60)
    await harness[1].stop()
    await harness[1].start()
    with loop_watchdog(limit_ms=LIMIT_MS):
        assert broker is not harness[1].replicas
        await eventually(lambda: harness[1].replicas.applied_offset(1 << 60) == 1 << 60, timeout_s=60)
    assert len(list(harness[1].replicas)) == PARTITIONS
    harness.publish(m.RemoveTopicRecord(topic_id=TOPIC_ID))
    with loop_watchdog(limit_ms=LIMIT_MS):
        await eventually(lambda: not harness[1].log_dirs.logs, timeout_s=60)
    assert harness[1].log_dirs.get(TOPIC, 0) is None
