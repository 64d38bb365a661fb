"""The settings of Raft, and the inputs and effects that every quorum needs, also one with a single voter.

`replica_events.py` has those that only several replicas need.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.metadata.raft.election_state import ElectionState
from klamm.metadata.raft.roles import Role
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.kproto.schema import Message
    from klamm.metadata.raft.voters import Voter


class RaftSettings(NamedTuple):
    """`controller.quorum.*`, with Kafka's defaults. `can_become_voter`: the node has the controller role."""

    listener_name: str = "CONTROLLER"
    election_timeout_ms: int = 1000
    election_backoff_max_ms: int = 1000
    fetch_timeout_ms: int = 2000
    request_timeout_ms: int = 2000
    retry_backoff_ms: int = 20
    fetch_max_wait_ms: int = 500
    fetch_max_bytes: int = 1 << 20
    fetch_snapshot_max_bytes: int = 1 << 20
    can_become_voter: bool = True
    auto_join: bool = False


DEFAULTS = RaftSettings()


class NotLeader(Exception):
    """The input requires a leader, and this replica is not one."""


class RaftError(Exception):
    """A violation of Raft's guarantees: two leaders in an epoch, or a truncation below the high watermark.

    The node must stop.
    """


# Inputs.


class Started(NamedTuple):
    """The first input: the log and quorum-state have been read."""


class Tick(NamedTuple):
    """`deadline_ms` has been reached."""


class Synced(NamedTuple):
    """Input: everything below `offset` is on this replica's disk.

    `truncations` is the core's truncation count when the sync began. The core ignores the sync if the log has been
    truncated since.
    """

    offset: int
    truncations: int = 0


class Propose(NamedTuple):
    """Input: append the state machine's records. `batch` is a whole batch, whose offset and epoch are not set yet."""

    batch: bytes
    record_count: int


class UpdateVoter(NamedTuple):
    """Input: a voter's endpoints differ from those in the voter set."""

    voter: Voter


class Resign(NamedTuple):
    """Stop leading."""


# Effects.


class Persist(NamedTuple):
    """Write quorum-state and sync it."""

    state: ElectionState


class AppendControl(NamedTuple):
    """Append control records, (type id, body), as one batch with this leader epoch."""

    epoch: int
    records: tuple[tuple[int, Message], ...]


class Append(NamedTuple):
    """Append a batch of the state machine with this leader epoch."""

    epoch: int
    batch: bytes


class Commit(NamedTuple):
    """The new high watermark: everything below `offset` is committed."""

    offset: int


class RoleChanged(NamedTuple):
    """The role or the leader has changed."""

    role: Role
    epoch: int
    leader_id: int
