"""Sends single requests to a failed node, to show the errors that client libraries would retry and hide."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor

from compat.harness.connection import Connection
from klamm.kproto import errors
from klamm.kproto.messages.create_topics import CreateTopicsRequest
from klamm.kproto.messages.describe_quorum import DescribeQuorumRequest
from klamm.kproto.messages.metadata import MetadataRequest
from klamm.kproto.messages.offset_commit import OffsetCommitRequest
from klamm.kproto.record_encoding import Record
from klamm.kproto.records import build_batch

_TIMEOUT_S = 10.0
"""Longer than the 5 s after which a coordinator gives up on a commit."""


def probe(address: str, topic: str, group: str) -> dict[str, object]:
    """Return the result of each request. The node has led `topic`, and has coordinated `group`."""
    batch = build_batch([Record(0, int(time.time() * 1000), None, b"probe")])

    def metadata(node: Connection) -> str:
        response = node.ask(MetadataRequest, 12, topics=[{"name": topic}])
        return f"{len(response.brokers)} brokers, leader epoch {response.topics[0].partitions[0].leader_epoch}"

    def commit(node: Connection) -> str:
        rows = [{"name": topic, "partitions": [{"partition_index": 0, "committed_offset": 0}]}]
        response = node.ask(OffsetCommitRequest, 8, group_id=group, topics=rows)
        return errors.name_of(response.topics[0].partitions[0].error_code)

    def create_topic(node: Connection) -> str:
        rows = [{"name": f"{topic}-new", "num_partitions": 1, "replication_factor": 1}]
        response = node.ask(CreateTopicsRequest, 7, topics=rows, timeout_ms=1000, validate_only=True)
        return errors.name_of(response.topics[0].error_code)

    def describe_quorum(node: Connection) -> str:
        rows = [{"topic_name": "__cluster_metadata", "partitions": [{"partition_index": 0}]}]
        return errors.name_of(node.ask(DescribeQuorumRequest, 1, topics=rows).error_code)

    requests: Mapping[str, Callable[[Connection], str]] = {
        "Metadata": metadata,
        "Produce": lambda node: node.produce(topic, batch, timeout_ms=1000).error,
        "Fetch": lambda node: errors.name_of(node.fetch(topic, 0, 0).error_code),
        "ListOffsets": lambda node: errors.name_of(node.list_offsets(topic, [0], -1)[0].error_code),
        "OffsetCommit": commit,
        "CreateTopics": create_topic,
        "DescribeQuorum": describe_quorum,
    }

    def result_of(name: str) -> str:
        with Connection(address, _TIMEOUT_S) as node:
            try:
                return requests[name](node)
            except TimeoutError:
                return "no response"

    with ThreadPoolExecutor(len(requests)) as pool:
        return dict(zip(requests, pool.map(result_of, requests), strict=True))
