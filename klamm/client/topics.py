"""Topic operations: list, describe, create, add partitions, reassign, delete records, and delete."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Any, Final

from klamm.client.configs import TOPIC, TOPIC_SOURCE, alter_configs, describe_configs
from klamm.client.operation import (
    ANY_BROKER,
    TIMEOUT_MS,
    Backoff,
    FindLeaders,
    Incomplete,
    Operation,
    Send,
    check,
    error_of,
)
from klamm.client.routing import (
    LEADER_MOVED,
    NO_RESPONSE,
    LeaderRequest,
    NoSuchPartition,
    checked,
    partitions_of,
    send_to_controller,
    send_to_leaders,
)
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.alter_partition_reassignments import AlterPartitionReassignmentsRequest
from klamm.kproto.messages.create_partitions import CreatePartitionsRequest
from klamm.kproto.messages.create_topics import CreateTopicsRequest
from klamm.kproto.messages.delete_records import DeleteRecordsRequest
from klamm.kproto.messages.delete_topics import DeleteTopicsRequest
from klamm.kproto.messages.describe_log_dirs import DescribeLogDirsRequest
from klamm.kproto.messages.describe_topic_partitions import DescribeTopicPartitionsRequest
from klamm.kproto.messages.list_partition_reassignments import ListPartitionReassignmentsRequest
from klamm.kproto.messages.metadata import MetadataRequest
from klamm.kproto.request import TopicPartition
from klamm.kproto.uuids import uuid_text

_DELETE_BY_NAME: Final = 5
"""The last DeleteTopics version that has a plain list of topic names. Version 6 only adds deletion by topic id."""
_POLICY: Final = "cleanup.policy"
_TO_THE_END: Final = -1


class Partition:
    """A partition's replicas. `leader_id` is -1 if there is no leader.

    The fields for eligible leader replicas (KIP-966) are None if they are unknown.
    """

    def __init__(
        self, index: int, leader_id: int, leader_epoch: int, replicas: list[int], isr: list[int], offline: list[int]
    ) -> None:
        self.index, self.leader_id, self.leader_epoch = index, leader_id, leader_epoch
        self.replicas, self.isr, self.offline = replicas, isr, offline
        self.eligible: list[int] | None = None
        self.last_known_eligible: list[int] | None = None


class Topic:
    """A described topic. `config` has the topic-level overrides, and is None until `add_config` fills it in."""

    def __init__(self, name: str, topic_id: str, is_internal: bool, partitions: Iterable[Partition] = ()) -> None:
        self.name, self.topic_id, self.is_internal = name, topic_id, is_internal
        self.partitions = list(partitions)
        self.config: dict[str, str | None] | None = None

    @property
    def replication_factor(self) -> int:
        return len(self.partitions[0].replicas) if self.partitions else 0


def list_topics(names: Iterable[str] | None = None) -> Operation[list[Topic]]:
    """Return the named topics, which must exist, or all topics sorted by name if `names` is None."""
    rows = None if names is None else [MetadataRequest.MetadataRequestTopic(name=name) for name in names]
    response = yield Send(ANY_BROKER, MetadataRequest(topics=rows, allow_auto_topic_creation=False))
    if names is None:
        return sorted(map(_topic, response.topics), key=lambda topic: topic.name)
    for row in response.topics:
        if row.error_code == errors.UNKNOWN_TOPIC_OR_PARTITION:
            raise NoSuchPartition(row.name)
        if row.error_code not in (errors.NONE, errors.LEADER_NOT_AVAILABLE):
            raise KafkaError(row.error_code, f"topic {row.name} is refused: {error_of(row).message}")
    return [_topic(row) for row in response.topics]


def list_with_eligible(names: Iterable[str] = ()) -> Operation[list[Topic]]:
    """Return the named topics, or all topics if `names` is empty, including their eligible leader replicas.

    Raises UNSUPPORTED_VERSION if the broker is older than Kafka 3.8.
    """
    request_class = DescribeTopicPartitionsRequest
    request = request_class(topics=[request_class.TopicRequest(name=name) for name in sorted(names)])
    topics: dict[str, Topic] = {}
    while True:
        response = yield Send(ANY_BROKER, request)
        for row in response.topics:
            page = _topic(row)
            if page is not (topic := topics.setdefault(page.name, page)):
                topic.partitions += page.partitions
        cursor = response.next_cursor
        if cursor is None:
            return list(topics.values())
        request.cursor = request_class.Cursor(topic_name=cursor.topic_name, partition_index=cursor.partition_index)


def _topic(row: Any) -> Topic:
    """Convert a topic of a Metadata or DescribeTopicPartitions response."""
    partitions = []
    for one in sorted(row.partitions, key=lambda one: one.partition_index):
        replicas = list(one.replica_nodes), list(one.isr_nodes), list(one.offline_replicas)
        partition = Partition(one.partition_index, one.leader_id, one.leader_epoch, *replicas)
        if hasattr(one, "eligible_leader_replicas"):
            partition.eligible = list(one.eligible_leader_replicas or ())
            partition.last_known_eligible = list(one.last_known_elr or ())
        partitions.append(partition)
    return Topic(row.name or uuid_text(row.topic_id), uuid_text(row.topic_id), row.is_internal, partitions)


def add_config(topics: Iterable[Topic]) -> Operation[None]:
    """Fill in each topic's `config` with its topic-level overrides."""
    by_name = {topic.name: topic for topic in topics}
    for name, settings in (yield from describe_configs(TOPIC, by_name)).items():
        by_name[name].config = {row.name: row.value for row in settings if row.config_source == TOPIC_SOURCE}


def list_reassignments() -> Operation[dict[TopicPartition, tuple[list[int], list[int]]]]:
    """Return the adding and removing replicas of each partition that is being reassigned."""
    rows = yield from _reassignments()
    return {key: (list(row.adding_replicas), list(row.removing_replicas)) for key, row in rows.items()}


def reassignment_targets() -> Operation[dict[TopicPartition, list[int]]]:
    """Return the target replicas of each partition that is being reassigned."""
    rows = yield from _reassignments()
    return {key: [one for one in row.replicas if one not in row.removing_replicas] for key, row in rows.items()}


def _reassignments() -> Operation[dict[TopicPartition, Any]]:
    request = ListPartitionReassignmentsRequest(timeout_ms=TIMEOUT_MS)
    (response,) = yield from send_to_controller(request, lambda response: [response])
    check(response)
    return {(topic.name, row.partition_index): row for topic in response.topics for row in topic.partitions}


def reassign(
    targets: Mapping[TopicPartition, Sequence[int]], *, keeps_count: bool = False
) -> Operation[dict[TopicPartition, KafkaError]]:
    """Start reassigning partitions to the given replicas, and return the errors by partition.

    With `keeps_count`, changing the replication factor is an error. That option needs Kafka 4.1.
    """
    topic = AlterPartitionReassignmentsRequest.ReassignableTopic
    rows: dict[str, list[Any]] = {}
    for (name, index), replicas in targets.items():
        rows.setdefault(name, []).append(topic.ReassignablePartition(partition_index=index, replicas=list(replicas)))
    request = AlterPartitionReassignmentsRequest(
        timeout_ms=TIMEOUT_MS,
        allow_replication_factor_change=not keeps_count,
        topics=[topic(name=name, partitions=rows[name]) for name in rows],
    )
    (response,) = yield from send_to_controller(request, lambda response: [response])
    check(response)
    results = (((one.name, row.partition_index), row) for one in response.responses for row in one.partitions)
    return {partition: error_of(row) for partition, row in results if row.error_code}


def log_sizes(broker_id: int, *, is_strict: bool = False) -> Operation[dict[TopicPartition, int]]:
    """Return the size in bytes of each replica on a broker.

    If the user is not authorized, this raises KafkaError if `is_strict` is set, and otherwise returns {}.
    """
    sizes: dict[TopicPartition, int] = {}
    response = yield Send(broker_id, DescribeLogDirsRequest(topics=None))
    if is_strict:
        check(response)
    for directory in response.results:
        if directory.error_code:
            yield Incomplete(f"the size of broker {broker_id} leaves out {directory.log_dir} ({error_of(directory)})")
        for topic in directory.topics:
            sizes |= {(topic.name, row.partition_index): row.partition_size for row in topic.partitions}
            yield
    return sizes


def create_topic(
    name: str,
    *,
    partitions: int = -1,
    replication_factor: int = -1,
    config: Iterable[tuple[str, str | None]] = (),
    assignments: Iterable[tuple[int, Sequence[int]]] = (),
    validate_only: bool = False,
    timeout_ms: int = TIMEOUT_MS,
) -> Operation[tuple[int, int]]:
    """Create a topic, and return its partition count and replication factor.

    Pass -1 for either number to use the broker's default. `assignments` has (partition, replicas) pairs. Brokers before
    Kafka 2.4 report both numbers as -1.
    """
    topic = CreateTopicsRequest.CreatableTopic
    row = topic(
        name=name,
        num_partitions=partitions,
        replication_factor=replication_factor,
        assignments=[
            topic.CreatableReplicaAssignment(partition_index=index, broker_ids=list(replicas))
            for index, replicas in assignments
        ],
        configs=[topic.CreatableTopicConfig(name=key, value=value) for key, value in config],
    )
    request = CreateTopicsRequest(topics=[row], timeout_ms=timeout_ms, validate_only=validate_only)
    (result,) = yield from send_to_controller(request, lambda response: response.topics)
    check(result)
    return result.num_partitions, result.replication_factor


def add_partitions(name: str, count: int, assignments: Sequence[Sequence[int]] = ()) -> Operation[None]:
    """Increase a topic's partition count to `count`. `assignments` has the replicas of each new partition."""
    topic = CreatePartitionsRequest.CreatePartitionsTopic
    rows = [topic.CreatePartitionsAssignment(broker_ids=list(replicas)) for replicas in assignments]
    request = CreatePartitionsRequest(
        topics=[topic(name=name, count=count, assignments=rows or None)], timeout_ms=TIMEOUT_MS, validate_only=False
    )
    check(*(yield from send_to_controller(request, lambda response: response.results)))


def delete_topics(names: Iterable[str], *, if_exists: bool = False, timeout_ms: int = TIMEOUT_MS) -> Operation[None]:
    """Delete topics. Raises the first error, but the other topics are still deleted."""
    request = DeleteTopicsRequest(topic_names=list(names), timeout_ms=timeout_ms)
    for result in (yield from send_to_controller(request, lambda response: response.responses, _DELETE_BY_NAME)):
        if not (if_exists and result.error_code == errors.UNKNOWN_TOPIC_OR_PARTITION):
            check(result)


def await_topics(names: Sequence[str], *, partitions: int = 1) -> Operation[bool]:
    """Wait until each topic has at least `partitions` partitions, all with leaders.

    With `partitions=0`, wait until the topics are deleted instead. Waiting is needed because metadata changes reach the
    brokers asynchronously. Returns False if the driver's timeout expires.
    """
    backoff = Backoff()
    while True:
        topics = yield FindLeaders(names)
        names = [name for name in names if not _has_partitions(topics[name], partitions)]
        if not names or not (yield backoff):
            return not names


def _has_partitions(topic: Any, count: int) -> bool:
    if isinstance(topic, KafkaError):
        return not count and topic.code == errors.UNKNOWN_TOPIC_OR_PARTITION
    return 0 < count <= len(topic.leaders) and min(topic.leaders.values()) >= 0


def delete_records(
    offsets: Mapping[TopicPartition, int], retried: Collection[int] = LEADER_MOVED | NO_RESPONSE
) -> Operation[dict[TopicPartition, int]]:
    """Delete the records before the given offset in each partition, and return the new log start offsets."""
    topic = DeleteRecordsRequest.DeleteRecordsTopic
    plan = LeaderRequest(
        lambda name, index: topic.DeleteRecordsPartition(partition_index=index, offset=offsets[name, index]),
        lambda rows: DeleteRecordsRequest(
            topics=[topic(name=name, partitions=rows[name]) for name in rows], timeout_ms=TIMEOUT_MS
        ),
        lambda response: (((one.name, row.partition_index), row) for one in response.topics for row in one.partitions),
    )
    results = checked((yield from send_to_leaders(offsets, plan, retried)))
    return {partition: row.low_watermark for partition, row in results.items()}


def empty_topic(name: str) -> Operation[None]:
    """Delete all records of a topic."""
    yield from truncate(name, dict.fromkeys((yield from partitions_of([name])), _TO_THE_END))


def truncate(name: str, offsets: Mapping[TopicPartition, int]) -> Operation[dict[TopicPartition, int]]:
    """Run `delete_records` on partitions of the topic `name`, whatever its cleanup policy is.

    klamm's brokers allow that for the controls. Any other broker refuses it for a topic that is only compacted, so the
    topic temporarily gets the cleanup policy `compact,delete`. Retention is turned off meanwhile.
    """
    try:
        return (yield from delete_records(offsets))
    except KafkaError as error:
        if error.code != errors.POLICY_VIOLATION:
            raise
    temporary = {_POLICY: "compact,delete", "retention.ms": "-1", "retention.bytes": "-1"}
    settings = (yield from describe_configs(TOPIC, [name])).get(name, [])
    own = {row.name: row.value for row in settings if row.config_source == TOPIC_SOURCE}
    restored = [(key, own.get(key)) for key in temporary]
    yield from alter_configs(TOPIC, name, list(temporary.items()))
    try:
        # Brokers respond with POLICY_VIOLATION until they see the new policy.
        starts = yield from delete_records(offsets, LEADER_MOVED | NO_RESPONSE | {errors.POLICY_VIOLATION})
    except KafkaError:
        yield from alter_configs(TOPIC, name, restored)
        raise
    yield from alter_configs(TOPIC, name, restored)
    return starts
