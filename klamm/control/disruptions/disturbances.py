"""The actions `pause`, `resume`, `isolate` and `rejoin` of the `node` control.

A paused or isolated node is *disturbed*: it runs, but its metadata is old. Other controls treat it like a node that is
down, until it has caught up again. They only read what it has recorded, such as its request log.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, Final, Literal

from klamm.control.call import Disturbance, end_disturbance
from klamm.control.disruptions.failover import announce_controller, fail_over
from klamm.control.errors import CONFLICT, ControlError, NotYet
from klamm.kproto.errors import KafkaError

if TYPE_CHECKING:
    from klamm.control import results
    from klamm.control.call import ControlCall, ControlledCluster, ControlledNode
    from klamm.control.node_context import NodeContext

State = Literal["paused", "isolated"]
UNDO_ACTIONS: Final = {"paused": "resume", "isolated": "rejoin"}


async def disturb(call: ControlCall, node: ControlledNode, state: State, *, failover: bool) -> results.NodeState:
    """Pause or isolate a running node. With `failover`, have the other nodes take over at once."""
    cluster, node_id = call.cluster, node.serving.node_id
    if (earlier := cluster.state_of(node)) in UNDO_ACTIONS:
        raise ControlError(CONFLICT, f"node {node_id} is {earlier}: {UNDO_ACTIONS[earlier]} it first")
    is_alone = len(cluster.nodes) == 1 and not await call.run_on(node, _has_other_nodes)
    if is_alone and state == "isolated":
        raise ControlError(CONFLICT, f"node {node_id} has no other nodes to lose: use several brokers, or pause")
    cluster.disturbed[node_id] = disturbance = Disturbance(state, dict(cluster.repeated))
    await call.run_on(node, _pause if state == "paused" else _isolate)
    await cluster.announce_disturbed()
    has_failed_over = False
    if failover and not is_alone:
        has_failed_over = await fail_over(call, node, disturbance)
    return {"id": node_id, "is_running": True, "state": state, "has_failed_over": has_failed_over}


async def undo(call: ControlCall, node: ControlledNode, state: State) -> results.NodeState:
    """Resume or rejoin a running node.

    It is no error if the node is not disturbed, because a reset or the end of a test may have been first.
    """
    cluster, node_id = call.cluster, node.serving.node_id
    actual = cluster.state_of(node)
    if actual in UNDO_ACTIONS and actual != state:
        raise ControlError(CONFLICT, f"node {node_id} is {actual}, not {state}: use {UNDO_ACTIONS[actual]}")
    if actual == state:
        await bring_back(call, node)
    elif others := [str(each) for each, other in cluster.nodes.items() if cluster.state_of(other) == state]:
        raise ControlError(CONFLICT, f"node {node_id} is not {state}, but node {', '.join(others)} is")
    return {"id": node_id, "is_running": True, "state": "running"}


async def bring_back(call: ControlCall, node: ControlledNode) -> None:
    """End a node's disturbance, and wait until the node has caught up, if the controllers have a majority."""
    cluster, node_id = call.cluster, node.serving.node_id
    disturbance = cluster.disturbed[node_id]
    disturbance.state = "returning"
    try:
        await _release(cluster, node, disturbance)
        await call.retry(lambda: _check_back(call, node))
    finally:
        if cluster.disturbed.get(node_id) is disturbance:
            await asyncio.shield(cluster.forget_disturbance(node))
    if cluster.has_quorum() and cluster.available_brokers:
        await call.wait_for_metadata()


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


async def _check_back(call: ControlCall, node: ControlledNode) -> None:
    """Raise NotYet until a returning node has the current metadata, and no broker that works is fenced.

    That concerns the other brokers too: if the node was the active controller, it has missed their heartbeats.
    """
    cluster = call.cluster
    if not cluster.has_quorum() or cluster.state_of(node) != "returning":
        return
    await announce_controller(call, node)
    offsets = [await call.run_on(each, _controller_offset) for each in [node, *call.available]]
    broker_ids = [each.serving.node_id for each in [node, *call.available] if each.serving.is_broker]
    await call.run_on(node, _check_current, max(offsets), broker_ids)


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


def _controller_offset(context: NodeContext) -> int:
    """Return the offset of the node's metadata. Raises NotYet if it knows no active controller."""
    metadata = context.broker.metadata
    if metadata.controller_id < 0:
        raise NotYet(f"node {context.broker.node_id} knows no active controller")
    return metadata.current_offset


def _check_current(context: NodeContext, offset: int, broker_ids: list[int]) -> None:
    broker = context.broker
    if broker.metadata.current_offset < offset:
        raise NotYet(f"node {broker.node_id} lacks the latest metadata")
    cluster = broker.metadata.image.cluster
    fenced = [each for each in broker_ids if each in cluster.brokers and each not in cluster.unfenced]
    if broker.lifecycle is not None and broker.node_id in fenced:
        broker.lifecycle.send_heartbeat_now()
    if fenced:
        raise NotYet(f"broker {fenced[0]} is still fenced")
