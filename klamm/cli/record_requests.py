"""Records of a running cluster: find the leaders of partitions, look up offsets, fetch and produce."""

from __future__ import annotations

import time
from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from klamm.cli.connecting import PAUSE_S, ClusterClient
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.fetch import FetchRequest, FetchResponse
from klamm.kproto.messages.list_offsets import ListOffsetsRequest, ListOffsetsResponse
from klamm.kproto.messages.produce import ProduceRequest, ProduceResponse

LATEST: Final = -1
EARLIEST: Final = -2
"""Timestamps of ListOffsets for the ends of a log."""
_FETCH_BY_NAME: Final = 12
_PRODUCE_BY_NAME: Final = 12
"""The last versions with names of topics instead of ids."""
_PARTITION_BYTES: Final = 1 << 20
_RESPONSE_BYTES: Final = 50 << 20
MOVED: Final = frozenset(
    {
        errors.UNKNOWN_TOPIC_OR_PARTITION,
        errors.LEADER_NOT_AVAILABLE,
        errors.NOT_LEADER_OR_FOLLOWER,
        errors.FENCED_LEADER_EPOCH,
        errors.UNKNOWN_LEADER_EPOCH,
        errors.KAFKA_STORAGE_ERROR,
    }
)
"""Errors after which the leaders must be looked up again."""

FetchedPartition = FetchResponse.FetchableTopicResponse.PartitionData


class TopicPartition(NamedTuple):
    topic: str
    number: int


def find_leaders(client: ClusterClient, topics: Iterable[str], timeout_s: float) -> dict[TopicPartition, int]:
    """Partition -> node id of its leader, for all partitions. Waits for topics that are missing or have no leaders.

    The broker creates missing topics if auto.create.topics.enable allows it. Raises KafkaError.
    """
    names = list(topics)
    deadline = time.monotonic() + timeout_s
    while True:
        rows = client.metadata(names, is_creating=True).topics if names else []
        codes = {row.error_code for row in rows}
        if final := codes - MOVED - {errors.NONE}:
            raise KafkaError(final.pop())
        leaders = {
            TopicPartition(row.name or "", p.partition_index): p.leader_id for row in rows for p in row.partitions
        }
        if codes <= {errors.NONE} and all(leader >= 0 for leader in leaders.values()):
            return leaders
        if time.monotonic() >= deadline:
            raise KafkaError(errors.LEADER_NOT_AVAILABLE if codes <= {errors.NONE} else (codes - {errors.NONE}).pop())
        time.sleep(PAUSE_S)


def find_offsets(
    client: ClusterClient, leaders: Mapping[TopicPartition, int], timestamps: Mapping[TopicPartition, int]
) -> dict[TopicPartition, int]:
    """Partition -> the offset at a timestamp, or at an end of the log. Raises KafkaError."""
    found = {}
    topic_of = ListOffsetsRequest.ListOffsetsTopic
    for node_id in {leaders[partition] for partition in timestamps}:
        topics = [
            topic_of(
                name=partition.topic,
                partitions=[topic_of.ListOffsetsPartition(partition_index=partition.number, timestamp=timestamp)],
            )
            for partition, timestamp in timestamps.items()
            if leaders[partition] == node_id
        ]
        request = ListOffsetsRequest(replica_id=-1, topics=topics)
        for topic in client.connection_to(node_id).ask_newest(request, ListOffsetsResponse).topics:
            for row in topic.partitions:
                if row.error_code:
                    raise KafkaError(row.error_code)
                found[TopicPartition(topic.name, row.partition_index)] = row.offset
    return found


def fetch(
    client: ClusterClient, node_id: int, positions: Mapping[TopicPartition, int], *, wait_ms: int, is_committed: bool
) -> list[tuple[TopicPartition, FetchedPartition]]:
    """Fetch from partitions with the same leader. `is_committed`: only up to the first open transaction."""
    topic_of = FetchRequest.FetchTopic
    topics = [
        topic_of(
            topic=partition.topic,
            partitions=[
                topic_of.FetchPartition(
                    partition=partition.number, fetch_offset=offset, partition_max_bytes=_PARTITION_BYTES
                )
            ],
        )
        for partition, offset in positions.items()
    ]
    request = FetchRequest(
        max_wait_ms=wait_ms, min_bytes=1, max_bytes=_RESPONSE_BYTES, isolation_level=int(is_committed), topics=topics
    )
    response = client.connection_to(node_id).ask_newest(request, FetchResponse, _FETCH_BY_NAME)
    if response.error_code:
        raise KafkaError(response.error_code)
    return [(TopicPartition(t.topic, row.partition_index), row) for t in response.responses for row in t.partitions]


def produce(client: ClusterClient, node_id: int, partition: TopicPartition, batch: bytes, acks: int) -> None:
    """Append a batch to a partition. Raises KafkaError."""
    topic = ProduceRequest.TopicProduceData
    rows = [topic.PartitionProduceData(index=partition.number, records=batch)]
    request = ProduceRequest(
        acks=acks, timeout_ms=30_000, topic_data=[topic(name=partition.topic, partition_data=rows)]
    )
    response = client.connection_to(node_id).ask_newest(request, ProduceResponse, _PRODUCE_BY_NAME)
    (result,) = response.responses[0].partition_responses
    if result.error_code:
        raise KafkaError(result.error_code, result.error_message)
