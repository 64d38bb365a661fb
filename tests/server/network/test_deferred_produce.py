"""When a Produce request appends: during its socket read, or later if it is large, waits, or comes over HTTP."""

import math
import struct

import pytest

from compat.harness.waiting import eventually
from klamm.kproto import apis
from klamm.kproto.messages.fetch import FetchRequest
from klamm.kproto.messages.metadata import MetadataRequest
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.records import Record, build_batch
from klamm.server.network import listener
from tests.served_node import served_node
from tests.server.read_events import Peer, plain_node

VERSION = 11
ON_B = {"api": "Produce", "topic": "b"}
UNSUPPORTED_PRODUCE = struct.pack(">ihhih", 10, apis.PRODUCE, 99, 7, -1)
Topic = ProduceRequest.TopicProduceData


@pytest.fixture(autouse=True)
def pipelines_are_served_in_one_read(monkeypatch):
    monkeypatch.setattr(listener, "MS_PER_TURN", math.inf)


class ClosablePeer(Peer):
    is_closed = False

    def pause_reading(self):
        pass

    def close(self):
        self.is_closed = True

    def abort(self):
        self.close()

    def leave(self):
        self._connection.connection_lost(None)

    def is_closing(self):
        return self.is_closed


def produce(topics, partitions, size, acks=1):
    batch = build_batch([Record(0, 1_700_000_000_000, None, bytes(size))])
    rows = [Topic.PartitionProduceData(index=index, records=batch) for index in range(partitions)]
    topic_data = [Topic(name=name, partition_data=rows) for name in topics]
    return ProduceRequest(acks=acks, timeout_ms=10_000, topic_data=topic_data)


async def waiting_consumer(served):
    """Create the topics a and b, and start a fetch of b's last partition that outlasts the test."""
    await served.create("a", 5)
    await served.create("b", 5)
    row = FetchRequest.FetchTopic.FetchPartition(partition=4, fetch_offset=0, partition_max_bytes=1 << 20)
    topics = [FetchRequest.FetchTopic(topic="b", partitions=[row])]
    consumer = Peer(served)
    consumer.send(consumer.frame(FetchRequest(max_wait_ms=600_000, min_bytes=1, topics=topics), VERSION))
    await eventually(lambda: served.node.broker.replicas.get("b", 4).waiters)
    return consumer


async def has_records(served, consumer):
    """Return whether the fetch has its records once the broker is idle. Later, periodic work would wake it too."""
    broker = served.node.broker
    await eventually(lambda: broker.log_dirs.get("b", 4).log_end_offset and broker.runtime.steps.is_idle)
    return consumer.has_response and bool((await consumer.response()).responses[0].partitions[0].records)


@pytest.mark.parametrize(
    "requests",
    [
        pytest.param([produce(["a", "b"], 5, 8000)], id="larger than the read buffer"),
        pytest.param([produce(["a", "b"], 4, 9000), produce(["b"], 5, 1)], id="behind another"),
        pytest.param([produce(["missing", "b"], 5, 8000, acks=0)], id="partly failing with acks=0"),
    ],
)
async def test_a_waiting_fetch_gets_the_last_records(requests):
    async with plain_node(None) as served:
        consumer, producer = await waiting_consumer(served), ClosablePeer(served)
        producer.send(b"".join(producer.frame(request, VERSION) for request in requests))
        assert await has_records(served, consumer)


async def test_a_waiting_fetch_gets_the_records_of_the_rest_proxy():
    async with served_node("rest") as served:
        consumer = await waiting_consumer(served)
        body, headers = {"records": [{"value": 1}]}, {"content-type": "application/vnd.kafka.json.v2+json"}
        assert (await served.http("POST", "/topics/b/partitions/4", body, headers, "rest")).status == 200
        assert await has_records(served, consumer)


@pytest.mark.parametrize(
    ("other_topic", "acks", "faults"),
    [
        pytest.param("missing", 0, [], id="unknown topic"),
        pytest.param("b", 0, [ON_B | {"do": "error", "error": "NOT_LEADER_OR_FOLLOWER"}], id="error rule"),
        pytest.param("b", 1, [ON_B | {"do": "lose_response"}], id="lost response"),
    ],
)
@pytest.mark.parametrize("client_leaves", [False, True])
async def test_requests_behind_one_that_closes_the_connection_are_dropped(other_topic, acks, faults, client_leaves):
    async with plain_node(None, faults) as served:
        await served.create("a", 10)
        await served.create("b", 10)
        producer = ClosablePeer(served)
        requests = [produce(["a", other_topic], 10, 8000, acks), *[produce(["a"], 1, 1, acks)] * 3]
        producer.send(b"".join(producer.frame(request, VERSION) for request in requests))
        if client_leaves:
            producer.leave()
        await eventually(lambda: served.node.broker.runtime.steps.is_idle)
        assert client_leaves or producer.is_closed
        assert served.node.broker.log_dirs.get("a", 0).log_end_offset == 1


@pytest.mark.parametrize("ending", ["the client leaves", "a later request is invalid"])
async def test_queued_requests_are_appended_if_no_earlier_request_failed(ending):
    async with plain_node(None) as served:
        await served.create("a", 5)
        await served.create("b", 5)
        producer = ClosablePeer(served)
        requests = [produce(["a", "b"], 5, 8000, acks=0), *[produce(["a"], 1, 1, acks=0)] * 3]
        producer.send(b"".join(producer.frame(request, VERSION) for request in requests))
        if ending == "the client leaves":
            producer.leave()
        else:
            producer.send(UNSUPPORTED_PRODUCE)
            await eventually(lambda: producer.is_closed)
        await eventually(lambda: served.node.broker.runtime.steps.is_idle)
        assert served.node.broker.log_dirs.get("a", 0).log_end_offset == 4


# The next requests have 20 to 62 KB, so they fit the read buffer.
WITHIN_ONE_READ = pytest.mark.parametrize(
    ("topics", "partitions", "size"), [(["a", "b"], 5, 2000), (["a", "b"], 5, 6000), (["a"], 300, 1)]
)


@WITHIN_ONE_READ
@pytest.mark.parametrize("version", [7, VERSION])
async def test_a_request_that_fits_the_read_buffer_is_appended_during_its_read(topics, partitions, size, version):
    """A client with acks=0 may close the connection or look for its records as soon as it has sent them."""
    async with plain_node(None) as served:
        for name in topics:
            await served.create(name, partitions)
        producer = ClosablePeer(served)
        requests = [produce(topics, partitions, size, acks=0), MetadataRequest(topics=[]), produce(["a"], 1, 1, acks=0)]
        producer.send(b"".join(producer.frame(request, version) for request in requests))
        producer.leave()
        logs = [served.node.broker.log_dirs.get(name, index) for name in topics for index in range(partitions)]
        assert [log.log_end_offset for log in logs] == [2] + [1] * (len(logs) - 1)


@WITHIN_ONE_READ
async def test_a_request_that_fits_the_read_buffer_gets_its_response_before_an_invalid_one(topics, partitions, size):
    async with plain_node(None) as served:
        for name in topics:
            await served.create(name, partitions)
        producer = ClosablePeer(served)
        producer.send(producer.frame(produce(topics, partitions, size), VERSION) + UNSUPPORTED_PRODUCE)
        assert producer.is_closed
        assert producer.has_response
        results = [result for topic in (await producer.response()).responses for result in topic.partition_responses]
        assert [result.error_code for result in results] == [0] * (len(topics) * partitions)
