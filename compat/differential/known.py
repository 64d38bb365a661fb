"""The intended differences between klamm and Kafka, each with a number and its reason.

`compat/kit/pages.py` generates `docs/differences.md` from this list. The run fails if no case shows the places of an
entry any more: remove it then.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from functools import cache
from typing import NamedTuple

from compat.differential.cases.list_offsets import AGES
from compat.differential.comparing import Difference, place
from compat.differential.run import SILENT, TIMESTAMP
from klamm.proxy.comparing import ABSENT
from klamm.proxy.normal import ZERO_ID

Patterns = str | tuple[str, ...]
"""A text, or several of which one must match. `*` is any characters; in a struct only those of one field, and `...`
is the other fields."""


class Rule(NamedTuple):
    """A value of klamm that depends on the request."""

    text: str
    holds: Callable[[Difference], bool]


class Place(NamedTuple):
    """The steps in which a difference appears, its field (`[]` is any index), and the values of both servers."""

    case: Patterns
    note: Patterns
    path: Patterns
    klamm: Patterns | Rule
    kafka: Patterns

    def holds(self, found: Difference) -> bool:
        return (
            _matches(self.case, found.case)
            and _matches(self.note, found.note)
            and (_matches(self.path, place(found)) or _matches(self.path, found.path))
            and _matches(self.kafka, found.right)
            and (self.klamm.holds(found) if isinstance(self.klamm, Rule) else _matches(self.klamm, found.left))
        )


def _matches(patterns: Patterns, value: object) -> bool:
    return any(_expression(one).fullmatch(str(value)) for one in alternatives(patterns))


def alternatives(patterns: Patterns) -> tuple[str, ...]:
    """Each of the patterns."""
    return (patterns,) if isinstance(patterns, str) else patterns


@cache
def _expression(pattern: str) -> re.Pattern[str]:
    anything = "[^',]*" if pattern.startswith(("{", "[{")) else ".*"
    return re.compile(re.escape(pattern).replace(r"\*", anything).replace(r"\.\.\.", ".*"), re.DOTALL)


def at(case: Patterns, note: Patterns, *fields: tuple[Patterns, Patterns | Rule, Patterns]) -> tuple[Place, ...]:
    """The places of the same steps. A field is its path, klamm's value, and Kafka's value."""
    return tuple(Place(case, note, *field) for field in fields)


class Known(NamedTuple):
    """An intended difference, its reason and its places. `test`: its test, if no case can show it."""

    number: int
    title: str
    reason: str
    places: tuple[Place, ...] = ()
    test: str = ""


def _is_of_first_record(found: Difference) -> bool:
    """Whether klamm's value is that of the first record at or after both the log start and the requested time."""
    start, wanted_ms = map(int, re.findall("-?[0-9]+", found.note))
    times = [TIMESTAMP + age + second for age in AGES for second in (0, 1)]
    first = next(((offset, ms) for offset, ms in enumerate(times) if offset >= start and ms >= wanted_ms), None)
    return first is not None and found.left == first[found.path.endswith("timestamp")]


def _snapshot_error(partition: int, code: int) -> str:
    return f"{{'name': '*', 'partitions': [{{'index': {partition}, 'errorCode': {code}, ...}}]}}"


def _tasks_again(case: str, note: Patterns, partitions: list[int]) -> tuple[Place, ...]:
    active = (".activeTasks", str([{"subtopologyId": "0", "partitions": partitions}]), "None")
    return at(f"streams_groups.{case}", note, active, ((".standbyTasks", ".warmupTasks"), "[]", "None"))


def _other_topic(note: Patterns, state: str) -> tuple[Place, ...]:
    fields = ", ".join(filter(None, ("'partition': 0, 'errorCode': 0, 'errorMessage': None", state)))
    result = f"{{'topicId': '<id of *>', 'partitions': [{{{fields}}}]}}"
    return at("share_state.topic_without_partitions", note, (".results.*", result, ABSENT))


_ON_CONTROLLER = "controller_listener.quotas_and_features"
_REPEATED = "{'errorCode': 42, 'errorMessage': '<text>', 'resourceType': 2, 'resourceName': '*'}"
_NEW_PARTITION = tuple(
    f"{{'errorCode': 0, 'partitionIndex': 0, 'leaderId': '<node>', {epoch}'replicaNodes': ['<node>'], "
    f"'isrNodes': ['<node>']{offline}}}"
    for epoch, offline in (("", ""), ("", ", 'offlineReplicas': []"), ("'leaderEpoch': 0, ", ", 'offlineReplicas': []"))
)
_LOGGER = "'readOnly': False, 'configSource': 6, 'isSensitive': False, ...}"
_LOGGERS = (
    (".results[].configs.*", "{'name': 'klamm*', 'value': 'INFO', " + _LOGGER, ABSENT),
    (
        ".results[].configs.*",
        ABSENT,
        tuple(
            f"{{'name': '{name}*', 'value': '*', {_LOGGER}" for name in ("kafka", "org.", "state.", "com.", "LogFuture")
        ),
    ),
)

KNOWN: Sequence[Known] = (
    Known(
        2,
        "A fetch never ends in the middle of a batch",
        "Kafka cuts its response at max_bytes, so the last batch can be incomplete, and clients must ignore that "
        "part. klamm ends with the last complete batch that fits. Both send the first batch completely, whatever "
        "its size.",
        (Place(("fetch.*", "random_requests.Fetch"), "*", ".responses[].partitions[].records.cut", "False", "True"),),
    ),
    Known(
        3,
        "Produce: a partition whose records are null",
        "Kafka's request handler fails and sends no response, so the client waits until its timeout. klamm returns "
        "INVALID_RECORD.",
        at(
            "produce.null_records",
            "null",
            (
                "",
                "{'responses': [{'name': '*', 'partitionResponses': [{'index': 0, 'errorCode': 87, 'baseOffset': -1, "
                "'logAppendTimeMs': -1, 'logStartOffset': -1, 'recordErrors': [], 'errorMessage': None}]}], "
                "'throttleTimeMs': 0}",
                SILENT,
            ),
        ),
    ),
    Known(
        4,
        "AlterConfigs with a repeated resource",
        "Kafka's request handler fails and sends no response. klamm returns INVALID_REQUEST for the resource.",
        at(
            "configs.alter_configs",
            "resource twice",
            ("", f"{{'throttleTimeMs': 0, 'responses': [{_REPEATED}, {_REPEATED}]}}", SILENT),
        ),
    ),
    Known(
        5,
        "IncrementalAlterConfigs with an unknown operation",
        "Kafka fails with an unexpected exception: UNKNOWN_SERVER_ERROR without a message. klamm returns "
        "INVALID_REQUEST with a message that names the operation.",
        at(
            "configs.incremental_topic",
            ("unknown operation*", "operation -1*"),
            (".responses[].errorCode", "42", "-1"),
            (".responses[].errorMessage", "<text>", "None"),
        ),
    ),
    Known(
        6,
        "Metadata for a topic with neither name nor id",
        "Kafka fails with an unexpected exception: UNKNOWN_SERVER_ERROR. klamm returns UNKNOWN_TOPIC_ID for that "
        "topic, and the others as usual.",
        at(
            "metadata.by_id",
            "neither",
            (".errorCode", "0", "-1"),
            (".topics[].errorCode", "100", "-1"),
            (".topics[].name", "None", ""),
            (".brokers.*", "{'nodeId': '<node>', 'host': '<host>', 'port': '<port>', 'rack': None}", ABSENT),
            (".clusterId", "<cluster 1>", "None"),
            (".controllerId", "<node>", "-1"),
        ),
    ),
    Known(
        7,
        "Produce: compression types 5 to 7",
        "These codecs do not exist. Kafka fails with an unexpected exception, UNKNOWN_SERVER_ERROR; klamm returns "
        "UNSUPPORTED_COMPRESSION_TYPE.",
        at(
            "produce.bad_records",
            ("compression 5", "compression 7"),
            (".responses[].partitionResponses[].errorCode", "76", "-1"),
            (".responses[].partitionResponses[].logStartOffset", "0", "-1"),
        ),
    ),
    Known(
        10,
        "DescribeTopicPartitions with an empty topic name",
        "Kafka fails with an unexpected exception: UNKNOWN_SERVER_ERROR. klamm returns INVALID_TOPIC_EXCEPTION, as "
        "for any other invalid name.",
        at(
            "metadata.describe_topic_partitions",
            "name ''",
            (".topics[].errorCode", "17", "-1"),
            (".topics[].topicAuthorizedOperations", "3576", "-2147483648"),
        ),
    ),
    Known(
        11,
        "Fetch by topic id: the zero id before another unknown id",
        "Kafka fails with an unexpected exception: UNKNOWN_SERVER_ERROR for the whole request. klamm responds for "
        "each partition, with UNKNOWN_TOPIC_ID for these.",
        at(
            "fetch.zero_id",
            "before an unknown id",
            (".errorCode", "0", "-1"),
            (
                ".responses.*",
                "{'topicId': '*', 'partitions': [{'partitionIndex': 0, 'errorCode': 100, 'highWatermark': -1, "
                "'lastStableOffset': -1, 'logStartOffset': -1, 'abortedTransactions': [], 'preferredReadReplica': -1, "
                "'records': ''}]}",
                ABSENT,
            ),
        ),
    ),
    Known(
        12,
        "Automatic creation of topics by a Metadata request",
        "Kafka returns UNKNOWN_TOPIC_OR_PARTITION for the request that triggers the creation, and the client "
        "repeats it. klamm waits for the controller for up to 100 ms, so the first response usually contains the "
        "topic and a new producer need not repeat the request. After the deletion of a topic it responds like "
        "Kafka.",
        at(
            "metadata.auto_creation",
            "not there yet",
            (".topics[].errorCode", "0", "3"),
            (".topics[].topicId", "<id of *>", ZERO_ID),
            (".topics[].partitions.*", _NEW_PARTITION, ABSENT),
        ),
    ),
    Known(
        13,
        "The loggers of a broker",
        "Both list and change their own loggers (KIP-412), whose names are those of the parts of each program.",
        (
            *at("configs.broker_loggers", "all loggers", *_LOGGERS),
            *at("random_requests.DescribeConfigs", "*'resourceType': 8*", *_LOGGERS),
        ),
    ),
    Known(
        14,
        "ListOffsets by time, when the records of that time are deleted",
        "Kafka searches only the first segment whose highest timestamp is high enough. If all its records of that "
        "time are below the log start or removed by compaction, Kafka returns no offset, and a consumer with that "
        "start time begins at the end. klamm continues with the next segment and returns the first existing record.",
        at(
            "list_offsets.over_segments",
            "from *, timestamp *",
            (".topics[].partitions[].offset", Rule("that of the first such record", _is_of_first_record), "-1"),
            (".topics[].partitions[].timestamp", Rule("that of the first such record", _is_of_first_record), "-1"),
            (".topics[].partitions[].leaderEpoch", "0", "-1"),
        ),
    ),
    Known(
        16,
        "AlterClientQuotas: host names",
        "For the quota of an address, Kafka's controller resolves the host name and refuses one that it cannot "
        "resolve. klamm's controller makes no network requests for a decision, and accepts every valid host name.",
        at(
            "client_quotas.hosts_that_nobody_knows",
            "a host",
            (".entries[].errorCode", "0", "42"),
            (".entries[].errorMessage", "None", "<text>"),
        ),
    ),
    Known(
        17,
        "FetchSnapshot: errors",
        "Kafka creates a response with the error (SNAPSHOT_NOT_FOUND, FENCED_LEADER_EPOCH, ...), but cannot encode "
        "it because a required field is missing. The client gets UNKNOWN_SERVER_ERROR without topics. A request "
        "without partitions ends Kafka's controller. klamm returns the actual error.",
        (
            *at("quorum.snapshots", ("the log, *", "another topic, *", "partition 1, *"), (".errorCode", "0", "-1")),
            *at(
                "quorum.snapshots",
                "the log, *",
                (".nodeEndpoints", "[{'nodeId': '<node>', 'host': '<host>', 'port': '<controller port>'}]", ABSENT),
            ),
            *at("quorum.snapshots", "the log, this epoch, *", (".topics.*", _snapshot_error(0, 98), ABSENT)),
            *at("quorum.snapshots", "the log, epoch 0, *", (".topics.*", _snapshot_error(0, 74), ABSENT)),
            *at("quorum.snapshots", "the log, new epoch, *", (".topics.*", _snapshot_error(0, 75), ABSENT)),
            *at("quorum.snapshots", "another topic, *", (".topics.*", _snapshot_error(0, 3), ABSENT)),
            *at("quorum.snapshots", "partition 1, *", (".topics.*", _snapshot_error(1, 3), ABSENT)),
        ),
    ),
    Known(
        19,
        "BrokerRegistration with the id of the only broker",
        "A klamm broker in the process of the only controller has no session while it is the only broker: it cannot"
        " become unreachable alone, and after a kill it can register again at once. A second broker with its id "
        "gets the other errors of its registration; Kafka returns DUPLICATE_BROKER_REGISTRATION first.",
        at("controllers.register_brokers", "the id of a broker that lives", (".errorCode", "119", "101")),
    ),
    Known(
        20,
        "AlterConfigs and IncrementalAlterConfigs sent to a controller",
        "Kafka's brokers refuse a null value and an unknown type of resource before they forward a request. Its "
        "controllers accept the null value, and return UNSUPPORTED_VERSION for the type. klamm's controllers refuse"
        " both with INVALID_REQUEST, like brokers.",
        (
            *at(
                "controller_listener.settings",
                "no value",
                (".responses[].errorCode", "42", "0"),
                (".responses[].errorMessage", "<text>", "None"),
            ),
            *at("controller_listener.settings", "an unknown kind", (".responses[].errorCode", "42", "35")),
        ),
    ),
    Known(
        21,
        "DescribeUserScramCredentials sent to a controller",
        "Kafka's controllers advertise this API and fail, with UNKNOWN_SERVER_ERROR or without a response. klamm's "
        "controllers respond like its brokers.",
        (
            *at(
                _ON_CONTROLLER,
                "None",
                ("", "{'throttleTimeMs': 0, 'errorCode': 0, 'errorMessage': '', 'results': []}", SILENT),
            ),
            *at(
                _ON_CONTROLLER,
                "[*]",
                (".errorCode", "0", "-1"),
                (".errorMessage", "", "None"),
                (".results[].user", "nobody", ""),
                (".results[].errorCode", "91", "-1"),
                (".results[].errorMessage", "<text>", "None"),
                (
                    ".results",
                    "[{'user': 'nobody', 'errorCode': 92, 'errorMessage': '<text>', 'credentialInfos': []}]",
                    "[{'user': '', 'errorCode': -1, ...}]",
                ),
            ),
        ),
    ),
    Known(
        22,
        "DescribeTopicPartitions with a cursor far after the last partition",
        "Kafka continues counting from the cursor. Above the largest int32 its next cursor is negative, and Kafka "
        "itself refuses that cursor. klamm continues with the next topic.",
        at(
            "random_requests.DescribeTopicPartitions",
            "*'partitionIndex': 2147483647*",
            (".nextCursor", "None", "{'topicName': '*', 'partitionIndex': -2147483648}"),
        ),
    ),
    Known(
        25,
        "Addresses of a listener on all interfaces",
        "Without an entry in advertised.listeners, Kafka gives all clients the name of its machine, which many cannot "
        "resolve; if there are only entries for other listeners, clients get no address at all. klamm gives each client"
        " the address that it has connected to. The compared servers listen on 127.0.0.1, where both are the same.",
        test="tests/server/network/test_reached_address.py",
    ),
    Known(
        30,
        "WriteTxnMarkers with a repeated partition",
        "Kafka writes the marker, but sends no response. klamm responds as if the partition were named once.",
        at(
            "markers.places",
            "a partition twice",
            (
                "",
                "{'markers': [{'producerId': '<producer *>', 'topics': [{'name': '*', "
                "'partitions': [{'partitionIndex': 0, 'errorCode': 0}]}]}]}",
                SILENT,
            ),
        ),
    ),
    Known(
        31,
        "WriteTxnMarkers with a negative epoch",
        "Kafka's request handler fails: UNKNOWN_SERVER_ERROR. klamm returns INVALID_PRODUCER_EPOCH.",
        at("markers.places", "epoch -1", (".markers[].topics[].partitions[].errorCode", "47", "-1")),
    ),
    Known(
        32,
        "The last stable offset if the log start is inside the first batch of an open transaction",
        "Kafka returns the first offset of that batch, which is below the log start and cannot be read. klamm returns "
        "the log start.",
        at(
            "markers.records_deleted",
            "below 3, *",
            (".responses[].partitions[].lastStableOffset", "3", "2"),
            (".topics[].partitions[].offset", "3", "2"),
        ),
    ),
    Known(
        33,
        "Share groups: what is wrong with a request",
        "For most invalid ShareFetch and ShareAcknowledge requests, Kafka returns an error code without a message. "
        "klamm adds one that names the cause.",
        at(
            ("share_*", "random_requests.ShareFetch", "random_requests.ShareAcknowledge"),
            "*",
            (
                (".errorMessage", "*.partitions[].errorMessage", "*.partitions[].acknowledgeErrorMessage"),
                "<text>",
                "None",
            ),
        ),
    ),
    Known(
        34,
        "Streams groups: a topology with a repeated subtopology",
        "Kafka fails with an unexpected exception: UNKNOWN_SERVER_ERROR. klamm returns STREAMS_INVALID_TOPOLOGY.",
        at(
            "streams_groups.topologies",
            "a repeated part",
            (".errorCode", "130", "-1"),
            (".errorMessage", "<text>", "None"),
        ),
    ),
    Known(
        35,
        "Streams groups: a response with tasks is lost",
        "Kafka sends new tasks only once. If that response does not arrive, nobody processes them until the next "
        "assignment. klamm sends a member its tasks again when the request names others.",
        (
            *_tasks_again("slow_members", "a still has them", [0, 1]),
            *_tasks_again("slow_members", "a repeats the last epoch", [0, 2]),
            *_tasks_again("lost_responses", "b repeats its epoch", [2, 3]),
            *_tasks_again("lost_responses", ("b repeats its tasks", "b repeats the last epoch"), [0, 1, 2, 3]),
            *_tasks_again("wrong_heartbeats", "tasks of others", [0, 1]),
        ),
    ),
    Known(
        36,
        "State of share groups: a topic without partitions",
        "If one of the topics in a ReadShareGroupState, WriteShareGroupState, DeleteShareGroupState or "
        "ReadShareGroupStateSummary request has no partitions, Kafka does nothing and returns no results. klamm serves "
        "the other topics.",
        (
            *_other_topic("read", "'stateEpoch': 1, 'startOffset': 5, 'stateBatches': []"),
            *_other_topic("summary", "'stateEpoch': 1, 'leaderEpoch': 0, 'startOffset': 5"),
            *_other_topic(("write", "delete"), ""),
        ),
    ),
    Known(
        37,
        "Access rules with ANY or MATCH",
        "These values are only for filters. Kafka refuses all rules of the request with UNKNOWN_SERVER_ERROR. klamm "
        "refuses the invalid rule with INVALID_REQUEST, and creates the others.",
        at(
            "access_rules.odd_rules",
            ("type 1", "pattern 1", "pattern 2", "operation 1", "permission 1"),
            (".results[0].errorCode", "42", "-1"),
            (".results[0].errorMessage", "<text>", "None"),
            (".results[1].errorCode", "0", "-1"),
            (".results[1].errorMessage", "", "None"),
        ),
    ),
    Known(
        38,
        "Messages of refused requests",
        "If a client lacks a permission, Kafka sends an error message for some APIs, and null or an empty text for "
        "others. klamm always sends the message.",
        at("rights.*", "*", ("*.errorMessage", "<text>", ("None", ""))),
    ),
    Known(
        39,
        "ListPartitionReassignments without permission",
        "Kafka lists the requested partitions, without replicas, beside the error. klamm lists nothing.",
        at(
            "rights.*",
            "*",
            (
                ".topics.*",
                ABSENT,
                "{'name': '*', 'partitions': [{'partitionIndex': 0, 'replicas': [], 'addingReplicas': [], "
                "'removingReplicas': []}]}",
            ),
        ),
    ),
    Known(
        40,
        "AlterShareGroupOffsets: ids of refused topics",
        "Kafka returns the id of a topic that the client may not read. klamm returns only the requested name.",
        at("rights.*", "*", (".responses[].topicId", ZERO_ID, "<id of *>")),
    ),
    Known(
        41,
        "Fetches over a quota",
        "For a client that exceeds `consumer_byte_rate`, Kafka reads the records, but sends an empty response. A batch "
        "that is larger than the quota of ten seconds never arrives. klamm sends the records, and the client waits "
        "afterwards.",
        test="tests/server/quotas/test_quotas_of_a_node.py",
    ),
    Known(
        42,
        "Very large regular expressions",
        "In klamm a regular expression can have 100,000 elements with its repetitions written out, and 200 nested "
        "groups. Larger ones get INVALID_REGULAR_EXPRESSION. Kafka has no limit but its memory and stack.",
        test="tests/coordinators/consumer/test_patterns.py",
    ),
    Known(
        43,
        "Dead letters of a large compressed batch",
        "Kafka omits the copies of all records of a compressed batch that exceeds the limit of the dead-letter topic "
        "after decompression. klamm copies each record that fits the topic, unless the batch also exceeds 16 MB.",
        test="tests/server/shares/test_dead_letters.py",
    ),
    Known(
        44,
        "Which records a share fetch gets first",
        "klamm begins with the partition that has waited longest, Kafka rotates by the epoch of the session. After "
        "DeleteRecords Kafka delivers the deleted part of a batch; klamm delivers no record below the log start.",
        test="tests/server/shares/test_share_reads.py",
    ),
    Known(
        45,
        "Two assignors that equally many members prefer",
        "Kafka then raises the epoch of a consumer group with every heartbeat. klamm keeps it.",
        test="tests/coordinators/consumer/test_consumer_groups.py",
    ),
)


def explanation(found: Difference, known: Sequence[Known] = KNOWN) -> tuple[int, Place] | None:
    """The number and the place of an entry that explains a difference."""
    return next(((entry.number, place) for entry in known for place in entry.places if place.holds(found)), None)
