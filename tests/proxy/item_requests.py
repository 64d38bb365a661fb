"""Builds and sends requests with several items, of which a rule can match some."""

from __future__ import annotations

from klamm.client.channel import response_class
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.records import Record, build_batch


def ask(client, request, version):
    return client.ask(request, version, response_class(request.__schema__.key))


def produce(*partitions, acks=1):
    topic, topics = ProduceRequest.TopicProduceData, {}
    for name, index in partitions:
        batch = build_batch([Record(0, 1 << 40, None, b"v")])
        topics.setdefault(name, []).append(topic.PartitionProduceData(index=index, records=batch))
    rows = [topic(name=name, partition_data=data) for name, data in topics.items()]
    return ProduceRequest(acks=acks, timeout_ms=30_000, topic_data=rows)
