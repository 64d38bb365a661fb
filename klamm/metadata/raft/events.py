"""The Raft settings, and the inputs and effects that every quorum needs, even one with a single voter.

The inputs and effects that are only needed with several replicas are in `replica_events.py`.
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
    """The `controller.quorum.*` settings, with Kafka's defaults.

    `can_become_voter` is True if the node has the controller role. With `elects_early`, a node that starts without a
    leader does not wait for the whole election timeout.
    """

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
    elects_early: bool = False


DEFAULTS = RaftSettings()


class NotLeader(Exception):
    """Raised for an input that only the leader can handle, if this replica is not the leader."""


class RaftError(Exception):
    """A violation of Raft's guarantees: two leaders in an epoch, or a truncation below the high watermark.

    The node must stop.
    """


# Inputs.


class Started(NamedTuple):
    """The first input: the log and quorum-state have been read."""


class Tick(NamedTuple):
    """Input: the core's `deadline_ms` has been reached."""


class Synced(NamedTuple):
    """Input: everything below `offset` is on this replica's disk.

    `truncations` is the number of truncations that the core had counted when the sync began. If the log has been
    truncated after that, the core ignores this input.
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
    """Input: resign as the leader."""


# Effects.


class Persist(NamedTuple):
    """Effect: write the quorum-state file and sync it."""

    state: ElectionState


class AppendControl(NamedTuple):
    """Effect: append control records, each given as (type id, body), as one batch with this leader epoch."""

    epoch: int
    records: tuple[tuple[int, Message], ...]


class Append(NamedTuple):
    """Effect: append a batch of the state machine's records with this leader epoch."""

    epoch: int
    batch: bytes


class Commit(NamedTuple):
    """Effect: the high watermark has advanced, and all records below `offset` are committed."""

    offset: int


class RoleChanged(NamedTuple):
    """Effect: this replica's role or the quorum's leader has changed."""

    role: Role
    epoch: int
    leader_id: int
