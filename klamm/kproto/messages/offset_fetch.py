"""OffsetFetch (API 9): read the committed offsets of groups."""

from __future__ import annotations

from klamm.kproto.schema import ZERO_UUID, Message, Struct, int16, int32, int64, string, uuid, v


class OffsetFetchRequest(Message, key=9, versions="1-10", flexible="6+"):
    """Request the committed offsets of one group, or from v8 of several groups (KIP-709).

    - From v2, a null `topics` requests all of the group's partitions.
    - v7 adds `require_stable` (KIP-447). If it is true, a partition gets UNSTABLE_OFFSET_COMMIT while a transaction
      has pending offsets for it.
    - v9 adds the requesting member and its epoch (KIP-848).
    - v10 identifies topics by id.
    """

    group_id: string = v("0-7", default="")
    topics: list[OffsetFetchRequestTopic] | None = v("0-7", default=[], nullable="2-7")
    groups: list[OffsetFetchRequestGroup] = v("8+", default=[])
    require_stable: bool = v("7+", default=False)

    class OffsetFetchRequestTopic(Struct):
        name: string
        partition_indexes: list[int32]

    class OffsetFetchRequestGroup(Struct):
        group_id: string
        member_id: string | None = v("9+", default=None, ignorable=True)
        member_epoch: int32 = v("9+", default=-1, ignorable=True)
        topics: list[OffsetFetchRequestTopics] | None

        class OffsetFetchRequestTopics(Struct):
            name: string = v("8-9", default="", ignorable=True)
            topic_id: uuid = v("10+", default=ZERO_UUID, ignorable=True)
            partition_indexes: list[int32]


class OffsetFetchResponse(Message, key=9, versions="1-10", flexible="6+"):
    """The committed offsets. A partition without a committed offset has the offset -1 and no error.

    v5 adds `committed_leader_epoch`, which is -1 if no epoch was committed (KIP-320). Up to v7, `topics` and
    `error_code` are at the top level. From v8, each group has its own.
    """

    throttle_time_ms: int32 = v("3+", default=0, ignorable=True)
    topics: list[OffsetFetchResponseTopic] = v("0-7", default=[])
    error_code: int16 = v("2-7", default=0, ignorable=True)
    groups: list[OffsetFetchResponseGroup] = v("8+", default=[])

    class OffsetFetchResponseTopic(Struct):
        name: string
        partitions: list[OffsetFetchResponsePartition]

        class OffsetFetchResponsePartition(Struct):
            partition_index: int32
            committed_offset: int64
            committed_leader_epoch: int32 = v("5-7", default=-1, ignorable=True)
            metadata: string | None
            error_code: int16

    class OffsetFetchResponseGroup(Struct):
        group_id: string
        topics: list[OffsetFetchResponseTopics]
        error_code: int16 = 0

        class OffsetFetchResponseTopics(Struct):
            name: string = v("8-9", default="", ignorable=True)
            topic_id: uuid = v("10+", default=ZERO_UUID, ignorable=True)
            partitions: list[OffsetFetchResponsePartitions]

            class OffsetFetchResponsePartitions(Struct):
                partition_index: int32
                committed_offset: int64
                committed_leader_epoch: int32 = v(default=-1, ignorable=True)
                metadata: string | None
                error_code: int16
