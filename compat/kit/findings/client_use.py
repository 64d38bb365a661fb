"""What real clients do with the fields and error codes of a response. A finding's grade is based on these tables.

They describe the clients in `clients.toml`. A field is listed if any of them acts on it.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from compat.kit.findings import record_sets
from klamm.kproto import errors

_ADDRESS: Final = "Clients connect to the broker that this field names."
_ENTRY: Final = "Clients match the entries of a response with those of their request."
_SKIPPED: Final = "A consumer never gets these records."
_CHANGED: Final = "The application gets another record than the one that was produced."
_ISOLATION: Final = "A read_committed consumer uses it to tell aborted records and markers from committed records."
_ASSIGNMENT: Final = "A member consumes the partitions that it is assigned."
_PROTOCOL: Final = "The Java consumer fails unless this is null or the value that it has sent."
_EPOCH: Final = "A member sends this epoch with its heartbeats and commits."

_RECORDS: Final[Mapping[str, str]] = {
    record_sets.DAMAGED: "Consumers fail on a batch that they cannot decode.",
    record_sets.NO_RECORDS: _SKIPPED,
    record_sets.GAP: _SKIPPED,
    record_sets.UNEXPECTED: "A consumer gets records that it must not get.",
    record_sets.REPEATED: "Consumers rely on rising offsets to track their position.",
    **dict.fromkeys(record_sets.CONTENT, _CHANGED),
    **dict.fromkeys(("control", "transactional", "producer_id"), _ISOLATION),
}

FIELDS: Final[Mapping[str, Mapping[str, str]]] = {
    "Produce": {
        "baseOffset": "Producers report this offset to the application.",
        **dict.fromkeys(("responses", "partitionResponses", "name", "topicId", "index"), _ENTRY),
    },
    "Fetch": {
        **_RECORDS,
        "highWatermark": "Consumers compute their lag from it, and detect the end of a partition.",
        "lastStableOffset": "A read_committed consumer computes its lag from it.",
        **dict.fromkeys(("abortedTransactions", "producerId", "firstOffset"), _ISOLATION),
        "preferredReadReplica": "A consumer sends its next fetch to the broker that this field names.",
        "recordOffsets": _SKIPPED,
        "waitsForRecords": "An idle consumer sends thousands of requests a second.",
        "latestValues": "An application that restores its state from a compacted topic gets wrong values.",
        "consumedValues": "Records are lost, repeated or reordered.",
        "committedValues": "A read_committed consumer gets exactly these records.",
        **dict.fromkeys(("topic", "topicId", "partitionIndex"), _ENTRY),
        **dict.fromkeys(("responses", "partitions"), _SKIPPED),
    },
    "ListOffsets": {
        "offset": "A consumer starts to read at this offset.",
        **dict.fromkeys(("topics", "partitions", "name", "partitionIndex"), _ENTRY),
    },
    "OffsetForLeaderEpoch": {
        **dict.fromkeys(("endOffset", "leaderEpoch"), "A consumer checks with it whether the log was truncated."),
        **dict.fromkeys(("topics", "partitions", "topic", "partition"), _ENTRY),
    },
    "Metadata": {
        **dict.fromkeys(("brokers", "nodeId", "host", "port", "leaderId", "controllerId"), _ADDRESS),
        **dict.fromkeys(("partitions", "partitionIndex"), "Clients produce to and consume from the listed partitions."),
        **dict.fromkeys(("topics", "name"), _ENTRY),
        "idOfTheCreatedTopic": "Newer clients name a topic by this id in Produce and Fetch.",
    },
    "FindCoordinator": {**dict.fromkeys(("nodeId", "host", "port"), _ADDRESS), "coordinators": _ENTRY, "key": _ENTRY},
    "JoinGroup": {
        **dict.fromkeys(("generationId", "memberId"), "A member identifies itself with it in every later request."),
        "protocolName": "It selects the assignor that the members use.",
        "protocolType": _PROTOCOL,
        **dict.fromkeys(("leader", "members", "metadata", "skipAssignment"), "The leader assigns partitions from it."),
    },
    "SyncGroup": {"assignment": _ASSIGNMENT, "protocolType": _PROTOCOL, "protocolName": _PROTOCOL},
    "Heartbeat": {},
    "LeaveGroup": {},
    "OffsetCommit": dict.fromkeys(("topics", "partitions", "name", "topicId", "partitionIndex"), _ENTRY),
    "OffsetFetch": {
        "committedOffset": "A consumer resumes at this offset after a restart or a rebalance.",
        "metadata": "Kafka Streams and other applications keep their own state in it.",
        **dict.fromkeys(("groups", "topics", "partitions", "groupId", "name", "topicId", "partitionIndex"), _ENTRY),
    },
    "InitProducerId": {"producerId": "If two producers have the same id, their batches are dropped as duplicates."},
    "AddPartitionsToTxn": dict.fromkeys(
        ("resultsByTopicV3AndBelow", "resultsByPartition", "name", "partitionIndex"), _ENTRY
    ),
    "AddOffsetsToTxn": {},
    "TxnOffsetCommit": dict.fromkeys(("topics", "partitions", "name", "topicId", "partitionIndex"), _ENTRY),
    "EndTxn": {"producerId": "A producer uses it for its next transaction."},
    "ConsumerGroupHeartbeat": {
        **dict.fromkeys(("assignment", "topicPartitions", "topicId", "partitions", "owners"), _ASSIGNMENT),
        **dict.fromkeys(("memberId", "memberEpoch"), _EPOCH),
    },
    "ShareFetch": {
        **_RECORDS,
        **dict.fromkeys(("acquiredRecords", "firstOffset", "lastOffset"), "A share consumer processes these records."),
        "deliveryCount": "Applications use it to give up on a record.",
    },
    "ShareAcknowledge": {},
    "CreateTopics": {"topics": _ENTRY, "name": _ENTRY},
    "DescribeConfigs": {"results": _ENTRY, "value": "Tools and frameworks check a topic's settings with it."},
    "ApiVersions": {"differFromVersion0": "Clients pick their API versions from this list."},
}
"""The fields that clients act on, with the reason, by API. Clients ignore the other fields of these APIs."""

NOT_NULL: Final[Mapping[tuple[str, str], str]] = {
    ("Fetch", "records"): "kafka-python's consumer raises TypeError, and librdkafka fails to parse the response.",
}
"""The nullable fields in which null breaks some client, as {(API, field): what happens in the client}."""

MAY_BE_NULL: Final = ("protocolType", "protocolName")
"""Fields of SyncGroup that clients check only if they are not null."""

TOLERATED_BY_ALL: Final = ("Fetch/value/waitsForRecords", "OffsetCommit/accepts/ILLEGAL_GENERATION")
"""The ids of problems that the report rates as serious, although no client fails because of them.

They only waste CPU, or make consumers repeat records after a rebalance.
"""

INFORMATIVE: Final = frozenset({
    "errorMessage", "acknowledgeErrorMessage", "message", "statusDetail", "statusMessage", "throttleTimeMs",
    "authorizedOperations", "clusterAuthorizedOperations", "topicAuthorizedOperations",
    "clientId", "clientHost", "rack", "rackId", "clusterId",
})  # fmt: skip
"""Fields that clients only display, and never act on.

If `FIELDS` has no entry for an API, clients are assumed to act on all of its fields except these.
"""

ONLY_READ_COMMITTED: Final = ("lastStableOffset", "abortedTransactions", "producerId", "firstOffset")
"""The fields of Fetch that a read_uncommitted consumer ignores."""

ERRORS: Final[Mapping[int, str]] = {
    errors.OFFSET_OUT_OF_RANGE: "A consumer needs this error to reset its position.",
    errors.UNKNOWN_TOPIC_OR_PARTITION: "Clients need this error to learn that a topic does not exist.",
    errors.TOPIC_ALREADY_EXISTS: "Applications that create their topics at startup rely on this error.",
    errors.OUT_OF_ORDER_SEQUENCE_NUMBER: "A producer needs this error to keep its batches in order.",
    errors.UNSTABLE_OFFSET_COMMIT: "A consumer needs this error to wait for offsets that are still in a transaction.",
    errors.UNSUPPORTED_VERSION: "A client needs this error to learn that it must do without a newer feature.",
    **dict.fromkeys(
        (errors.REBALANCE_IN_PROGRESS, errors.ILLEGAL_GENERATION, errors.UNKNOWN_MEMBER_ID, errors.FENCED_MEMBER_EPOCH),
        "A member needs this error to give up its partitions and rejoin.",
    ),
}
"""The error codes that clients handle specially, so that a server must return exactly these. Each has the reason."""

SAME_REACTION: Final = (
    {errors.NONE, errors.DUPLICATE_SEQUENCE_NUMBER},
    {errors.REBALANCE_IN_PROGRESS, errors.ILLEGAL_GENERATION, errors.UNKNOWN_MEMBER_ID},
    {errors.INVALID_PRODUCER_EPOCH, errors.PRODUCER_FENCED},
    {errors.UNKNOWN_TOPIC_OR_PARTITION, errors.UNKNOWN_TOPIC_ID, errors.NOT_LEADER_OR_FOLLOWER},
    {errors.COORDINATOR_NOT_AVAILABLE, errors.NOT_COORDINATOR},
)
"""Sets of error codes to which clients react alike."""
