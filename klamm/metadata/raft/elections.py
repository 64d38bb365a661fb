"""Raft elections: the initial role at startup, and both sides of Vote, BeginQuorumEpoch and EndQuorumEpoch.

A vote is on disk before it is sent. A PreVote changes no state (KIP-996).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from klamm.kproto import errors
from klamm.metadata.raft import transitions
from klamm.metadata.raft.election_state import NO_NODE
from klamm.metadata.raft.events import RoleChanged
from klamm.metadata.raft.log_index import OffsetAndEpoch
from klamm.metadata.raft.messages import (
    BeginQuorumEpochRequest,
    BeginQuorumEpochResponse,
    EndQuorumEpochRequest,
    EndQuorumEpochResponse,
    VoteRequest,
    VoteResponse,
)
from klamm.metadata.raft.roles import Candidate, Follower, Prospective, Resigned, Unattached, Votes
from klamm.metadata.raft.voters import ReplicaKey

if TYPE_CHECKING:
    from klamm.metadata.raft.replica import RaftReplica
    from klamm.metadata.raft.roles import RoleState

_EARLY_TIMEOUT_MS: Final = 100
"""With `elects_early`, the first election timeout. Its random part still keeps voters apart."""


def start(raft: RaftReplica, now_ms: float) -> None:
    """Enter the initial role, based on the quorum-state file, as Kafka does.

    A former leader begins as resigned, because it may have lost unsynced records, and their offsets must not be reused
    in the same epoch. A replica that voted for itself continues as a candidate.
    """
    election, epoch = raft.stored, raft.epoch
    deadline_ms = _first_deadline_ms(raft, now_ms)
    voted = None if election.voted_id == NO_NODE else ReplicaKey(election.voted_id, election.voted_directory_id)
    own_vote = voted is not None and voted.node_id == raft.node_id
    state: RoleState
    if election.epoch < epoch:
        state = Unattached(epoch, NO_NODE, None, deadline_ms)
    elif election.leader_id == raft.node_id:
        state = Resigned(epoch, raft.node_id, raft.endpoints, raft.voters.ids, (), deadline_ms)
    elif own_vote and voted is not None and voted.directory_id in (raft.directory_id, bytes(16)) and raft.is_voter:
        state = Candidate(epoch, raft.key, Votes(raft.voters, raft.node_id), deadline_ms)
    elif election.leader_id != NO_NODE and (endpoints := raft.voters.endpoints(election.leader_id)):
        deadline_ms = now_ms + raft.settings.fetch_timeout_ms
        state = Follower(epoch, election.leader_id, voted, endpoints, deadline_ms)
    else:
        state = Unattached(epoch, election.leader_id, voted, deadline_ms)
    raft.persist(state.election)
    raft.state = state
    raft.effects.append(RoleChanged(state.role, state.epoch, state.leader_id))


def _first_deadline_ms(raft: RaftReplica, now_ms: float) -> float:
    """Return when a replica that starts without a leader begins an election.

    An early one cannot disturb a leader, because it begins with a PreVote, which that leader's followers reject.
    """
    settings, deadline_ms = raft.settings, raft.election_deadline_ms(now_ms)
    if not settings.elects_early or settings.election_timeout_ms <= _EARLY_TIMEOUT_MS:
        return deadline_ms
    return now_ms + (deadline_ms - now_ms) * _EARLY_TIMEOUT_MS / settings.election_timeout_ms


# -- Vote --


def handle_vote(raft: RaftReplica, request: VoteRequest, listener_name: str, now_ms: float) -> VoteResponse:
    """Handle a Vote request, with the checks in Kafka's order."""

    def respond(error_code: int, is_granted: bool = False) -> VoteResponse:
        return VoteResponse(raft.hint(listener_name), is_granted, error_code)

    is_illegal = request.last_epoch > request.epoch or (request.last_epoch == request.epoch and not request.pre_vote)
    if request.last_offset < 0 or request.last_epoch < 0 or is_illegal:
        return respond(errors.INVALID_REQUEST)
    if error_code := voter_only_error(raft, request.candidate.node_id, request.epoch):
        return respond(error_code)
    if request.epoch > raft.epoch:
        transitions.become_unattached(raft, request.epoch, NO_NODE, now_ms)
    if not is_addressed_to(raft, request.voter):
        return respond(errors.INVALID_VOTER_KEY)
    end = OffsetAndEpoch(request.last_offset, request.last_epoch)
    is_granted = raft.state.can_grant(request.candidate, end.order >= raft.log.end.order, request.pre_vote)
    if is_granted and not request.pre_vote and raft.state.voted is None:
        add_vote(raft, request.candidate, now_ms)
    return respond(errors.NONE, is_granted)


def add_vote(raft: RaftReplica, candidate: ReplicaKey, now_ms: float) -> None:
    """Grant the vote to `candidate`: persist the vote, and restart the election timer.

    The timer is restarted because this replica need not start its own election soon: the candidate's log is at least as
    up to date as this replica's log.
    """
    state, deadline_ms = raft.state, raft.election_deadline_ms(now_ms)
    if isinstance(state, Unattached):
        transitions.enter(raft, Unattached(state.epoch, state.leader_id, candidate, deadline_ms))
    elif isinstance(state, Prospective):
        transitions.enter(raft, Prospective(state, candidate, Votes(raft.voters, raft.node_id), deadline_ms))


def voter_only_error(raft: RaftReplica, node_id: int, epoch: int) -> int:
    if epoch < raft.epoch:
        return errors.FENCED_LEADER_EPOCH
    return errors.INVALID_REQUEST if node_id < 0 else errors.NONE


def is_addressed_to(raft: RaftReplica, voter: ReplicaKey | None) -> bool:
    """Return whether `voter`, a request's intended receiver, is this replica. Old versions name no receiver."""
    if voter is None:
        return True
    return voter.node_id == raft.node_id and voter.directory_id in (raft.directory_id, bytes(16))


def handle_vote_response(raft: RaftReplica, source_id: int, response: VoteResponse, now_ms: float) -> bool:
    is_success = transitions.handle_leader_hint(raft, response.error_code, response.leader, now_ms)
    if is_success is not None:
        return is_success
    if response.error_code != errors.NONE:
        return False
    state = raft.state
    if isinstance(state, Prospective | Candidate) and source_id in state.votes.responses:
        state.votes.responses[source_id] = response.vote_granted
        if isinstance(state, Prospective) and state.votes.is_rejected:
            transitions.lose_pre_vote(raft, state, now_ms)
        else:
            transitions.count_votes(raft, now_ms)
    return True


def request_votes(raft: RaftReplica, state: Prospective | Candidate, now_ms: float) -> float:
    """Send Vote requests to the voters that have not responded, as long as the election can still be won.

    Return the next deadline. Votes are requested only once the candidate's log is synced, because a vote stays valid
    for the whole epoch, even if the candidate restarts. A candidate that lost unsynced records in a restart could
    otherwise win without having all committed records.
    """
    deadline_ms = state.election_deadline_ms
    if state.votes.is_rejected or raft.synced_offset < raft.log.end_offset:
        return deadline_ms
    end = raft.log.end
    for voter in state.votes.unrecorded:
        request = VoteRequest(voter, raft.epoch, raft.key, end.epoch, end.offset, isinstance(state, Prospective))
        endpoints = raft.voters.endpoints(voter.node_id)
        deadline_ms = min(deadline_ms, transitions.send(raft, voter.node_id, endpoints, request, now_ms))
    return deadline_ms


# -- BeginQuorumEpoch, EndQuorumEpoch --


def handle_begin_quorum_epoch(
    raft: RaftReplica, request: BeginQuorumEpochRequest, listener_name: str, now_ms: float
) -> BeginQuorumEpochResponse:
    """Follow a leader that announces itself."""
    if error_code := _adopt_leader(raft, request, now_ms):
        return BeginQuorumEpochResponse(raft.hint(listener_name), error_code)
    error_code = errors.NONE if is_addressed_to(raft, request.voter) else errors.INVALID_VOTER_KEY
    return BeginQuorumEpochResponse(raft.hint(listener_name), error_code)


def handle_end_quorum_epoch(
    raft: RaftReplica, request: EndQuorumEpochRequest, listener_name: str, now_ms: float
) -> EndQuorumEpochResponse:
    """Handle the leader's resignation.

    The voter with the longest log starts an election immediately, and the other voters wait for a backoff.
    """
    if error_code := _adopt_leader(raft, request, now_ms):
        return EndQuorumEpochResponse(raft.hint(listener_name), error_code)
    state = raft.state
    if isinstance(state, Follower) and state.leader_id == request.leader_id:
        state.fetch_deadline_ms = now_ms + _election_backoff_ms(raft, request.preferred_candidates)
    return EndQuorumEpochResponse(raft.hint(listener_name))


def _adopt_leader(raft: RaftReplica, request: BeginQuorumEpochRequest | EndQuorumEpochRequest, now_ms: float) -> int:
    """Adopt the epoch and leader from a BeginQuorumEpoch or EndQuorumEpoch request.

    Return an error code, which is NONE if the request is valid.
    """
    if error_code := voter_only_error(raft, request.leader_id, request.epoch):
        return error_code
    endpoints = request.endpoints or raft.voters.endpoints(request.leader_id)
    transitions.maybe_transition(raft, request.leader_id, request.epoch, endpoints, now_ms)
    return errors.NONE


def _election_backoff_ms(raft: RaftReplica, preferred: tuple[ReplicaKey, ...]) -> float:
    position = next((i for i, key in enumerate(preferred) if is_addressed_to(raft, key)), len(preferred))
    backoff_max_ms = raft.settings.election_backoff_max_ms
    if position == 0 and preferred:
        return 0
    if position >= len(preferred):
        # With an empty list Kafka does not wait.
        return backoff_max_ms if preferred else 0
    return min(backoff_max_ms, (backoff_max_ms >> (len(preferred) - 1)) << (position - 1))


def handle_end_quorum_epoch_response(
    raft: RaftReplica, source_id: int, response: EndQuorumEpochResponse, now_ms: float
) -> bool:
    is_success = transitions.handle_leader_hint(raft, response.error_code, response.leader, now_ms)
    if is_success is not None:
        return is_success
    if response.error_code != errors.NONE:
        return False
    if isinstance(raft.state, Resigned):
        raft.state.unacknowledged.discard(source_id)
    return True


def announce_resignation(raft: RaftReplica, state: Resigned, now_ms: float) -> float:
    """Send EndQuorumEpoch to every voter that has not acknowledged it. Returns the next deadline."""
    deadline_ms = state.election_deadline_ms
    request = EndQuorumEpochRequest(raft.node_id, state.epoch, state.preferred)
    for voter_id in sorted(state.unacknowledged):
        endpoints = raft.voters.endpoints(voter_id)
        deadline_ms = min(deadline_ms, transitions.send(raft, voter_id, endpoints, request, now_ms))
    return deadline_ms
