"""Runs each role's timed actions and computes its next deadline. The core polls after every input."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from klamm.metadata.raft import elections, follower_role, leader_role, transitions
from klamm.metadata.raft.leader import Leader
from klamm.metadata.raft.roles import Candidate, Follower, Prospective, Resigned, Unattached

if TYPE_CHECKING:
    from klamm.metadata.raft.replica import RaftReplica

_TICK_MIN_MS = 1
"""The minimum delay until the next Tick.

Without this minimum, a Tick could be scheduled immediately. It would find nothing to do, because `poll` has just run
all due actions.
"""


def poll(raft: RaftReplica, now_ms: float) -> None:
    """Run all due actions and set `deadline_ms`.

    If an action changes the role, the new role's due actions run right away, so that the role change is complete within
    one step.
    """
    while True:
        before = raft.state
        deadline_ms = _poll(raft, now_ms)
        if raft.state is before:
            break
    raft.deadline_ms = max(deadline_ms, now_ms + _TICK_MIN_MS)


def _poll(raft: RaftReplica, now_ms: float) -> float:
    state = raft.state
    if isinstance(state, Leader):
        return leader_role.poll(raft, state, now_ms)
    if isinstance(state, Follower):
        return follower_role.poll(raft, state, now_ms)
    if isinstance(state, Unattached):
        return _poll_unattached(raft, state, now_ms)
    if isinstance(state, Prospective | Candidate):
        return _poll_nominee(raft, state, now_ms)
    if isinstance(state, Resigned):
        return _poll_resigned(raft, state, now_ms)
    raise TypeError(f"unknown role {state}")


def _poll_unattached(raft: RaftReplica, state: Unattached, now_ms: float) -> float:
    if not raft.can_be_candidate:
        return follower_role.find_leader(raft, now_ms)
    if raft.is_shutting_down:
        return math.inf
    if math.isinf(state.election_deadline_ms):  # it was an observer when it entered this role
        state.election_deadline_ms = raft.election_deadline_ms(now_ms)
    if now_ms >= state.election_deadline_ms or raft.is_only_voter:
        transitions.become_prospective(raft, now_ms)
        return now_ms
    return min(state.election_deadline_ms, follower_role.find_leader(raft, now_ms))


def _poll_nominee(raft: RaftReplica, state: Prospective | Candidate, now_ms: float) -> float:
    if now_ms >= state.election_deadline_ms and not raft.is_shutting_down:
        if isinstance(state, Prospective):
            transitions.lose_pre_vote(raft, state, now_ms)
        else:
            transitions.become_prospective(raft, now_ms)
        return now_ms
    return elections.request_votes(raft, state, now_ms)


def _poll_resigned(raft: RaftReplica, state: Resigned, now_ms: float) -> float:
    deadline_ms = elections.announce_resignation(raft, state, now_ms)
    if raft.is_shutting_down or now_ms < state.election_deadline_ms:
        return deadline_ms
    # The next epoch: in the current one the others still consider this replica the leader.
    transitions.become_unattached(raft, state.epoch + 1, -1, now_ms)
    return now_ms
