"""The controls that stop and start nodes: `node`, `outage` and `end_outage`."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final

from klamm.client import offsets, topics
from klamm.control import results
from klamm.control.call import ControlCall, ControlledCluster
from klamm.control.controlled_nodes import ControlledNode
from klamm.control.declarations import NodeAction
from klamm.control.disruptions.disturbances import disturb, undo
from klamm.control.disruptions.recovery import Outage
from klamm.control.errors import BAD_ARGUMENT, CONFLICT, ControlError, NotYet
from klamm.control.node_context import NodeContext, check_loaded
from klamm.control.scopes import Scope
from klamm.runtime.steps import Work

_OTHERS_S: Final = 0.5
"""How long a start without a quorum waits for other threads to start further controllers."""
_NO_QUORUM: Final = "a majority of the controllers must be running, so use end_outage to start several nodes at once"
_ONLY_KLAMM: Final = {
    **dict.fromkeys(
        ("pause", "resume", "isolate", "rejoin"), "its controller cannot be made to fence a broker at once"
    ),
    "relocate": "its clients connect through proxies with fixed ports",
}
_SLOW_START: Final = "log recovery or the expiry of its old session can delay startup, so retry with a longer timeout"


class _Stops(dict["ControlledNode", tuple["Scope", "asyncio.Future[None] | None"]]):
    """The nodes that the `node` control has stopped or killed, each with its scope and the future of its restart."""


async def node(call: ControlCall, *, id: int, do: NodeAction, failover: bool | None = None) -> results.NodeState:
    chosen = call.node(id)
    if failover is not None and do not in ("pause", "isolate"):
        raise ControlError(BAD_ARGUMENT, f"failover has no effect with {do}, only with pause and isolate")
    if do in _ONLY_KLAMM:
        call.cluster.require_klamm(f"the action {do} of node", _ONLY_KLAMM[do])
    if chosen.is_ready == (do == "start"):
        saw = {"id": id, "is_running": chosen.is_ready}
        raise ControlError(CONFLICT, f"node {id} is {'already running' if chosen.is_ready else 'not running'}", saw)
    match do:
        case "kill" | "stop":
            await call.cluster.end_node(chosen, is_clean=do == "stop")
            call.cluster.singleton(_Stops)[chosen] = call.scope, call.cluster.down.get(id)
        case "start":
            await _start_one(call, chosen)
        case "restart":
            await _restart(call, chosen)
        case "relocate":
            return await _relocate(call, chosen)
        case "pause":
            return await disturb(call, chosen, "paused", failover=failover is not False)
        case "isolate":
            return await disturb(call, chosen, "isolated", failover=failover is not False)
        case "resume":
            return await undo(call, chosen, "paused")
        case "rejoin":
            return await undo(call, chosen, "isolated")
    return {"id": id, "is_running": chosen.is_ready}


async def _start_one(call: ControlCall, chosen: ControlledNode) -> None:
    node_id = chosen.serving.node_id
    cause = _SLOW_START if call.cluster.has_quorum([chosen]) else _NO_QUORUM
    call.waits_for(f"node {node_id} does not serve yet: {cause}")
    await _start(call, [chosen], f"node {node_id}")


async def _restart(call: ControlCall, chosen: ControlledNode) -> None:
    await call.cluster.end_node(chosen, is_clean=True)
    await _start_one(call, chosen)


async def _relocate(call: ControlCall, chosen: ControlledNode) -> results.NodeState:
    cluster, node_id = call.cluster, chosen.serving.node_id
    if not chosen.serving.is_broker:
        raise ControlError(CONFLICT, f"node {node_id} is only a controller, and has no listener for clients to move")
    with cluster.plans().relocating(node_id):
        await _restart(call, chosen)
    await call.wait_for_metadata()
    servers = cluster.addresses()["bootstrap_servers"]
    return {"id": node_id, "is_running": True, "address": chosen.serving.address, "bootstrap_servers": servers}


async def outage(call: ControlCall) -> results.ChangedNodes:
    if not (started := call.started):
        raise ControlError(CONFLICT, "no node is running: end_outage starts them again")
    await call.cluster.singleton(NodeStarts).cancel()
    await call.cluster.kill_nodes(started)
    call.cluster.singleton(Outage).begin(call, started)
    return {"nodes": [each.serving.node_id for each in started]}


async def end_outage(call: ControlCall) -> results.ChangedNodes:
    unfinished = call.cluster.singleton(Outage).starting
    if not (stopped := [each for each in call.cluster.nodes.values() if not each.is_ready or each in unfinished]):
        raise ControlError(CONFLICT, "all nodes are already running")
    await _start_together(call, stopped)
    return {"nodes": [each.serving.node_id for each in stopped]}


async def end_outage_for_reset(call: ControlCall) -> None:
    """Start the nodes that an outage has killed. A node that the test has stopped by itself stays stopped."""
    if nodes := call.cluster.singleton(Outage).nodes_to_start(call.cluster):
        await _start_together(call, nodes)


async def start_nodes_of_scope(call: ControlCall) -> None:
    """End the outage of the call's scope, and start the nodes that it has stopped."""
    cluster, outage = call.cluster, call.cluster.singleton(Outage)

    def is_own(scope: Scope) -> bool:  # an inner test that has ended has left its nodes down on purpose
        return scope is call.scope or (scope.is_open and scope.is_within(call.scope))

    stops = cluster.singleton(_Stops).items()
    nodes = [node for node, (scope, restart) in stops if is_own(scope) and restart is not None and not restart.done()]
    if outage.lifetime is not None and is_own(outage.lifetime.scope):
        nodes += [node for node in outage.nodes_to_start(cluster) if node not in nodes]
    if nodes:
        await _start_together(call, nodes)


async def _start_together(call: ControlCall, nodes: Sequence[ControlledNode]) -> None:
    """Start nodes after an outage, and wait until they have loaded. After a timeout, they keep starting."""
    cluster, state = call.cluster, call.cluster.singleton(Outage)
    state.starting, cluster.cancel_starts = nodes, cluster.singleton(NodeStarts).cancel
    call.waits_for("the nodes do not serve yet. They keep starting, and end_outage waits for them again")
    await _start(call, nodes, "a node", outlasted=call.hard_limit)
    state.starting = ()
    if len(call.started) == len(cluster.nodes):  # a stopped node may have the only replica
        await call.retry(lambda: call.run_on_brokers(_check_leaders))
    await call.retry(lambda: call.run_on_brokers(check_loaded))


async def _start(
    call: ControlCall, nodes: Sequence[ControlledNode], subject: str, outlasted: asyncio.Timeout | None = None
) -> None:
    starts = call.cluster.singleton(NodeStarts)
    for each in nodes:
        starts.begin(call.cluster, each)
    try:
        await starts.finish(nodes, outlasted)
    except Exception as error:
        raise ControlError(CONFLICT, f"{subject} did not start: {error}") from None


def _check_leaders(context: NodeContext) -> Work[None]:
    rows = [(topic.name, row) for topic in (yield from context.run(topics.list_topics())) for row in topic.partitions]
    for name, row in rows:
        if row.leader_id < 0:
            raise NotYet(f"{name}-{row.index} has no leader")
    yield from context.run(offsets.list_offsets([(name, row.index) for name, row in rows], offsets.LATEST))


class NodeStarts:
    """The nodes of a cluster that are starting. They start concurrently, because none serves before the quorum does."""

    def __init__(self) -> None:
        self._tasks: dict[ControlledNode, asyncio.Task[None]] = {}
        self._left_starting: Sequence[asyncio.Task[None]] = ()
        """The starts whose callers have returned early, because there was no quorum."""

    def begin(self, cluster: ControlledCluster, node: ControlledNode) -> None:
        """Begin to start a node, unless it is starting already."""
        # Keep other nodes' failed starts for `finish_with_quorum` to report.
        self._forget(
            [task for task in self._tasks.values() if task.done() and (task.cancelled() or not task.exception())]
        )
        if node not in self._tasks or self._tasks[node].done():
            self._tasks[node] = asyncio.ensure_future(cluster.start_node(node))

    async def finish(self, nodes: Sequence[ControlledNode], outlasted: asyncio.Timeout | None = None) -> None:
        """Wait until these starting nodes serve. If that fails or is cancelled, kill those that do not.

        If the cancellation comes from the timeout `outlasted`, the nodes keep starting.
        """
        await self._finish([self._tasks[each] for each in nodes], outlasted)

    async def _finish(self, tasks: Sequence[asyncio.Task[None]], outlasted: asyncio.Timeout | None = None) -> None:
        try:
            await asyncio.gather(*map(_outcome, tasks))
        except BaseException:
            if outlasted is None or not outlasted.expired():
                await self._cancel(tasks)
            raise

    async def finish_with_quorum(self, cluster: ControlledCluster, node: ControlledNode) -> None:
        """Wait for this node and for the nodes that earlier calls have left starting, as `finish` does.

        If too few controllers are running for the node to serve, leave it starting too.
        """
        own = self._tasks[node]
        try:
            if not cluster.has_quorum(self._tasks):
                await asyncio.wait([own], timeout=_OTHERS_S)
        except BaseException:
            await self._cancel([own])
            raise
        tasks = [own, *(task for task in self._tasks.values() if task in self._left_starting)]
        if cluster.has_quorum(self._tasks) or any(task.done() for task in tasks):
            await self._finish(tasks)
        else:
            self._left_starting = tasks

    async def cancel(self) -> None:
        """Cancel the pending starts, and wait until their nodes have been killed."""
        await self._cancel(list(self._tasks.values()))

    async def _cancel(self, tasks: Sequence[asyncio.Task[None]]) -> None:
        self._forget(tasks)
        for task in tasks:
            if not task.cancelling():  # a second cancellation would interrupt `node.kill()`
                task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    def _forget(self, tasks: Sequence[asyncio.Task[None]]) -> None:
        self._tasks = {each: task for each, task in self._tasks.items() if task not in tasks}


async def _outcome(start: asyncio.Task[None]) -> None:
    """Wait for a start that other calls may share, and raise its error."""
    await asyncio.wait([start])
    if start.cancelled():
        raise ControlError(
            CONFLICT,
            "startup was cancelled by an outage, a shutdown or another call's timeout; "
            "if the cluster is still running, start the node again",
        )
    start.result()
