"""The actions `pause`, `resume`, `isolate` and `rejoin` of the `node` control.

A paused or isolated node is *disturbed* until it has caught up again. `controlled_nodes.py` says what controls may
do with it.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, Final, Literal

from klamm.control.call import metadata_offset
from klamm.control.controlled_nodes import Disturbance, end_disturbance
from klamm.control.disruptions.failover import announce_controller, fail_over
from klamm.control.disruptions.successors import await_successors, find_lost_leaders
from klamm.control.errors import CONFLICT, ControlError, NotYet
from klamm.control.scopes import Lifetime
from klamm.findings import Kind
from klamm.kproto.errors import KafkaError
from klamm.runtime.tasks import spawn

if TYPE_CHECKING:
    from klamm.control import results
    from klamm.control.call import ControlCall, ControlledCluster
    from klamm.control.controlled_nodes import ControlledNode
    from klamm.control.node_context import NodeContext

State = Literal["paused", "isolated"]
UNDO_ACTIONS: Final = {"paused": "resume", "isolated": "rejoin"}


async def disturb(call: ControlCall, node: ControlledNode, state: State, *, failover: bool) -> results.NodeState:
    """Pause or isolate a running node. With `failover`, have the other nodes take over at once."""
    cluster, node_id = call.cluster, node.serving.node_id
    led = await await_successors(call, node_id) if node in cluster.available_brokers else set()
    if (earlier := cluster.state_of(node)) in UNDO_ACTIONS:
        raise ControlError(CONFLICT, f"node {node_id} is {earlier}: {UNDO_ACTIONS[earlier]} it first")
    is_alone = len(cluster.nodes) == 1 and not await call.run_on(node, _has_other_nodes)
    if is_alone and state == "isolated":
        raise ControlError(CONFLICT, f"node {node_id} has no other nodes to lose: use several brokers, or pause")
    lifetime = Lifetime(call.scope, cluster.clock.time_ms())
    cluster.disturbed[node_id] = disturbance = Disturbance(state, dict(cluster.repeated), lifetime, failover=failover)
    await call.run_on(node, _pause if state == "paused" else _isolate)
    await cluster.announce_disturbed()
    has_failed_over = False
    if failover and not is_alone:
        has_failed_over = await fail_over(call, node, disturbance)
    if has_failed_over:
        await find_lost_leaders(call, node_id, led)
    return {"id": node_id, "is_running": True, "state": state, "has_failed_over": has_failed_over}


async def undo(call: ControlCall, node: ControlledNode, state: State) -> results.NodeState:
    """Resume or rejoin a running node.

    It is no error if the node is not disturbed, because a reset or the end of a test may have been first.
    """
    cluster, node_id = call.cluster, node.serving.node_id
    actual = cluster.state_of(node)
    if actual in UNDO_ACTIONS and actual != state:
        raise ControlError(CONFLICT, f"node {node_id} is {actual}, not {state}: use {UNDO_ACTIONS[actual]}")
    if actual in (state, "returning"):
        await bring_back(call, [node])
    elif others := [str(each) for each, other in cluster.nodes.items() if cluster.state_of(other) == state]:
        raise ControlError(CONFLICT, f"node {node_id} is not {state}, but node {', '.join(others)} is")
    return {"id": node_id, "is_running": node.is_ready, "state": cluster.state_of(node)}


async def bring_back(call: ControlCall, nodes: Sequence[ControlledNode]) -> None:
    """End the nodes' disturbances, and wait until they have caught up. If that needs a majority that is missing, warn.

    Every node must be disturbed. All begin to return before the first wait, because together they may form the
    majority. The return goes on in the background after a timeout or a warning, so that no control relies on a node
    with stale metadata.
    """
    cluster = call.cluster
    disturbances = {node: cluster.disturbed[node.serving.node_id] for node in nodes}
    for node, disturbance in disturbances.items():
        if disturbance.return_task is None:
            disturbance.state = "returning"
            purpose = f"bring node {node.serving.node_id} back"
            disturbance.return_task = spawn(_return(cluster, node, disturbance), purpose)
    await asyncio.gather(*(_await_return(call, node, disturbance) for node, disturbance in disturbances.items()))


async def _await_return(call: ControlCall, node: ControlledNode, disturbance: Disturbance) -> None:
    cluster, node_id = call.cluster, node.serving.node_id
    returning = disturbance.return_task
    assert returning is not None

    async def attempt() -> None:
        if not returning.done():
            is_behind = disturbance.is_released and not cluster.has_quorum() and await _is_behind(call, node)
            if is_behind and not cluster.has_quorum():  # another control may have restored the majority meanwhile
                call.add_finding(
                    Kind.PARTIAL_EFFECT, f"node {node_id} cannot catch up, because the controllers have no majority"
                )
                return
            raise NotYet(f"node {node_id} has not caught up with the metadata")
        if cluster.has_quorum() and cluster.available_brokers:
            # That concerns all brokers: if the node was the active controller, it has missed their heartbeats.
            await call.run_on_brokers(_check_unfenced)

    await call.retry(attempt)
    if cluster.has_quorum() and cluster.available_brokers:
        await call.wait_for_metadata()


async def _return(cluster: ControlledCluster, node: ControlledNode, disturbance: Disturbance) -> None:
    """Release a node, and rely on it again once it has the metadata that the other nodes have."""
    call, node_id = cluster.new_call(math.inf), node.serving.node_id

    def is_replaced() -> bool:
        return not node.is_ready or cluster.disturbed.get(node_id) is not disturbance

    async def attempt() -> None:
        if not is_replaced():
            await announce_controller(call, node)
            if await _is_behind(call, node):
                raise NotYet("it lacks the latest metadata")

    await _release(cluster, node, disturbance)
    disturbance.is_released = True
    await call.retry(attempt)
    if not is_replaced():
        await cluster.forget_disturbance(node)


async def _is_behind(call: ControlCall, node: ControlledNode) -> bool:
    """Return whether another node has newer metadata, or may have it. Paused and isolated nodes count too."""
    cluster = call.cluster
    has_stopped_node = len(call.started) < len(cluster.nodes)
    if has_stopped_node and not call.available and not cluster.has_quorum():
        return True
    offsets = [await call.run_on(each, metadata_offset) for each in call.started]
    return await call.run_on(node, metadata_offset) < max(offsets, default=0)


async def _release(cluster: ControlledCluster, node: ControlledNode, disturbance: Disturbance) -> None:
    """Give the node the fault rules and other changes that it has missed, and let it go on.

    The calls begin in this order, so the queued requests meet the new rules. They are not awaited one by one, because a
    call may need the node to run.
    """
    missed = []
    if node.serving.is_broker:
        missed = [entry for key, entry in cluster.repeated.items() if disturbance.repeated.get(key) is not entry]

    async def run(function: Callable[..., Any], arguments: Sequence[Any]) -> None:
        with contextlib.suppress(KafkaError):  # the node has stopped, or has learned that it no longer leads
            await node.call(function, arguments)

    await asyncio.gather(*(run(function, arguments) for function, arguments in [*missed, (end_disturbance, ())]))


# -- inside a node --


def _has_other_nodes(context: NodeContext) -> bool:
    metadata = context.broker.metadata
    return not metadata.is_alone or len(metadata.image.cluster.brokers) > 1


def _pause(context: NodeContext) -> None:
    context.broker.runtime.begin_pause()
    context.interrupt_calls(f"node {context.broker.node_id} is paused")


def _isolate(context: NodeContext) -> None:
    context.broker.runtime.isolate()
    context.broker.listeners.disconnect_nodes()
    context.interrupt_calls(f"node {context.broker.node_id} is isolated")


def _check_unfenced(context: NodeContext) -> None:
    """Raise NotYet while this broker is fenced, and send the heartbeat that ends that."""
    broker = context.broker
    cluster = broker.metadata.image.cluster
    if broker.lifecycle is not None and broker.node_id in cluster.brokers and broker.node_id not in cluster.unfenced:
        broker.lifecycle.send_heartbeat_now()
        raise NotYet(f"broker {broker.node_id} is still fenced")
