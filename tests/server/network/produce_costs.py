"""Counts the bytecode instructions of a Produce request."""

from __future__ import annotations

from itertools import count

from klamm.kproto import errors
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.records import Record, build_batch
from tests.counting import Meter
from tests.server.read_events import Peer

_producer_ids = count(1)


def request(served, partitions=1, codec=0, size=100, **producer) -> ProduceRequest:
    batch = build_batch([Record(0, served.node.clock.time_ms(), None, bytes(size))], compression=codec, **producer)
    row = ProduceRequest.TopicProduceData
    rows = [row.PartitionProduceData(index=index, records=batch) for index in range(partitions)]
    topic_id = served.node.broker.metadata.image.topics.by_name["t"].topic_id
    return ProduceRequest(
        acks=-1, timeout_ms=10_000, topic_data=[row(name="t", topic_id=topic_id, partition_data=rows)]
    )


async def bytecodes(served, version, partitions=1, codec=0, has_id=False, request_count=4) -> int:
    """Return the bytecode count of a request once the caches are warm."""
    peer, meter, producer_id = Peer(served), Meter(), next(_producer_ids)
    for sequence in range(request_count):
        producer = {"producer_id": producer_id, "producer_epoch": 0, "base_sequence": sequence} if has_id else {}
        frame = peer.frame(request(served, partitions, codec, **producer), version)
        with meter:
            peer.send(frame)
        (topic,) = (await peer.response()).responses
        assert [row.error_code for row in topic.partition_responses] == [errors.NONE] * partitions
    return min(meter.counts)
