"""Requests that the leader responds to later: fetches without new records, and changes of the voter set."""

from __future__ import annotations

from klamm.metadata.raft.messages import FetchRequest
from klamm.metadata.raft.voters import ReplicaKey, VoterEndpoint
from klamm.tuples import NamedTuple


class ParkedFetch(NamedTuple):
    """A fetch that waits for records or for a high watermark above `high_watermark`."""

    request_id: int
    request: FetchRequest
    listener_name: str
    deadline_ms: float
    high_watermark: int


class VoterChange(NamedTuple):
    """An AddRaftVoter or RemoveRaftVoter request in progress.

    `last_offset` is the offset of the record with the new voter set, or -1 until that record is written. `request_id`
    is None if the response has already been sent, without waiting for the commit.
    """

    request_id: int | None
    voter: ReplicaKey
    is_add: bool
    endpoints: tuple[VoterEndpoint, ...]
    ack_when_committed: bool
    deadline_ms: float
    last_offset: int = -1
