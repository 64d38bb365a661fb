"""Followers get a coordinator's appends immediately, not when their waiting fetch times out."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest

from compat.harness.waiting import eventually
from klamm.server.replication.coordinator_partition import LocalCoordinatorPartition
from tests.server.replication.replication_lab import TOPIC, Lab, batch

MUCH_LATER = {
    "replica_fetch_wait_max_ms": "300000",
    "replica_lag_time_max_ms": "600000",
    "replica_socket_timeout_ms": "600000",
}


@pytest.fixture
async def lab() -> AsyncIterator[Lab]:
    lab = Lab()
    yield lab
    await lab.stop()


async def started(lab: Lab) -> LocalCoordinatorPartition:
    await lab.start(2, **MUCH_LATER)
    lab.create([1, 2])
    return LocalCoordinatorPartition(lab[1].replicas.get(TOPIC, 0), lab.clock)


async def committed(partition: LocalCoordinatorPartition, offset: int) -> None:
    await eventually(
        lambda: partition.high_watermark == offset, lambda: f"the high watermark is {partition.high_watermark}"
    )


async def test_an_append_without_a_request(lab: Lab) -> None:
    """Such an append comes from a timer, or follows another broker's response."""
    partition = await started(lab)
    for offset in range(1, 4):
        partition.append(batch())
        await committed(partition, offset)


async def test_an_append_that_follows_a_commit(lab: Lab) -> None:
    """The fetch that commits the first records arrives before the others are appended, and must not wait for more."""
    partition = await started(lab)

    def append_again(high_watermark: int) -> None:
        if high_watermark < 5:
            partition.append(batch())

    partition.on_high_watermark(append_again)
    partition.append(batch())
    await committed(partition, 5)
