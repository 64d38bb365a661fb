"""CreatePartitions (API 37): add partitions to topics (KIP-195)."""

from __future__ import annotations

from klamm.kproto.schema import Message, Struct, int16, int32, string


class CreatePartitionsRequest(Message, key=37, versions="0-3", flexible="2+"):
    """The topics to add partitions to.

    `count` is a topic's new total number of partitions. If `assignments` is null, the controller chooses the brokers
    for the new partitions.
    """

    topics: list[CreatePartitionsTopic]
    timeout_ms: int32
    validate_only: bool

    class CreatePartitionsTopic(Struct):
        name: string
        count: int32
        assignments: list[CreatePartitionsAssignment] | None

        class CreatePartitionsAssignment(Struct):
            broker_ids: list[int32]


class CreatePartitionsResponse(Message, key=37, versions="0-3", flexible="2+"):
    """An error code for each topic. From v3, a topic can be rejected because a quota is exceeded (KIP-599)."""

    throttle_time_ms: int32 = 0
    results: list[CreatePartitionsTopicResult]

    class CreatePartitionsTopicResult(Struct):
        name: string
        error_code: int16
        error_message: string | None = None
