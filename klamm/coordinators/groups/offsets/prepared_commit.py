"""Builds an OffsetCommit's records and response before the commit runs. A large request is prepared in several steps.

This is needed because the commit itself is atomic. It runs in a single step, which must not block the event loop for
long, however many offsets there are.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from klamm.coordinators.groups.group_records import encoded_offset_records
from klamm.coordinators.runtime.coordinator_record import CoordinatorRecord
from klamm.kproto import errors
from klamm.kproto.formats.group_records import OffsetCommitValue
from klamm.kproto.messages.offset_commit import OffsetCommitRequest, OffsetCommitResponse
from klamm.runtime.steps import Work, in_parts

_Topic = OffsetCommitRequest.OffsetCommitRequestTopic
CommitTopic = OffsetCommitResponse.OffsetCommitResponseTopic
CommitPartition = CommitTopic.OffsetCommitResponsePartition

PARTITIONS_PER_STEP: Final = 32
_NO_RETENTION: Final = -1
_INT64_MAX: Final = (1 << 63) - 1


class PreparedCommit:
    """The records of an OffsetCommit, and the `response` to send if the group accepts the commit.

    The caller must have filled in the name of each topic in the request, and its id if that is known.
    """

    __slots__ = ("_bytes_max", "_now_ms", "_request", "records", "response")

    def __init__(self, request: OffsetCommitRequest, now_ms: int, metadata_bytes_max: int) -> None:
        self._request, self._now_ms, self._bytes_max = request, now_ms, metadata_bytes_max
        self.records: list[CoordinatorRecord] = []

    def at_once(self) -> PreparedCommit:
        topics = []
        for topic in self._request.topics:
            rows = self._add(topic, topic.partitions)
            topics.append(CommitTopic(name=topic.name, topic_id=topic.topic_id, partitions=rows))
        self.response = OffsetCommitResponse(topics=topics)
        return self

    def in_steps(self) -> Work[PreparedCommit]:
        """Build the response and encode the records, yielding to the event loop after every few partitions."""
        topics, count = [], 0
        for topic in self._request.topics:
            rows: list[CommitPartition] = []
            for part in in_parts(topic.partitions, PARTITIONS_PER_STEP):
                rows += self._add(topic, part)
                count += len(part)
                if count >= PARTITIONS_PER_STEP:
                    count = 0
                    yield
            topics.append(CommitTopic(name=topic.name, topic_id=topic.topic_id, partitions=rows))
        self.response = OffsetCommitResponse(topics=topics)
        return self

    def _add(self, topic: _Topic, partitions: Iterable[_Topic.OffsetCommitRequestPartition]) -> list[CommitPartition]:
        """Add the records for `partitions`, and return their response entries."""
        request, now_ms = self._request, self._now_ms
        retention_ms = request.retention_time_ms
        expires_ms = -1 if retention_ms == _NO_RETENTION else min(now_ms + retention_ms, _INT64_MAX)
        rows = []
        values = []
        for partition in partitions:
            index, metadata = partition.partition_index, partition.committed_metadata or ""
            if (len(metadata) if metadata.isascii() else _utf16_length(metadata)) > self._bytes_max:
                rows.append(CommitPartition(partition_index=index, error_code=errors.OFFSET_METADATA_TOO_LARGE))
                continue
            value = OffsetCommitValue(
                offset=partition.committed_offset,
                leader_epoch=partition.committed_leader_epoch,
                metadata=metadata,
                commit_timestamp=now_ms,
                expire_timestamp=expires_ms,
                topic_id=topic.topic_id,
            )
            values.append((index, value))
            rows.append(CommitPartition(partition_index=index, error_code=errors.NONE))
        self.records += encoded_offset_records(request.group_id, topic.name, values)
        return rows


def _utf16_length(text: str) -> int:
    """Return the length of `text` as Java's `String.length()` counts it.

    Despite its name, offset.metadata.max.bytes limits this length.
    """
    return len(text.encode("utf-16-le", "surrogatepass")) // 2


def commit_error(request: OffsetCommitRequest, code: int) -> OffsetCommitResponse:
    """Build an OffsetCommit response in which every partition has the error `code`."""
    return OffsetCommitResponse(
        topics=[
            CommitTopic(
                name=topic.name,
                topic_id=topic.topic_id,
                partitions=[
                    CommitPartition(partition_index=partition.partition_index, error_code=code)
                    for partition in topic.partitions
                ],
            )
            for topic in request.topics
        ]
    )
