"""SyncGroup (API 14): distribute the assignment of a classic group's generation."""

from __future__ import annotations

from klamm.kproto.schema import Message, Struct, int16, int32, string, v


class SyncGroupRequest(Message, key=14, versions="0-5", flexible="4+"):
    """Send the group's assignment, or wait for it.

    The group's leader sends `assignments` for all members. The other members send an empty list and wait for the
    leader. v3 adds static members (KIP-345). v5 adds the protocol type and name, which must match the group's
    (KIP-559).
    """

    group_id: string
    generation_id: int32
    member_id: string
    group_instance_id: string | None = v("3+", default=None)
    protocol_type: string | None = v("5+", default=None, ignorable=True)
    protocol_name: string | None = v("5+", default=None, ignorable=True)
    assignments: list[SyncGroupRequestAssignment]

    class SyncGroupRequestAssignment(Struct):
        member_id: string
        assignment: bytes


class SyncGroupResponse(Message, key=14, versions="0-5", flexible="4+"):
    """The member's assignment, as the leader sent it. For a consumer, the bytes are a ConsumerProtocolAssignment."""

    throttle_time_ms: int32 = v("1+", default=0, ignorable=True)
    error_code: int16
    protocol_type: string | None = v("5+", default=None, ignorable=True)
    protocol_name: string | None = v("5+", default=None, ignorable=True)
    assignment: bytes
