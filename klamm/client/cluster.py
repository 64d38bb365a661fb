"""The state of a cluster: its nodes, its quorum, and the health of its partitions.

Works with any Kafka 4 broker; a broker that is not the active controller forwards DescribeQuorum to it.
"""

from __future__ import annotations

from dataclasses import asdict, dataclass, field
from typing import Any, Final

from klamm.client.operation import ANY_BROKER, Operation, Send, check
from klamm.client.topics import list_with_eligible
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.describe_cluster import DescribeClusterRequest, DescribeClusterResponse
from klamm.kproto.messages.describe_quorum import DescribeQuorumRequest, ReplicaState
from klamm.kproto.uuids import uuid_text
from klamm.system.addresses import address_text
from klamm.system.humanize import noun_for

SILENT_MS: Final = 10_000
"""The time without a fetch after which a voter is considered down. Running voters fetch twice a second."""
_METADATA_TOPIC: Final = "__cluster_metadata"
BROKER, CONTROLLER = "broker", "controller"


@dataclass
class QuorumReplica:
    """A replica of the metadata log.

    The `..._ms_ago` fields are measured from the time of the quorum leader's response, and are None if unknown.
    """

    node_id: int
    directory_id: str
    end_offset: int
    lag: int
    """If the leader has not heard from the replica, `end_offset` is -1 and this is the leader's end offset."""
    fetched_ms_ago: int | None
    caught_up_ms_ago: int | None

    @property
    def is_silent(self) -> bool:
        return self.fetched_ms_ago is None or self.fetched_ms_ago > SILENT_MS


@dataclass
class Quorum:
    leader_id: int
    leader_epoch: int
    high_watermark: int
    voters: list[QuorumReplica]
    observers: list[QuorumReplica]
    addresses: dict[int, str]
    """The controller listener address of each voter, where known."""


@dataclass
class PartitionState:
    """A partition's replicas. `leader_id` is -1 if there is no leader.

    `eligible` has the eligible leader replicas (KIP-966).
    """

    topic: str
    index: int
    leader_id: int
    leader_epoch: int
    replicas: list[int]
    isr: list[int]
    eligible: list[int]

    @property
    def is_offline(self) -> bool:
        return self.leader_id < 0

    @property
    def is_under_replicated(self) -> bool:
        return len(self.isr) < len(self.replicas)

    @property
    def has_preferred_leader(self) -> bool:
        return bool(self.replicas) and self.leader_id == self.replicas[0]


@dataclass
class NodeState:
    """A node with its partition counts: the partitions that it leads, its replicas, and its replicas
    outside the ISR.
    """

    node_id: int
    address: str
    roles: list[str]
    rack: str | None = None
    is_fenced: bool = False
    is_silent: bool = False
    leaders: int = 0
    replicas: int = 0
    out_of_sync: int = 0


@dataclass
class ClusterState:
    cluster_id: str
    nodes: list[NodeState]
    quorum: Quorum
    internal_topics: set[str]
    partitions: list[PartitionState] = field(default_factory=list)

    @property
    def offline(self) -> list[PartitionState]:
        return [partition for partition in self.partitions if partition.is_offline]

    @property
    def under_replicated(self) -> list[PartitionState]:
        return [partition for partition in self.partitions if partition.is_under_replicated]

    @property
    def unavailable(self) -> list[NodeState]:
        return [node for node in self.nodes if node.is_fenced or node.is_silent]

    @property
    def problems(self) -> list[str]:
        """The cluster's problems as text: a quorum without a leader, unavailable nodes, and offline or under-replicated
        partitions.
        """
        words = []
        if self.quorum.leader_id < 0:
            words.append("the quorum has no leader")
        if unavailable := [str(node.node_id) for node in self.unavailable]:
            words.append(f"{noun_for(len(unavailable), 'node')} {', '.join(unavailable)} unavailable")
        if self.offline:
            words.append(f"{len(self.offline)} partitions offline")
        if self.under_replicated:
            words.append(f"{len(self.under_replicated)} partitions under-replicated")
        return words

    @property
    def is_healthy(self) -> bool:
        return not self.problems

    def as_json(self) -> dict[str, Any]:
        """Return the full state, including every partition, as JSON-compatible data."""
        topics: dict[str, list[dict[str, Any]]] = {}
        for partition in self.partitions:
            row = asdict(partition)
            topics.setdefault(row.pop("topic"), []).append(row)
        quorum = asdict(self.quorum)
        del quorum["addresses"]
        return {
            "cluster_id": self.cluster_id,
            "is_well": self.is_healthy,
            "nodes": [asdict(node) for node in self.nodes],
            "quorum": quorum,
            "partitions": len(self.partitions),
            "under_replicated": len(self.under_replicated),
            "offline": len(self.offline),
            "topics": [
                {"name": name, "is_internal": name in self.internal_topics, "partitions": rows}
                for name, rows in topics.items()
            ],
        }


def describe_cluster() -> Operation[ClusterState]:
    """Return the cluster's state as one broker sees it."""
    request = DescribeClusterRequest(include_cluster_authorized_operations=False, include_fenced_brokers=True)
    try:
        cluster = yield Send(ANY_BROKER, request)
    except KafkaError as error:
        if error.code != errors.UNSUPPORTED_VERSION:
            raise
        request.include_fenced_brokers = False  # before Kafka 4.0 (KIP-1073)
        cluster = yield Send(ANY_BROKER, request)
    check(cluster)
    quorum = yield from describe_quorum()
    topics = yield from list_with_eligible()
    partitions = [
        PartitionState(topic.name, p.index, p.leader_id, p.leader_epoch, p.replicas, p.isr, p.eligible or [])
        for topic in topics
        for p in topic.partitions
    ]
    internal = {topic.name for topic in topics if topic.is_internal}
    return ClusterState(cluster.cluster_id, _nodes(cluster, quorum, partitions), quorum, internal, partitions)


def describe_quorum() -> Operation[Quorum]:
    topic = DescribeQuorumRequest.TopicData
    row = topic(topic_name=_METADATA_TOPIC, partitions=[topic.PartitionData(partition_index=0)])
    response = yield Send(ANY_BROKER, DescribeQuorumRequest(topics=[row]))
    check(response)
    partition = response.topics[0].partitions[0]
    check(partition)
    leader = next((row for row in partition.current_voters if row.replica_id == partition.leader_id), None)
    return Quorum(
        partition.leader_id,
        partition.leader_epoch,
        partition.high_watermark,
        [_quorum_replica(row, leader) for row in partition.current_voters],
        [_quorum_replica(row, leader) for row in partition.observers],
        {
            node.node_id: address_text(node.listeners[0].host, node.listeners[0].port)
            for node in response.nodes
            if node.listeners
        },
    )


def _quorum_replica(row: ReplicaState, leader: ReplicaState | None) -> QuorumReplica:
    """Convert a replica's entry in a DescribeQuorum response to a `QuorumReplica`.

    The `..._ms_ago` fields need the leader's current time. It is taken from the timestamps in the leader's own entry.
    """

    def ago(then_ms: int, now_ms: int) -> int | None:
        return max(now_ms - then_ms, 0) if then_ms >= 0 and now_ms >= 0 else None

    if leader is None:
        leader = ReplicaState(replica_id=-1, log_end_offset=row.log_end_offset)
    return QuorumReplica(
        row.replica_id,
        uuid_text(row.replica_directory_id),
        row.log_end_offset,
        max(leader.log_end_offset - row.log_end_offset, 0) if row.log_end_offset >= 0 else leader.log_end_offset,
        ago(row.last_fetch_timestamp, leader.last_fetch_timestamp),
        ago(row.last_caught_up_timestamp, leader.last_caught_up_timestamp),
    )


def _nodes(cluster: DescribeClusterResponse, quorum: Quorum, partitions: list[PartitionState]) -> list[NodeState]:
    nodes = {
        row.broker_id: NodeState(row.broker_id, address_text(row.host, row.port), [BROKER], row.rack, row.is_fenced)
        for row in cluster.brokers
    }
    for voter in quorum.voters:
        address = quorum.addresses.get(voter.node_id, "")
        node = nodes.setdefault(voter.node_id, NodeState(voter.node_id, address, []))
        node.roles.append(CONTROLLER)
        node.is_silent = voter.is_silent
    for observer in quorum.observers:
        # An observer that is not a registered broker is a controller that is not a voter yet.
        if observer.node_id not in nodes and not observer.is_silent:
            nodes[observer.node_id] = NodeState(observer.node_id, "", [CONTROLLER])
    for partition in partitions:
        for node_id in partition.replicas:
            # An unregistered broker has no known address.
            holder = nodes.setdefault(node_id, NodeState(node_id, "", [BROKER], is_fenced=True))
            holder.replicas += 1
            holder.leaders += node_id == partition.leader_id
            holder.out_of_sync += node_id not in partition.isr
    return [nodes[node_id] for node_id in sorted(nodes)]
