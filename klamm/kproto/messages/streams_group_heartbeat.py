"""StreamsGroupHeartbeat (API 88): join, stay in and leave a streams group; the broker assigns tasks (KIP-1071)."""

from __future__ import annotations

from klamm.kproto.schema import Message, Struct, int8, int16, int32, int64, string, uint16, v


class KeyValue(Struct):
    key: string
    value: string


class TopicInfo(Struct):
    name: string
    partitions: int32
    replication_factor: int16
    topic_configs: list[KeyValue]


class Endpoint(Struct):
    host: string
    port: uint16


class TaskOffset(Struct):
    subtopology_id: string
    partition: int32
    offset: int64


class TaskIds(Struct):
    subtopology_id: string
    partitions: list[int32]


class StreamsGroupHeartbeatRequest(Message, key=88, versions="0-1", flexible="0+"):
    """A member's heartbeat, which also serves to join and leave the group.

    Fields that have not changed since the last heartbeat can be null or -1. `member_epoch` is 0 to join, -1 to leave,
    and -2 to leave temporarily as a static member. `topology` describes the application's subtopologies. A task is
    identified by a subtopology and a partition.
    """

    group_id: string
    member_id: string
    member_epoch: int32
    endpoint_information_epoch: int32
    instance_id: string | None = None
    rack_id: string | None = None
    rebalance_timeout_ms: int32 = -1
    topology: Topology | None = None
    active_tasks: list[TaskIds] | None = None
    standby_tasks: list[TaskIds] | None = None
    warmup_tasks: list[TaskIds] | None = None
    process_id: string | None = None
    user_endpoint: Endpoint | None = None
    client_tags: list[KeyValue] | None = None
    task_offsets: list[TaskOffset] | None = None
    task_end_offsets: list[TaskOffset] | None = None
    shutdown_application: bool = False

    class Topology(Struct):
        epoch: int32
        subtopologies: list[Subtopology]

        class Subtopology(Struct):
            subtopology_id: string
            source_topics: list[string]
            source_topic_regex: list[string]
            state_changelog_topics: list[TopicInfo]
            repartition_sink_topics: list[string]
            repartition_source_topics: list[TopicInfo]
            copartition_groups: list[CopartitionGroup]

            class CopartitionGroup(Struct):
                source_topics: list[int16]
                source_topic_regex: list[int16]
                repartition_source_topics: list[int16]


class Status(Struct):
    status_code: int8
    status_detail: string


class TopicPartition(Struct):
    topic: string
    partitions: list[int32]


class StreamsGroupHeartbeatResponse(Message, key=88, versions="0-1", flexible="0+"):
    """The member's epoch, and its active, standby and warm-up tasks if they have changed.

    `status` lists the group's problems, with these codes:

    - 0: the member's topology is stale.
    - 1: source topics are missing.
    - 2: topics have the wrong number of partitions.
    - 3: internal topics are missing.
    - 4: the application must shut down.
    - 5: the assignment is delayed.
    - 6: client tags are missing.

    From v1, the broker can ask the member for a description of the topology (KIP-1331).
    """

    throttle_time_ms: int32 = 0
    error_code: int16
    error_message: string | None = None
    member_id: string
    member_epoch: int32
    heartbeat_interval_ms: int32
    acceptable_recovery_lag_legacy: int32 = v("0", default=0, formerly={"acceptable_recovery_lag": "0"})
    task_offset_interval_ms: int32
    acceptable_recovery_lag: int64 = v("1+", default=-1, ignorable=True)
    status: list[Status] | None
    active_tasks: list[TaskIds] | None = None
    standby_tasks: list[TaskIds] | None = None
    warmup_tasks: list[TaskIds] | None = None
    topology_description_required: bool = v("1+", default=False)
    endpoint_information_epoch: int32
    partitions_by_user_endpoint: list[EndpointToPartitions] | None = None

    class EndpointToPartitions(Struct):
        user_endpoint: Endpoint
        active_partitions: list[TopicPartition]
        standby_partitions: list[TopicPartition]
