"""Plans a hand-over. Planning changes nothing: it reads the cluster and the directory of an earlier run."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from klamm.client import configs, topics
from klamm.client.cluster import BROKER, CONTROLLER, ClusterState, describe_cluster
from klamm.client.operation import Operation
from klamm.handover import cordons, members, new_nodes
from klamm.handover.folder import addresses_in
from klamm.handover.members import Software, nodes_text
from klamm.handover.options import HandOverOptions, NewNode, TargetCluster
from klamm.handover.placement import place
from klamm.kproto.request import TopicPartition
from klamm.metadata import features
from klamm.server.config.listeners import ADVERTISED, CONTROLLER_NAMES, LISTENERS
from klamm.server.config.sources.client_listener import advertised_host
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.client.blocking import Client

Listener = tuple[str, str, int]
_PROBE_TIMEOUT_S: Final = 10.0


class ReplicaMoves(NamedTuple):
    """The current and planned replica assignments."""

    assigned: Mapping[TopicPartition, list[int]] = {}
    """The replicas of every partition. For a partition that is being reassigned, these are the target replicas."""
    targets: Mapping[TopicPartition, list[int]] = {}
    """The target replicas of the partitions that have not finished moving."""
    moving: Collection[TopicPartition] = ()
    """The partitions whose reassignment is in progress."""


@dataclass
class Plan:
    state: ClusterState
    software: Mapping[int, Software]
    levels: Mapping[str, int]
    defaults: Mapping[str, str | None]
    """The cluster-wide dynamic broker configs."""
    target: TargetCluster
    """The notes for the user, and the obstacles that prevent the hand-over.

    It also has the planned new nodes, but only as long as their files have not been written.
    """
    old: set[int] = field(default_factory=set)
    unknown: set[int] = field(default_factory=set)
    """The ids of the nodes that do not respond, so that it is unknown whether they are old or new."""
    nodes: list[NewNode] = field(default_factory=list)
    """The new nodes whose config files exist in the hand-over directory."""
    racks: dict[int, str | None] = field(default_factory=dict)
    """The rack of each staying broker."""
    controllers: dict[int, Listener | None] = field(default_factory=dict)
    """The listener of each staying controller. The listener can be None if the controller is already a voter."""
    sizes: dict[int, dict[TopicPartition, int]] = field(default_factory=dict)
    """The size in bytes of each replica, by running broker."""
    moves: ReplicaMoves = field(default_factory=ReplicaMoves)
    is_resumed: bool = False

    @property
    def staying(self) -> set[int]:
        return self.racks.keys() | self.controllers.keys()

    @property
    def strangers(self) -> set[int]:
        """The nodes whose software is not recognized as Kafka or klamm."""
        return {node_id for node_id, one in self.software.items() if one.engine == members.OTHER}

    @property
    def own_cordons(self) -> set[int]:
        """The ids of the staying brokers that this command may cordon and uncordon.

        If one of these brokers is cordoned, the cordon was set by this hand-over or an earlier one, not by the user.
        """
        written = {node.node_id for node in self.nodes if not node.settings.get(cordons.CORDONED)}
        return self.racks.keys() & (written | features.leaving_ids(self.defaults))


def make_plan(client: Client, options: HandOverOptions) -> Plan:
    """Inspect the cluster and decide which nodes leave, which stay and which partitions move.

    Raises KafkaError, or ValueError or OSError if the hand-over directory is unusable.
    """
    state = client.run(describe_cluster())
    software = members.software_of(client, state, _PROBE_TIMEOUT_S)
    levels, defaults = client.run(members.feature_levels()), client.run(members.default_settings())
    plan = Plan(state, software, levels, defaults, TargetCluster(state.cluster_id))
    if plan.strangers:
        return plan
    plan.nodes = new_nodes.read(options, state.cluster_id)
    written, present = {node.node_id for node in plan.nodes}, {node.node_id for node in state.nodes}
    if written and written.isdisjoint(present) and min(written) < max(present):
        raise ValueError(
            f"{options.directory} is from an earlier hand-over, whose nodes have left: choose another --dir"
        )
    staying = written | {node_id for node_id, one in software.items() if one.engine == options.engine}
    marked = features.leaving_ids(defaults)
    if not marked.isdisjoint(staying):  # marked by a hand-over in the other direction, which this one undoes
        marked = set()
    plan.old, plan.is_resumed = marked | (software.keys() - staying), bool(marked or written)
    if staying and staying.isdisjoint(joining := cordons.joining_ids(defaults)):
        plan.old |= joining  # this undoes a hand-over after its first step, and the new nodes may be stopped
    in_use = members.voter_ids(state) | {node.node_id for node in state.nodes if BROKER in node.roles}
    plan.unknown = in_use - plan.old - staying
    if not plan.old or plan.unknown:
        return plan
    if not staying:
        plan.target = new_nodes.design(client, state, plan.old, options)
        plan.nodes = plan.target.nodes
    for node in plan.nodes:
        if BROKER in node.roles:
            plan.racks[node.node_id] = node.settings.get("broker.rack")
        if node.controller_listener is not None:
            plan.controllers[node.node_id] = node.controller_listener
    if others := staying - written:
        client.run(_add_members(plan, others))
        plan.target.note(f"the cluster has {nodes_text(others, software)} already, so no further nodes are made")
    plan.sizes = client.run(replica_sizes(state))
    if plan.racks:
        plan.moves = client.run(next_moves(state, plan.racks, options.replication_factor))
    return plan


def _add_members(plan: Plan, node_ids: Collection[int]) -> Operation[None]:
    """Add nodes to the plan that already run the new engine but were not created by this command."""
    voters = members.voter_ids(plan.state)
    for node in (node for node in plan.state.nodes if node.node_id in node_ids):
        if BROKER in node.roles:
            plan.racks[node.node_id] = node.rack
        if node.node_id in voters:
            plan.controllers[node.node_id] = None
        elif CONTROLLER in (settings := (yield from settings_of(node.node_id)))["process.roles"]:
            name = settings[CONTROLLER_NAMES].partition(",")[0].upper()
            host, port = (addresses_in(settings[LISTENERS]) | addresses_in(settings[ADVERTISED]))[name]
            plan.controllers[node.node_id] = name, advertised_host(host, members.host_of(node.address)), port


def settings_of(broker_id: int) -> Operation[dict[str, str]]:
    """Return the broker's effective configs, with "" for hidden and null values."""
    described = yield from configs.describe_configs(configs.BROKER, [str(broker_id)])
    return {row.name: row.value or "" for row in described[str(broker_id)]}


def replica_sizes(state: ClusterState) -> Operation[dict[int, dict[TopicPartition, int]]]:
    sizes = {}
    for node_id in members.serving_brokers(state):
        sizes[node_id] = yield from topics.log_sizes(node_id, is_strict=True)
    return sizes


def next_moves(
    state: ClusterState, racks: Mapping[int, str | None], replication_factor: int | None
) -> Operation[ReplicaMoves]:
    moving = yield from topics.reassignment_targets()
    assigned = {(one.topic, one.index): one.replicas for one in state.partitions} | moving
    placed = place(assigned, racks, replication_factor)
    return ReplicaMoves(assigned, moving | placed, moving.keys() - placed.keys())


def bytes_to_copy(
    targets: Mapping[TopicPartition, Collection[int]], sizes: Mapping[int, Mapping[TopicPartition, int]]
) -> dict[int, int]:
    """Return how many bytes each new broker still has to copy."""
    lacking: dict[int, int] = {}
    for partition, node_ids in targets.items():
        whole = max((each.get(partition, 0) for each in sizes.values()), default=0)
        for node_id in node_ids:
            lacking[node_id] = lacking.get(node_id, 0) + whole - sizes.get(node_id, {}).get(partition, 0)
    return lacking
