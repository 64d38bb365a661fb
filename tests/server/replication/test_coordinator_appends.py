"""Followers get a coordinator's appends immediately, not when their waiting fetch times out."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest

from compat.harness.waiting import eventually
from klamm.server.replication.coordinator_partition import LocalCoordinatorPartition
from tests.server.replication.replication_harness import TOPIC, ReplicationHarness, batch

MUCH_LATER = {
    "replica_fetch_wait_max_ms": "300000",
    "replica_socket_timeout_ms": "600000",
}


@pytest.fixture
async def harness() -> AsyncIterator[ReplicationHarness]:
    harness = ReplicationHarness()
    yield harness
    await harness.stop()


async def started(harness: ReplicationHarness) -> LocalCoordinatorPartition:
    await harness.start(2, **MUCH_LATER)
    harness.create([1, 2])
    return LocalCoordinatorPartition(harness[1].replicas.get(TOPIC, 0), harness.clock)


async def committed(partition: LocalCoordinatorPartition, offset: int) -> None:
    await eventually(
        lambda: partition.high_watermark == offset, lambda: f"the high watermark is {partition.high_watermark}"
    )


async def test_an_append_without_a_request(harness: ReplicationHarness) -> None:
    """Such an append comes from a timer, or follows another broker's response."""
    partition = await started(harness)
    for offset in range(1, 4):
        partition.append(batch())
        await committed(partition, offset)


async def test_an_append_that_follows_a_commit(harness: ReplicationHarness) -> None:
    """The fetch that commits the first records arrives before the others are appended, and must not wait for more."""
    partition = await started(harness)

    def append_again(high_watermark: int) -> None:
        if high_watermark < 5:
            partition.append(batch())

    partition.on_high_watermark(append_again)
    partition.append(batch())
    await committed(partition, 5)
