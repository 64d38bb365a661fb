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
from klamm.metadata.raft.voters import VoterEndpoint, VoterSet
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


class LeaderLost(NamedTuple):
    """Input: a test has paused or isolated the leader, so a follower need not wait for its fetch timeout.

    The follower grants PreVotes from now on. If it `stands`, it also starts an election.
    """

    leader_id: int
    stands: bool


class LeaderFound(NamedTuple):
    """Input: a test tells a replica of a new leader, which the replica would otherwise learn after a timeout."""

    leader_id: int
    epoch: int
    endpoints: tuple[VoterEndpoint, ...]


class RequestReceived(NamedTuple):
    """Input: another replica or a tool has sent a request to the listener `listener_name`.

    The core answers with a SendResponse effect that has the same `request_id`.
    """

    request_id: int
    message: RaftRequest
    listener_name: str = "CONTROLLER"


class ResponseReceived(NamedTuple):
    """Input: the response to a SendRequest has arrived."""

    request_id: int
    message: RaftResponse


class RequestFailed(NamedTuple):
    """Input: a SendRequest has failed, because the connection was lost or the response has a top-level error."""

    request_id: int
    error_code: int


class SnapshotTaken(NamedTuple):
    """Input: this replica has finished writing a snapshot of its own state."""

    snapshot_id: OffsetAndEpoch
    size_bytes: int


class SnapshotLoaded(NamedTuple):
    """Input: a fetched snapshot is complete, synced, and renamed to its final name.

    `kraft_version` and `voters` were read from the snapshot.
    """

    snapshot_id: OffsetAndEpoch
    size_bytes: int
    kraft_version: int
    voters: VoterSet | None


class LogStartMoved(NamedTuple):
    """Input: the segments and snapshots below `offset` were deleted."""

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
    | LeaderLost
    | LeaderFound
    | RequestReceived
    | ResponseReceived
    | RequestFailed
    | SnapshotTaken
    | SnapshotLoaded
    | LogStartMoved
)

# Effects.


class AppendFetched(NamedTuple):
    """Effect: append the leader's batches unchanged."""

    batches: tuple[FetchedBatch, ...]


class Truncate(NamedTuple):
    """Effect: truncate the log to `offset`.

    If `is_full` is true, delete the whole log instead, and restart it at `offset`, which is the end of a snapshot.
    """

    offset: int
    is_full: bool = False


class SendRequest(NamedTuple):
    """Effect: send a request.

    The result comes back as a ResponseReceived or RequestFailed input with the same `request_id`.
    """

    node: RaftNode
    request_id: int
    message: RaftRequest


class SendResponse(NamedTuple):
    """Effect: send the response to a RequestReceived."""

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
