"""AddRaftVoter (API 80): add a voter to the metadata quorum (KIP-853)."""

from __future__ import annotations

from klamm.kproto.schema import Message, Struct, int16, int32, string, uint16, uuid, v


class AddRaftVoterRequest(Message, key=80, versions="0-1", flexible="0+"):
    """The voter to add.

    v1 adds `ack_when_committed`. If it is false, the leader responds once it has written the change, without waiting
    for the commit.
    """

    cluster_id: string | None
    timeout_ms: int32
    voter_id: int32
    voter_directory_id: uuid
    listeners: list[Listener]
    ack_when_committed: bool = v("1+", default=True)

    class Listener(Struct):
        name: string
        host: string
        port: uint16


class AddRaftVoterResponse(Message, key=80, versions="0-1", flexible="0+"):
    """An error code."""

    throttle_time_ms: int32 = 0
    error_code: int16
    error_message: string | None = v(default="", ignorable=True)
