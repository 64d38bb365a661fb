"""JoinGroup (API 11): become a member of a classic group, or take part in its rebalance."""

from __future__ import annotations

from klamm.kproto.schema import Message, Struct, int16, int32, string, v


class JoinGroupRequest(Message, key=11, versions="0-9", flexible="6+"):
    """Join a classic group. The response is sent when all members have joined, or after the rebalance timeout.

    `session_timeout_ms` is how long the member may go without a heartbeat. `protocols` lists the supported assignors in
    order of preference. Each has metadata, which for consumers is a ConsumerProtocolSubscription. `member_id` is empty
    when the member joins for the first time.

    - v1 adds `rebalance_timeout_ms`, the time that a rebalance waits for the member (KIP-62). If it is -1, the session
      timeout is used.
    - From v4, a first join gets MEMBER_ID_REQUIRED and the member id to rejoin with (KIP-394).
    - v5 adds `group_instance_id`, which makes the member static (KIP-345).
    - v8 adds a `reason` for the broker to log (KIP-800).
    """

    group_id: string
    session_timeout_ms: int32
    rebalance_timeout_ms: int32 = v("1+", default=-1, ignorable=True)
    member_id: string
    group_instance_id: string | None = v("5+", default=None)
    protocol_type: string
    protocols: list[JoinGroupRequestProtocol]
    reason: string | None = v("8+", default=None, ignorable=True)

    class JoinGroupRequestProtocol(Struct):
        name: string
        metadata: bytes


class JoinGroupResponse(Message, key=11, versions="0-9", flexible="6+"):
    """The new generation, its leader, and the protocol that all members support.

    Only the leader receives `members` with their metadata. The leader computes the assignment and sends it in
    SyncGroup.

    v7 adds the protocol type, and makes the protocol type and name null on error (KIP-559). v9 adds `skip_assignment`,
    which tells the leader not to compute an assignment because it has not changed (KIP-814).
    """

    throttle_time_ms: int32 = v("2+", default=0, ignorable=True)
    error_code: int16
    generation_id: int32 = -1
    protocol_type: string | None = v("7+", default=None, ignorable=True)
    protocol_name: string | None = v(nullable="7+")
    leader: string
    skip_assignment: bool = v("9+", default=False)
    member_id: string
    members: list[JoinGroupResponseMember]

    class JoinGroupResponseMember(Struct):
        member_id: string
        group_instance_id: string | None = v("5+", default=None, ignorable=True)
        metadata: bytes
