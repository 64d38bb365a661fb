"""Dispatches the inputs that a quorum of one rarely gets, such as requests and responses, to their handlers.

A response is ignored if its request is no longer pending, because it has timed out or the role has changed.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.kproto import errors
from klamm.metadata.raft import elections, follower_role, leader_role, transitions, voter_changes
from klamm.metadata.raft import messages as m
from klamm.metadata.raft.replica_events import (
    LeaderFound,
    LeaderLost,
    LogStartMoved,
    RequestFailed,
    RequestReceived,
    ResponseReceived,
    SendResponse,
    Shutdown,
    SnapshotLoaded,
    SnapshotTaken,
    UpgradeKRaftVersion,
)
from klamm.metadata.raft.roles import Prospective

if TYPE_CHECKING:
    from klamm.metadata.raft.replica import RaftReplica
    from klamm.metadata.raft.replica_events import Input


def handle(raft: RaftReplica, event: Input, now_ms: float) -> None:
    """Handle one input. Raises NotLeader, RaftError, and KafkaError for UpgradeKRaftVersion."""
    if isinstance(event, RequestReceived):
        _handle_request(raft, event, now_ms)
    elif isinstance(event, ResponseReceived):
        source = raft.connections.source_of(event.request_id)
        if source is not None:
            is_success = _handle_response(raft, source.node_id, event, now_ms)
            raft.connections.finish(event.request_id, is_success, now_ms)
    elif isinstance(event, RequestFailed):
        _handle_failure(raft, event, now_ms)
    elif isinstance(event, SnapshotLoaded):
        follower_role.snapshot_loaded(raft, event, now_ms)
    elif isinstance(event, SnapshotTaken):
        raft.log.snapshots[event.snapshot_id] = event.size_bytes
        raft.history.forget_before(event.snapshot_id.offset)
    elif isinstance(event, LogStartMoved):
        raft.log.move_start(event.offset)
    elif isinstance(event, UpgradeKRaftVersion):
        voter_changes.upgrade(raft, event)
    elif isinstance(event, Shutdown):
        raft.is_shutting_down = True
    elif isinstance(event, LeaderLost):
        follower_role.give_up_leader(raft, event, now_ms)
    elif isinstance(event, LeaderFound) and event.epoch >= raft.epoch:  # a control's news can be outdated
        transitions.maybe_transition(raft, event.leader_id, event.epoch, event.endpoints, now_ms)


def _handle_request(raft: RaftReplica, event: RequestReceived, now_ms: float) -> None:
    request, listener_name = event.message, event.listener_name
    response: m.RaftResponse | None
    if isinstance(request, m.FetchRequest):
        response = leader_role.handle_fetch(raft, event.request_id, request, listener_name, now_ms)
    elif isinstance(request, m.VoteRequest):
        response = elections.handle_vote(raft, request, listener_name, now_ms)
    elif isinstance(request, m.BeginQuorumEpochRequest):
        response = elections.handle_begin_quorum_epoch(raft, request, listener_name, now_ms)
    elif isinstance(request, m.EndQuorumEpochRequest):
        response = elections.handle_end_quorum_epoch(raft, request, listener_name, now_ms)
    elif isinstance(request, m.FetchSnapshotRequest):
        response = leader_role.handle_fetch_snapshot(raft, request, listener_name, now_ms)
    elif isinstance(request, m.AddRaftVoterRequest):
        response = voter_changes.handle_add(raft, event.request_id, request, now_ms)
    elif isinstance(request, m.RemoveRaftVoterRequest):
        response = voter_changes.handle_remove(raft, event.request_id, request, now_ms)
    elif isinstance(request, m.UpdateRaftVoterRequest):
        response = voter_changes.handle_update(raft, request, listener_name, now_ms)
    else:
        raise TypeError(f"{type(request).__name__} is not a request to the quorum")
    if response is not None:
        raft.effects.append(SendResponse(event.request_id, response))


def _handle_response(raft: RaftReplica, source_id: int, event: ResponseReceived, now_ms: float) -> bool:
    """Dispatch a response, and return whether the request succeeded. A failure starts the node's retry backoff."""
    response = event.message
    if isinstance(response, m.FetchResponse):
        return follower_role.handle_fetch_response(raft, response, now_ms)
    if isinstance(response, m.VoteResponse):
        return elections.handle_vote_response(raft, source_id, response, now_ms)
    if isinstance(response, m.BeginQuorumEpochResponse):
        is_success = transitions.handle_leader_hint(raft, response.error_code, response.leader, now_ms)
        return response.error_code == errors.NONE if is_success is None else is_success
    if isinstance(response, m.EndQuorumEpochResponse):
        return elections.handle_end_quorum_epoch_response(raft, source_id, response, now_ms)
    if isinstance(response, m.FetchSnapshotResponse):
        return follower_role.handle_fetch_snapshot_response(raft, response, now_ms)
    if isinstance(response, m.UpdateRaftVoterResponse):
        return follower_role.handle_update_voter_response(raft, response, now_ms)
    if isinstance(response, m.ApiVersionsResponse):
        return voter_changes.handle_api_versions_response(raft, source_id, response, now_ms)
    return follower_role.handle_membership_response(raft, response, now_ms)


def _handle_failure(raft: RaftReplica, event: RequestFailed, now_ms: float) -> None:
    source = raft.connections.source_of(event.request_id)
    if source is None:
        return
    if event.error_code == errors.UNSUPPORTED_VERSION and isinstance(raft.state, Prospective):
        # A voter older than KIP-996 has no PreVote: start the election at once, as Kafka does.
        transitions.become_candidate(raft, now_ms)
        return
    voter_changes.api_versions_failed(raft, source.node_id, event.error_code)
    follower_role.switch_address(raft, source.node_id)
    raft.connections.finish(event.request_id, False, now_ms)
