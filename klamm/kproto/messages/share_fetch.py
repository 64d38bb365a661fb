"""ShareFetch (API 78): acquire records of a share group, and acknowledge earlier ones (KIP-932)."""

from __future__ import annotations

from klamm.kproto.schema import Message, RecordBytes, Struct, int8, int16, int32, int64, string, uuid, v


class ShareFetchRequest(Message, key=78, versions="1-2", flexible="0+"):
    """Fetch and acknowledge records in one request.

    `share_session_epoch` is 0 to open a session and -1 to close it. `acknowledge_types` has either one type for the
    whole offset range or one for each record. The types are 0 (gap), 1 (accept), 2 (release), 3 (reject) and 4 (renew).

    From v2, a `share_acquire_mode` of 1 makes `max_records` a strict limit (KIP-1206), and the client can renew its
    acquisition locks (KIP-1222).
    """

    group_id: string | None = None
    member_id: string | None
    share_session_epoch: int32
    max_wait_ms: int32
    min_bytes: int32
    max_bytes: int32 = 0x7FFFFFFF
    max_records: int32
    batch_size: int32
    share_acquire_mode: int8 = v("2+", default=0, ignorable=True)
    is_renew_ack: bool = v("2+", default=False)
    topics: list[FetchTopic]
    forgotten_topics_data: list[ForgottenTopic]

    class FetchTopic(Struct):
        topic_id: uuid
        partitions: list[FetchPartition]

        class FetchPartition(Struct):
            partition_index: int32
            partition_max_bytes: int32 = v("0", default=0)
            acknowledgement_batches: list[AcknowledgementBatch]

            class AcknowledgementBatch(Struct):
                first_offset: int64
                last_offset: int64
                acknowledge_types: list[int8]

    class ForgottenTopic(Struct):
        topic_id: uuid
        partitions: list[int32]


class ShareFetchResponse(Message, key=78, versions="1-2", flexible="0+"):
    """Record batches, and the acquired offset ranges with their delivery counts.

    The client holds the acquisition locks for `acquisition_lock_timeout_ms`.
    """

    throttle_time_ms: int32 = 0
    error_code: int16
    error_message: string | None = None
    acquisition_lock_timeout_ms: int32
    responses: list[ShareFetchableTopicResponse]
    node_endpoints: list[NodeEndpoint]

    class ShareFetchableTopicResponse(Struct):
        topic_id: uuid
        partitions: list[PartitionData]

        class PartitionData(Struct):
            partition_index: int32
            error_code: int16
            error_message: string | None = None
            acknowledge_error_code: int16
            acknowledge_error_message: string | None = None
            current_leader: LeaderIdAndEpoch
            records: RecordBytes | None = v(nullable="0")
            acquired_records: list[AcquiredRecords]

            class LeaderIdAndEpoch(Struct):
                leader_id: int32
                leader_epoch: int32

            class AcquiredRecords(Struct):
                first_offset: int64
                last_offset: int64
                delivery_count: int16

    class NodeEndpoint(Struct):
        node_id: int32
        host: string
        port: int32
        rack: string | None = None
