"""The leader role: serves Fetch and FetchSnapshot, announces the leader, and resigns if it loses contact with a
majority.

A fetch at an offset confirms that the replica has all records below it on disk. If there are no new records, the fetch
waits for records or for a new high watermark. A waiting fetch fails if this replica stops leading.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from klamm.kproto import errors
from klamm.metadata.raft import transitions, voter_changes
from klamm.metadata.raft.events import RaftError
from klamm.metadata.raft.leader import Leader
from klamm.metadata.raft.log_index import BOOTSTRAP_SNAPSHOT_ID, DIVERGING, NEEDS_SNAPSHOT, VALID
from klamm.metadata.raft.messages import (
    UNKNOWN_OFFSET,
    BeginQuorumEpochRequest,
    FetchRequest,
    FetchResponse,
    FetchSnapshotRequest,
    FetchSnapshotResponse,
    Read,
    ReadSnapshot,
)
from klamm.metadata.raft.pending import ParkedFetch
from klamm.metadata.raft.replica_events import SendResponse
from klamm.metadata.raft.roles import Resigned

if TYPE_CHECKING:
    from klamm.metadata.raft.replica import RaftReplica

_POSITION_MAX = 2**31 - 1


def poll(raft: RaftReplica, leader: Leader, now_ms: float) -> float:
    """Run the leader's due actions, and return the next deadline."""
    _complete_fetches(raft, leader, now_ms)
    voter_changes.complete(raft, leader, now_ms)
    # A single voter needs no contact to others.
    check_quorum_deadline_ms = leader.check_quorum_deadline_ms if len(leader.voters) > 1 else math.inf
    if raft.is_shutting_down or leader.is_resigning or now_ms >= check_quorum_deadline_ms:
        resign(raft, leader, now_ms)
        return now_ms
    if now_ms >= leader.begin_epoch_deadline_ms:
        _announce(raft, leader, now_ms)
    deadlines = [parked.deadline_ms for parked in leader.parked]
    if leader.change is not None:
        deadlines.append(leader.change.deadline_ms)
    return min(check_quorum_deadline_ms, leader.begin_epoch_deadline_ms, *deadlines)


def _announce(raft: RaftReplica, leader: Leader, now_ms: float) -> None:
    """Send BeginQuorumEpoch to the voters that have not fetched recently."""
    period_ms = raft.settings.fetch_timeout_ms / 2
    leader.forget_silent_observers(now_ms)
    for voter in list(leader.voters.values()):
        if voter.key.node_id != raft.node_id and now_ms - voter.last_fetch_ms >= period_ms:
            request = BeginQuorumEpochRequest(voter.key, raft.node_id, leader.epoch, leader.endpoints)
            endpoints = raft.voters.endpoints(voter.key.node_id)
            transitions.send(raft, voter.key.node_id, endpoints, request, now_ms)
    leader.begin_epoch_deadline_ms = now_ms + period_ms


def resign(raft: RaftReplica, leader: Leader, now_ms: float) -> None:
    """Stop leading in this epoch.

    The quorum-state file is not written, because a leader that restarts begins as resigned anyway.
    """
    deadline_ms = raft.election_deadline_ms(now_ms)
    voters = raft.voters.ids
    state = Resigned(leader.epoch, raft.node_id, leader.endpoints, voters, leader.by_log_end(), deadline_ms)
    transitions.enter(raft, state, is_persisted=False)
    if not raft.is_only_voter:
        raft.connections.reset_all()


# -- Fetch --


def handle_fetch(
    raft: RaftReplica, request_id: int, request: FetchRequest, listener_name: str, now_ms: float
) -> FetchResponse | None:
    """Handle a Fetch, with the checks in Kafka's order. Return None if the fetch is parked to wait for data."""
    if (
        request.max_wait_ms < 0
        or request.fetch_offset < 0
        or request.last_fetched_epoch < 0
        or request.last_fetched_epoch > request.epoch
    ):
        return _error_response(raft, errors.INVALID_REQUEST, listener_name)
    response = _fetch(raft, request, listener_name, now_ms)
    leader = raft.state
    if (
        not isinstance(leader, Leader)
        or response.error_code != errors.NONE
        or isinstance(response.records, Read)
        or request.max_wait_ms == 0
        or response.diverging is not None
        or response.snapshot_id is not None
        or request.high_watermark < response.high_watermark
    ):
        return response
    deadline_ms = now_ms + request.max_wait_ms
    leader.parked.append(ParkedFetch(request_id, request, listener_name, deadline_ms, leader.high_watermark))
    return None


def _complete_fetches(raft: RaftReplica, leader: Leader, now_ms: float) -> None:
    """Respond to each parked fetch for which there are new records or a new high watermark, or whose deadline has
    passed.
    """
    while due := [fetch for fetch in leader.parked if _has_news(raft, leader, fetch)]:
        leader.parked = [fetch for fetch in leader.parked if fetch not in due]
        for fetch in due:  # this records its position again, which may commit more
            response = _fetch(raft, fetch.request, fetch.listener_name, now_ms)
            raft.effects.append(SendResponse(fetch.request_id, response))
    expired = [fetch for fetch in leader.parked if now_ms >= fetch.deadline_ms]
    if not expired:
        return
    leader.parked = [fetch for fetch in leader.parked if fetch not in expired]
    for fetch in expired:
        response = FetchResponse(
            raft.hint(fetch.listener_name),
            high_watermark=leader.high_watermark,
            log_start_offset=raft.log.start_offset,
        )
        raft.effects.append(SendResponse(fetch.request_id, response))


def _has_news(raft: RaftReplica, leader: Leader, fetch: ParkedFetch) -> bool:
    return fetch.request.fetch_offset < raft.served_end_offset or fetch.high_watermark < leader.high_watermark


def _fetch(raft: RaftReplica, request: FetchRequest, listener_name: str, now_ms: float) -> FetchResponse:
    """Build a Fetch response without waiting.

    If the fetch offset is valid, it is also recorded as the replica's progress.
    """
    if error_code := raft.leader_only_error(request.epoch):
        return _error_response(raft, error_code, listener_name)
    leader, log = raft.leader(), raft.log
    latest = log.latest_snapshot
    if request.fetch_offset == 0 and latest is not None and latest != BOOTSTRAP_SNAPSHOT_ID:
        # The snapshot is faster for an empty replica, even if the log still begins at 0.
        position, correct = NEEDS_SNAPSHOT, latest
    else:
        position, correct = log.validate(request.fetch_offset, request.last_fetched_epoch)
    if position == VALID:
        _record_position(raft, leader, request, now_ms)
    end_offset = raft.served_end_offset
    has_records = position == VALID and request.fetch_offset < end_offset
    return FetchResponse(
        raft.hint(listener_name),
        high_watermark=leader.high_watermark,
        log_start_offset=log.start_offset,
        diverging=correct if position == DIVERGING else None,
        snapshot_id=correct if position == NEEDS_SNAPSHOT else None,
        records=Read(request.fetch_offset, end_offset, request.max_bytes) if has_records else (),
    )


def _record_position(raft: RaftReplica, leader: Leader, request: FetchRequest, now_ms: float) -> None:
    replica = request.replica
    if replica.node_id < 0:  # a consumer of the log, not a replica
        return
    if replica.node_id == raft.node_id:
        raise RaftError(f"leader {raft.node_id} received a fetch from {replica}, which has its own node id")
    leader.progress(replica).fetched(request.fetch_offset, raft.log.end_offset, now_ms)
    leader.contacted_by(replica, now_ms, raft.settings.fetch_timeout_ms)
    if leader.is_voter(replica):
        raft.advance(leader)


def _error_response(raft: RaftReplica, error_code: int, listener_name: str) -> FetchResponse:
    return FetchResponse(raft.hint(listener_name), error_code, UNKNOWN_OFFSET, log_start_offset=raft.log.start_offset)


# -- FetchSnapshot --


def handle_fetch_snapshot(
    raft: RaftReplica, request: FetchSnapshotRequest, listener_name: str, now_ms: float
) -> FetchSnapshotResponse:
    """Handle a FetchSnapshot request, with the checks in Kafka's order."""
    hint = raft.hint(listener_name)
    if error_code := raft.leader_only_error(request.epoch):
        return FetchSnapshotResponse(hint, error_code)
    snapshot_id = request.snapshot_id
    size_bytes = raft.log.snapshots.get(snapshot_id)
    if size_bytes is None or snapshot_id == BOOTSTRAP_SNAPSHOT_ID:
        return FetchSnapshotResponse(hint, errors.SNAPSHOT_NOT_FOUND)
    if not 0 <= request.position < min(size_bytes, _POSITION_MAX):
        return FetchSnapshotResponse(hint, errors.POSITION_OUT_OF_RANGE)
    leader = raft.leader()
    leader.contacted_by(request.replica, now_ms, raft.settings.fetch_timeout_ms)
    data = ReadSnapshot(snapshot_id, request.position, request.max_bytes)
    return FetchSnapshotResponse(hint, errors.NONE, snapshot_id, size_bytes, request.position, data)
