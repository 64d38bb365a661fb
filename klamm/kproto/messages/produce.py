"""Produce (API 0): append record batches to partitions."""

from __future__ import annotations

from klamm.kproto.schema import MISSING, ZERO_UUID, Message, RecordBytes, Struct, int16, int32, int64, string, uuid, v


class ProduceRequest(Message, key=0, versions="3-13", flexible="9+"):
    """Append a record batch to each partition. The request goes to the leader of the partitions.

    `acks` is 0 for no response, 1 to wait until the leader has the batch, and -1 to wait until all in-sync replicas
    have it. `timeout_ms` limits the wait for the replicas. `transactional_id` is null outside a transaction. `records`
    is one batch with magic 2, and the leader assigns its base offset.

    - v3 adds transactions and batches with magic 2 (KIP-98).
    - v7 allows zstd compression (KIP-110).
    - v9 is the first flexible version.
    - v11 can be rejected with TRANSACTION_ABORTABLE.
    - v12 adds the partitions to the transaction implicitly (KIP-890).
    - v13 identifies topics by id instead of by name (KIP-516).
    """

    transactional_id: string | None = None
    acks: int16
    timeout_ms: int32
    topic_data: list[TopicProduceData]

    class TopicProduceData(Struct):
        name: string = v("0-12", default="", ignorable=True)
        topic_id: uuid = v("13+", default=ZERO_UUID, ignorable=True)
        partition_data: list[PartitionProduceData]

        class PartitionProduceData(Struct):
            index: int32
            records: RecordBytes | None


class ProduceResponse(Message, key=0, versions="3-13", flexible="9+"):
    """The base offset of each batch, or an error.

    `base_offset` is -1 on error. `log_append_time_ms` is -1 unless the topic uses log-append time. `throttle_time_ms`
    is how long the client should pause because of its quota (KIP-219).

    - v5 adds `log_start_offset`, which lets a producer distinguish lost records from deleted records.
    - v8 lists the invalid records of a batch (KIP-467).
    - v10 adds the current leader and its address, for a client that sent the batch to another node (KIP-951).
    """

    responses: list[TopicProduceResponse]
    throttle_time_ms: int32 = v(default=0, ignorable=True)
    node_endpoints: list[NodeEndpoint] = v("10+", default=[], tag=0)

    class TopicProduceResponse(Struct):
        name: string = v("0-12", default="", ignorable=True)
        topic_id: uuid = v("13+", default=ZERO_UUID, ignorable=True)
        partition_responses: list[PartitionProduceResponse]

        class PartitionProduceResponse(Struct):
            index: int32
            error_code: int16
            base_offset: int64
            log_append_time_ms: int64 = v(default=-1, ignorable=True)
            log_start_offset: int64 = v("5+", default=-1, ignorable=True)
            record_errors: list[BatchIndexAndErrorMessage] = v("8+", default=[], ignorable=True)
            error_message: string | None = v("8+", default=None, ignorable=True)
            current_leader: LeaderIdAndEpoch = v("10+", default=MISSING, tag=0)

            class BatchIndexAndErrorMessage(Struct):
                batch_index: int32
                batch_index_error_message: string | None = None

            class LeaderIdAndEpoch(Struct):
                """The current leader. It is only sent with NOT_LEADER_OR_FOLLOWER or FENCED_LEADER_EPOCH."""

                leader_id: int32 = -1
                leader_epoch: int32 = -1

    class NodeEndpoint(Struct):
        node_id: int32
        host: string
        port: int32
        rack: string | None = None
