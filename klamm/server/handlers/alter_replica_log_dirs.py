"""AlterReplicaLogDirs v1-2 (KIP-113): move replicas between this broker's log directories. v2 is flexible.

The response reports whether the move has started. A replica that is not on this broker yet gets REPLICA_NOT_AVAILABLE,
and will later be created in the requested directory. A partition that does not exist gets UNKNOWN_TOPIC_OR_PARTITION.
"""

from __future__ import annotations

from klamm.kproto import errors
from klamm.kproto.messages.alter_replica_log_dirs import AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse
from klamm.kproto.request import RequestContext
from klamm.runtime.steps import Pace, Work
from klamm.server.broker import Broker

Result = AlterReplicaLogDirsResponse.AlterReplicaLogDirTopicResult


def handle(
    broker: Broker, context: RequestContext, request: AlterReplicaLogDirsRequest
) -> Work[AlterReplicaLogDirsResponse]:
    results: dict[str, dict[int, int]] = {}
    pace = Pace()
    for directory in request.dirs:
        for topic in directory.topics:
            for index in topic.partitions:
                if pace.is_over():
                    yield
                code = broker.replicas.move(topic.name, index, directory.path)
                if code == errors.REPLICA_NOT_AVAILABLE and not _exists(broker, topic.name, index):
                    code = errors.UNKNOWN_TOPIC_OR_PARTITION
                results.setdefault(topic.name, {})[index] = code
    response = AlterReplicaLogDirsResponse(results=[])
    for name, codes in results.items():
        result = Result(topic_name=name, partitions=[])
        response.results.append(result)
        for index, code in codes.items():
            if pace.is_over():
                yield
            result.partitions.append(Result.AlterReplicaLogDirPartitionResult(partition_index=index, error_code=code))
    return response


def _exists(broker: Broker, name: str, index: int) -> bool:
    topic = broker.metadata.image.topics.by_name.get(name)
    return topic is not None and index in topic.partitions
