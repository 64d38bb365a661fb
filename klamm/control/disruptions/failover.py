"""Has the other nodes take over from a paused or isolated node at once, by ending the timeouts that would do so later.

If the node led the quorum, the voters stop waiting for it and elect another leader. The active controller then ends the
node's broker session, which fences the broker and elects other partition leaders.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from klamm.control.errors import NotYet
from klamm.findings import Kind
from klamm.metadata.raft.replica_events import LeaderFound, LeaderLost
from klamm.metadata.raft.roles import Role
from klamm.runtime.steps import Work, waited
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.control.call import ControlCall
    from klamm.control.controlled_nodes import ControlledNode, Disturbance
    from klamm.control.node_context import NodeContext


class _QuorumView(NamedTuple):
    """What one node knows about the quorum. `log_end` orders the nodes by how complete their logs are."""

    node_id: int
    voter_ids: list[int]
    leader_id: int
    is_following: bool
    log_end: tuple[int, int]
    as_leader: LeaderFound | None


async def fail_over(call: ControlCall, node: ControlledNode, disturbance: Disturbance) -> bool:
    """Replace a disturbed node, and return whether that was possible. If it was not, warn and say why."""
    cluster, node_id = call.cluster, node.serving.node_id
    voter_ids = (await call.run_on(node, _quorum_view)).voter_ids

    async def attempt() -> str:
        if cluster.disturbed.get(node_id) is not disturbance or disturbance.state == "returning":
            return "it is back already"
        if obstacle := _obstacle(call, voter_ids):
            return obstacle
        controller = await _elect_controller(call, node_id)
        if node.serving.is_broker:
            offset = await call.run_on(controller, _fence, node_id)
            for each in call.available:
                await call.run_on(each, _check_applied, offset)
        return ""

    try:
        obstacle = await call.retry(attempt)
    except (TimeoutError, asyncio.CancelledError):  # the latter is the control's hard time limit
        reason = call.silence if call.missing is None else call.missing.reason
        call.waits_for(f"{reason}; node {node_id} stays {disturbance.state}")
        raise
    if obstacle:
        call.add_finding(Kind.PARTIAL_EFFECT, f"no other node has taken over from node {node_id}: {obstacle}")
    return not obstacle


def _obstacle(call: ControlCall, voter_ids: list[int]) -> str:
    if foreign := [each for each in voter_ids if each not in call.cluster.nodes]:
        return f"controller {foreign[0]} was started elsewhere, so the configured timeouts decide"
    available_count = sum(each.serving.node_id in voter_ids for each in call.available)
    if 2 * available_count <= len(voter_ids):
        return "the controllers have no majority. If that is intended, set failover to false"
    return ""


async def announce_controller(call: ControlCall, returning: ControlledNode) -> None:
    """Tell a returning node who leads the quorum. Otherwise it waits until the leader repeats its announcement."""
    for each in call.available:
        if (leader := (await call.run_on(each, _quorum_view)).as_leader) is not None:
            await call.run_on(returning, _tell_quorum, leader)


async def _elect_controller(call: ControlCall, lost_id: int) -> ControlledNode:
    """Return the quorum's leader among the available nodes. If there is none, hurry the election and raise NotYet."""
    views = [await call.run_on(each, _quorum_view) for each in call.available]
    for view in views:
        if view.as_leader is not None:
            for other in views:
                if other.leader_id == lost_id:  # a node that does not vote would wait for its fetch to time out
                    await call.run_on(call.node(other.node_id), _tell_quorum, view.as_leader)
            return call.node(view.node_id)
    voters = [view for view in views if view.node_id in view.voter_ids]
    if voters and all(view.is_following and view.leader_id == lost_id for view in voters):
        # Only one voter starts an election, or the votes could split. It comes last, so that the others are ready.
        voters.sort(key=lambda view: view.log_end)
        for view in voters:
            news = LeaderLost(lost_id, starts_election=view is voters[-1])
            await call.run_on(call.node(view.node_id), _tell_quorum, news)
    raise NotYet("the controllers have not elected a leader yet")


# -- inside a node --


def _quorum_view(context: NodeContext) -> _QuorumView:
    raft = context.broker.metadata.log.raft
    as_leader = LeaderFound(raft.node_id, raft.epoch, raft.state.endpoints) if raft.role is Role.LEADER else None
    is_following = raft.role is Role.FOLLOWER
    return _QuorumView(raft.node_id, list(raft.voters.ids), raft.leader_id, is_following, raft.log.end.order, as_leader)


def _tell_quorum(context: NodeContext, news: LeaderLost | LeaderFound) -> None:
    context.broker.metadata.log.step(news)


def _fence(context: NodeContext, broker_id: int) -> Work[int]:
    """End a broker's session on the active controller, and return the offset of the metadata that shows this."""
    metadata = context.broker.metadata
    if (active := metadata.active) is None:
        raise NotYet(f"controller {context.broker.node_id} is not active yet")
    yield from waited(active.execute(lambda: active.controller.brokers.end_session(broker_id)))
    if broker_id in metadata.image.cluster.unfenced:
        raise NotYet(f"broker {broker_id} is not fenced yet")
    return metadata.current_offset


def _check_applied(context: NodeContext, offset: int) -> Work[None]:
    broker = context.broker
    if broker.metadata.current_offset < offset:
        raise NotYet(f"node {broker.node_id} does not know of the failover yet")
    if broker.config.is_broker:
        yield broker.replicas.applied()
