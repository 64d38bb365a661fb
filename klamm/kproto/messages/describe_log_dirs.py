"""DescribeLogDirs (API 35): the log directories of a broker and their partitions (KIP-113)."""

from __future__ import annotations

from klamm.kproto.schema import Message, Struct, int16, int32, int64, string, v


class DescribeLogDirsRequest(Message, key=35, versions="1-5", flexible="2+"):
    """Request the log directories of `topics`, or of all topics if it is null."""

    topics: list[DescribableLogDirTopic] | None

    class DescribableLogDirTopic(Struct):
        topic: string
        partitions: list[int32]


class DescribeLogDirsResponse(Message, key=35, versions="1-5", flexible="2+"):
    """The replicas in each log directory, with their sizes in bytes.

    `is_future_key` is true for a replica that is being moved to the directory. v3 adds a top-level error. v4 adds the
    volume's size and free space, which are -1 if unknown (KIP-827). v5 adds whether the directory is cordoned, which
    means that it accepts no new partitions (KIP-1066).
    """

    throttle_time_ms: int32 = 0
    error_code: int16 = v("3+", default=0, ignorable=True)
    results: list[DescribeLogDirsResult]

    class DescribeLogDirsResult(Struct):
        error_code: int16
        log_dir: string
        topics: list[DescribeLogDirsTopic]
        total_bytes: int64 = v("4+", default=-1, ignorable=True)
        usable_bytes: int64 = v("4+", default=-1, ignorable=True)
        is_cordoned: bool = v("5+", default=False, ignorable=True)

        class DescribeLogDirsTopic(Struct):
            name: string
            partitions: list[DescribeLogDirsPartition]

            class DescribeLogDirsPartition(Struct):
                partition_index: int32
                partition_size: int64
                offset_lag: int64
                is_future_key: bool
