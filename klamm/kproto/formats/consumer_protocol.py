"""The payloads that members of classic groups exchange through the coordinator, which treats them as opaque.

They are the `metadata` in JoinGroup and the `assignment` in SyncGroup. Each is preceded by an int16 version.
"""

from __future__ import annotations

from klamm.kproto.schema import Message, Struct, int8, int32, int64, string, uuid, v


class ConsumerProtocolAssignment(Message, versions="0-3"):
    """The partitions that the group's leader assigns to a consumer. `user_data` is for its assignor."""

    assigned_partitions: list[TopicPartition]
    user_data: bytes | None = None

    class TopicPartition(Struct):
        topic: string
        partitions: list[int32]


class ConsumerProtocolSubscription(Message, versions="0-3"):
    """A consumer's subscription.

    v1 adds the partitions that the consumer owns, for cooperative rebalancing (KIP-429). v2 adds the generation in
    which those partitions were assigned, or -1 if unknown. v3 adds the consumer's rack, for rack-aware assignment
    (KIP-881).
    """

    topics: list[string]
    user_data: bytes | None = None
    owned_partitions: list[TopicPartition] = v("1+", default=[], ignorable=True)
    generation_id: int32 = v("2+", default=-1, ignorable=True)
    rack_id: string | None = v("3+", default=None, ignorable=True)

    class TopicPartition(Struct):
        topic: string
        partitions: list[int32]


class TaskId(Struct):
    topic_group_id: int32 = v("1-6", default=0)
    partition: int32 = v("1-6", default=0)


class PartitionToOffsetSum(Struct):
    partition: int32 = v("7-9", default=0)
    offset_sum: int64 = v("7-9", default=0)


class TaskOffsetSum(Struct):
    topic_group_id: int32 = v("7+", default=0)
    partition: int32 = v("10+", default=0)
    offset_sum: int64 = v("10+", default=0)
    named_topology: string | None = v("10+", default="")
    partition_to_offset_sum: list[PartitionToOffsetSum] = v("7-9", default=[])


class ClientTag(Struct):
    key: bytes = v("11+", default=b"")
    value: bytes = v("11+", default=b"")


class SubscriptionInfoData(Message, versions="1-11"):
    """The `user_data` that Kafka Streams puts in a subscription.

    The schema version is stored in a field of the body.
    """

    version: int32
    latest_supported_version: int32 = v("3+", default=-1)
    process_id: uuid
    prev_tasks: list[TaskId] = v("1-6", default=[])
    standby_tasks: list[TaskId] = v("1-6", default=[])
    user_end_point: bytes = v("2+", default=b"")
    task_offset_sums: list[TaskOffsetSum] = v("7+", default=[])
    unique_field: int8 = v("8+", default=0)
    error_code: int32 = v("9+", default=0)
    client_tags: list[ClientTag] = v("11+", default=[])
