"""Builds the records and the response of an OffsetCommit in steps, before the command runs.

A commit is one step, as it is atomic. It should take little time, however many offsets it has.
"""

from __future__ import annotations

from typing import Final

from klamm.coordinators.groups.group_records import offset_record
from klamm.coordinators.runtime.coordinator_record import CoordinatorRecord
from klamm.kproto import errors
from klamm.kproto.group_records import OffsetCommitValue
from klamm.kproto.messages.offset_commit import OffsetCommitRequest, OffsetCommitResponse
from klamm.runtime.steps import Work
from klamm.tuples import NamedTuple

CommitTopic = OffsetCommitResponse.OffsetCommitResponseTopic
CommitPartition = CommitTopic.OffsetCommitResponsePartition

PARTITIONS_PER_STEP: Final = 32
_NO_RETENTION: Final = -1
_INT64_MAX: Final = (1 << 63) - 1


class PreparedCommit(NamedTuple):
    """`response` is the one for a commit that the group accepts."""

    records: list[CoordinatorRecord]
    response: OffsetCommitResponse


def _utf16_length(text: str) -> int:
    """The length in Java, which is what offset.metadata.max.bytes really limits."""
    return len(text) + sum(c > "\uffff" for c in text)


def prepare(request: OffsetCommitRequest, now_ms: int, metadata_bytes_max: int) -> Work[PreparedCommit]:
    """The topics of the request must have their names, and their ids if these are known."""
    retention_ms = request.retention_time_ms
    expires_ms = -1 if retention_ms == _NO_RETENTION else min(now_ms + retention_ms, _INT64_MAX)
    records: list[CoordinatorRecord] = []
    topics: list[CommitTopic] = []
    count = 0
    for topic in request.topics:
        partitions = []
        is_large = len(request.topics) + len(topic.partitions) > PARTITIONS_PER_STEP  # else the command encodes them
        for partition in topic.partitions:
            index, metadata = partition.partition_index, partition.committed_metadata or ""
            code = errors.NONE
            if _utf16_length(metadata) > metadata_bytes_max:
                code = errors.OFFSET_METADATA_TOO_LARGE
            else:
                value = OffsetCommitValue(
                    offset=partition.committed_offset,
                    leader_epoch=partition.committed_leader_epoch,
                    metadata=metadata,
                    commit_timestamp=now_ms,
                    expire_timestamp=expires_ms,
                    topic_id=topic.topic_id,
                )
                record = offset_record(request.group_id, topic.name, index, value)
                records.append(record.encoded() if is_large else record)
            partitions.append(CommitPartition(partition_index=index, error_code=code))
            count += 1
            if count % PARTITIONS_PER_STEP == 0:
                yield
        topics.append(CommitTopic(name=topic.name, topic_id=topic.topic_id, partitions=partitions))
    return PreparedCommit(records, OffsetCommitResponse(topics=topics))


def commit_error(request: OffsetCommitRequest, code: int) -> OffsetCommitResponse:
    """The response to a commit that fails as a whole."""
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
