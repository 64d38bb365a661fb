"""Fetch (API 1): record batches from partitions, for consumers and for followers."""

from __future__ import annotations

from klamm.kproto.schema import (
    MISSING,
    ZERO_UUID,
    Message,
    RecordBytes,
    Struct,
    int8,
    int16,
    int32,
    int64,
    string,
    uuid,
    v,
)


class FetchRequest(Message, key=1, versions="4-18", flexible="12+"):
    """Read record batches from partitions, starting at a given offset in each.

    The broker waits up to `max_wait_ms` until it has `min_bytes` in total. `max_bytes` and `partition_max_bytes` are
    soft limits: the first batch is returned whole even if it is larger (KIP-74). `isolation_level` is 0 to read
    everything up to the high watermark, and 1 to read only committed records. Consumers leave `replica_id` at -1, and
    likewise `replica_state`, which replaces it in v15 (KIP-903).

    v7 adds fetch sessions (KIP-227). A `session_id` and `session_epoch` of 0 request a new session, and an epoch of -1
    fetches without a session. Within a session, the client sends only changes, and removes partitions with
    `forgotten_topics_data`.

    - v9 adds a check of the leader epoch (KIP-320).
    - v10 allows zstd compression (KIP-110).
    - v11 adds `rack_id`, so that a consumer can read from a nearby follower (KIP-392).
    - v12 is the first flexible version, and detects diverging logs (KIP-595).
    - v13 identifies topics by id (KIP-516).
    - v17 adds the directory ids of quorum voters (KIP-853).
    - v18 adds the follower's high watermark (KIP-1166).
    """

    cluster_id: string | None = v("12+", default=None, tag=0, ignorable=True)
    replica_id: int32 = v("0-14", default=-1)
    replica_state: ReplicaState = v("15+", default=MISSING, tag=1)
    max_wait_ms: int32
    min_bytes: int32
    max_bytes: int32 = v(default=0x7FFFFFFF, ignorable=True)
    isolation_level: int8 = v(default=0, ignorable=True)
    session_id: int32 = v("7+", default=0, ignorable=True)
    session_epoch: int32 = v("7+", default=-1, ignorable=True)
    topics: list[FetchTopic]
    forgotten_topics_data: list[ForgottenTopic] = v("7+", default=[])
    rack_id: string = v("11+", default="", ignorable=True)

    class ReplicaState(Struct):
        """The follower that sends the request. Both fields are -1 for a consumer."""

        replica_id: int32 = -1
        replica_epoch: int64 = -1

    class FetchTopic(Struct):
        topic: string = v("0-12", default="", ignorable=True)
        topic_id: uuid = v("13+", default=ZERO_UUID, ignorable=True)
        partitions: list[FetchPartition]

        class FetchPartition(Struct):
            """A partition and the offset to read from.

            The epochs and `log_start_offset` are -1 if the client does not know or need them. `last_fetched_epoch` is
            the leader epoch of the last record that the follower has. The leader uses it to detect diverging logs.
            """

            partition: int32
            current_leader_epoch: int32 = v("9+", default=-1, ignorable=True)
            fetch_offset: int64
            last_fetched_epoch: int32 = v("12+", default=-1)
            log_start_offset: int64 = v("5+", default=-1, ignorable=True)
            partition_max_bytes: int32
            replica_directory_id: uuid = v("17+", default=ZERO_UUID, tag=0, ignorable=True)
            high_watermark: int64 = v("18+", default=0x7FFFFFFFFFFFFFFF, tag=1, ignorable=True)

    class ForgottenTopic(Struct):
        topic: string = v("7-12", default="", ignorable=True)
        topic_id: uuid = v("13+", default=ZERO_UUID, ignorable=True)
        partitions: list[int32]


class FetchResponse(Message, key=1, versions="4-18", flexible="12+"):
    """Each partition's record batches, exactly as in the log. The first batch can begin before the requested offset.

    In a session, unchanged partitions are omitted. Consumers can read up to `high_watermark`, and read-committed
    consumers up to `last_stable_offset`. `aborted_transactions` tells read-committed consumers which batches to skip,
    and is null or empty if there are none.

    From v11, a `preferred_read_replica` other than -1 redirects the consumer to that broker (KIP-392). v16 adds the
    addresses of new leaders (KIP-951).
    """

    throttle_time_ms: int32 = v(default=0, ignorable=True)
    error_code: int16 = v("7+", default=0, ignorable=True)
    session_id: int32 = v("7+", default=0)
    responses: list[FetchableTopicResponse]
    node_endpoints: list[NodeEndpoint] = v("16+", default=[], tag=0)

    class FetchableTopicResponse(Struct):
        topic: string = v("0-12", default="", ignorable=True)
        topic_id: uuid = v("13+", default=ZERO_UUID, ignorable=True)
        partitions: list[PartitionData]

        class PartitionData(Struct):
            partition_index: int32
            error_code: int16
            high_watermark: int64
            last_stable_offset: int64 = v(default=-1, ignorable=True)
            log_start_offset: int64 = v("5+", default=-1, ignorable=True)
            diverging_epoch: EpochEndOffset = v("12+", default=MISSING, tag=0)
            current_leader: LeaderIdAndEpoch = v("12+", default=MISSING, tag=1)
            snapshot_id: SnapshotId = v("12+", default=MISSING, tag=2)
            aborted_transactions: list[AbortedTransaction] | None = v(default=[], ignorable=True)
            preferred_read_replica: int32 = v("11+", default=-1)
            records: RecordBytes | None

            class EpochEndOffset(Struct):
                """The epoch and offset at which the follower must truncate its diverging log.

                If the logs do not diverge, both fields are -1 and the struct is not sent.
                """

                epoch: int32 = -1
                end_offset: int64 = -1

            class LeaderIdAndEpoch(Struct):
                leader_id: int32 = -1
                leader_epoch: int32 = -1

            class SnapshotId(Struct):
                """The snapshot to fetch first, because the log no longer has the requested offset (KIP-630)."""

                end_offset: int64 = -1
                epoch: int32 = -1

            class AbortedTransaction(Struct):
                producer_id: int64
                first_offset: int64

    class NodeEndpoint(Struct):
        node_id: int32
        host: string
        port: int32
        rack: string | None = None
