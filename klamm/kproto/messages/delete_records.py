"""DeleteRecords (API 21): delete the oldest records of partitions (KIP-107)."""

from __future__ import annotations

from klamm.kproto.schema import Message, Struct, int16, int32, int64, string


class DeleteRecordsRequest(Message, key=21, versions="0-2", flexible="2+"):
    """Delete the records before an offset. The offset -1 means the high watermark. The request goes to the leader."""

    topics: list[DeleteRecordsTopic]
    timeout_ms: int32

    class DeleteRecordsTopic(Struct):
        name: string
        partitions: list[DeleteRecordsPartition]

        class DeleteRecordsPartition(Struct):
            partition_index: int32
            offset: int64


class DeleteRecordsResponse(Message, key=21, versions="0-2", flexible="2+"):
    """For each partition, the lowest log start offset among its replicas, or -1 on error."""

    throttle_time_ms: int32 = 0
    topics: list[DeleteRecordsTopicResult]

    class DeleteRecordsTopicResult(Struct):
        name: string
        partitions: list[DeleteRecordsPartitionResult]

        class DeleteRecordsPartitionResult(Struct):
            partition_index: int32
            low_watermark: int64
            error_code: int16
