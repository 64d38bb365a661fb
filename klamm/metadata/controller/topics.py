"""Creates and deletes topics, and adds partitions.

The checks run, and the records are written, in the same order as in Kafka.

All records of a request are written atomically, including each topic's configs and partitions. Large requests are
processed in steps, so that they do not block the event loop.
"""

from __future__ import annotations

import zlib
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.formats.metadata_records import RemoveTopicRecord, TopicRecord
from klamm.kproto.messages.create_topics import CreateTopicsRequest, CreateTopicsResponse
from klamm.kproto.schema import Message
from klamm.log.state_machine import Decision
from klamm.metadata.controller.config_changes import CHANGES_MAX, SET, Alteration, ApiError, ConfigRules
from klamm.metadata.controller.configs import ConfigControl
from klamm.metadata.controller.placement import UsableBroker, check_manual_assignment, misassigned, place
from klamm.metadata.controller.topic_names import (
    CLUSTER_METADATA,
    CaseCollisions,
    has_collision_chars,
    invalid_name_reason,
    unify_collision_chars,
)
from klamm.metadata.image.image import BROKER_RESOURCE, TOPIC_RESOURCE, MetadataImage
from klamm.metadata.image.partition import RECOVERED, PartitionRegistration
from klamm.runtime.entropy import Entropy, SeededEntropy
from klamm.runtime.steps import Work, in_parts
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.kproto.messages.create_partitions import CreatePartitionsRequest, CreatePartitionsResponse

PARTITIONS_PER_REQUEST_MAX = 10_000
_TOPICS_PER_STEP = 8
_PARTITIONS_PER_STEP = 128
_NAMES_PER_STEP = 1024
CreatableTopic = CreateTopicsRequest.CreatableTopic
Result = CreateTopicsResponse.CreatableTopicResult


class TopicDefaults(NamedTuple):
    """The defaults `num.partitions` and `default.replication.factor`, which apply if a request passes -1."""

    num_partitions: int = 1
    replication_factor: int = 1


class TopicControl:
    """Handles CreateTopics, CreatePartitions and DeleteTopics. `node_id` is the controller's own.

    With `places_by_name`, a topic's name decides where its replicas go, instead of chance. A cluster that replaces
    another then has the leaders that running clients know. KafkaJS loses records if a leader has changed.
    """

    def __init__(
        self,
        state: Callable[[], MetadataImage],
        configs: ConfigControl,
        rules: ConfigRules,
        defaults: TopicDefaults,
        node_id: int,
        entropy: Entropy,
        *,
        places_by_name: bool = False,
    ) -> None:
        self._state = state
        self._configs = configs
        self._rules = rules
        self._defaults = defaults
        self._node_id = node_id
        self._entropy = entropy
        self._places_by_name = places_by_name

    def create_topics(self, request: CreateTopicsRequest) -> Work[Decision[CreateTopicsResponse, Message]]:
        """Create the valid topics, or only report what would be created if the request has `validate_only`.

        The response has an error code for each topic.
        """
        counts = yield from _count(topic.name for topic in request.topics)
        valid = [t for t in request.topics if counts[t.name] == 1 and t.name != CLUSTER_METADATA]
        try:
            self._limit_partitions(valid)
        except KafkaError as error:
            # The response has no error for the whole request, so every topic gets it.
            failed = [_failed(name, ApiError(error.code, error.message)) for name in counts]
            return Decision(CreateTopicsResponse(throttle_time_ms=0, topics=failed), [])
        collisions, cases = self._collisions(valid), CaseCollisions(self._state())
        records: list[Message] = []
        results: list[Result] = []
        descriptions = _ConfigDescriptions(self._state(), self._rules, self._node_id)
        for part in in_parts(valid, _TOPICS_PER_STEP):
            if results:
                yield
            for topic in part:
                result = yield from self._create(topic, collisions, cases, records, descriptions)
                results.append(result)
        for name, count in counts.items():
            if count > 1:
                results.append(_failed(name, ApiError(errors.INVALID_REQUEST, "Duplicate topic name.")))
            elif name == CLUSTER_METADATA:
                message = f"Creation of internal topic {CLUSTER_METADATA} is prohibited."
                results.append(_failed(name, ApiError(errors.INVALID_REQUEST, message)))
        response = CreateTopicsResponse(throttle_time_ms=0, topics=results)
        return Decision(response, [] if request.validate_only else records)

    def create_partitions(self, request: CreatePartitionsRequest) -> Work[Decision[CreatePartitionsResponse, Message]]:
        """Add partitions to topics. Existing records are not moved."""
        from klamm.kproto.messages.create_partitions import CreatePartitionsResponse

        counts = yield from _count(topic.name for topic in request.topics)
        response = CreatePartitionsResponse(throttle_time_ms=0, results=[])
        records: list[Message] = []

        def add_result(name: str, code: int, message: str | None) -> None:
            row = CreatePartitionsResponse.CreatePartitionsTopicResult
            response.results.append(row(name=name, error_code=code, error_message=message))

        for name, count in counts.items():
            if count > 1:
                add_result(name, errors.INVALID_REQUEST, "Duplicate topic name.")
        for number, topic in enumerate(request.topics, 1):
            if not number % _TOPICS_PER_STEP:
                yield
            if counts[topic.name] > 1:
                continue
            try:
                records += yield from self._new_partitions(topic)
                add_result(topic.name, errors.NONE, None)
            except KafkaError as error:
                # Only here does UNKNOWN_TOPIC_OR_PARTITION have no message.
                unknown = error.code == errors.UNKNOWN_TOPIC_OR_PARTITION
                add_result(topic.name, error.code, None if unknown else error.message)
        return Decision(response, [] if request.validate_only else records)

    def delete_topics(self, topic_ids: Iterable[bytes]) -> Decision[dict[bytes, int], Message]:
        """Delete topics by id. The response maps each id to NONE or UNKNOWN_TOPIC_ID."""
        known = self._state().topics.by_id
        codes = {i: errors.NONE if i in known else errors.UNKNOWN_TOPIC_ID for i in topic_ids}
        return Decision(codes, [RemoveTopicRecord(topic_id=i) for i, code in codes.items() if code == errors.NONE])

    def _limit_partitions(self, topics: Sequence[CreatableTopic]) -> None:
        total = 0
        for topic in topics:
            if topic.assignments:
                total += len(topic.assignments)
            else:
                total += self._defaults.num_partitions if topic.num_partitions == -1 else max(topic.num_partitions, 0)
        if total > PARTITIONS_PER_REQUEST_MAX:
            raise KafkaError(errors.POLICY_VIOLATION, "Excessively large number of partitions per request.")

    def _collisions(self, topics: Sequence[CreatableTopic]) -> Mapping[str, str]:
        """Return the existing topics by normalized name, or an empty dict if none of `topics` can collide."""
        if not any(has_collision_chars(topic.name) for topic in topics):
            return {}
        names = self._state().topics.by_name
        return {unify_collision_chars(name): name for name in names if has_collision_chars(name)}

    def _create(
        self,
        topic: CreatableTopic,
        collisions: Mapping[str, str],
        cases: CaseCollisions,
        records: list[Message],
        descriptions: _ConfigDescriptions,
    ) -> Work[Result]:
        reason = invalid_name_reason(topic.name) or cases.reason(topic.name)
        failure = ApiError(errors.INVALID_TOPIC_EXCEPTION, reason) if reason else None
        if has_collision_chars(topic.name) and (other := collisions.get(unify_collision_chars(topic.name))):
            message = f"Topic '{topic.name}' collides with existing topic: {other}"
            failure = ApiError(errors.INVALID_TOPIC_EXCEPTION, message)
        if topic.name in self._state().topics.by_name:
            failure = ApiError(errors.TOPIC_ALREADY_EXISTS, f"Topic '{topic.name}' already exists.")
        config_records: list[Message] = []
        if failure is None:
            failure = self._new_configs(topic, config_records)
        if failure is not None:
            return _failed(topic.name, failure)
        try:
            partitions = yield from self._assigned(topic) if topic.assignments else self._placed(topic)
        except KafkaError as error:
            return _failed(topic.name, ApiError(error.code, error.message))
        topic_id = self._entropy.uuid()
        cases.add(topic.name)
        records.append(TopicRecord(name=topic.name, topic_id=topic_id))
        records += config_records
        records += yield from _to_records(partitions, topic_id, 0)
        return Result(
            name=topic.name,
            topic_id=topic_id,
            error_code=errors.NONE,
            error_message=None,
            num_partitions=len(partitions),
            replication_factor=len(partitions[0].replicas),
            configs=descriptions.configs(topic),
        )

    def _new_configs(self, topic: CreatableTopic, records: list[Message]) -> ApiError | None:
        if len(topic.configs) > CHANGES_MAX:
            return ApiError(errors.INVALID_REQUEST, f"More than {CHANGES_MAX} config keys for one topic")
        nulls = [config.name for config in topic.configs if config.value is None]
        if nulls:
            return ApiError(errors.INVALID_CONFIG, f"Null value not supported for topic configs: {','.join(nulls)}")
        values = {config.name: config.value for config in topic.configs}  # the last one of a repeated name counts
        if not values:
            return None
        changes = [Alteration(name, SET, value) for name, value in values.items()]
        return self._configs.alter((TOPIC_RESOURCE, topic.name), changes, records, is_new=True)

    def _assigned(self, topic: CreatableTopic) -> Work[list[PartitionRegistration]]:
        if topic.replication_factor != -1:
            raise _invalid_request(
                "A manual partition assignment was specified, but replication factor was not set to -1."
            )
        if topic.num_partitions != -1:
            raise _invalid_request("A manual partition assignment was specified, but numPartitions was not set to -1.")
        partitions: dict[int, PartitionRegistration] = {}
        replication_factor = None
        for assignment in topic.assignments:
            number = assignment.partition_index
            if number in partitions:
                raise misassigned(f"Found multiple manual partition assignments for partition {number}")
            partitions[number] = self._validated_partition(assignment.broker_ids, replication_factor, number)
            replication_factor = len(assignment.broker_ids)
            if not len(partitions) % _PARTITIONS_PER_STEP:
                yield
        if any(number not in partitions for number in range(len(partitions))):
            raise misassigned("partitions should be a consecutive 0-based integer sequence")
        return [partitions[number] for number in range(len(partitions))]

    def _validated_partition(
        self, replicas: Sequence[int], replication_factor: int | None, number: int
    ) -> PartitionRegistration:
        """Build a partition from a manual assignment. Raises KafkaError INVALID_REPLICA_ASSIGNMENT."""
        check_manual_assignment(self._state().cluster, replicas, replication_factor)
        partition = self._partition(replicas)
        if partition is None:
            raise misassigned(
                f"All brokers specified in the manual partition assignment for partition {number} are fenced or in "
                "controlled shutdown."
            )
        return partition

    def _placed(self, topic: CreatableTopic) -> Work[list[PartitionRegistration]]:
        if topic.replication_factor < -1 or topic.replication_factor == 0:
            message = "Replication factor must be larger than 0, or -1 to use the default value."
            raise KafkaError(errors.INVALID_REPLICATION_FACTOR, message)
        if topic.num_partitions < -1 or topic.num_partitions == 0:
            message = "Number of partitions was set to an invalid non-positive value."
            raise KafkaError(errors.INVALID_PARTITIONS, message)
        count = self._defaults.num_partitions if topic.num_partitions == -1 else topic.num_partitions
        factor = self._defaults.replication_factor if topic.replication_factor == -1 else topic.replication_factor
        return (yield from self._place(topic.name, 0, count, factor))

    def _place(
        self, name: str, first_index: int, count: int, replication_factor: int
    ) -> Work[list[PartitionRegistration]]:
        brokers = [
            UsableBroker(b.broker_id, b.rack, b.fenced)
            for b in self._state().cluster.brokers.values()
            if b.takes_replicas
        ]
        prefix = f"Unable to replicate the partition {replication_factor} time(s): "
        is_new_topic = first_index == 0
        entropy = self._entropy
        if self._places_by_name:
            entropy = SeededEntropy(zlib.crc32(f"{name}-{first_index}".encode()))
        try:
            placements = place(count, replication_factor, brokers, entropy.randrange)
        except KafkaError as error:  # Kafka adds the prefix in CreateTopics, but not in CreatePartitions
            message = prefix + error.message if is_new_topic else error.message
            raise KafkaError(error.code, message) from None
        partitions = []
        for replicas in placements:
            partition = self._partition(replicas)
            if partition is None:
                message = f"{prefix}All brokers are currently fenced or in controlled shutdown."
                raise KafkaError(errors.INVALID_REPLICATION_FACTOR, message)
            partitions.append(partition)
            if not len(partitions) % _PARTITIONS_PER_STEP:
                yield
        return partitions

    def _partition(self, replicas: Sequence[int]) -> PartitionRegistration | None:
        """Build a new partition. Its ISR consists of the replicas that are on active brokers.

        Return None if no replica is on an active broker.
        """
        cluster = self._state().cluster
        isr = tuple(broker_id for broker_id in replicas if cluster.is_active(broker_id))
        if not isr:
            return None
        directories = tuple(cluster.brokers[broker_id].default_directory() for broker_id in replicas)
        return PartitionRegistration(tuple(replicas), directories, isr, (), (), isr[0], RECOVERED, 0, 0)

    def _new_partitions(self, topic: CreatePartitionsRequest.CreatePartitionsTopic) -> Work[list[Message]]:
        image = self._state().topics.by_name.get(topic.name)
        if image is None:
            raise KafkaError(errors.UNKNOWN_TOPIC_OR_PARTITION)
        count = len(image.partitions)
        if topic.count == count:
            raise KafkaError(errors.INVALID_PARTITIONS, f"Topic already has {count} partition(s).")
        if topic.count < count:
            message = (
                f"The topic {topic.name} currently has {count} partition(s); {topic.count} would not be an increase."
            )
            raise KafkaError(errors.INVALID_PARTITIONS, message)
        additional = topic.count - count
        if topic.assignments is not None and len(topic.assignments) != additional:
            raise misassigned(
                f"Attempted to add {additional} additional partition(s), but only {len(topic.assignments)} "
                "assignment(s) were specified."
            )
        if additional > PARTITIONS_PER_REQUEST_MAX:
            message = "Excessively large number of additional partitions per request."
            raise KafkaError(errors.POLICY_VIOLATION, message)
        replication_factor = len(image.partitions[0].replicas)
        if topic.assignments is not None:
            new = []
            for number, assignment in enumerate(topic.assignments, count):
                new.append(self._validated_partition(assignment.broker_ids, replication_factor, number))
                if not len(new) % _PARTITIONS_PER_STEP:
                    yield
        else:
            new = yield from self._place(topic.name, count, additional, replication_factor)
        return (yield from _to_records(new, image.topic_id, count))


class _ConfigDescriptions:
    """Builds the config lists of the new topics in one CreateTopics response (KIP-525).

    The lists are cached, because most topics have the same configs.
    """

    def __init__(self, image: MetadataImage, rules: ConfigRules, node_id: int) -> None:
        self._rules = rules
        self._node = image.config(BROKER_RESOURCE, str(node_id))
        self._cluster = image.config(BROKER_RESOURCE, "")
        self._known: dict[tuple[tuple[str, str], ...], list[Result.CreatableTopicConfigs]] = {}

    def configs(self, topic: CreatableTopic) -> list[Result.CreatableTopicConfigs]:
        """Return a topic's config entries for the response. The list is shared, and must not be modified."""
        own = {config.name: config.value or "" for config in topic.configs}
        key = tuple(sorted(own.items()))
        if key not in self._known:
            self._known[key] = [
                Result.CreatableTopicConfigs(
                    name=c.name,
                    value=None if c.is_sensitive else c.value,
                    read_only=c.is_read_only,
                    config_source=c.source,
                    is_sensitive=c.is_sensitive,
                )
                for c in self._rules.effective_topic_configs(own, self._node, self._cluster)
            ]
        return self._known[key]


def _count(names: Iterable[str]) -> Work[Counter[str]]:
    """Count the occurrences of each name, in steps."""
    counts: Counter[str] = Counter()
    for part in in_parts(names, _NAMES_PER_STEP):
        if counts:
            yield
        counts.update(part)
    return counts


def _to_records(partitions: Sequence[PartitionRegistration], topic_id: bytes, first: int) -> Work[list[Message]]:
    records: list[Message] = []
    for partition in partitions:
        records.append(partition.to_record(topic_id, first + len(records)))
        if not len(records) % _PARTITIONS_PER_STEP:
            yield
    return records


def _failed(name: str, failure: ApiError) -> Result:
    return Result(name=name, error_code=failure.code, error_message=failure.message)


def _invalid_request(message: str) -> KafkaError:
    return KafkaError(errors.INVALID_REQUEST, message)
