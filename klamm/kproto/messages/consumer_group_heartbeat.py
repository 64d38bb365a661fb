"""ConsumerGroupHeartbeat (API 68): join, stay in and leave a consumer group (KIP-848).

In this protocol, the broker computes the assignment.
"""

from __future__ import annotations

from klamm.kproto.schema import Message, Struct, int16, int32, string, uuid, v


class ConsumerGroupHeartbeatRequest(Message, key=68, versions="0-1", flexible="0+"):
    """A member's heartbeat, which also serves to join and leave the group.

    Fields that have not changed since the last heartbeat can be null or -1. `member_epoch` is 0 to join, -1 to leave,
    -2 to leave temporarily as a static member, and otherwise the epoch from the last response. `topic_partitions` are
    the partitions that the member currently owns.

    From v1, a member can subscribe with a regular expression, and generates its own id as a UUID (KIP-1082).
    """

    group_id: string
    member_id: string
    member_epoch: int32
    instance_id: string | None = None
    rack_id: string | None = None
    rebalance_timeout_ms: int32 = -1
    subscribed_topic_names: list[string] | None = None
    subscribed_topic_regex: string | None = v("1+", default=None)
    server_assignor: string | None = None
    topic_partitions: list[TopicPartitions] | None = None

    class TopicPartitions(Struct):
        topic_id: uuid
        partitions: list[int32]


class TopicPartitions(Struct):
    topic_id: uuid
    partitions: list[int32]


class ConsumerGroupHeartbeatResponse(Message, key=68, versions="0-1", flexible="0+"):
    """The member's epoch, and its target assignment if that has changed.

    `heartbeat_interval_ms` is the time until the next heartbeat is due. After FENCED_MEMBER_EPOCH or UNKNOWN_MEMBER_ID,
    the member releases all partitions and rejoins.
    """

    throttle_time_ms: int32 = 0
    error_code: int16
    error_message: string | None = None
    member_id: string | None = None
    member_epoch: int32
    heartbeat_interval_ms: int32
    assignment: Assignment | None = None

    class Assignment(Struct):
        topic_partitions: list[TopicPartitions]
