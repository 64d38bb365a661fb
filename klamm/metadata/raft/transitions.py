"""Role transitions, and the handling of a later epoch or a new leader, which any message can reveal.

Within an epoch a replica keeps its vote, and a known leader never changes.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from klamm.kproto import errors
from klamm.metadata.raft.connections import RaftNode
from klamm.metadata.raft.election_state import NO_NODE
from klamm.metadata.raft.events import RaftError, RoleChanged
from klamm.metadata.raft.leader import Leader
from klamm.metadata.raft.messages import AddRaftVoterResponse, FetchResponse, RemoveRaftVoterResponse
from klamm.metadata.raft.replica_events import SendRequest, SendResponse
from klamm.metadata.raft.roles import Candidate, Follower, Prospective, Resigned, Role, Unattached, Votes
from klamm.metadata.raft.voters import endpoint_of

if TYPE_CHECKING:
    from klamm.metadata.raft.messages import LeaderHint, RaftRequest
    from klamm.metadata.raft.replica import RaftReplica
    from klamm.metadata.raft.roles import RoleState
    from klamm.metadata.raft.voters import VoterEndpoint


def enter(raft: RaftReplica, state: RoleState, *, is_persisted: bool = True) -> None:
    """Change the replica's role. If the replica was the leader, the requests that are waiting for its response fail."""
    if is_persisted:
        raft.persist(state.election)
    before, raft.state = raft.state, state
    if isinstance(before, Leader):
        _fail_pending(raft, before)
    if (before.role, before.epoch, before.leader_id) != (state.role, state.epoch, state.leader_id):
        raft.effects.append(RoleChanged(state.role, state.epoch, state.leader_id))


def _fail_pending(raft: RaftReplica, leader: Leader) -> None:
    finish_voter_change(raft, leader, errors.NOT_LEADER_OR_FOLLOWER)
    parked, leader.parked = leader.parked, []
    for fetch in parked:
        response = FetchResponse(
            raft.hint(fetch.listener_name), errors.NOT_LEADER_OR_FOLLOWER, log_start_offset=raft.log.start_offset
        )
        raft.effects.append(SendResponse(fetch.request_id, response))


def finish_voter_change(raft: RaftReplica, leader: Leader, error_code: int, message: str | None = None) -> None:
    """End the voter change in progress, if there is one, and send its response."""
    change, leader.change = leader.change, None
    if change is not None and change.request_id is not None:
        response = AddRaftVoterResponse if change.is_add else RemoveRaftVoterResponse
        raft.effects.append(SendResponse(change.request_id, response(error_code, message)))


def become_unattached(raft: RaftReplica, epoch: int, leader_id: int, now_ms: float) -> None:
    """Change to the unattached role.

    This happens when the replica learns of a later epoch but cannot reach its leader, or when it loses a PreVote in the
    same epoch.
    """
    before = raft.state
    if not raft.can_be_candidate:
        deadline_ms = math.inf
    elif isinstance(before, Candidate | Unattached | Resigned):
        # Keep the election timer: a replica that loses every election must not postpone its next one forever.
        deadline_ms = before.election_deadline_ms
    elif isinstance(before, Prospective) and not before.votes.is_rejected:
        deadline_ms = before.election_deadline_ms
    else:
        deadline_ms = raft.election_deadline_ms(now_ms)
    voted = before.voted if epoch == before.epoch else None
    if math.isinf(deadline_ms) and raft.can_be_candidate:
        deadline_ms = raft.election_deadline_ms(now_ms)
    enter(raft, Unattached(epoch, leader_id, voted, deadline_ms))
    raft.connections.reset_all()


def become_follower(
    raft: RaftReplica, epoch: int, leader_id: int, endpoints: tuple[VoterEndpoint, ...], now_ms: float
) -> None:
    before = raft.state
    if not endpoints:
        # The address follows with BeginQuorumEpoch of the leader or the response of a bootstrap server.
        if epoch > before.epoch:
            become_unattached(raft, epoch, NO_NODE, now_ms)
        return
    if leader_id == raft.node_id or epoch < before.epoch or (epoch == before.epoch and isinstance(before, Leader)):
        raise RaftError(f"node {raft.node_id} in epoch {before.epoch} cannot follow node {leader_id} in epoch {epoch}")
    voted = before.voted if epoch == before.epoch else None
    enter(raft, Follower(epoch, leader_id, voted, endpoints, now_ms + raft.settings.fetch_timeout_ms))
    raft.connections.reset_all()


def become_prospective(raft: RaftReplica, now_ms: float) -> None:
    """Start a PreVote.

    The quorum-state file is not written, because a PreVote changes no state that must survive a crash.
    """
    before = raft.state
    votes = Votes(raft.voters, raft.node_id)
    enter(raft, Prospective(before, before.voted, votes, raft.election_deadline_ms(now_ms)), is_persisted=False)
    raft.connections.reset_all()
    count_votes(raft, now_ms)


def become_candidate(raft: RaftReplica, now_ms: float) -> None:
    """Start an election in a new epoch. The replica's own vote is persisted before it requests others."""
    votes = Votes(raft.voters, raft.node_id)
    enter(raft, Candidate(raft.epoch + 1, raft.key, votes, raft.election_deadline_ms(now_ms)))
    raft.connections.reset_all()
    count_votes(raft, now_ms)


def count_votes(raft: RaftReplica, now_ms: float) -> None:
    """Enter the next role if a majority has granted its vote."""
    state = raft.state
    if isinstance(state, Prospective) and state.votes.is_granted:
        become_candidate(raft, now_ms)
    elif isinstance(state, Candidate) and state.votes.is_granted:
        raft.become_leader(state.epoch, state.votes.granting, now_ms)


def lose_pre_vote(raft: RaftReplica, state: Prospective, now_ms: float) -> None:
    """Handle a lost PreVote. If the replica knows a leader, it follows that leader again for another fetch timeout.

    Otherwise it becomes unattached.
    """
    if state.leader_id != NO_NODE and state.endpoints:
        become_follower(raft, state.epoch, state.leader_id, state.endpoints, now_ms)
    else:
        become_unattached(raft, state.epoch, state.leader_id, now_ms)


def maybe_transition(
    raft: RaftReplica, leader_id: int, epoch: int, endpoints: tuple[VoterEndpoint, ...], now_ms: float
) -> None:
    """Adopt the epoch and leader that another replica reports.

    Raises RaftError for a second leader in the current epoch.

    If this node has lost its disk, other replicas may still report it as the leader of an epoch that it does not know.
    The node then records itself as that epoch's leader. If it recorded no leader, it could grant a vote, and the epoch
    would get a second leader.
    """
    state = raft.state
    if epoch == state.epoch and leader_id != state.leader_id and NO_NODE not in (leader_id, state.leader_id):
        raise RaftError(
            f"node {raft.node_id} received leader {leader_id} for epoch {epoch}, whose leader is {state.leader_id}"
        )
    if leader_id == raft.node_id:
        if epoch > state.epoch or state.leader_id == NO_NODE:
            become_unattached(raft, epoch, leader_id, now_ms)
        return
    if epoch > state.epoch:
        if leader_id == NO_NODE:
            become_unattached(raft, epoch, NO_NODE, now_ms)
        else:
            become_follower(raft, epoch, leader_id, endpoints, now_ms)
    elif leader_id not in (NO_NODE, raft.node_id):
        if state.leader_id != NO_NODE and len(endpoints) <= len(state.endpoints):
            return
        become_follower(raft, epoch, leader_id, endpoints, now_ms)


def handle_leader_hint(raft: RaftReplica, error_code: int, hint: LeaderHint, now_ms: float) -> bool | None:
    """Adopt the epoch and leader that a response reports.

    Return whether the request succeeded, or None if the caller must go on to handle the rest of the response.

    A response counts as a failure if it is outdated, or if it only says that its sender is not the leader. The failure
    starts the retry backoff, without which the request would be repeated thousands of times a second. There is no
    backoff after a role transition, because the transition resets all connections.
    """
    endpoints = (hint.endpoint,) if hint.endpoint is not None else raft.voters.endpoints(hint.leader_id)
    if hint.epoch < raft.epoch or error_code == errors.UNKNOWN_LEADER_EPOCH:
        return False
    if hint.epoch > raft.epoch or error_code in (errors.FENCED_LEADER_EPOCH, errors.NOT_LEADER_OR_FOLLOWER):
        maybe_transition(raft, hint.leader_id, hint.epoch, endpoints, now_ms)
        return False
    # quorum-state may contain a leader whose address is not known yet.
    has_no_leader = raft.leader_id == NO_NODE or (raft.role is Role.UNATTACHED and raft.leader_id == hint.leader_id)
    if has_no_leader and hint.leader_id not in (NO_NODE, raft.node_id):
        # An observer may learn its leader from the leader's response to a fetch.
        become_follower(raft, hint.epoch, hint.leader_id, endpoints, now_ms)
        return None if error_code == errors.NONE and raft.role is Role.FOLLOWER else True
    if error_code == errors.BROKER_NOT_AVAILABLE:
        return False
    if error_code in (errors.INVALID_VOTER_KEY, errors.INVALID_REQUEST):
        return error_code == errors.INVALID_VOTER_KEY
    return None


def send(
    raft: RaftReplica, node_id: int, endpoints: tuple[VoterEndpoint, ...], message: RaftRequest, now_ms: float
) -> float:
    """Send a request to a replica if its connection is ready. Returns when to try again."""
    endpoint = endpoint_of(endpoints, raft.settings.listener_name)
    if endpoint is None:
        return math.inf
    return send_to(raft, RaftNode(node_id, endpoint.host, endpoint.port), message, now_ms)


def send_to(raft: RaftReplica, node: RaftNode, message: RaftRequest, now_ms: float) -> float:
    """Send a request to a known address if its connection is ready. Returns when to try again."""
    connections = raft.connections
    until_ms = connections.backoff_until_ms(node.node_id, now_ms)
    if until_ms is not None:
        return until_ms
    if connections.is_ready(node.node_id, now_ms):
        raft.effects.append(SendRequest(node, connections.begin(node, now_ms), message))
    return connections.deadline_ms(node.node_id)
