"""ShareGroupHeartbeat (API 76): join, stay in and leave a share group (KIP-932)."""

from __future__ import annotations

from klamm.kproto.schema import Message, Struct, int16, int32, string, uuid


class ShareGroupHeartbeatRequest(Message, key=76, versions="1", flexible="0+"):
    """A member's heartbeat. `subscribed_topic_names` is null if it has not changed.

    `member_epoch` is 0 to join, -1 to leave, and otherwise the epoch from the last response.
    """

    group_id: string
    member_id: string
    member_epoch: int32
    rack_id: string | None = None
    subscribed_topic_names: list[string] | None = None


class TopicPartitions(Struct):
    topic_id: uuid
    partitions: list[int32]


class ShareGroupHeartbeatResponse(Message, key=76, versions="1", flexible="0+"):
    """The member's epoch, and its assignment if that has changed. A partition can be assigned to several members."""

    throttle_time_ms: int32 = 0
    error_code: int16
    error_message: string | None = None
    member_id: string | None = None
    member_epoch: int32
    heartbeat_interval_ms: int32
    assignment: Assignment | None = None

    class Assignment(Struct):
        topic_partitions: list[TopicPartitions]
