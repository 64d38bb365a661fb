"""AlterPartition: a leader proposes a new ISR for its partitions, and the controller accepts or rejects it.

The broker epoch, leader epoch and partition epoch of the request must be current. They are checked before the ISR, in
Kafka's order (KIP-497, KIP-704, KIP-841, KIP-903).
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from klamm.kproto import errors
from klamm.kproto.messages.alter_partition import AlterPartitionRequest, AlterPartitionResponse
from klamm.kproto.schema import Message
from klamm.log.state_machine import Decision
from klamm.metadata.controller.leadership import Leadership
from klamm.metadata.controller.partition_change import PartitionTarget, change_partition
from klamm.metadata.image.cluster import BrokerRegistration
from klamm.metadata.image.image import MetadataImage
from klamm.metadata.image.partition import NO_LEADER_CHANGE, RECOVERED, RECOVERING, PartitionRegistration
from klamm.metadata.image.topics import TopicImage
from klamm.runtime.steps import Pace, Work

_PARTITIONS_PER_STEP = 16
RequestedPartition = AlterPartitionRequest.TopicData.PartitionData
Member = RequestedPartition.BrokerState
AlteredTopic = AlterPartitionResponse.TopicData
AlteredPartition = AlteredTopic.PartitionData
UNKNOWN_EPOCH = -1
"""The value that stands for an unknown broker epoch of an ISR member. Such an epoch is not checked.

It is used if the partition leader does not know the member's epoch, or if it sends AlterPartition version 2, which has
no such field.
"""


class IsrControl:
    """Handles AlterPartition. `current_broker(id, epoch)` returns the broker, or raises STALE_BROKER_EPOCH."""

    def __init__(
        self,
        state: Callable[[], MetadataImage],
        leadership: Leadership,
        current_broker: Callable[[int, int], BrokerRegistration],
    ) -> None:
        self._state = state
        self._leadership = leadership
        self._current_broker = current_broker

    def alter_partition(self, request: AlterPartitionRequest) -> Work[Decision[AlterPartitionResponse, Message]]:
        """Apply the proposed ISR changes. The response has an error code for each partition.

        - NOT_CONTROLLER means that the partition leader knows a newer epoch than this controller does, so this
          controller is
          probably no longer the active one.
        - NEW_LEADER_ELECTED means that the change was made, and that it completed a reassignment that moved the
          leadership.

        Raises KafkaError STALE_BROKER_EPOCH.
        """
        self._current_broker(request.broker_id, request.broker_epoch)
        records: list[Message] = []
        response = AlterPartitionResponse(throttle_time_ms=0, error_code=errors.NONE, topics=[])
        pace = Pace(_PARTITIONS_PER_STEP)
        for requested_topic in request.topics:
            topic = self._state().topics.by_id.get(requested_topic.topic_id)
            rows: list[AlteredPartition] = []
            for row in requested_topic.partitions:
                if pace.is_over():  # counts partitions across topics
                    yield
                rows.append(
                    _failed(row, errors.UNKNOWN_TOPIC_ID)
                    if topic is None
                    else self._alter(request, topic, row, records)
                )
            response.topics.append(AlteredTopic(topic_id=requested_topic.topic_id, partitions=rows))
        return Decision(response, records)

    def _alter(
        self, request: AlterPartitionRequest, topic: TopicImage, requested: RequestedPartition, records: list[Message]
    ) -> AlteredPartition:
        partition = topic.partitions.get(requested.partition_index)
        if partition is None:
            return _failed(requested, errors.UNKNOWN_TOPIC_OR_PARTITION)
        members = _members(requested)
        if code := _validate(request.broker_id, partition, requested, members) or self._validate_members(members):
            return _failed(requested, code)
        target = PartitionTarget(
            isr=[member.broker_id for member in members], leader_recovery_state=requested.leader_recovery_state
        )
        rules = self._leadership.rules_of(topic)(partition)
        change = change_partition(partition, topic.topic_id, requested.partition_index, rules, target)
        if change is not None:
            records.append(change)
            partition = partition.merge(change)
            if change.leader not in (request.broker_id, NO_LEADER_CHANGE):
                return _failed(requested, errors.NEW_LEADER_ELECTED)
        return AlteredPartition(
            partition_index=requested.partition_index,
            error_code=errors.NONE,
            leader_id=partition.leader,
            leader_epoch=partition.leader_epoch,
            isr=list(partition.isr),
            leader_recovery_state=partition.leader_recovery_state,
            partition_epoch=partition.partition_epoch,
        )

    def _validate_members(self, members: Sequence[Member]) -> int:
        """Return INELIGIBLE_REPLICA unless every ISR member is active and has the expected broker epoch (KIP-903)."""
        brokers = self._state().cluster.brokers
        for member in members:
            broker = brokers.get(member.broker_id)
            if broker is None or not broker.is_active:
                return errors.INELIGIBLE_REPLICA
            if member.broker_epoch not in (UNKNOWN_EPOCH, broker.broker_epoch):
                return errors.INELIGIBLE_REPLICA
        return errors.NONE


def _members(requested: RequestedPartition) -> Sequence[Member]:
    if requested.new_isr and not requested.new_isr_with_epochs:
        return [Member(broker_id=broker_id, broker_epoch=UNKNOWN_EPOCH) for broker_id in requested.new_isr]
    return requested.new_isr_with_epochs


def _validate(
    broker_id: int, partition: PartitionRegistration, requested: RequestedPartition, members: Sequence[Member]
) -> int:
    """Return the error code for an ISR change that this broker may not make, or NONE."""
    if requested.leader_epoch > partition.leader_epoch or requested.partition_epoch > partition.partition_epoch:
        return errors.NOT_CONTROLLER
    if requested.leader_epoch < partition.leader_epoch:
        return errors.FENCED_LEADER_EPOCH
    if broker_id != partition.leader:
        return errors.INVALID_REQUEST
    if requested.partition_epoch < partition.partition_epoch:
        return errors.INVALID_UPDATE_VERSION
    isr = [member.broker_id for member in members]
    is_valid = len(set(isr)) == len(isr) and set(isr) <= set(partition.replicas) and partition.leader in isr
    if not is_valid or requested.leader_recovery_state not in (RECOVERED, RECOVERING):
        return errors.INVALID_REQUEST
    if requested.leader_recovery_state == RECOVERING and (
        len(isr) > 1 or partition.leader_recovery_state == RECOVERED
    ):  # a recovering leader is alone in the ISR, and a recovered one never becomes recovering again
        return errors.INVALID_REQUEST
    return errors.NONE


def _failed(requested: RequestedPartition, code: int) -> AlteredPartition:
    return AlteredPartition(
        partition_index=requested.partition_index,
        error_code=code,
        leader_id=0,
        leader_epoch=0,
        isr=[],
        partition_epoch=0,
    )
