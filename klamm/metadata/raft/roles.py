"""The roles of a replica, and the state of each role except the leader's, which is in `leader.py`.

`voted` is kept when the role changes within an epoch, so that a replica votes only once in each epoch.
"""

from __future__ import annotations

import math
from enum import Enum
from typing import TYPE_CHECKING, ClassVar

from klamm.metadata.raft.election_state import NO_NODE, ElectionState

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from klamm.metadata.raft.log_index import OffsetAndEpoch
    from klamm.metadata.raft.voters import ReplicaKey, VoterEndpoint, VoterSet


class Role(Enum):
    """The role of a replica. An observer, which cannot vote, is always UNATTACHED or FOLLOWER."""

    UNATTACHED = "unattached"
    """Knows the epoch, but no leader to fetch from."""
    FOLLOWER = "follower"
    """Fetches from a leader."""
    PROSPECTIVE = "prospective"
    """Requests PreVotes before it starts an election (KIP-996)."""
    CANDIDATE = "candidate"
    LEADER = "leader"
    RESIGNED = "resigned"
    """Was the leader of this epoch, and accepts no more records in it."""


class RoleState:
    """The state that all roles share. `leader_id` is -1 if unknown. `endpoints` are the leader's listeners."""

    __slots__ = ("endpoints", "epoch", "leader_id", "voted")
    role: ClassVar[Role]

    def __init__(
        self,
        epoch: int,
        leader_id: int = NO_NODE,
        voted: ReplicaKey | None = None,
        endpoints: tuple[VoterEndpoint, ...] = (),
    ) -> None:
        self.epoch = epoch
        self.leader_id = leader_id
        self.voted = voted
        self.endpoints = endpoints

    @property
    def election(self) -> ElectionState:
        """The content of quorum-state for this role."""
        if self.voted is None:
            return ElectionState(self.epoch, self.leader_id)
        return ElectionState(self.epoch, self.leader_id, self.voted.node_id, self.voted.directory_id)

    def can_grant(self, candidate: ReplicaKey, is_log_up_to_date: bool, is_pre_vote: bool) -> bool:
        """Return whether this replica grants `candidate` its vote, or would grant it (PreVote)."""
        return is_pre_vote and is_log_up_to_date


class Unattached(RoleState):
    __slots__ = ("election_deadline_ms",)
    role = Role.UNATTACHED

    def __init__(
        self,
        epoch: int,
        leader_id: int = NO_NODE,
        voted: ReplicaKey | None = None,
        election_deadline_ms: float = math.inf,
    ) -> None:
        super().__init__(epoch, leader_id, voted)
        self.election_deadline_ms = election_deadline_ms

    def can_grant(self, candidate: ReplicaKey, is_log_up_to_date: bool, is_pre_vote: bool) -> bool:
        return _can_grant_without_leader(self, candidate, is_log_up_to_date, is_pre_vote)


def _can_grant_without_leader(
    state: RoleState, candidate: ReplicaKey, is_log_up_to_date: bool, is_pre_vote: bool
) -> bool:
    if is_pre_vote:
        return is_log_up_to_date
    if state.voted is not None:
        # quorum-state has no directory ids of static voters: only the node id can be compared.
        return state.voted.node_id == candidate.node_id and state.voted.directory_id in (
            candidate.directory_id,
            bytes(16),
        )
    return state.leader_id == NO_NODE and is_log_up_to_date


class Votes:
    """The responses in one election by voter id; None if a voter has not responded."""

    __slots__ = ("keys", "responses")

    def __init__(self, voters: VoterSet, own_id: int) -> None:
        self.keys = {voter.node_id: voter.key for voter in voters.voters}
        self.responses: dict[int, bool | None] = dict.fromkeys(self.keys)
        if own_id in self.responses:
            self.responses[own_id] = True

    @property
    def granting(self) -> tuple[int, ...]:
        return tuple(node_id for node_id, is_granted in self.responses.items() if is_granted)

    @property
    def unrecorded(self) -> list[ReplicaKey]:
        return [self.keys[node_id] for node_id, is_granted in self.responses.items() if is_granted is None]

    @property
    def is_granted(self) -> bool:
        return len(self.granting) >= self._majority

    @property
    def is_rejected(self) -> bool:
        """Whether a majority is no longer possible."""
        return sum(is_granted is not False for is_granted in self.responses.values()) < self._majority

    @property
    def _majority(self) -> int:
        return len(self.responses) // 2 + 1


class Prospective(RoleState):
    __slots__ = ("election_deadline_ms", "votes")
    role = Role.PROSPECTIVE

    def __init__(self, before: RoleState, voted: ReplicaKey | None, votes: Votes, election_deadline_ms: float) -> None:
        super().__init__(before.epoch, before.leader_id, voted, before.endpoints)
        self.votes = votes
        self.election_deadline_ms = election_deadline_ms

    def can_grant(self, candidate: ReplicaKey, is_log_up_to_date: bool, is_pre_vote: bool) -> bool:
        return _can_grant_without_leader(self, candidate, is_log_up_to_date, is_pre_vote)


class Candidate(RoleState):
    __slots__ = ("election_deadline_ms", "votes")
    role = Role.CANDIDATE

    def __init__(self, epoch: int, own: ReplicaKey, votes: Votes, election_deadline_ms: float) -> None:
        super().__init__(epoch, NO_NODE, own)
        self.votes = votes
        self.election_deadline_ms = election_deadline_ms


class Follower(RoleState):
    """The state of the follower role.

    `fetching` is the (id, bytes received) of a snapshot that is being fetched. `is_loading` is True while a complete
    snapshot is not loaded yet. `uses_advertised` chooses between a static leader's two addresses (`leader_address`).
    """

    __slots__ = (
        "fetch_deadline_ms",
        "fetching",
        "has_fetched",
        "has_updated_leader",
        "is_loading",
        "update_voter_deadline_ms",
        "uses_advertised",
    )
    role = Role.FOLLOWER

    def __init__(
        self,
        epoch: int,
        leader_id: int,
        voted: ReplicaKey | None,
        endpoints: tuple[VoterEndpoint, ...],
        deadline_ms: float,
    ) -> None:
        super().__init__(epoch, leader_id, voted, endpoints)
        self.fetch_deadline_ms = deadline_ms
        # As in Kafka, a voter checks its entry in the voter set once per fetch timeout.
        self.update_voter_deadline_ms = deadline_ms
        self.has_fetched = False
        self.has_updated_leader = False
        self.fetching: tuple[OffsetAndEpoch, int] | None = None
        self.is_loading = False
        self.uses_advertised = False

    def can_grant(self, candidate: ReplicaKey, is_log_up_to_date: bool, is_pre_vote: bool) -> bool:
        """Return whether to grant the vote.

        A follower grants only PreVotes, and only if it has not yet fetched from its current leader. This keeps a
        replica that is cut off from the leader from starting an election while the leader is still working.
        """
        return is_pre_vote and not self.has_fetched and is_log_up_to_date


class Resigned(RoleState):
    """The state of a former leader.

    `preferred` lists its successors, longest log first. `unacknowledged` has the voters that have not acknowledged
    EndQuorumEpoch.
    """

    __slots__ = ("election_deadline_ms", "preferred", "unacknowledged")
    role = Role.RESIGNED

    def __init__(
        self,
        epoch: int,
        node_id: int,
        endpoints: tuple[VoterEndpoint, ...],
        voter_ids: Iterable[int],
        preferred: Sequence[ReplicaKey],
        election_deadline_ms: float,
    ) -> None:
        super().__init__(epoch, node_id, None, endpoints)
        self.unacknowledged = {voter_id for voter_id in voter_ids if voter_id != node_id}
        self.preferred = tuple(preferred)
        self.election_deadline_ms = election_deadline_ms
