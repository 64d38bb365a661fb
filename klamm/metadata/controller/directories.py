"""Tracks which log directory holds each replica, and handles failed directories (KIP-858).

A replica in an offline directory cannot lead. Only a replica's own broker reports its directory.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from klamm.kproto import errors
from klamm.kproto.formats.metadata_records import BrokerRegistrationChangeRecord
from klamm.kproto.schema import Message
from klamm.log.state_machine import Decision
from klamm.metadata.controller.leadership import Leadership
from klamm.metadata.image.cluster import BrokerRegistration
from klamm.metadata.image.image import MetadataImage
from klamm.runtime.steps import Work

if TYPE_CHECKING:
    from klamm.kproto.messages.assign_replicas_to_dirs import AssignReplicasToDirsRequest, AssignReplicasToDirsResponse

_ASSIGNMENTS_PER_STEP = 16
CurrentBroker = Callable[[int, int], BrokerRegistration]


class DirectoryControl:
    """Handles AssignReplicasToDirs and directory failures.

    `current_broker(id, epoch)` returns the broker, or raises KafkaError STALE_BROKER_EPOCH.
    """

    def __init__(
        self, state: Callable[[], MetadataImage], leadership: Leadership, current_broker: CurrentBroker
    ) -> None:
        self._state = state
        self._leadership = leadership
        self._current_broker = current_broker

    def assign(self, request: AssignReplicasToDirsRequest) -> Work[Decision[AssignReplicasToDirsResponse, Message]]:
        """Store the directories of a broker's replicas. Each partition has its own error in the response.

        A replica in an offline directory is removed from the ISR. Raises KafkaError like `current_broker`.
        """
        from klamm.kproto.messages.assign_replicas_to_dirs import AssignReplicasToDirsResponse

        broker = self._current_broker(request.broker_id, request.broker_epoch)
        records: list[Message] = []
        directory_row = AssignReplicasToDirsResponse.DirectoryData
        response = AssignReplicasToDirsResponse(throttle_time_ms=0, error_code=errors.NONE, directories=[])
        lost: list[AssignReplicasToDirsRequest.DirectoryData] = []
        for directory in request.directories:
            if not broker.has_online_directory(directory.id):
                lost.append(directory)
            assigned = directory_row(id=directory.id, topics=[])
            response.directories.append(assigned)
            for topic in directory.topics:
                assigned.topics.append(directory_row.TopicData(topic_id=topic.topic_id, partitions=[]))
                for row in topic.partitions:
                    code = self._assign(broker, directory.id, topic.topic_id, row.partition_index, records)
                    assigned.topics[-1].partitions.append(
                        directory_row.TopicData.PartitionData(partition_index=row.partition_index, error_code=code)
                    )
                    if not len(records) % _ASSIGNMENTS_PER_STEP:
                        yield
        for directory in lost:
            for topic in directory.topics:
                numbers = [row.partition_index for row in topic.partitions]
                records += self._leadership.after_lost_replicas(broker.broker_id, topic.topic_id, numbers)
                yield
        return Decision(response, records)

    def _assign(
        self, broker: BrokerRegistration, directory: bytes, topic_id: bytes, index: int, records: list[Message]
    ) -> int:
        topic = self._state().topics.by_id.get(topic_id)
        if topic is None:
            return errors.UNKNOWN_TOPIC_ID
        partition = topic.partitions.get(index)
        if partition is None:
            return errors.UNKNOWN_TOPIC_OR_PARTITION
        if broker.broker_id not in partition.replicas:
            return errors.NOT_LEADER_OR_FOLLOWER
        record = self._leadership.after_assignment(topic_id, index, broker.broker_id, directory)
        if record is not None:
            records.append(record)
        return errors.NONE

    def offline(self, broker: BrokerRegistration, directories: Sequence[bytes]) -> list[Message]:
        """Return the records that take a broker's newly failed directories offline.

        Directories that are already known to have failed are ignored, because a broker repeats its failed directories
        in every heartbeat.
        """
        lost = [directory for directory in broker.log_dirs if directory in directories]
        if not lost:
            return []
        records: list[Message] = []
        for directory in lost:
            records += self._leadership.after_lost_directory(broker.broker_id, directory)
        left = [directory for directory in broker.log_dirs if directory not in lost]
        records.append(
            BrokerRegistrationChangeRecord(broker_id=broker.broker_id, broker_epoch=broker.broker_epoch, log_dirs=left)
        )
        return records
