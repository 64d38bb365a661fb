"""The state of one quorum replica, and the operations that all roles share.

The role modules consist of functions that take this state, and `core.py` calls them. This module does not import them.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from klamm.kproto import errors, records
from klamm.kproto.formats.control_records import KRaftVersionRecord, LeaderChangeMessage
from klamm.kproto.formats.control_records import Voter as VoterId
from klamm.kproto.schema import Message
from klamm.metadata.raft.election_state import NO_NODE, ElectionState
from klamm.metadata.raft.events import DEFAULTS, AppendControl, Commit, NotLeader, Persist, RaftSettings, RoleChanged
from klamm.metadata.raft.history import BOOTSTRAP_OFFSET, Control, QuorumHistory
from klamm.metadata.raft.leader import CHECK_QUORUM_FACTOR, Leader
from klamm.metadata.raft.log_index import LogIndex
from klamm.metadata.raft.roles import Follower, Role, RoleState, Unattached
from klamm.metadata.raft.voters import ReplicaKey, Voter, VoterEndpoint, VoterSet, endpoint_of

if TYPE_CHECKING:
    from collections.abc import Sequence

    from klamm.metadata.raft.connections import RequestManager
    from klamm.metadata.raft.messages import LeaderHint
    from klamm.metadata.raft.replica_events import Effect
    from klamm.runtime.entropy import Entropy


class RaftReplica:
    """The state of one Raft replica.

    - `election` is the content of the quorum-state file.
    - `log` and `history` are modified by the replica.
    - `endpoints` are the node's controller listeners. They default to those in the node's entry in the voter set.
    - `bootstrap_servers` may be empty if the voters are static. The voters' addresses are then used instead.
    - `entropy` is not needed for a quorum of one.
    """

    def __init__(
        self,
        node_id: int,
        directory_id: bytes,
        *,
        history: QuorumHistory,
        election: ElectionState,
        log: LogIndex,
        settings: RaftSettings = DEFAULTS,
        entropy: Entropy | None = None,
        endpoints: tuple[VoterEndpoint, ...] = (),
        bootstrap_servers: Sequence[tuple[str, int]] = (),
    ) -> None:
        self.node_id = node_id
        self.directory_id = directory_id
        self.key = ReplicaKey(node_id, directory_id)
        self.history = history
        self.log = log
        self.settings = settings
        self.entropy = entropy
        self.state: RoleState = Unattached(max(election.epoch, log.last_epoch))
        self.stored = election
        """The current content of quorum-state."""
        self.high_watermark = 0
        """The committed offset that this replica knows. Never decreases."""
        self.leader_high_watermark = 0
        """The highest high watermark that a leader has sent in a fetch response.

        It may be beyond this replica's log end.
        """
        self.synced_offset = log.end_offset
        self.voters_batch_offset = -1
        """The base offset of the last batch with a voter set that this replica has written as the leader."""
        self.truncations = 0
        """The number of truncations since startup. See `Synced`."""
        self.is_shutting_down = False
        self.deadline_ms = math.inf
        """When the next Tick is due."""
        self.effects: list[Effect] = []
        self._endpoints = endpoints
        self._bootstrap_servers = bootstrap_servers
        self._connections: RequestManager | None = None

    @property
    def role(self) -> Role:
        return self.state.role

    @property
    def epoch(self) -> int:
        return self.state.epoch

    @property
    def leader_id(self) -> int:
        return self.state.leader_id

    @property
    def end_offset(self) -> int:
        return self.log.end_offset

    @property
    def voters(self) -> VoterSet:
        return self.history.voters

    @property
    def kraft_version(self) -> int:
        return self.history.kraft_version

    @property
    def is_voter(self) -> bool:
        return self.history.voters.is_voter(self.key)

    @property
    def can_be_candidate(self) -> bool:
        """Whether this replica may become a candidate.

        It may if it is a voter, or if its removal from the voter set is not known to be committed.

        Kafka lets only voters become candidates, but that rule can block all elections. Suppose that a leader removes
        itself, and loses its leadership before any other replica has that record. It then has the longest log, so the
        other voters cannot elect anyone without it (Raft thesis, §4.2.2).
        """
        return self.is_voter or self.history.was_voter(self.key, self.high_watermark)

    @property
    def served_end_offset(self) -> int:
        """The offset up to which other replicas may fetch.

        A new voter set is not served until this leader has synced it. Otherwise, the leader could lose the new set in a
        crash, and would then continue with the previous voters. If one of those voters had already read the new set, it
        might neither vote nor become a candidate.
        """
        is_synced = self.voters_batch_offset < self.synced_offset
        return self.log.end_offset if is_synced else self.voters_batch_offset

    @property
    def is_only_voter(self) -> bool:
        return self.history.voters.is_only(self.node_id, self.directory_id)

    @property
    def is_shutdown_complete(self) -> bool:
        """Whether a replica that is shutting down may stop now, because no other replica needs its vote or
        its records.
        """
        has_remote_leader = self.leader_id not in (NO_NODE, self.node_id)
        return self.is_shutting_down and (not self.is_voter or self.is_only_voter or has_remote_leader)

    @property
    def state_name(self) -> str:
        """Kafka's metric `current-state`."""
        if self.role is Role.FOLLOWER and not self.is_voter:
            return "observer"
        if self.role in (Role.UNATTACHED, Role.PROSPECTIVE) and self.state.voted is not None:
            return f"{self.role.value}-voted"
        return "unattached" if self.role is Role.RESIGNED else self.role.value

    @property
    def own_voter(self) -> Voter:
        """This replica as it should be in the voter set."""
        return Voter(self.node_id, self.directory_id, self.endpoints)

    @property
    def endpoints(self) -> tuple[VoterEndpoint, ...]:
        return self._endpoints or self.history.voters.endpoints(self.node_id)

    @property
    def connections(self) -> RequestManager:
        if self._connections is None:
            from klamm.metadata.raft.connections import RaftNode, RequestManager

            # As in Kafka, the ids of bootstrap servers count down from -2: only their addresses are known.
            bootstrap = [RaftNode(-2 - i, host, port) for i, (host, port) in enumerate(self._bootstrap_servers)]
            if not bootstrap:
                name = self.settings.listener_name
                bootstrap = [
                    RaftNode(voter.node_id, endpoint.host, endpoint.port)
                    for voter in self.history.static_voters.voters
                    if (endpoint := endpoint_of(voter.endpoints, name)) is not None
                ]
            settings = self.settings
            self._connections = RequestManager(bootstrap, settings.request_timeout_ms, settings.retry_backoff_ms)
        return self._connections

    def leader(self) -> Leader:
        """Return the leader role's state. Raises NotLeader."""
        if not isinstance(self.state, Leader):
            raise NotLeader(f"node {self.node_id} is {self.role.value} in epoch {self.epoch}")
        return self.state

    def hint(self, listener_name: str) -> LeaderHint:
        """Return the current epoch and leader, for a response."""
        from klamm.metadata.raft.messages import LeaderHint

        return LeaderHint(self.leader_id, self.epoch, self.leader_endpoint(listener_name))

    def leader_endpoint(self, listener_name: str) -> VoterEndpoint | None:
        """Return the leader's endpoint on a listener, or None if the leader is unknown or has no such listener."""
        return None if self.leader_id == NO_NODE else endpoint_of(self.state.endpoints, listener_name)

    @property
    def leader_address(self) -> VoterEndpoint | None:
        """The endpoint at which this node connects to the leader, or None if that is unknown.

        In a static quorum, the address in `controller.quorum.voters` comes first, because the advertised one may be
        meant only for clients, as in Strimzi's test container. Kafka's static quorum also works in that case.
        """
        name = self.settings.listener_name
        advertised = self.leader_endpoint(name)
        is_static = self.history.voters_offset is None
        if advertised is None or not is_static or (isinstance(self.state, Follower) and self.state.uses_advertised):
            return advertised
        return endpoint_of(self.history.static_voters.endpoints(self.leader_id), name) or advertised

    def leader_only_error(self, epoch: int) -> int:
        """Return the error code for a request that only the leader of `epoch` can serve, or NONE."""
        if epoch < self.epoch:
            return errors.FENCED_LEADER_EPOCH
        if epoch > self.epoch:
            return errors.UNKNOWN_LEADER_EPOCH
        if not isinstance(self.state, Leader):
            return errors.NOT_LEADER_OR_FOLLOWER
        return errors.BROKER_NOT_AVAILABLE if self.is_shutting_down else errors.NONE

    def election_deadline_ms(self, now_ms: float) -> float:
        """Return a random time between one and two election timeouts from now, so that voters rarely start elections at
        the same time.
        """
        timeout_ms = self.settings.election_timeout_ms
        jitter_ms = self.entropy.randrange(timeout_ms) if self.entropy is not None and timeout_ms else 0
        return now_ms + timeout_ms + jitter_ms

    def persist(self, election: ElectionState) -> None:
        """Write the quorum-state file if `election` differs from its content.

        The caller must do this before it adds any effect that depends on the new state.
        """
        if election != self.stored:
            self.stored = election
            self.effects.append(Persist(election))

    def commit(self, offset: int) -> None:
        if offset > self.high_watermark:
            self.high_watermark = offset
            self.effects.append(Commit(offset))

    # -- the leader's log --

    def become_leader(self, epoch: int, granting: tuple[int, ...], now_ms: float) -> None:
        """Become the leader of `epoch`, which a majority has voted for, and append the control records that begin the
        epoch.
        """
        voters = self.voters
        leader = Leader(epoch, self.key, self.endpoints, voters, self.log.end_offset)
        leader.check_quorum_deadline_ms = now_ms + self.settings.fetch_timeout_ms * CHECK_QUORUM_FACTOR
        if self.kraft_version == 0:
            leader.static_voters = voters.replace(self.own_voter)
        self.persist(leader.election)
        self.state = leader
        self.append_control(leader, self._start_of_epoch(granting))
        if self._connections is not None:
            self._connections.reset_all()
        self.effects.append(RoleChanged(Role.LEADER, epoch, self.node_id))
        self.leader_log_synced(leader)

    def _start_of_epoch(self, granting: tuple[int, ...]) -> tuple[tuple[int, Message], ...]:
        change = LeaderChangeMessage(
            version=0,
            leader_id=self.node_id,
            voters=[VoterId(voter_id=voter.node_id) for voter in self.voters.voters],
            granting_voters=[VoterId(voter_id=voter_id) for voter_id in granting],
        )
        control: tuple[tuple[int, Message], ...] = ((records.CONTROL_LEADER_CHANGE, change),)
        # Voters that are only in the 0-0 checkpoint are written to the log, where other replicas read them (KIP-853).
        # So is the voter entry of a leader with new endpoints.
        is_moved = bool(self._endpoints) and self.voters.needs_update(self.own_voter)
        if self.kraft_version > 0 and (self.history.voters_offset == BOOTSTRAP_OFFSET or is_moved):
            voters = self.voters.replace(self.own_voter) if is_moved else self.voters
            version = KRaftVersionRecord(version=0, k_raft_version=self.kraft_version)
            control += (
                (records.CONTROL_KRAFT_VERSION, version),
                (records.CONTROL_KRAFT_VOTERS, voters.to_record()),
            )
        return control

    def append_control(self, leader: Leader, control: tuple[tuple[int, Message], ...]) -> int:
        """Append control records as one batch and return the last offset. New voters take effect at once."""
        start = self.log.end_offset
        self.log.append(leader.epoch, start + len(control))
        self.effects.append(AppendControl(leader.epoch, control))
        if self.history.add(Control(start + i, kind, body) for i, (kind, body) in enumerate(control)):
            leader.update_voters(self.voters)
            self.voters_batch_offset = start
        return self.log.end_offset - 1

    def leader_log_synced(self, leader: Leader) -> None:
        """Update the leader's own progress after its log was synced, and advance the high watermark if possible."""
        if self.node_id in leader.voters:
            leader.voters[self.node_id].end_offset = self.synced_offset
        self.advance(leader)

    def advance(self, leader: Leader) -> None:
        """Advance the high watermark to the offset that a majority has on disk.

        Requests that wait for the commit are completed at the end of the step.
        """
        if not leader.advance():
            return
        self.commit(leader.high_watermark)
        if not self.is_voter and (self.history.voters_offset or 0) < leader.high_watermark:
            leader.is_resigning = True
