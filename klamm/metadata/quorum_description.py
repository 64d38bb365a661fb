"""DescribeQuorum: the state of the metadata quorum, from its leader."""

from __future__ import annotations

import math
from collections.abc import Iterable

from klamm.kproto import errors
from klamm.kproto.errors import info
from klamm.kproto.messages.describe_quorum import DescribeQuorumRequest, DescribeQuorumResponse, ReplicaState
from klamm.metadata.controller.topic_names import CLUSTER_METADATA
from klamm.metadata.raft.core import Raft
from klamm.metadata.raft.leader import Leader, ReplicaProgress
from klamm.runtime.steps import Pace, Work, run_to_completion

Topic = DescribeQuorumResponse.TopicData
Partition = Topic.PartitionData


def describe_quorum(
    request: DescribeQuorumRequest, raft: Raft, monotonic_ms: float, now_ms: int
) -> DescribeQuorumResponse:
    """Build the DescribeQuorum response. Any partition other than `__cluster_metadata-0` is reported as unknown.

    As in Kafka, the leader's own entry has the current time as its last fetch time and last caught-up time.
    """
    if not is_for_quorum(request):
        return run_to_completion(describe_unknown(request))
    leader = raft.state
    if not isinstance(leader, Leader):
        return _response([(CLUSTER_METADATA, [_error(0, errors.NOT_LEADER_OR_FOLLOWER)])])
    since_epoch_ms = now_ms - monotonic_ms

    def rows(replicas: Iterable[ReplicaProgress]) -> list[ReplicaState]:
        return [_row(replica, raft, since_epoch_ms, now_ms) for replica in replicas]

    partition = Partition(
        partition_index=0,
        error_code=errors.NONE,
        leader_id=leader.node_id,
        leader_epoch=leader.epoch,
        high_watermark=leader.high_watermark,
        current_voters=rows(leader.voters.values()),
        observers=rows(observer for observer in leader.observers.values() if observer.key.node_id != raft.node_id),
    )
    response = _response([(CLUSTER_METADATA, [partition])])
    node = DescribeQuorumResponse.Node
    response.nodes = [
        node(
            node_id=voter.node_id,
            listeners=[node.Listener(name=e.name, host=e.host, port=e.port) for e in voter.endpoints],
        )
        for voter in raft.voters.voters
    ]
    return response


def is_for_quorum(request: DescribeQuorumRequest) -> bool:
    """Return whether the request asks for exactly `__cluster_metadata-0`, the only partition with a quorum."""
    topics = request.topics
    if len(topics) != 1 or topics[0].topic_name != CLUSTER_METADATA:
        return False
    return [partition.partition_index for partition in topics[0].partitions[:2]] == [0]


def describe_unknown(request: DescribeQuorumRequest) -> Work[DescribeQuorumResponse]:
    """Build a response that reports every requested partition as unknown."""
    response = _response([])
    pace = Pace()
    for topic in request.topics:
        rows: list[Partition] = []
        response.topics.append(Topic(topic_name=topic.topic_name, partitions=rows))
        for partition in topic.partitions:
            if pace.is_over():
                yield
            rows.append(_error(partition.partition_index, errors.UNKNOWN_TOPIC_OR_PARTITION))
    return response


def _row(replica: ReplicaProgress, raft: Raft, since_epoch_ms: float, now_ms: int) -> ReplicaState:
    is_own = replica.key.node_id == raft.node_id
    return ReplicaState(
        replica_id=replica.key.node_id,
        replica_directory_id=replica.key.directory_id,
        log_end_offset=raft.end_offset if is_own else replica.end_offset,
        last_fetch_timestamp=now_ms if is_own else _time_ms(replica.last_fetch_ms, since_epoch_ms),
        last_caught_up_timestamp=now_ms if is_own else _time_ms(replica.last_caught_up_ms, since_epoch_ms),
    )


def _time_ms(monotonic_ms: float, since_epoch_ms: float) -> int:
    """Convert a monotonic time to Unix time. Minus infinity, which means "never", becomes -1."""
    return -1 if math.isinf(monotonic_ms) else int(monotonic_ms + since_epoch_ms)


def _response(topics: list[tuple[str, list[Partition]]]) -> DescribeQuorumResponse:
    return DescribeQuorumResponse(
        error_code=errors.NONE, topics=[Topic(topic_name=name, partitions=rows) for name, rows in topics]
    )


def _error(partition_index: int, code: int) -> Partition:
    return Partition(
        partition_index=partition_index,
        error_code=code,
        error_message=info(code).message,
        leader_id=0,
        leader_epoch=0,
        high_watermark=0,
        current_voters=[],
        observers=[],
    )
