"""The commands that initialize, alter and delete the start offsets of one shard's share groups.

The share coordinator stores the offsets. Each operation is written to the group's log twice: before it is sent to the
share coordinator, and when it is done.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Set
from typing import Final, TypeAlias

from klamm.coordinators.groups.group import Groups
from klamm.coordinators.groups.group_topics import GroupTopics
from klamm.coordinators.groups.share.share_group import ShareGroup
from klamm.coordinators.groups.share.share_partitions import NO_PARTITIONS, ByTopic, SharePartitions
from klamm.coordinators.groups.share.share_records import partitions_record
from klamm.coordinators.runtime.coordinator_record import CoordinatorRecord, Entry
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.alter_share_group_offsets import (
    AlterShareGroupOffsetsRequest,
    AlterShareGroupOffsetsResponse,
)
from klamm.kproto.messages.delete_share_group_offsets import (
    DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse,
)
from klamm.kproto.schema import ZERO_UUID
from klamm.log.state_machine import Decision
from klamm.metadata.image.topics import TopicImage, TopicsImage
from klamm.tuples import NamedTuple

AlteredTopic = AlterShareGroupOffsetsResponse.AlterShareGroupOffsetsResponseTopic
AlteredPartition = AlteredTopic.AlterShareGroupOffsetsResponsePartition
DeletedTopic = DeleteShareGroupOffsetsResponse.DeleteShareGroupOffsetsResponseTopic

Offsets: TypeAlias = Mapping[bytes, Mapping[int, int]]
"""Topic id -> partition -> start offset."""
NO_OFFSETS: Final[Offsets] = {}
Change: TypeAlias = Callable[[SharePartitions], SharePartitions]


class AlterOffsetsPlan(NamedTuple):
    """The offsets for the share coordinator to set, and the response to send if it succeeds."""

    response: AlterShareGroupOffsetsResponse
    offsets: Offsets = NO_OFFSETS
    state_epoch: int = 0


class DeleteOffsetsPlan(NamedTuple):
    """The `partitions` whose state the share coordinator must delete, and a `response` that lists the topics that were
    rejected.
    """

    response: DeleteShareGroupOffsetsResponse
    partitions: ByTopic = NO_PARTITIONS
    names: Mapping[bytes, str] = {}


def alter_error(code: int, message: str | None = None) -> AlterOffsetsPlan:
    message = errors.info(code).message if message is None else message
    return AlterOffsetsPlan(AlterShareGroupOffsetsResponse(error_code=code, error_message=message, responses=[]))


def delete_error(code: int, message: str | None = None) -> DeleteOffsetsPlan:
    message = errors.info(code).message if message is None else message
    return DeleteOffsetsPlan(DeleteShareGroupOffsetsResponse(error_code=code, error_message=message, responses=[]))


def deleted(topic_name: str, topic_id: bytes, code: int = errors.NONE, message: str | None = None) -> DeletedTopic:
    return DeletedTopic(topic_name=topic_name, topic_id=topic_id, error_code=code, error_message=message)


class ShareOffsets:
    """The start offset commands of one shard."""

    def __init__(self, groups: Groups, topics: GroupTopics) -> None:
        self._groups, self._topics = groups, topics

    @property
    def _image(self) -> TopicsImage:
        return self._topics.image.topics

    def partitions(self, group_id: str) -> ByTopic:
        """Return the group's initialized partitions, omitting deleted topics."""
        group = self._groups.get(group_id)
        if not isinstance(group, ShareGroup):
            return NO_PARTITIONS
        return {
            topic_id: indexes
            for topic_id, indexes in group.partitions.initialized.items()
            if topic_id in self._image.by_id
        }

    # Initialization

    def initialized(self, group_id: str, partitions: ByTopic) -> Decision[None, Entry]:
        """Record that the share coordinator has initialized these partitions."""
        return self._changed(group_id, lambda known: known.end_initializing(partitions))

    def refused(self, group_id: str, partitions: ByTopic) -> Decision[None, Entry]:
        """Record that the share coordinator has failed to initialize `partitions`."""
        return self._changed(group_id, lambda known: known.give_up_initializing(partitions))

    def _changed(self, group_id: str, change: Change) -> Decision[None, Entry]:
        group = self._groups.get(group_id)
        if not isinstance(group, ShareGroup):
            return Decision(None)  # deleted meanwhile
        return Decision(None, self._records(group, change(group.partitions)))

    def _records(self, group: ShareGroup, partitions: SharePartitions) -> list[Entry]:
        return [] if partitions == group.partitions else [partitions_record(group.group_id, partitions, self._image)]

    # AlterShareGroupOffsets

    def alter(self, request: AlterShareGroupOffsetsRequest) -> Decision[AlterOffsetsPlan, Entry]:
        """Validate an AlterShareGroupOffsets request and mark its partitions as initializing.

        If the group does not exist, create it.
        """
        group_id = request.group_id
        try:
            group = ShareGroup.named(self._groups, group_id) if group_id in self._groups else ShareGroup(group_id)
            group.validate_delete()
        except KafkaError as error:
            return Decision(alter_error(error.code, error.message))
        offsets: dict[bytes, dict[int, int]] = {}
        topics: dict[str, AlteredTopic] = {}
        for requested in request.topics:
            name = requested.topic_name
            topic = self._image.by_name.get(name)
            rows = [_altered(topic, partition.partition_index) for partition in requested.partitions]
            topic_id = ZERO_UUID if topic is None else topic.topic_id
            topics.setdefault(name, AlteredTopic(topic_name=name, topic_id=topic_id, partitions=[])).partitions += rows
            for partition, row in zip(requested.partitions, rows, strict=True):
                if topic is not None and not row.error_code:
                    offsets.setdefault(topic.topic_id, {})[partition.partition_index] = partition.start_offset
        partitions = {topic_id: frozenset(starts) for topic_id, starts in offsets.items()}
        records = self._records(group, group.partitions.begin_initializing(partitions)) if partitions else []
        response = AlterShareGroupOffsetsResponse(error_code=errors.NONE, responses=list(topics.values()))
        return Decision(AlterOffsetsPlan(response, offsets, group.epoch), records)

    # DeleteShareGroupOffsets

    def begin_deleting(self, request: DeleteShareGroupOffsetsRequest) -> Decision[DeleteOffsetsPlan, Entry]:
        """Validate a DeleteShareGroupOffsets request and mark its topics as being deleted.

        If the deletion fails, the client can send the request again.
        """
        try:
            group = ShareGroup.named(self._groups, request.group_id)
            group.validate_delete()
        except KafkaError as error:
            return Decision(delete_error(error.code, error.message))
        known, partitions, refused = group.partitions, dict[bytes, frozenset[int]](), []
        for requested in request.topics:
            topic = self._image.by_name.get(requested.topic_name)
            if topic is None:
                message = errors.info(errors.UNKNOWN_TOPIC_OR_PARTITION).message
            elif topic.topic_id in known.topic_ids:
                partitions[topic.topic_id] = frozenset(topic.partitions)
                continue
            else:
                message = "There is no offset information to delete."
            refused.append(deleted(requested.topic_name, ZERO_UUID, errors.UNKNOWN_TOPIC_OR_PARTITION, message))
        response = DeleteShareGroupOffsetsResponse(error_code=errors.NONE, responses=refused)
        names = {topic_id: self._image.by_id[topic_id].name for topic_id in partitions}
        return Decision(
            DeleteOffsetsPlan(response, partitions, names), self._records(group, known.begin_deleting(partitions))
        )

    def end_deleting(self, group_id: str, topic_ids: Iterable[bytes]) -> Decision[None, Entry]:
        """Record that the share coordinator has deleted the state of these topics."""
        return self._changed(group_id, lambda known: known.end_deleting(topic_ids))

    # DeleteGroups

    def begin_deleting_all(self, group_id: str) -> Decision[ByTopic, Entry]:
        """Mark all of a group's topics as deleting, and return the partitions whose state must be deleted.

        A group that has members is left unchanged.
        """
        group = self._groups.get(group_id)
        if not isinstance(group, ShareGroup) or group.members:
            return Decision(NO_PARTITIONS)
        known, by_id = group.partitions, self._image.by_id
        partitions = {each: frozenset(by_id[each].partitions) for each in known.topic_ids if each in by_id}
        return Decision(partitions, self._records(group, SharePartitions(deleting=frozenset(partitions))))

    # Background deletions

    def of_deleted_topics(self, topic_ids: Set[bytes]) -> Iterator[CoordinatorRecord | None]:
        """Yield a record for each share group that removes the deleted topics from the group, or None if the group
        needs no change.

        Each record is built from the group's state at the moment when the record is yielded.
        """
        for group_id in [name for name, group in self._groups.items() if isinstance(group, ShareGroup)]:
            group = self._groups.get(group_id)
            partitions = group.partitions.forget(topic_ids) if isinstance(group, ShareGroup) else None
            if isinstance(group, ShareGroup) and partitions is not None and partitions != group.partitions:
                yield partitions_record(group_id, partitions, self._image)
            else:
                yield None


def _altered(topic: TopicImage | None, index: int) -> AlteredPartition:
    if topic is not None and index in topic.partitions:
        return AlteredPartition(partition_index=index, error_code=errors.NONE)
    code = errors.UNKNOWN_TOPIC_OR_PARTITION
    return AlteredPartition(partition_index=index, error_code=code, error_message=errors.info(code).message)
