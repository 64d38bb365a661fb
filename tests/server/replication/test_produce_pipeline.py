"""Small Produce requests after a large one of the same connection: served in order, with the same results as alone."""

from __future__ import annotations

import time

from klamm.kproto.messages.produce import ProduceRequest, ProduceResponse
from klamm.kproto.records import Record, build_batch
from klamm.testing import Cluster
from klamm.testing.wire import WireClient

SMALL = 250
"""The number of requests in flight. Completing them recursively would overflow the stack."""
Topic = ProduceRequest.TopicProduceData


def produce(partitions: int, size: int) -> ProduceRequest:
    batch = build_batch([Record(0, int(time.time() * 1000), None, bytes(size))])
    rows = [
        Topic.PartitionProduceData(index=index, records=memoryview(bytearray(batch))) for index in range(partitions)
    ]
    return ProduceRequest(acks=1, timeout_ms=10_000, topic_data=[Topic(name="t", partition_data=rows)])


def test_small_requests_after_a_large_one() -> None:
    with Cluster() as cluster, WireClient(cluster.bootstrap_servers) as client:
        cluster.create_topic("t", partitions=200)
        sent = [client.send(produce(200, 5000), 9)]
        sent += [client.send(produce(1, 10), 9) for _ in range(SMALL)]
        found = [client.receive(ProduceResponse, 9, number).responses[0].partition_responses for number in sent]
    assert {row.error_code for rows in found for row in rows} == {0}
    assert [rows[0].base_offset for rows in found] == list(range(SMALL + 1))
