"""Kafka's requests and responses between the replicas of the metadata quorum, as plain values.

They have no version, topic or cluster id: `wire.py` converts them. The `error_code` of a response is that of its
partition; an error of the whole response reaches the core as `RequestFailed`.
"""

from __future__ import annotations

from typing import TypeAlias

from klamm.kproto import errors
from klamm.kproto.schema import Message
from klamm.metadata.features import VersionRange
from klamm.metadata.raft.log_index import OffsetAndEpoch
from klamm.metadata.raft.voters import ReplicaKey, Voter, VoterEndpoint
from klamm.tuples import NamedTuple

UNKNOWN_OFFSET = -1


class LeaderHint(NamedTuple):
    """The epoch and leader that the responding replica knows, and the leader's endpoint on the request's listener."""

    leader_id: int
    epoch: int
    endpoint: VoterEndpoint | None = None


class VoteRequest(NamedTuple):
    """`voter`: the receiver, None in v0. `last_offset`: the candidate's log end. A PreVote has the current epoch."""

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
    """`voter`: the receiver, None in v0. `endpoints`: all of the leader's controller listeners (v1)."""

    voter: ReplicaKey | None
    leader_id: int
    epoch: int
    endpoints: tuple[VoterEndpoint, ...] = ()


class BeginQuorumEpochResponse(NamedTuple):
    leader: LeaderHint
    error_code: int = errors.NONE


class EndQuorumEpochRequest(NamedTuple):
    """`preferred_candidates`: the voters, longest log first."""

    leader_id: int
    epoch: int
    preferred_candidates: tuple[ReplicaKey, ...] = ()
    endpoints: tuple[VoterEndpoint, ...] = ()


class EndQuorumEpochResponse(NamedTuple):
    leader: LeaderHint
    error_code: int = errors.NONE


class FetchRequest(NamedTuple):
    """`last_fetched_epoch` is 0 for an empty log. `high_watermark` is -1 if unknown, the maximum int64 before v18."""

    replica: ReplicaKey
    epoch: int
    fetch_offset: int
    last_fetched_epoch: int
    high_watermark: int = UNKNOWN_OFFSET
    max_wait_ms: int = 0
    max_bytes: int = 0x7FFFFFFF


class Read(NamedTuple):
    """Records that are read when the response is sent: from `offset` to `end_offset`, at most `max_bytes`."""

    offset: int
    end_offset: int
    max_bytes: int


class FetchedBatch(NamedTuple):
    """A complete batch of a fetch response. `control`: control records (offset, type id, body); `data`: all bytes."""

    base_offset: int
    next_offset: int
    epoch: int
    control: tuple[tuple[int, int, Message], ...] = ()
    data: object = b""


class FetchResponse(NamedTuple):
    """`records` is a Read on the sender's side, and the batches on the receiver's."""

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
    """Bytes of a snapshot file that are read when the response is sent."""

    snapshot_id: OffsetAndEpoch
    position: int
    max_bytes: int


class FetchSnapshotResponse(NamedTuple):
    """A part of the file, which may begin or end within a batch. `size_bytes`: the size of the whole file."""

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
    """`epoch`: the leader's epoch that the voter knows."""

    epoch: int
    voter: Voter


class UpdateRaftVoterResponse(NamedTuple):
    leader: LeaderHint
    error_code: int = errors.NONE


class ApiVersionsRequest(NamedTuple):
    """A leader checks which levels of kraft.version a future voter supports."""


class ApiVersionsResponse(NamedTuple):
    """`kraft_versions`: None if the node does not support the feature."""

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
