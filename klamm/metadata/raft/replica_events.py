"""The inputs and effects that are only needed with several replicas: requests, responses, fetched records and
snapshots.

They are separate from `events.py` because a single node has to start fast and never uses them.
"""

from __future__ import annotations

from typing import TypeAlias

from klamm.metadata.raft.connections import RaftNode
from klamm.metadata.raft.events import (
    Append,
    AppendControl,
    Commit,
    Persist,
    Propose,
    Resign,
    RoleChanged,
    Started,
    Synced,
    Tick,
    UpdateVoter,
)
from klamm.metadata.raft.log_index import OffsetAndEpoch
from klamm.metadata.raft.messages import FetchedBatch, RaftRequest, RaftResponse
from klamm.metadata.raft.voters import VoterSet
from klamm.tuples import NamedTuple

# Inputs.


class UpgradeKRaftVersion(NamedTuple):
    """Input: finalize a higher kraft.version, or only check whether that is possible. `step` may raise KafkaError."""

    epoch: int
    kraft_version: int
    validate_only: bool = False


class Shutdown(NamedTuple):
    """Input: stop leading, and take part in no more elections.

    `is_shutdown_complete` becomes True once no other replica needs this one.
    """


class RequestReceived(NamedTuple):
    """A request of another replica or a tool on `listener_name`. The response is a SendResponse with `request_id`."""

    request_id: int
    message: RaftRequest
    listener_name: str = "CONTROLLER"


class ResponseReceived(NamedTuple):
    """The response to a SendRequest."""

    request_id: int
    message: RaftResponse


class RequestFailed(NamedTuple):
    """A SendRequest failed: the connection was lost, or the whole response is an error."""

    request_id: int
    error_code: int


class SnapshotTaken(NamedTuple):
    """A snapshot of this replica's own state is complete on disk."""

    snapshot_id: OffsetAndEpoch
    size_bytes: int


class SnapshotLoaded(NamedTuple):
    """A fetched snapshot is complete, synced and has its final name. `kraft_version` and `voters` are its content."""

    snapshot_id: OffsetAndEpoch
    size_bytes: int
    kraft_version: int
    voters: VoterSet | None


class LogStartMoved(NamedTuple):
    """The segments below `offset` and the snapshots before it were deleted."""

    offset: int


Input: TypeAlias = (
    Started
    | Tick
    | Synced
    | Propose
    | UpdateVoter
    | UpgradeKRaftVersion
    | Resign
    | Shutdown
    | RequestReceived
    | ResponseReceived
    | RequestFailed
    | SnapshotTaken
    | SnapshotLoaded
    | LogStartMoved
)

# Effects.


class AppendFetched(NamedTuple):
    """Append batches of the leader unchanged."""

    batches: tuple[FetchedBatch, ...]


class Truncate(NamedTuple):
    """Truncate the log to `offset`. With `is_full`, delete the whole log and restart it at a snapshot's `offset`."""

    offset: int
    is_full: bool = False


class SendRequest(NamedTuple):
    """Send a request. The result is a ResponseReceived or RequestFailed with the same `request_id`."""

    node: RaftNode
    request_id: int
    message: RaftRequest


class SendResponse(NamedTuple):
    """Send the response to a RequestReceived."""

    request_id: int
    message: RaftResponse


class WriteSnapshot(NamedTuple):
    """Effect: write a part of a fetched snapshot. A part at position 0 starts a new file.

    After the last part, the caller must sync, rename and read the file, and then pass SnapshotLoaded to `step`.
    """

    snapshot_id: OffsetAndEpoch
    position: int
    data: bytes | memoryview
    is_last: bool


Effect: TypeAlias = (
    Persist
    | AppendControl
    | Append
    | AppendFetched
    | Truncate
    | Commit
    | RoleChanged
    | SendRequest
    | SendResponse
    | WriteSnapshot
)
