"""TxnOffsetCommit (API 28): commit offsets of a group within a transaction (KIP-98)."""

from __future__ import annotations

from klamm.kproto.schema import ZERO_UUID, Message, Struct, int16, int32, int64, string, uuid, v


class TxnOffsetCommitRequest(Message, key=28, versions="0-6", flexible="3+"):
    """Offsets that take effect when the transaction commits. The request goes to the group's coordinator.

    v3 adds the generation, member id and instance id, to fence zombie members (KIP-447). A generation of -1, an empty
    member id and a null instance id disable that check. v5 adds the group to the transaction implicitly (KIP-890). v6
    identifies topics by id.
    """

    transactional_id: string
    group_id: string
    producer_id: int64
    producer_epoch: int16
    generation_id_or_member_epoch: int32 = v("3+", default=-1, formerly={"generation_id": "3-5"})
    member_id: string = v("3+", default="")
    group_instance_id: string | None = v("3+", default=None)
    topics: list[TxnOffsetCommitRequestTopic]

    class TxnOffsetCommitRequestTopic(Struct):
        name: string = v("0-5", default="", ignorable=True)
        topic_id: uuid = v("6+", default=ZERO_UUID, ignorable=True)
        partitions: list[TxnOffsetCommitRequestPartition]

        class TxnOffsetCommitRequestPartition(Struct):
            partition_index: int32
            committed_offset: int64
            committed_leader_epoch: int32 = v("2+", default=-1, ignorable=True)
            committed_metadata: string | None


class TxnOffsetCommitResponse(Message, key=28, versions="0-6", flexible="3+"):
    """An error for each partition. v6 identifies topics by id."""

    throttle_time_ms: int32 = 0
    topics: list[TxnOffsetCommitResponseTopic]

    class TxnOffsetCommitResponseTopic(Struct):
        name: string = v("0-5", default="", ignorable=True)
        topic_id: uuid = v("6+", default=ZERO_UUID, ignorable=True)
        partitions: list[TxnOffsetCommitResponsePartition]

        class TxnOffsetCommitResponsePartition(Struct):
            partition_index: int32
            error_code: int16
