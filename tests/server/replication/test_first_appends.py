"""The first append to a partition creates its segment file. Long lists of such appends run in steps."""

import asyncio

import pytest

from compat.harness.waiting import eventually
from klamm.kproto import records
from klamm.kproto.messages.produce import ProduceRequest
from klamm.runtime import steps
from tests.server.read_events import Peer, plain_node
from tests.server.replication.replication_harness import TOPIC, ReplicationHarness, batch

PARTITIONS = 300
Topic = ProduceRequest.TopicProduceData


@pytest.fixture(autouse=True)
def one_step_in_each_iteration(monkeypatch):
    monkeypatch.setattr(steps, "MS_PER_TURN", 0)


@pytest.fixture
async def harness():
    harness = ReplicationHarness()
    yield harness
    await harness.stop()


def with_records(logs):
    return sum(log.log_end_offset > 0 for log in logs)


async def most_in_one_iteration(logs):
    """Wait until all logs have records, and return the most that got their first in one event loop iteration."""
    most = before = 0
    async with asyncio.timeout(60):
        while before < len(logs):
            now = with_records(logs)
            most, before = max(most, now - before), now
            await asyncio.sleep(0)
    return most


def values(log):
    data = log.read(0, 1 << 20, max_offset=log.log_end_offset).data
    return [bytes(record.value) for found in records.batches(data) for record in records.iter_records(found)]


async def test_a_leader_appends_a_large_request_in_steps():
    async with plain_node(None) as served:
        await served.create(TOPIC, PARTITIONS)
        logs = [served.node.broker.log_dirs.get(TOPIC, index) for index in range(PARTITIONS)]
        rows = [Topic.PartitionProduceData(index=index, records=batch(size=200)) for index in range(PARTITIONS)]
        request = ProduceRequest(acks=1, timeout_ms=10_000, topic_data=[Topic(name=TOPIC, partition_data=rows)])
        peer = Peer(served)
        peer.send(peer.frame(request, 11))
        assert await most_in_one_iteration(logs) <= 64


async def fill_leader(harness):
    """Give each partition a record before the follower can fetch any. Return the follower's logs."""
    await harness.start(2, replica_fetch_wait_max_ms="60000", replica_socket_timeout_ms="120000")
    harness.create([1, 2], partitions=PARTITIONS)
    for broker in harness.brokers.values():
        await broker.replicas.applied().future()
    # The brokers then report their directories, which changes the metadata again.
    await eventually(lambda: not any(broker.replicas.is_behind(harness.image) for broker in harness.brokers.values()))
    for index in range(PARTITIONS):
        harness[1].produce(index=index, acks=1)
    return [harness[2].log(index) for index in range(PARTITIONS)]


async def test_a_follower_appends_in_steps(harness):
    logs = await fill_leader(harness)
    assert await most_in_one_iteration(logs) <= 64
    assert [values(log) for log in logs] == [values(harness[1].log())] * PARTITIONS


async def partly_replicated(harness):
    """Return the follower's logs between two steps of one response."""
    logs = await fill_leader(harness)
    async with asyncio.timeout(60):
        while with_records(logs) < 2 * 64:
            await asyncio.sleep(0)
    assert with_records(logs) < PARTITIONS
    return logs


async def test_a_follower_sends_no_request_between_steps(harness):
    logs = await partly_replicated(harness)
    requests = dict(harness[2].replicas.fetcher_requests)
    harness.change(0, leader=1)  # a new leader epoch, which an idle fetcher would send at once
    assert harness[2].replicas.fetcher_requests == requests
    await eventually(lambda: with_records(logs) == PARTITIONS)
    await eventually(lambda: harness[2].replicas.fetcher_requests != requests)


async def test_a_follower_that_becomes_the_leader_drops_the_rest_of_a_response(harness):
    logs = await partly_replicated(harness)
    index = next(log.partition for log in reversed(logs) if not log.log_end_offset)
    harness.change(index, leader=2, isr=[2])
    assert harness[2].replicas.leads(TOPIC, index)
    await eventually(lambda: with_records(logs) >= PARTITIONS - 1)
    await eventually(lambda: harness[1].log(index).log_end_offset == 0)
    assert logs[index].log_end_offset == 0
