"""The follower role, for voters and observers: finds the leader, fetches records and snapshots, and keeps the replica's
entry in the voter set current.

A voter, or a replica that can become one, syncs its records before the next fetch, because the leader takes the fetch
offset as confirmation that all records below it are on disk.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from klamm.kproto import errors
from klamm.metadata.raft import transitions
from klamm.metadata.raft.connections import RaftNode
from klamm.metadata.raft.events import RaftError
from klamm.metadata.raft.messages import (
    UNKNOWN_OFFSET,
    AddRaftVoterRequest,
    AddRaftVoterResponse,
    FetchedBatch,
    FetchRequest,
    FetchResponse,
    FetchSnapshotRequest,
    FetchSnapshotResponse,
    RaftRequest,
    RaftResponse,
    Read,
    RemoveRaftVoterRequest,
    RemoveRaftVoterResponse,
    UpdateRaftVoterRequest,
    UpdateRaftVoterResponse,
)
from klamm.metadata.raft.replica_events import AppendFetched, Truncate, WriteSnapshot
from klamm.metadata.raft.roles import Follower
from klamm.metadata.raft.voters import endpoint_of

if TYPE_CHECKING:
    from klamm.metadata.raft.log_index import OffsetAndEpoch
    from klamm.metadata.raft.replica import RaftReplica
    from klamm.metadata.raft.replica_events import LeaderLost, SnapshotLoaded


def poll(raft: RaftReplica, state: Follower, now_ms: float) -> float:
    """Run the follower's due actions, and return the next deadline."""
    is_voter = raft.is_voter
    if raft.is_shutting_down:
        return math.inf
    can_be_candidate = raft.can_be_candidate
    if can_be_candidate and now_ms >= state.fetch_deadline_ms:
        transitions.become_prospective(raft, now_ms)
        return now_ms
    deadline_ms = state.fetch_deadline_ms if can_be_candidate else math.inf
    if now_ms >= state.update_voter_deadline_ms:
        request = _voter_update(raft, state) if is_voter else _membership_request(raft)
        if request is None:
            state.update_voter_deadline_ms = now_ms + raft.settings.fetch_timeout_ms
        else:
            sent_before = len(raft.effects)
            deadline_ms = min(deadline_ms, _send_to_leader(raft, state, request, now_ms))
            if len(raft.effects) > sent_before:
                state.update_voter_deadline_ms = now_ms + raft.settings.fetch_timeout_ms
            return deadline_ms
    return min(deadline_ms, state.update_voter_deadline_ms, _fetch_from_leader(raft, state, now_ms))


def give_up_leader(raft: RaftReplica, event: LeaderLost, now_ms: float) -> None:
    state = raft.state
    if isinstance(state, Follower) and state.leader_id == event.leader_id:
        state.has_fetched = False
        if event.starts_election:
            state.fetch_deadline_ms = now_ms


def switch_address(raft: RaftReplica, failed_id: int) -> None:
    """After a failed request to the leader, try its other address next. Either one may be unreachable from here."""
    state = raft.state
    if isinstance(state, Follower) and state.leader_id == failed_id:
        state.uses_advertised = not state.uses_advertised


def find_leader(raft: RaftReplica, now_ms: float) -> float:
    """Look for the leader by sending a Fetch to a bootstrap server or another voter, whose response names the leader.

    Return the time at which to try again.
    """
    if not _may_fetch(raft) or raft.entropy is None:
        return math.inf
    name = raft.settings.listener_name
    voters = [
        RaftNode(voter.node_id, endpoint.host, endpoint.port)
        for voter in raft.voters.voters
        if voter.node_id != raft.node_id and (endpoint := endpoint_of(voter.endpoints, name)) is not None
    ]
    node = raft.connections.ready_bootstrap(now_ms, raft.entropy, voters)
    if node is not None and node.node_id != raft.node_id:
        return transitions.send_to(raft, node, _fetch_request(raft), now_ms)
    return raft.connections.bootstrap_deadline_ms(now_ms)


def _fetch_from_leader(raft: RaftReplica, state: Follower, now_ms: float) -> float:
    """Send a Fetch to the leader.

    If the last request to the leader has failed or timed out, look for a new leader instead.
    """
    if state.is_loading or not _may_fetch(raft):
        return math.inf
    connections = raft.connections
    if connections.has_timed_out(state.leader_id, now_ms):
        connections.reset(state.leader_id)
        switch_address(raft, state.leader_id)
        return find_leader(raft, now_ms)
    if connections.backoff_until_ms(state.leader_id, now_ms) is not None:
        return find_leader(raft, now_ms)
    until_ms = connections.in_flight_until_ms(now_ms)
    if until_ms is not None:
        return until_ms
    request: RaftRequest
    if state.fetching is not None:
        snapshot_id, position = state.fetching
        max_bytes = raft.settings.fetch_snapshot_max_bytes
        request = FetchSnapshotRequest(raft.key, raft.epoch, snapshot_id, position, max_bytes)
    else:
        request = _fetch_request(raft)
    return _send_to_leader(raft, state, request, now_ms)


def _send_to_leader(raft: RaftReplica, state: Follower, request: RaftRequest, now_ms: float) -> float:
    address = raft.leader_address
    return transitions.send(raft, state.leader_id, () if address is None else (address,), request, now_ms)


def _may_fetch(raft: RaftReplica) -> bool:
    must_sync = raft.is_voter or raft.settings.can_become_voter
    return not must_sync or raft.synced_offset >= raft.log.end_offset


def _fetch_request(raft: RaftReplica) -> FetchRequest:
    end = raft.log.end
    high_watermark = raft.high_watermark or UNKNOWN_OFFSET
    settings = raft.settings
    return FetchRequest(
        raft.key,
        raft.epoch,
        end.offset,
        end.epoch,
        high_watermark,
        settings.fetch_max_wait_ms,
        settings.fetch_max_bytes,
    )


# -- the voter entry --


def _voter_update(raft: RaftReplica, state: Follower) -> RaftRequest | None:
    """Return the UpdateRaftVoter request that corrects this voter's entry in the voter set, or None if the entry is up
    to date.

    If kraft.version is 0, every voter sends this request to its leader, because the leader needs the directory ids of
    all voters to upgrade kraft.version.
    """
    own = raft.own_voter
    is_due = raft.voters.needs_update(own) if raft.kraft_version > 0 else not state.has_updated_leader
    return UpdateRaftVoterRequest(raft.epoch, own) if is_due and own.endpoints else None


def _membership_request(raft: RaftReplica) -> RaftRequest | None:
    """Return the next request with which this replica makes itself a voter (auto-join), or None.

    If the voter set has an old voter with this node id, the request removes that voter. Otherwise it adds this replica.
    The result is always None unless `controller.quorum.auto.join.enable` is set.
    """
    settings = raft.settings
    if not (settings.auto_join and settings.can_become_voter and raft.kraft_version > 0):
        return None
    earlier = raft.voters.voter(raft.node_id)
    if earlier is not None:
        return RemoveRaftVoterRequest(earlier.key)
    return AddRaftVoterRequest(raft.key, raft.endpoints, ack_when_committed=False) if raft.endpoints else None


def handle_update_voter_response(raft: RaftReplica, response: UpdateRaftVoterResponse, now_ms: float) -> bool:
    is_success = transitions.handle_leader_hint(raft, response.error_code, response.leader, now_ms)
    if is_success is not None:
        return is_success
    state = raft.state
    if response.error_code not in (errors.NONE, errors.UNSUPPORTED_VERSION) or not isinstance(state, Follower):
        return False
    state.has_updated_leader = True
    _fetch_succeeded(raft, state, now_ms)
    return True


def handle_membership_response(raft: RaftReplica, response: RaftResponse, now_ms: float) -> bool:
    """Handle the response to this replica's own AddRaftVoter or RemoveRaftVoter request."""
    accepted = {errors.NONE, errors.REQUEST_TIMED_OUT}
    if isinstance(response, AddRaftVoterResponse):
        accepted.add(errors.DUPLICATE_VOTER)
    elif isinstance(response, RemoveRaftVoterResponse):
        accepted.add(errors.VOTER_NOT_FOUND)
    if response.error_code not in accepted or not isinstance(raft.state, Follower):
        return False
    raft.state.update_voter_deadline_ms = now_ms + raft.settings.fetch_timeout_ms
    return True


# -- Fetch --


def handle_fetch_response(raft: RaftReplica, response: FetchResponse, now_ms: float) -> bool:
    """Apply a Fetch response, and return whether it succeeded.

    Raises RaftError for a truncation below the high watermark.
    """
    is_success = transitions.handle_leader_hint(raft, response.error_code, response.leader, now_ms)
    if is_success is not None:
        return is_success
    state = raft.state
    if response.error_code != errors.NONE or not isinstance(state, Follower):
        return False
    raft.leader_high_watermark = max(raft.leader_high_watermark, response.high_watermark)
    if response.diverging is not None:
        truncate(raft, response.diverging)
    elif response.snapshot_id is not None:
        # The snapshot id is not compared with the log, as it normally lies beyond the log end.
        state.fetching = (response.snapshot_id, 0)
    else:
        if not isinstance(response.records, Read):
            append(raft, response.records)
        advance(raft, response.high_watermark)
    _fetch_succeeded(raft, state, now_ms)
    return True


def _fetch_succeeded(raft: RaftReplica, state: Follower, now_ms: float) -> None:
    state.fetch_deadline_ms = now_ms + raft.settings.fetch_timeout_ms
    state.has_fetched = True


def truncate(raft: RaftReplica, diverging: OffsetAndEpoch) -> None:
    """Remove the records that the leader does not have."""
    if diverging.offset < raft.high_watermark:
        raise RaftError(
            f"the leader requires truncation to offset {diverging.offset}, below the high watermark "
            f"{raft.high_watermark}"
        )
    offset = raft.log.truncation_offset(diverging)
    raft.truncations += 1
    raft.effects.append(Truncate(offset))
    raft.log.truncate(offset)
    raft.synced_offset = min(raft.synced_offset, offset)
    raft.history.truncate(offset)


def append(raft: RaftReplica, batches: tuple[FetchedBatch, ...]) -> None:
    """Append the fetched batches, as long as each begins at the log end and has a valid epoch.

    The remaining batches are fetched again.
    """
    appended = []
    for batch in batches:
        if batch.base_offset != raft.log.end_offset or not raft.log.last_epoch <= batch.epoch <= raft.epoch:
            break
        raft.log.append(batch.epoch, batch.next_offset)
        raft.history.add(batch.control)
        appended.append(batch)
    if appended:
        raft.effects.append(AppendFetched(tuple(appended)))


def advance(raft: RaftReplica, high_watermark: int) -> None:
    """Commit up to the leader's high watermark, but not beyond the local log end."""
    raft.commit(min(high_watermark, raft.log.end_offset))


# -- FetchSnapshot --


def handle_fetch_snapshot_response(raft: RaftReplica, response: FetchSnapshotResponse, now_ms: float) -> bool:
    """Write the received part of a snapshot."""
    is_success = transitions.handle_leader_hint(raft, response.error_code, response.leader, now_ms)
    if is_success is not None:
        return is_success
    state = raft.state
    if not isinstance(state, Follower):
        return False
    if response.error_code == errors.SNAPSHOT_NOT_FOUND:
        # The leader has a newer snapshot, or its log suffices. The next Fetch response shows which.
        state.fetching = None
        _fetch_succeeded(raft, state, now_ms)
        return True
    if response.error_code != errors.NONE:
        return False
    data = response.data
    if state.fetching is None or state.fetching != (response.snapshot_id, response.position):
        return False
    if not isinstance(data, bytes | memoryview) or len(data) == 0:
        return False
    snapshot_id, position = state.fetching
    end = position + len(data)
    is_last = end >= response.size_bytes
    raft.effects.append(WriteSnapshot(snapshot_id, position, data, is_last))
    state.fetching = None if is_last else (snapshot_id, end)
    state.is_loading = is_last
    _fetch_succeeded(raft, state, now_ms)
    return True


def snapshot_loaded(raft: RaftReplica, event: SnapshotLoaded, now_ms: float) -> None:
    """Replace the whole log with a fetched snapshot, unless the log has meanwhile reached the end of that snapshot."""
    snapshot_id, log = event.snapshot_id, raft.log
    is_beyond = snapshot_id.order > log.end.order
    log.snapshots[snapshot_id] = event.size_bytes
    state = raft.state
    if isinstance(state, Follower):
        state.is_loading = False
        _fetch_succeeded(raft, state, now_ms)
    if not is_beyond:
        return
    raft.truncations += 1
    raft.effects.append(Truncate(snapshot_id.offset, is_full=True))
    log.start_after(snapshot_id)
    raft.synced_offset = snapshot_id.offset
    raft.history.load(snapshot_id.offset - 1, event.kraft_version, event.voters)
    raft.commit(snapshot_id.offset)
