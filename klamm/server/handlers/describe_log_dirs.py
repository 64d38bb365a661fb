"""DescribeLogDirs v1-5: return the log directories, with their partitions and sizes.

A null topic list means all topics. v3 adds a top-level error. v4 adds the volume's total and free space (KIP-827). v5
reports whether a directory is cordoned (KIP-1066).
"""

from __future__ import annotations

from klamm.kproto import errors
from klamm.kproto.messages.describe_log_dirs import DescribeLogDirsRequest, DescribeLogDirsResponse
from klamm.kproto.request import RequestContext
from klamm.metadata.features import is_cordoned_log_dirs_supported
from klamm.runtime.steps import Pace, Work, in_parts
from klamm.server.broker import Broker

Result = DescribeLogDirsResponse.DescribeLogDirsResult
Topic = Result.DescribeLogDirsTopic
_NAMES_PER_STEP = 512


def handle(broker: Broker, context: RequestContext, request: DescribeLogDirsRequest) -> Work[DescribeLogDirsResponse]:
    requested: set[tuple[str, int]] | None = None
    if request.topics is not None:
        requested = set()
        for part in in_parts(((t.topic, i) for t in request.topics for i in t.partitions), _NAMES_PER_STEP):
            if requested:
                yield
            requested.update(part)
    pace = Pace(128)
    is_cordoning = is_cordoned_log_dirs_supported(broker.metadata.image.metadata_version)
    results = []
    for directory in broker.log_dirs.describe():
        topics: dict[str, Topic] = {}
        for (name, index), (size_bytes, _) in directory.partitions.items():
            if pace.is_over():
                yield
            if requested is None or (name, index) in requested:
                topic = topics.setdefault(name, Topic(name=name, partitions=[]))
                topic.partitions.append(
                    Topic.DescribeLogDirsPartition(
                        partition_index=index, partition_size=size_bytes, offset_lag=0, is_future_key=False
                    )
                )
        for future, lag in broker.replicas.moves.futures():
            if future.log_dir.path == directory.path and (
                requested is None or (future.topic, future.partition) in requested
            ):
                topic = topics.setdefault(future.topic, Topic(name=future.topic, partitions=[]))
                topic.partitions.append(
                    Topic.DescribeLogDirsPartition(
                        partition_index=future.partition,
                        partition_size=future.size_bytes,
                        offset_lag=lag,
                        is_future_key=True,
                    )
                )
        results.append(
            Result(
                error_code=directory.error,
                log_dir=directory.path,
                topics=list(topics.values()),
                total_bytes=directory.total_bytes,
                usable_bytes=directory.usable_bytes,
                is_cordoned=is_cordoning and directory.path in broker.log_dirs.cordoned,
            )
        )
    return DescribeLogDirsResponse(error_code=errors.NONE, results=results)
