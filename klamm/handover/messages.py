"""The text that a hand-over prints: the plan, how to start the new nodes, and the final summary."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping

from klamm.client.cluster import BROKER
from klamm.handover import cordons, members, new_nodes
from klamm.handover.members import ENGINE_NAMES, nodes_text
from klamm.handover.node_settings import INTERNAL_TOPICS
from klamm.handover.options import KAFKA, KLAMM, HandOverOptions
from klamm.handover.plan import Plan, bytes_to_copy
from klamm.metadata import features
from klamm.metadata.controller.topic_names import SCHEMAS_TOPIC
from klamm.system.command_lines import join_command
from klamm.system.humanize import counted, duration_text, size_text


def overview(plan: Plan, options: HandOverOptions, rate: int) -> Iterator[str]:
    engine = ENGINE_NAMES[options.engine]
    if options.release:
        engine += f" {options.release}"
    yield f"Cluster {plan.state.cluster_id} goes to {engine}."
    if not plan.staying:
        return
    lacking = bytes_to_copy(plan.moves.targets, plan.sizes)
    yield ""
    yield from _old_cluster(plan, options)
    yield from _new_nodes(plan, lacking)
    yield ""
    yield from _steps(plan, options, sum(lacking.values()), rate)


def _old_cluster(plan: Plan, options: HandOverOptions) -> Iterator[str]:
    level = plan.levels.get(features.METADATA_VERSION, 0)
    needs = f" (Kafka {members.release_of(level)} or newer)" if options.engine == KAFKA else ""
    others = [f"{name} {used}" for name, used in sorted(plan.levels.items()) if name != features.METADATA_VERSION]
    yield f"  feature levels   metadata.version {features.level_name(level)}{needs}, {', '.join(others)}"
    counts = Counter(partition.topic for partition in plan.state.partitions)
    internal = [f"{name} ({counts[name]})" for name in (*INTERNAL_TOPICS, SCHEMAS_TOPIC) if name in counts]
    yield f"  internal topics  {', '.join(internal) or 'none yet'}"
    yield f"  leaving          {nodes_text(plan.old, plan.software)}"


def _new_nodes(plan: Plan, lacking: Mapping[int, int]) -> Iterator[str]:
    addresses = {node.node_id: node.address for node in plan.state.nodes}
    addresses |= {node.node_id: node.address for node in plan.nodes}
    for node_id in sorted(plan.staying):
        roles, details = [], ""
        if node_id in plan.racks:
            roles.append(BROKER)
            details = f" at {addresses[node_id]}, gets {size_text(lacking.get(node_id, 0))}"
        if node_id in plan.controllers:
            roles.append("controller")
        yield f"  new node {node_id:<8}{' and '.join(roles)}{details}"


def _steps(plan: Plan, options: HandOverOptions, size: int, rate: int) -> Iterator[str]:
    files = f"the nodes get their files in {options.directory}; " if plan.nodes else ""
    action = "starts" if options.is_local else "waits for"
    yield f"  1. join          {files}the command {action} them"

    pace = ""
    if rate:
        senders = max(min(len(plan.old & plan.sizes.keys()), len(plan.racks)), 1)
        pace = f", {duration_text(size / rate / senders)} or more at {size_text(rate)}/s for each broker"
    yield f"  2. replicas      {counted(len(plan.moves.targets), 'partition')} with {size_text(size)} move{pace}"
    yield "                   The old nodes delete what has moved: from here on, the way back is another hand-over."

    voters = members.voter_ids(plan.state)
    added, removed = len(plan.controllers.keys() - voters), len(plan.old & voters)
    yield f"  3. controllers   the quorum gains {counted(added, 'voter')}, and loses {removed}"

    leaving = "klamm ends by itself" if options.engine == KAFKA else "you stop the old nodes"
    yield f"  4. leave         {leaving}"


def starting(plan: Plan, options: HandOverOptions) -> list[str]:
    """Return the lines of text that explain how to start each new node that has not joined yet."""
    present = {node.node_id for node in plan.state.nodes if not node.is_fenced and not node.is_silent}
    lines = []
    for node in (node for node in plan.nodes if node.node_id not in present):
        if options.is_local:
            lines.append(
                f"  starting node {node.node_id}; its settings, log and process id are in {node.config.parent}"
            )
        else:
            commands = new_nodes.commands(node, options, plan.state.cluster_id)
            lines += [f"  start node {node.node_id}, on its machine:", *(f"    {command}" for command in commands)]
    return lines


def after_joining(plan: Plan, options: HandOverOptions, servers: str, cluster_options: list[str]) -> list[str]:
    """Return the lines printed after the `join` step: the new bootstrap servers, and how to abort.

    `cluster_options` are the command-line options with which the user has named the cluster and its credentials.
    """
    lines = [f"  give clients bootstrap.servers={servers}; it works from now on"]
    if not features.leaving_ids(plan.defaults):
        old_engine = KLAMM if options.engine == KAFKA else KAFKA
        undo = f"`{join_command(['klamm', 'cluster', 'hand-over', *cluster_options, '--to', old_engine])}`"
        if cordons.are_supported(plan.levels) and plan.own_cordons == plan.racks.keys():
            lines.append(f"  the new brokers get no partitions yet; to give up, stop the new nodes and run {undo}")
        else:
            lines.append(f"  new topics can be placed on the new brokers; to give up, run {undo} before you stop them")
    return lines


def addresses(plan: Plan) -> str:
    return ",".join(node.address for node in plan.state.nodes if BROKER in node.roles)


def ending(plan: Plan, options: HandOverOptions, servers: str) -> list[str]:
    """Return the final summary. `servers` has the addresses of the new brokers."""
    engine = ENGINE_NAMES[options.engine]
    lines = [f"{engine} has the whole cluster. Clients need bootstrap.servers={servers}"]
    if options.is_local and plan.nodes:
        lines.append(
            "Its nodes keep running. Do not delete their folder, which has the data: " + str(options.directory)
        )
    if any(partition.topic == SCHEMAS_TOPIC for partition in plan.state.partitions):
        lines.append(_registry(options, servers))
    if plan.old and not features.is_unregistering_controllers_supported(plan.levels[features.METADATA_VERSION]):
        lines.append(
            "The old controllers stay registered, which does no harm. At metadata.version 4.4-IV2, `kafka-cluster "
            "unregister-controller` removes them; do so before you go beyond it."
        )
    return lines


def _registry(options: HandOverOptions, servers: str) -> str:
    if options.engine != KAFKA:
        return (
            f"The topic {SCHEMAS_TOPIC} is served by klamm's Schema Registry (--registry) or by another, never by both."
        )
    return (
        f"klamm's Schema Registry has stopped. The topic {SCHEMAS_TOPIC} has the format of Confluent's registry: "
        f"start that with kafkastore.bootstrap.servers={servers}, and for TLS or SASL a client's settings with that "
        "prefix."
    )
