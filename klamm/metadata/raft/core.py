"""The Raft core, which does no I/O: it takes an input, and returns a list of effects (I/O actions) for the caller to
execute.

The caller must execute the effects in order, and sync wherever an effect requires it, because the log's durability
depends on that. Time and randomness are injected.

The algorithm is KRaft's: followers pull (KIP-595), a PreVote precedes each election (KIP-996), and voters can change
(KIP-853). As in Kafka, a quorum of one elects itself immediately. Modules that only larger quorums need are imported on
first use, to keep a single node's startup fast.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from klamm.kproto import records
from klamm.metadata.raft.election_state import NO_NODE
from klamm.metadata.raft.events import Append, Propose, Resign, RoleChanged, Started, Synced, Tick, UpdateVoter
from klamm.metadata.raft.leader import Leader
from klamm.metadata.raft.replica import RaftReplica
from klamm.metadata.raft.roles import Role

if TYPE_CHECKING:
    from klamm.metadata.raft.replica_events import Effect, Input
    from klamm.metadata.raft.voters import Voter


class Raft(RaftReplica):
    """One replica of the quorum, driven by `step`."""

    def step(self, now_ms: float, event: Input) -> list[Effect]:
        """Handle one input, and return the effects that the caller must execute. `now_ms` is the monotonic time.

        Raises NotLeader or RaftError. An UpgradeKRaftVersion input may also raise KafkaError.
        """
        self.effects = []
        if isinstance(event, Synced):
            self._synced(event)
        elif isinstance(event, Propose):
            leader = self.leader()
            self.log.append(leader.epoch, self.log.end_offset + event.record_count)
            self.effects.append(Append(leader.epoch, event.batch))
        elif isinstance(event, Started):
            self._start(now_ms)
        elif isinstance(event, UpdateVoter):
            self._update_voter(event.voter)
        elif isinstance(event, Resign):
            self._resign(now_ms)
        elif not isinstance(event, Tick):
            from klamm.metadata.raft import inputs

            inputs.handle(self, event, now_ms)
        self._poll(now_ms)
        effects, self.effects = self.effects, []
        return effects

    def _poll(self, now_ms: float) -> None:
        """Run the current role's actions that are due.

        The leader of a single-voter quorum has no timed actions, unless requests are waiting or it is stopping.
        """
        state = self.state
        is_idle = isinstance(state, Leader) and not (state.parked or state.change or state.is_resigning)
        if is_idle and self.is_only_voter and not self.is_shutting_down:
            self.deadline_ms = math.inf
            return
        from klamm.metadata.raft import polling

        polling.poll(self, now_ms)

    def _start(self, now_ms: float) -> None:
        if not self.is_only_voter:
            from klamm.metadata.raft import elections

            elections.start(self, now_ms)
            return
        # The only vote is this replica's own: one write makes it candidate and leader of the new epoch.
        epoch = self.epoch + 1
        self.effects.append(RoleChanged(Role.CANDIDATE, epoch, NO_NODE))
        self.become_leader(epoch, (self.node_id,), now_ms)

    def _synced(self, event: Synced) -> None:
        if event.truncations != self.truncations or event.offset <= self.synced_offset:
            return
        self.synced_offset = min(event.offset, self.log.end_offset)
        if isinstance(self.state, Leader):
            self.leader_log_synced(self.state)

    def _update_voter(self, voter: Voter) -> None:
        leader = self.leader()
        if self.kraft_version > 0 and self.voters.voter(voter.node_id) != voter:
            self.append_control(leader, ((records.CONTROL_KRAFT_VOTERS, self.voters.replace(voter).to_record()),))

    def _resign(self, now_ms: float) -> None:
        leader = self.leader()
        from klamm.metadata.raft import leader_role

        leader_role.resign(self, leader, now_ms)
