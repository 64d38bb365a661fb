"""Topics of a running cluster: list, describe, create and delete them with Kafka's requests."""

from __future__ import annotations

import time
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from klamm.cli.connecting import PAUSE_S, ClusterClient
from klamm.kproto import errors
from klamm.kproto.apis import DESCRIBE_TOPIC_PARTITIONS
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.metadata import MetadataResponse
from klamm.kproto.uuids import uuid_text

_READY_TIMEOUT_S: Final = 10.0
_BY_NAME: Final = 5
"""The last version of DeleteTopics with a list of names. Version 6 adds only ids."""


@dataclass
class Partition:
    """`leader_id` is -1 without a leader. The eligible leader replicas are None if they were not requested."""

    index: int
    leader_id: int
    leader_epoch: int
    replicas: list[int]
    isr: list[int]
    offline: list[int]
    eligible: list[int] | None = None
    last_known_eligible: list[int] | None = None

    def as_json(self) -> dict[str, Any]:
        return {name: value for name, value in vars(self).items() if value is not None}


@dataclass
class Topic:
    """`config` has the settings of the topic itself, without defaults; None if it was not requested."""

    name: str
    topic_id: str
    is_internal: bool
    partitions: list[Partition] = field(default_factory=list)
    config: dict[str, str | None] | None = None

    @property
    def replication_factor(self) -> int:
        return len(self.partitions[0].replicas) if self.partitions else 0

    def as_json(self) -> dict[str, Any]:
        row = {"name": self.name, "topic_id": self.topic_id, "is_internal": self.is_internal}
        partitions = [partition.as_json() for partition in self.partitions]
        return {**row, **({} if self.config is None else {"config": self.config}), "partitions": partitions}


def list_topics(client: ClusterClient) -> list[Topic]:
    """All topics, by name."""
    return sorted((_topic(row) for row in client.metadata(None).topics), key=lambda topic: topic.name)


def describe_topics(client: ClusterClient, names: Sequence[str]) -> list[Topic]:
    """These topics with their settings. Raises KafkaError if one does not exist."""
    found = []
    for row in client.metadata(names).topics if names else ():
        if row.error_code not in (errors.NONE, errors.LEADER_NOT_AVAILABLE):
            is_unknown = row.error_code == errors.UNKNOWN_TOPIC_OR_PARTITION
            reason = "does not exist" if is_unknown else f"is refused: {errors.info(row.error_code).message}"
            raise KafkaError(row.error_code, f"topic {row.name} {reason}")
        found.append(_topic(row))
    add_config(client, found)
    return found


def add_config(client: ClusterClient, topics: Iterable[Topic]) -> None:
    """Request the settings of the topics."""
    from klamm.cli.config_requests import TOPIC, TOPIC_SOURCE, describe_settings

    by_name = {topic.name: topic for topic in topics}
    for name, settings in describe_settings(client, TOPIC, by_name).items():
        by_name[name].config = {row.name: row.value for row in settings if row.config_source == TOPIC_SOURCE}


def add_eligible(client: ClusterClient, topics: Iterable[Topic]) -> None:
    """Request the eligible leader replicas (KIP-966), if the broker supports it."""
    from klamm.kproto.messages.describe_topic_partitions import (
        DescribeTopicPartitionsRequest,
        DescribeTopicPartitionsResponse,
    )

    partitions = {(topic.name, partition.index): partition for topic in topics for partition in topic.partitions}
    if not partitions or DESCRIBE_TOPIC_PARTITIONS not in client.first.versions():
        return
    names = [
        DescribeTopicPartitionsRequest.TopicRequest(name=name) for name in sorted({name for name, _ in partitions})
    ]
    request = DescribeTopicPartitionsRequest(topics=names)
    while True:
        response = client.ask(request, DescribeTopicPartitionsResponse)
        for topic in response.topics:
            for row in topic.partitions:
                if (partition := partitions.get((topic.name or "", row.partition_index))) is not None:
                    partition.eligible = list(row.eligible_leader_replicas or ())
                    partition.last_known_eligible = list(row.last_known_elr or ())
        cursor = response.next_cursor
        if cursor is None:
            return
        request.cursor = DescribeTopicPartitionsRequest.Cursor(
            topic_name=cursor.topic_name, partition_index=cursor.partition_index
        )


def create_topic(
    client: ClusterClient,
    name: str,
    *,
    partitions: int = -1,
    replication_factor: int = -1,
    config: Mapping[str, str] | None = None,
    assignments: Mapping[int, Sequence[int]] | None = None,
    timeout_ms: int = 30_000,
) -> None:
    """Create a topic. -1 means the broker's default. Raises KafkaError."""
    from klamm.kproto.messages.create_topics import CreateTopicsRequest, CreateTopicsResponse

    topic = CreateTopicsRequest.CreatableTopic
    row = topic(
        name=name,
        num_partitions=partitions,
        replication_factor=replication_factor,
        assignments=[
            topic.CreatableReplicaAssignment(partition_index=index, broker_ids=list(replicas))
            for index, replicas in (assignments or {}).items()
        ],
        configs=[topic.CreatableTopicConfig(name=key, value=value) for key, value in (config or {}).items()],
    )
    response = client.ask_controller(
        CreateTopicsRequest(topics=[row], timeout_ms=timeout_ms),
        CreateTopicsResponse,
        lambda response: [result.error_code for result in response.topics],
    )
    for result in response.topics:
        if result.error_code:
            raise KafkaError(result.error_code, result.error_message)


def add_partitions(
    client: ClusterClient, name: str, count: int, assignments: Sequence[Sequence[int]] | None = None
) -> None:
    """Add partitions to a topic up to `count`. `assignments`: the replicas of each new one. Raises KafkaError."""
    from klamm.kproto.messages.create_partitions import CreatePartitionsRequest, CreatePartitionsResponse

    topic = CreatePartitionsRequest.CreatePartitionsTopic
    rows = None
    if assignments is not None:
        rows = [topic.CreatePartitionsAssignment(broker_ids=list(replicas)) for replicas in assignments]
    request = CreatePartitionsRequest(
        topics=[topic(name=name, count=count, assignments=rows)], timeout_ms=30_000, validate_only=False
    )
    response = client.ask_controller(
        request, CreatePartitionsResponse, lambda response: [result.error_code for result in response.results]
    )
    for result in response.results:
        if result.error_code:
            raise KafkaError(result.error_code, result.error_message)


def delete_topic(client: ClusterClient, name: str, *, timeout_ms: int = 30_000) -> None:
    """Delete a topic. Raises KafkaError."""
    from klamm.kproto.messages.delete_topics import DeleteTopicsRequest, DeleteTopicsResponse

    response = client.ask_controller(
        DeleteTopicsRequest(topic_names=[name], timeout_ms=timeout_ms),
        DeleteTopicsResponse,
        lambda response: [result.error_code for result in response.responses],
        newest=_BY_NAME,
    )
    for result in response.responses:
        if result.error_code:
            raise KafkaError(result.error_code, result.error_message)


def await_topic(client: ClusterClient, name: str, *, exists: bool) -> None:
    """Wait until the broker knows of a created or deleted topic, and of the leaders of all its partitions.

    Brokers learn of changes one after the other. After a timeout, the caller sees what the broker knows.
    """
    deadline = time.monotonic() + _READY_TIMEOUT_S
    while time.monotonic() < deadline:
        (row,) = client.metadata([name]).topics
        is_known = row.error_code != errors.UNKNOWN_TOPIC_OR_PARTITION
        if is_known is exists and (not exists or all(partition.leader_id >= 0 for partition in row.partitions)):
            return
        time.sleep(PAUSE_S / 10)


def _topic(row: MetadataResponse.MetadataResponseTopic) -> Topic:
    partitions = [
        Partition(
            one.partition_index, one.leader_id, one.leader_epoch,
            list(one.replica_nodes), list(one.isr_nodes), list(one.offline_replicas),
        )
        for one in row.partitions
    ]  # fmt: skip
    partitions.sort(key=lambda partition: partition.index)
    return Topic(row.name or "", uuid_text(row.topic_id), row.is_internal, partitions)
