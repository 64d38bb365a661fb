"""RemoveRaftVoter (API 81): remove a voter from the metadata quorum (KIP-853)."""

from __future__ import annotations

from klamm.kproto.schema import Message, int16, int32, string, uuid, v


class RemoveRaftVoterRequest(Message, key=81, versions="0", flexible="0+"):
    """The voter to remove, identified by its node id and directory id."""

    cluster_id: string | None
    voter_id: int32
    voter_directory_id: uuid


class RemoveRaftVoterResponse(Message, key=81, versions="0", flexible="0+"):
    """An error code."""

    throttle_time_ms: int32 = 0
    error_code: int16
    error_message: string | None = v(default="", ignorable=True)
