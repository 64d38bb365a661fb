"""OffsetForLeaderEpoch (API 23): the end offset of a leader epoch, to find where logs diverge (KIP-101, KIP-320)."""

from __future__ import annotations

from klamm.kproto.schema import Message, Struct, int16, int32, int64, string, v


class OffsetForLeaderEpochRequest(Message, key=23, versions="2-4", flexible="4+"):
    """Request the end offset of a `leader_epoch` for each partition.

    A `current_leader_epoch` of -1 disables the check that the client knows the current leader. `replica_id` is a
    follower's broker id, -1 for a consumer, or -2 (the default) for a debugging client.
    """

    replica_id: int32 = v("3+", default=-2, ignorable=True)
    topics: list[OffsetForLeaderTopic]

    class OffsetForLeaderTopic(Struct):
        topic: string
        partitions: list[OffsetForLeaderPartition]

        class OffsetForLeaderPartition(Struct):
            partition: int32
            current_leader_epoch: int32 = v(default=-1, ignorable=True)
            leader_epoch: int32


class OffsetForLeaderEpochResponse(Message, key=23, versions="2-4", flexible="4+"):
    """For each partition, the leader's highest epoch that does not exceed the requested epoch, and its end offset.

    Both are -1 if there is no such epoch.
    """

    throttle_time_ms: int32 = v(default=0, ignorable=True)
    topics: list[OffsetForLeaderTopicResult]

    class OffsetForLeaderTopicResult(Struct):
        topic: string
        partitions: list[EpochEndOffset]

        class EpochEndOffset(Struct):
            error_code: int16
            partition: int32
            leader_epoch: int32 = v(default=-1, ignorable=True)
            end_offset: int64 = -1
