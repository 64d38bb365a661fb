"""CreateTopics (API 19): create topics with their partitions and settings."""

from __future__ import annotations

from klamm.kproto.schema import ZERO_UUID, Message, Struct, int8, int16, int32, string, uuid, v


class CreateTopicsRequest(Message, key=19, versions="2-7", flexible="5+"):
    """The topics to create. Brokers forward the request to the controller (KIP-590).

    `num_partitions` and `replication_factor` are -1 to use the broker's defaults (v4, KIP-464), and must be -1 if
    `assignments` lists each partition's brokers. If `validate_only` is true, the request is only checked. `timeout_ms`
    limits the wait for the controller. From v6, the request can be rejected because a quota is exceeded (KIP-599).
    """

    topics: list[CreatableTopic]
    timeout_ms: int32 = 60000
    validate_only: bool = False

    class CreatableTopic(Struct):
        name: string
        num_partitions: int32
        replication_factor: int16
        assignments: list[CreatableReplicaAssignment]
        configs: list[CreatableTopicConfig]

        class CreatableReplicaAssignment(Struct):
            partition_index: int32
            broker_ids: list[int32]

        class CreatableTopicConfig(Struct):
            name: string
            value: string | None


class CreateTopicsResponse(Message, key=19, versions="2-7", flexible="5+"):
    """For each topic, an error code or the properties of the new topic.

    v5 adds the number of partitions, the replication factor and the settings (KIP-525). If the client is not authorized
    to see these properties, `topic_config_error_code` is set instead. v7 adds the topic id (KIP-516).
    """

    throttle_time_ms: int32 = v(default=0, ignorable=True)
    topics: list[CreatableTopicResult]

    class CreatableTopicResult(Struct):
        name: string
        topic_id: uuid = v("7+", default=ZERO_UUID, ignorable=True)
        error_code: int16
        error_message: string | None = v(default="", ignorable=True)
        topic_config_error_code: int16 = v("5+", default=0, tag=0, ignorable=True)
        num_partitions: int32 = v("5+", default=-1, ignorable=True)
        replication_factor: int16 = v("5+", default=-1, ignorable=True)
        configs: list[CreatableTopicConfigs] | None = v("5+", default=[], ignorable=True)

        class CreatableTopicConfigs(Struct):
            name: string
            value: string | None
            read_only: bool
            config_source: int8 = v(default=-1, ignorable=True)
            is_sensitive: bool
