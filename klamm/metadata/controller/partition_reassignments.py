"""AlterPartitionReassignments and ListPartitionReassignments (KIP-455, KIP-860).

A reassignment starts by adding the new replicas. It completes with the ISR change that adds the last new replica to the
ISR, or immediately if no replica has to catch up.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.formats.metadata_records import PartitionChangeRecord
from klamm.kproto.messages.alter_partition_reassignments import (
    AlterPartitionReassignmentsRequest,
    AlterPartitionReassignmentsResponse,
)
from klamm.kproto.messages.list_partition_reassignments import (
    ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse,
)
from klamm.kproto.schema import Message
from klamm.log.state_machine import Decision
from klamm.metadata.controller.leadership import Leadership
from klamm.metadata.controller.partition_change import Election, PartitionTarget, change_partition
from klamm.metadata.controller.placement import check_manual_assignment, misassigned
from klamm.metadata.controller.reassignment import is_reassigning, reassign, replication_factor, revert
from klamm.metadata.image.image import MetadataImage
from klamm.metadata.image.partition import PartitionRegistration
from klamm.metadata.image.topics import TopicImage
from klamm.runtime.steps import Work, in_parts

_PARTITIONS_PER_STEP = 16
_NUMBERS_PER_STEP = 1024

RequestedPartition = AlterPartitionReassignmentsRequest.ReassignableTopic.ReassignablePartition
AlteredTopic = AlterPartitionReassignmentsResponse.ReassignableTopicResponse
Altered = AlteredTopic.ReassignablePartitionResponse
OngoingTopic = ListPartitionReassignmentsResponse.OngoingTopicReassignment
Ongoing = OngoingTopic.OngoingPartitionReassignment


class ReassignmentControl:
    """Starts, cancels and lists reassignments."""

    def __init__(self, state: Callable[[], MetadataImage], leadership: Leadership) -> None:
        self._state = state
        self._leadership = leadership

    def alter(
        self, request: AlterPartitionReassignmentsRequest
    ) -> Work[Decision[AlterPartitionReassignmentsResponse, Message]]:
        """Start, replace or cancel reassignments. A null replica list cancels a partition's reassignment.

        The response has an error code for each partition.
        """
        records: list[Message] = []
        # For an empty request, Kafka's response has the default values of the message.
        response = AlterPartitionReassignmentsResponse(
            throttle_time_ms=0,
            allow_replication_factor_change=request.allow_replication_factor_change if request.topics else True,
            error_code=errors.NONE,
            error_message=None if request.topics else "",
            responses=[],
        )
        for topic in request.topics:
            altered = AlteredTopic(name=topic.name, partitions=[])
            response.responses.append(altered)
            for index, requested in enumerate(topic.partitions):
                if not index % _PARTITIONS_PER_STEP:
                    yield
                code, message = errors.NONE, None
                try:
                    record = self._alter(topic.name, requested, request.allow_replication_factor_change)
                    if record is not None:
                        records.append(record)
                except KafkaError as error:
                    code = error.code
                    # This error has no message of its own: the client adds the general one.
                    message = None if code == errors.NO_REASSIGNMENT_IN_PROGRESS else error.message
                altered.partitions.append(
                    Altered(partition_index=requested.partition_index, error_code=code, error_message=message)
                )
        return Decision(response, records)

    def list_ongoing(
        self, request: ListPartitionReassignmentsRequest
    ) -> Work[Decision[ListPartitionReassignmentsResponse, Message]]:
        """List the ongoing reassignments of the requested partitions, or of all partitions if `topics` is null."""
        image = self._state()
        selected: list[tuple[TopicImage, Iterable[int]]] = []
        if request.topics is None:
            selected = [(topic, topic.partitions) for topic in image.topics.by_id.values()]
        else:
            for requested in request.topics:
                if (topic := image.topics.by_name.get(requested.name)) is not None:
                    selected.append((topic, requested.partition_indexes))
        rows = []
        for topic, numbers in selected:
            row = OngoingTopic(name=topic.name, partitions=[])
            for part in in_parts(numbers, _NUMBERS_PER_STEP):
                row.partitions += _ongoing(topic, part)
                if len(part) == _NUMBERS_PER_STEP:
                    yield
            rows.append(row)
            if len(row.partitions) > _PARTITIONS_PER_STEP or not len(rows) % _PARTITIONS_PER_STEP:
                yield
        response = ListPartitionReassignmentsResponse(
            throttle_time_ms=0,
            error_code=errors.NONE,
            error_message=None,
            topics=[row for row in rows if row.partitions],
        )
        return Decision(response)

    def _alter(
        self, name: str, requested: RequestedPartition, allow_factor_change: bool
    ) -> PartitionChangeRecord | None:
        topic = self._state().topics.by_name.get(name)
        if topic is None:
            raise KafkaError(errors.UNKNOWN_TOPIC_OR_PARTITION, f"Unable to find a topic named {name}.")
        partition = topic.partitions.get(requested.partition_index)
        if partition is None:
            message = f"Unable to find partition {name}:{requested.partition_index}."
            raise KafkaError(errors.UNKNOWN_TOPIC_OR_PARTITION, message)
        if requested.replicas is None:
            return self._cancel(topic, partition, requested.partition_index)
        return self._change(topic, partition, requested.partition_index, requested.replicas, allow_factor_change)

    def _cancel(
        self, topic: TopicImage, partition: PartitionRegistration, partition_id: int
    ) -> PartitionChangeRecord | None:
        if not is_reassigning(partition):
            raise KafkaError(errors.NO_REASSIGNMENT_IN_PROGRESS)
        before = revert(partition)
        if before.is_unclean and not self._leadership.is_unclean_allowed(topic.name):
            raise misassigned(
                f"Unable to revert partition assignment for {topic.name}:{partition_id} because it would require an "
                "unclean leader election."
            )
        target = PartitionTarget(isr=before.isr, replicas=before.replicas, removing=(), adding=())
        rules = self._leadership.rules_of(topic)(partition)
        return change_partition(partition, topic.topic_id, partition_id, rules, target)

    def _change(
        self,
        topic: TopicImage,
        partition: PartitionRegistration,
        partition_id: int,
        replicas: Sequence[int],
        allow_factor_change: bool,
    ) -> PartitionChangeRecord | None:
        check_manual_assignment(self._state().cluster, replicas)
        factor = replication_factor(partition)
        if not allow_factor_change and len(replicas) != factor:
            message = f"The replication factor is changed from {factor} to {len(replicas)}"
            raise KafkaError(errors.INVALID_REPLICATION_FACTOR, message)
        new = reassign(partition.replicas, replicas, partition.adding_replicas)
        target = PartitionTarget(replicas=new.replicas, removing=new.removing, adding=new.adding)
        rules = self._leadership.rules_of(topic)(partition)._replace(election=Election.ONLINE)
        return change_partition(partition, topic.topic_id, partition_id, rules, target)


def _ongoing(topic: TopicImage, partition_ids: Iterable[int]) -> list[Ongoing]:
    rows = []
    for number in partition_ids:
        partition = topic.partitions.get(number)
        if partition is not None and is_reassigning(partition):
            rows.append(
                Ongoing(
                    partition_index=number,
                    replicas=list(partition.replicas),
                    adding_replicas=list(partition.adding_replicas),
                    removing_replicas=list(partition.removing_replicas),
                )
            )
    return rows
