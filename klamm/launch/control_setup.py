"""Sets up the controls of a started cluster: observers, fault rules, initial topics and the control port."""

from __future__ import annotations

import asyncio
import logging
from contextlib import AsyncExitStack
from functools import partial
from typing import TYPE_CHECKING, Any

from klamm.control.call import ControlCall, ControlledCluster
from klamm.control.controlled_nodes import ControlledNode, admit_clients
from klamm.control.errors import ControlError
from klamm.launch.node import NodeInProcess, NodeRunner
from klamm.launch.spec import SHARED
from klamm.runtime.clock import SystemClock
from klamm.runtime.entropy import SystemEntropy
from klamm.runtime.network import TcpNetwork
from klamm.server.config.sources.profiles import DEFAULT_HOST
from klamm.system.addresses import Address, port_chosen_by

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from klamm.control.node_context import NodeContext
    from klamm.control.seed import Seed
    from klamm.launch.plan import ClusterPlan
    from klamm.launch.spec import ClusterSpec

log = logging.getLogger(__name__)


async def take_control(
    plan: ClusterPlan, nodes: Sequence[NodeRunner], *, has_controls: bool, timeout_s: float
) -> ControlledCluster:
    """Create the `ControlledCluster`, install the fault rules, and create the initial topics, schemas and records.

    Raises ValueError or KafkaError. If `has_controls` is False, no request observers are installed, so requests cost
    nothing extra.
    """
    cluster = ControlledCluster(nodes, SystemClock(asyncio.get_running_loop()))
    cluster.on_rules, cluster.run_control = partial(_await_rules, nodes), _run_control
    if has_controls and cluster.brokers:  # a node that is only a controller has no clients to observe
        await start_observing(cluster)
        manage_request_log(cluster)
        await prepare_for_tests(cluster.new_call(timeout_s), plan.spec)
    if plan.spec.faults:
        from klamm.control.disruptions.faults import adopt

        await adopt(cluster, plan.spec.faults)
    if plan.seed is not None:
        await _apply_seed(cluster, plan.seed, timeout_s, is_stored=not plan.spec.memory)
    cluster.holds_restarted = has_controls
    for node in nodes:
        node.plan = node.plan._replace(holds_clients=has_controls and node.serving.is_broker)
    return cluster


async def prepare_for_tests(call: ControlCall, spec: ClusterSpec) -> None:
    """Give all tests the cluster's `allow`, and note what an earlier run has left."""
    if spec.allow:
        call.cluster.scopes.own.allowed = spec.allowed.kinds
    if not spec.memory:
        from klamm.control.rollback.earlier_data import note_earlier_data

        await note_earlier_data(call)


async def _run_control(cluster: ControlledCluster, name: str, arguments: Mapping[str, Any]) -> Any:
    from klamm.control.dispatch import run_control  # startup does not need it

    return await run_control(cluster, name, arguments)


async def start_observing(cluster: ControlledCluster) -> None:
    """Remember the metadata at startup, and start the request observers that controls rely on."""
    from klamm.control.rollback.baseline import remember_metadata
    from klamm.control.tracking.consumers import watch_consumers
    from klamm.control.tracking.creations import watch_creations
    from klamm.control.tracking.failure_log import begin_report, keep_events
    from klamm.control.tracking.member_tracker import watch_members

    call = cluster.new_call(0)
    await cluster.repeat("members", watch_members)
    await watch_consumers(call)
    await watch_creations(cluster)
    await begin_report(call)
    keep_events(call.cluster)
    await _keep_settlements(cluster)
    await remember_metadata(call)


def manage_request_log(cluster: ControlledCluster) -> None:
    """Clear the request log at each reset, and save a broker's log before the broker's process exits.

    The brokers record from their startup on. The callbacks import their code on first use, to keep startup short.
    """

    async def clear(call: ControlCall) -> None:
        from klamm.control.requests.collecting import Collector

        await cluster.singleton(Collector).clear(cluster)

    async def save(node: ControlledNode) -> None:
        from klamm.control.requests.collecting import Collector

        await cluster.singleton(Collector).save(node)

    cluster.on_reset["requests"], cluster.before_end["requests"] = clear, save


async def _keep_settlements(cluster: ControlledCluster) -> None:
    """Make the brokers record how share groups settle records. The callbacks import their code on first use."""

    async def forget(call: ControlCall) -> None:
        from klamm.control.tracking.settlement_logs import forget_settlements

        await forget_settlements(call)

    async def save(node: ControlledNode) -> None:
        from klamm.control.tracking.settlement_logs import save_settlements

        await save_settlements(cluster, node, is_in_process=isinstance(node, NodeInProcess))

    cluster.on_reset["settlements"], cluster.before_end["settlements"] = forget, save
    await cluster.repeat("settlements", _record_settlements)


def _record_settlements(context: NodeContext) -> None:
    context.broker.keeps_settlements = True


def _await_rules(nodes: Sequence[NodeRunner]) -> None:
    """Change the nodes' plans so that a restarted broker waits until the controls send it the current fault rules.

    Otherwise the broker would use the rules from the cluster's startup.
    """
    for node in nodes:
        node.plan = node.plan._replace(faults=(), awaits_rules=node.serving.is_broker)


async def _apply_seed(cluster: ControlledCluster, seed: Seed, timeout_s: float, *, is_stored: bool) -> None:
    from klamm.control.topic_data.seed_startup import apply_seed

    cluster.seed, call = seed, cluster.new_call(timeout_s)
    if not any(node.serving.is_broker for node in call.started):
        log.info("this node is only a controller: it leaves the declared topics to the brokers")
        return
    try:
        await apply_seed(seed, call, is_stored=is_stored)
        if seed.groups:
            await call.run_on_brokers(_forget_group_events)
        await call.run_on_brokers(admit_clients)
    except ControlError as error:
        raise ValueError(error.message) from None
    except TimeoutError:
        raise ValueError(f"after {timeout_s:g} s: {call.missing and call.missing.reason}") from None


def _forget_group_events(context: NodeContext) -> None:
    """Forget the members that have created the declared groups, because they are not the application's."""
    context.broker.groups.events.clear()


async def open_port(
    plan: ClusterPlan,
    nodes: Sequence[NodeRunner],
    cluster: ControlledCluster,
    resources: AsyncExitStack,
    *,
    is_private: bool = False,
) -> str:
    """Open the control port, and return its URL. Raises ValueError or OSError."""
    from klamm.control.http_api import ControlPort
    from klamm.server.security.node_secret import new_secret

    address = Address(DEFAULT_HOST, 0) if is_private else plan.spec.control_address
    brokers = [node for node in nodes if node.serving.is_broker]
    assert address is not None
    if not brokers:
        raise ValueError("--control needs a node that is a broker; this one is a controller")
    for node in nodes:
        _keep_ports(node)
    secret = new_secret(SystemEntropy()) if is_private else ""
    config = brokers[0].node.config if isinstance(brokers[0], NodeInProcess) else brokers[0].plan.config()
    port = ControlPort(cluster, TcpNetwork(), config, plan.spec.http_hosts, secret)
    resources.push_async_callback(port.close)
    with port_chosen_by("--control"):
        return await port.open(address)


def _keep_ports(node: NodeRunner) -> None:
    """Write the ports that the system chose into the node's plan, so that a restarted node gets the same ports."""
    from urllib.parse import urlsplit

    plan, ports = node.plan, {name: urlsplit(url).port or 0 for name, url in node.serving.urls.items()}
    ports[SHARED] = next((port for name, port in ports.items() if plan.services.get(name, True) is True), 0)
    plan = plan._replace(services={name: port or ports[name] for name, port in plan.services.items()})
    node.plan = plan._replace(port=node.serving.port) if plan.port == 0 else plan
