"""The cost of small acks=all requests with three replicas, in bytecodes and in followers' fetches."""

from __future__ import annotations

import asyncio
import struct
import sys

import pytest

from klamm import native
from klamm.kproto.messages.produce import ProduceRequest
from tests.counting import Meter
from tests.server.replication.replication_harness import TOPIC, ReplicationHarness, batch
from tests.sim.shortcut import Client

CONNECTIONS, PARTITIONS = 32, 6
BYTECODES_MAX = (1320, 4200)
"""The limit for one request on all three brokers together, with and without native code."""


def frame(index: int) -> bytes:
    row = ProduceRequest.TopicProduceData
    topic = row(name=TOPIC, partition_data=[row.PartitionProduceData(index=index, records=batch())])
    data = struct.pack(">hhihb", 0, 11, 1, 0, 0)
    data += ProduceRequest(acks=-1, timeout_ms=60_000, topic_data=[topic]).encode(11)
    return len(data).to_bytes(4) + data


@pytest.mark.skipif(sys.version_info[:2] != (3, 11), reason="not applicable: the bounds are counted with Python 3.11")
async def test_requests_that_arrive_together_are_replicated_together_and_cheaply() -> None:
    harness, meter = ReplicationHarness(), Meter()
    await harness.start(3, replica_fetch_wait_max_ms="60000", replica_socket_timeout_ms="120000")
    try:
        harness.create([1, 2, 3], partitions=PARTITIONS)
        clients = [Client(harness[1], number) for number in range(CONNECTIONS)]
        frames, fetches = [frame(number % PARTITIONS) for number in range(CONNECTIONS)], []
        async with asyncio.timeout(60):
            for _ in range(5):
                before = sum(harness[2].replicas.fetcher_requests.values())
                with meter:
                    for client, request in zip(clients, frames, strict=True):
                        client.send(request)
                    while any(client.connection.waiting_apis for client in clients):
                        await asyncio.sleep(0)
                fetches.append(sum(harness[2].replicas.fetcher_requests.values()) - before)
        assert sum(harness[3].log(index).log_end_offset for index in range(PARTITIONS)) == 5 * CONNECTIONS
    finally:
        await harness.stop()
    assert fetches[2:] == [1, 1, 1]
    assert min(meter.counts) // CONNECTIONS <= BYTECODES_MAX[not native.IS_ON]
