"""ListOffsets (API 2): offsets of partitions by timestamp."""

from __future__ import annotations

from klamm.kproto.schema import Message, Struct, int8, int16, int32, int64, string, v


class ListOffsetsRequest(Message, key=2, versions="1-11", flexible="6+"):
    """Request the offset of the first record at or after a timestamp, or the offset of a special position in the log.

    `timestamp` is in ms since 1970, or one of these values:

    - -1 for the latest offset. If `isolation_level` is 1, this is the last stable offset.
    - -2 for the earliest offset.
    - -3 for the record with the greatest timestamp (v7, KIP-734).
    - -4 for the earliest offset on local disk (v8, KIP-405).
    - -5 for the last offset in remote storage (v9, KIP-1005).
    - -6 for the earliest offset that has not been uploaded yet (v11, KIP-1023).

    `replica_id` is -1 for clients. v10 adds `timeout_ms`, which limits a lookup in remote storage (KIP-1075).
    """

    replica_id: int32
    isolation_level: int8 = v("2+", default=0)
    topics: list[ListOffsetsTopic]
    timeout_ms: int32 = v("10+", default=0, ignorable=True)

    class ListOffsetsTopic(Struct):
        name: string
        partitions: list[ListOffsetsPartition]

        class ListOffsetsPartition(Struct):
            partition_index: int32
            current_leader_epoch: int32 = v("4+", default=-1, ignorable=True)
            timestamp: int64


class ListOffsetsResponse(Message, key=2, versions="1-11", flexible="6+"):
    """An offset for each partition.

    `offset` and `timestamp` are -1 if all records are older than the requested timestamp. `timestamp` is also -1 if the
    latest or earliest offset was requested. v4 adds the leader epoch of the offset (KIP-320).
    """

    throttle_time_ms: int32 = v("2+", default=0, ignorable=True)
    topics: list[ListOffsetsTopicResponse]

    class ListOffsetsTopicResponse(Struct):
        name: string
        partitions: list[ListOffsetsPartitionResponse]

        class ListOffsetsPartitionResponse(Struct):
            partition_index: int32
            error_code: int16
            timestamp: int64 = -1
            offset: int64 = -1
            leader_epoch: int32 = v("4+", default=-1)
