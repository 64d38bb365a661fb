"""Kafka's requests and responses between the replicas of the metadata quorum, as plain values.

These values have no API version, topic or cluster id. `wire.py` converts them from and to Kafka's messages. The
`error_code` of a response is the partition-level error code. A top-level error reaches the core as `RequestFailed`
instead.
"""

from __future__ import annotations

from typing import TypeAlias

from klamm.kproto import errors
from klamm.metadata.features import VersionRange
from klamm.metadata.raft.history import Control
from klamm.metadata.raft.log_index import OffsetAndEpoch
from klamm.metadata.raft.voters import ReplicaKey, Voter, VoterEndpoint
from klamm.tuples import NamedTuple

UNKNOWN_OFFSET = -1


class LeaderHint(NamedTuple):
    """The current epoch and leader, as far as the responding replica knows them.

    The leader's endpoint is the one for the listener on which the request arrived.
    """

    leader_id: int
    epoch: int
    endpoint: VoterEndpoint | None = None


class VoteRequest(NamedTuple):
    """A Vote request.

    `voter` is the intended receiver, or None in version 0. `last_offset` is the candidate's log end offset.

    A normal vote request has the candidate's new epoch, whereas a PreVote has the current epoch.
    """

    voter: ReplicaKey | None
    epoch: int
    candidate: ReplicaKey
    last_epoch: int
    last_offset: int
    pre_vote: bool = False


class VoteResponse(NamedTuple):
    leader: LeaderHint
    vote_granted: bool = False
    error_code: int = errors.NONE


class BeginQuorumEpochRequest(NamedTuple):
    """A new leader's announcement.

    `voter` is the intended receiver, and None in version 0. `endpoints` are the leader's listeners, which are sent from
    version 1 on.
    """

    voter: ReplicaKey | None
    leader_id: int
    epoch: int
    endpoints: tuple[VoterEndpoint, ...] = ()


class BeginQuorumEpochResponse(NamedTuple):
    leader: LeaderHint
    error_code: int = errors.NONE


class EndQuorumEpochRequest(NamedTuple):
    """A leader's resignation. `preferred_candidates` lists the voters, longest log first."""

    leader_id: int
    epoch: int
    preferred_candidates: tuple[ReplicaKey, ...] = ()
    endpoints: tuple[VoterEndpoint, ...] = ()


class EndQuorumEpochResponse(NamedTuple):
    leader: LeaderHint
    error_code: int = errors.NONE


class FetchRequest(NamedTuple):
    """A replica's Fetch request.

    `last_fetched_epoch` is 0 if the replica's log is empty. `high_watermark` is -1 if the replica does not know it.
    Requests before version 18 do not have that field, so it is the maximum int64 for them.
    """

    replica: ReplicaKey
    epoch: int
    fetch_offset: int
    last_fetched_epoch: int
    high_watermark: int = UNKNOWN_OFFSET
    max_wait_ms: int = 0
    max_bytes: int = 0x7FFFFFFF


class Read(NamedTuple):
    """A placeholder for the records of a Fetch response, which are read only when the response is sent.

    It stands for the records from `offset` to `end_offset`, up to a size of `max_bytes`.
    """

    offset: int
    end_offset: int
    max_bytes: int


class FetchedBatch(NamedTuple):
    """A whole batch from a Fetch response.

    `control` holds the batch's control records as (offset, type id, body), and `data` holds the batch's bytes.
    """

    base_offset: int
    next_offset: int
    epoch: int
    control: tuple[Control, ...] = ()
    data: object = b""


class FetchResponse(NamedTuple):
    """A Fetch response. On the sender's side, `records` is a `Read` placeholder.

    On the receiver's side, it holds the fetched batches.
    """

    leader: LeaderHint
    error_code: int = errors.NONE
    high_watermark: int = UNKNOWN_OFFSET
    log_start_offset: int = 0
    diverging: OffsetAndEpoch | None = None
    snapshot_id: OffsetAndEpoch | None = None
    records: Read | tuple[FetchedBatch, ...] = ()


class FetchSnapshotRequest(NamedTuple):
    replica: ReplicaKey
    epoch: int
    snapshot_id: OffsetAndEpoch
    position: int
    max_bytes: int = 0x7FFFFFFF


class ReadSnapshot(NamedTuple):
    """A placeholder for a range of bytes in a snapshot file, which are read only when the response is sent."""

    snapshot_id: OffsetAndEpoch
    position: int
    max_bytes: int


class FetchSnapshotResponse(NamedTuple):
    """A chunk of a snapshot file, which may begin or end within a batch. `size_bytes` is the whole file's size."""

    leader: LeaderHint
    error_code: int = errors.NONE
    snapshot_id: OffsetAndEpoch | None = None
    size_bytes: int = 0
    position: int = 0
    data: ReadSnapshot | bytes | memoryview = b""


class AddRaftVoterRequest(NamedTuple):
    voter: ReplicaKey
    endpoints: tuple[VoterEndpoint, ...]
    ack_when_committed: bool = True


class AddRaftVoterResponse(NamedTuple):
    error_code: int = errors.NONE
    message: str | None = None


class RemoveRaftVoterRequest(NamedTuple):
    voter: ReplicaKey


class RemoveRaftVoterResponse(NamedTuple):
    error_code: int = errors.NONE
    message: str | None = None


class UpdateRaftVoterRequest(NamedTuple):
    """A voter's update of its own entry. `epoch` is the leader epoch that the voter knows."""

    epoch: int
    voter: Voter


class UpdateRaftVoterResponse(NamedTuple):
    leader: LeaderHint
    error_code: int = errors.NONE


class ApiVersionsRequest(NamedTuple):
    """The leader's request for the kraft.version levels that a future voter supports."""


class ApiVersionsResponse(NamedTuple):
    """A node's supported kraft.version levels, which are None if it lacks the feature."""

    kraft_versions: VersionRange | None = None
    error_code: int = errors.NONE


RaftRequest: TypeAlias = (
    VoteRequest
    | BeginQuorumEpochRequest
    | EndQuorumEpochRequest
    | FetchRequest
    | FetchSnapshotRequest
    | AddRaftVoterRequest
    | RemoveRaftVoterRequest
    | UpdateRaftVoterRequest
    | ApiVersionsRequest
)
RaftResponse: TypeAlias = (
    VoteResponse
    | BeginQuorumEpochResponse
    | EndQuorumEpochResponse
    | FetchResponse
    | FetchSnapshotResponse
    | AddRaftVoterResponse
    | RemoveRaftVoterResponse
    | UpdateRaftVoterResponse
    | ApiVersionsResponse
)
