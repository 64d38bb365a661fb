"""Sends requests and raw frames to a cluster, and reads what its request log shows."""

import socket
import struct
import time

from compat.harness.waiting import wait_until
from klamm.client.channel import response_class
from klamm.client.wire_client import WireClient
from klamm.kproto.messages.fetch import FetchRequest
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.records import Record, build_batch
from klamm.system.addresses import split_address

SMALL = {"offsets.topic.num.partitions": 1}


def connect(cluster, client_id="app", node=1):
    return WireClient(cluster.nodes[node].bootstrap_servers, 10, client_id)


def ask(client, request, version):
    return client.ask(request, version, response_class(request.__schema__.key))


def produce(size=10, count=1, partitions=(0,), acks=-1, topic="t", **topic_id):
    batch = build_batch([Record(index, time.time_ns() // 10**6, b"key", b"v" * size) for index in range(count)])
    row = ProduceRequest.TopicProduceData
    rows = [row.PartitionProduceData(index=index, records=batch) for index in partitions]
    return ProduceRequest(acks=acks, timeout_ms=10_000, topic_data=[row(name=topic, partition_data=rows, **topic_id)])


def fetch(offset=0, partitions=(0,), **more):
    row = FetchRequest.FetchTopic
    rows = [row.FetchPartition(partition=each, fetch_offset=offset, partition_max_bytes=1 << 22) for each in partitions]
    return FetchRequest(min_bytes=1, topics=[row(topic="t", partitions=rows)] if rows else [], **more)


def frame(request, version, correlation_id=1, client_id=b"app"):
    header = struct.pack(">hhih", request.__schema__.key, version, correlation_id, len(client_id)) + client_id
    data = header + b"\0" * request.__schema__.is_flexible(version) + request.encode(version)
    return len(data).to_bytes(4) + data


def exchange(cluster, frames, responses):
    """Send all frames in one write, and read that many responses."""
    with socket.create_connection(split_address(cluster.bootstrap_servers), 10) as own, own.makefile("rb") as reader:
        for data, count in zip(frames, responses, strict=True):
            own.sendall(data)
            for _ in range(count):
                assert reader.read(int.from_bytes(reader.read(4)))


def written(entry):
    return entry["response"]["responses"][0]["partition_responses"][0]["base_offset"]


def logged(cluster, count, *api, **filters):
    wait_until(lambda: len(cluster.requests(*api, **filters)) >= count)
    return cluster.requests(*api, **filters)
