"""OffsetCommit (API 8): commit offsets of a group."""

from __future__ import annotations

from klamm.kproto.schema import ZERO_UUID, Message, Struct, int16, int32, int64, string, uuid, v


class OffsetCommitRequest(Message, key=8, versions="2-10", flexible="8+"):
    """Commit the next offset to read for each partition, with an optional metadata string from the client.

    `generation_id_or_member_epoch` is the generation of a classic group, or the member's epoch in a consumer group (v9,
    KIP-848). A client that is not a member sends -1 and an empty `member_id`, and can only commit while the group is
    empty.

    - v5 removes `retention_time_ms` (KIP-211).
    - v6 adds `committed_leader_epoch`, which is -1 if unknown (KIP-320).
    - v7 adds the instance id of a static member (KIP-345).
    - v10 identifies topics by id instead of by name (KIP-848).
    """

    group_id: string
    generation_id_or_member_epoch: int32 = v(default=-1, ignorable=True)
    member_id: string = v(default="", ignorable=True)
    group_instance_id: string | None = v("7+", default=None)
    retention_time_ms: int64 = v("2-4", default=-1, ignorable=True)
    topics: list[OffsetCommitRequestTopic]

    class OffsetCommitRequestTopic(Struct):
        name: string = v("0-9", default="", ignorable=True)
        topic_id: uuid = v("10+", default=ZERO_UUID, ignorable=True)
        partitions: list[OffsetCommitRequestPartition]

        class OffsetCommitRequestPartition(Struct):
            partition_index: int32
            committed_offset: int64
            committed_leader_epoch: int32 = v("6+", default=-1, ignorable=True)
            committed_metadata: string | None


class OffsetCommitResponse(Message, key=8, versions="2-10", flexible="8+"):
    """An error code for each partition. An error that affects the whole group is repeated for every partition."""

    throttle_time_ms: int32 = v("3+", default=0, ignorable=True)
    topics: list[OffsetCommitResponseTopic]

    class OffsetCommitResponseTopic(Struct):
        name: string = v("0-9", default="", ignorable=True)
        topic_id: uuid = v("10+", default=ZERO_UUID, ignorable=True)
        partitions: list[OffsetCommitResponsePartition]

        class OffsetCommitResponsePartition(Struct):
            partition_index: int32
            error_code: int16
