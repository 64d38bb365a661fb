"""The intended differences between klamm and Kafka, each with a number and its reason.

`compat/kit/pages.py` generates `docs/reference/differences.md` from this list. The run fails if no case shows the
places of an entry any more: remove it then.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from functools import cache
from typing import NamedTuple

from compat.kit.differential.comparing import Difference, place
from compat.kit.differential.run import SILENT
from klamm.proxy.comparison import ABSENT
from klamm.proxy.normalize import ZERO_ID

Patterns = str | tuple[str, ...]
"""A text, or several of which one must match. `*` is any characters; in a struct only those of one field, and `...`
is the other fields."""


class Place(NamedTuple):
    """The steps in which a difference appears, its field (`[]` is any index), and the values of both servers."""

    case: Patterns
    note: Patterns
    path: Patterns
    klamm: Patterns
    kafka: Patterns

    def holds(self, found: Difference) -> bool:
        return (
            _matches(self.case, found.case)
            and _matches(self.note, found.note)
            and (_matches(self.path, place(found)) or _matches(self.path, found.path))
            and _matches(self.kafka, found.right)
            and _matches(self.klamm, found.left)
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


def at(case: Patterns, note: Patterns, *fields: tuple[Patterns, Patterns, Patterns]) -> tuple[Place, ...]:
    """The places of the same steps. A field is its path, klamm's value, and Kafka's value."""
    return tuple(Place(case, note, *field) for field in fields)


class Known(NamedTuple):
    """An intended difference, its reason and its places. `test`: its test, if no case can show it.

    `texts`: the places where both servers send an error message, with other words.
    `is_lenient`: it exists only with `klamm.lenient`. `hides`: for the others, whether it can hide a bug of a user.
    """

    number: int
    title: str
    reason: str
    places: tuple[Place, ...] = ()
    test: str = ""
    texts: tuple[Place, ...] = ()
    is_lenient: bool = False
    hides: str = ""


def _snapshot_error(partition: int, code: int) -> str:
    return f"{{'name': '*', 'partitions': [{{'index': {partition}, 'errorCode': {code}, ...}}]}}"


def _other_topic(note: Patterns, state: str) -> tuple[Place, ...]:
    fields = ", ".join(filter(None, ("'partition': 0, 'errorCode': 0, 'errorMessage': None", state)))
    result = f"{{'topicId': '<id of *>', 'partitions': [{{{fields}}}]}}"
    return at("share_state.topic_without_partitions", note, (".results.*", result, ABSENT))


_ON_CONTROLLER = "controller_listener.quotas_and_features"
_REPEATED = "{'errorCode': 42, 'errorMessage': '<text>', 'resourceType': 2, 'resourceName': '*'}"
_BOTH_FAIL = "No: the request fails on both servers."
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
        "part. klamm ends with the last complete batch that fits. Both send the first batch completely, whatever its "
        "size.",
        test="tests/server/test_lenient.py",
        is_lenient=True,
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
        hides=_BOTH_FAIL,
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
        hides=_BOTH_FAIL,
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
        hides=_BOTH_FAIL,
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
        hides="No: client libraries do not send such a request, and klamm reports an error too.",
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
        hides=_BOTH_FAIL,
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
        hides=_BOTH_FAIL,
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
        hides="No: client libraries fetch by name if they have no topic id, and klamm reports an error too.",
    ),
    Known(
        12,
        "The first request for a new topic, a coordinator or a producer id",
        "Kafka returns UNKNOWN_TOPIC_OR_PARTITION for the Metadata request that creates a topic, "
        "COORDINATOR_NOT_AVAILABLE for the FindCoordinator request that creates an internal one, and "
        "COORDINATOR_LOAD_IN_PROGRESS for the first InitProducerId request of a broker. The client repeats them. "
        "klamm waits for the controller for up to 2 s, so the first request usually succeeds. After the deletion "
        "of a topic it responds like Kafka. To CreateTopics, CreatePartitions and a Metadata request that creates a "
        "topic, klamm responds when all brokers serve the new partitions, or after 2 s; Kafka's brokers can refuse "
        "them for some milliseconds more.",
        test="tests/server/test_lenient.py",
        is_lenient=True,
    ),
    Known(
        13,
        "The loggers of a broker",
        "Both list and change their own loggers (KIP-412), whose names are those of the parts of each program.",
        (
            *at("configs.broker_loggers", "all loggers", *_LOGGERS),
            *at("random_requests.DescribeConfigs", "*'resourceType': 8*", *_LOGGERS),
        ),
        hides="Only in a program that names one of klamm's own loggers.",
    ),
    Known(
        14,
        "ListOffsets by time, when the records of that time are deleted",
        "Kafka searches only the first segment whose highest timestamp is high enough. If all its records of that "
        "time are below the log start or removed by compaction, Kafka returns no offset, and a consumer with that "
        "start time begins at the end. klamm continues with the next segment and returns the first existing record.",
        test="tests/server/test_lenient.py",
        is_lenient=True,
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
        hides="It can hide a misspelt host name. Whether a name resolves depends on the controller's machine, so a "
        "test with Kafka on another machine cannot show it either. Addresses are checked as in Kafka.",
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
        hides=_BOTH_FAIL,
    ),
    Known(
        19,
        "BrokerRegistration with the id of the only broker",
        "A klamm broker in the process of the only controller has no session while it is the only broker: it cannot"
        " become unreachable alone, and after a kill it can register again at once. A second broker with its id "
        "gets the other errors of its registration; Kafka returns DUPLICATE_BROKER_REGISTRATION first.",
        at("controllers.register_brokers", "the id of a broker that lives", (".errorCode", "119", "101")),
        hides=_BOTH_FAIL,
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
        hides="No: klamm refuses more than Kafka.",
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
        hides="Only in a program that writes this request itself: Kafka's admin client refuses to send it to a "
        "controller.",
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
        hides="No: clients repeat the cursor of the last response, which is never that large.",
    ),
    Known(
        25,
        "Addresses of a listener on all interfaces",
        "Without an entry in advertised.listeners, Kafka gives all clients the name of its machine, which many cannot "
        "resolve; if there are only entries for other listeners, clients get no address at all. klamm gives each client"
        " the address that it has connected to. The compared servers listen on 127.0.0.1, where both are the same.",
        test="tests/server/network/test_auto_advertise.py",
        hides="Not in a client program. It can hide that a configuration meant for Kafka lacks `advertised.listeners`; "
        "with that setting both servers give the same addresses.",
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
        hides="No: brokers and the admin client name each partition once.",
    ),
    Known(
        31,
        "WriteTxnMarkers with a negative epoch",
        "Kafka's request handler fails: UNKNOWN_SERVER_ERROR. klamm returns INVALID_PRODUCER_EPOCH.",
        at("markers.places", "epoch -1", (".markers[].topics[].partitions[].errorCode", "47", "-1")),
        hides=_BOTH_FAIL,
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
        hides="No: no consumer can read below the log start, so both values give it the same records.",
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
        hides=_BOTH_FAIL,
    ),
    Known(
        35,
        "Streams groups: a response with tasks is lost",
        "Kafka sends new tasks only once. If that response does not arrive, nobody processes them until the next "
        "assignment. klamm sends a member its tasks again when the request names others.",
        test="tests/coordinators/streams/test_streams_groups.py",
        is_lenient=True,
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
        hides="No: only brokers send these requests, always with partitions.",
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
        hides="No: the invalid rule fails on both servers, and Kafka's admin client refuses to send it.",
    ),
    Known(
        38,
        "A change of loggers without permission",
        "Kafka sends no error message for it. klamm sends the same message as for other settings of a broker.",
        at("rights.*", "*", (".responses[5].errorMessage", "<text>", "None")),
        hides=_BOTH_FAIL,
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
        hides="No: the request fails on both servers, and klamm reveals less.",
    ),
    Known(
        40,
        "AlterShareGroupOffsets: ids of refused topics",
        "Kafka returns the id of a topic that the client may not read. klamm returns only the requested name.",
        at("rights.*", "*", (".responses[].topicId", ZERO_ID, "<id of *>")),
        hides="No: the request fails on both servers, and klamm reveals less.",
    ),
    Known(
        41,
        "Fetches over a quota",
        "For a client that exceeds `consumer_byte_rate`, Kafka reads the records, but sends none. A batch that is "
        "larger than the quota of ten seconds never arrives. klamm sends the records, and the client waits "
        "afterwards.",
        test="tests/server/test_lenient.py",
        is_lenient=True,
    ),
    Known(
        42,
        "Very large regular expressions",
        "In klamm a regular expression can have 100,000 elements with its repetitions written out, and 200 nested "
        "groups. Larger ones get INVALID_REGULAR_EXPRESSION. Kafka has no limit but its memory and stack.",
        test="tests/patterns/test_patterns.py",
        hides="No: klamm refuses more than Kafka.",
    ),
    Known(
        43,
        "Dead letters of a large compressed batch",
        "Kafka omits the copies of all records of a compressed batch that exceeds the limit of the dead-letter topic "
        "after decompression. klamm copies each record that fits the topic, unless the batch also exceeds 16 MB.",
        test="tests/server/shares/test_dead_letters.py",
        is_lenient=True,
    ),
    Known(
        44,
        "Which records a share fetch gets first",
        "klamm begins with the partition that has waited longest, Kafka rotates by the epoch of the session. After "
        "DeleteRecords Kafka delivers the deleted part of a batch; klamm delivers no record below the log start.",
        test="tests/server/shares/test_share_reads.py",
        hides="Kafka does not promise an order of partitions. A test that deletes a part of a batch, and expects that "
        "a share consumer does not get these records, can pass on klamm alone.",
    ),
    Known(
        45,
        "Two assignors that equally many members prefer",
        "Kafka then raises the epoch of a consumer group with every heartbeat. klamm keeps it.",
        test="tests/coordinators/consumer/test_consumer_groups.py",
        hides="No: members get the same partitions, only their epochs differ.",
    ),
    Known(
        46,
        "Error messages with the state of Kafka's process",
        "For some requests without permission on the cluster, Kafka's message is a dump of its request object, with "
        "connection ids and hash codes. For two invalid settings it is that of a Java exception. klamm sends a "
        "sentence that names the cause.",
        hides="Only in a test that compares these messages; the error codes are equal.",
        texts=(
            Place("rights.*", "*", "*.errorMessage", "Cluster authorization failed.", "Request Request(*"),
            *at(
                "wrong_settings.of_brokers",
                "*",
                ("*", "*Log cleaner threads should be at least 1*", "/ by zero"),
                ("*", "*expected pairs of the form host:count", "Error parsing configuration property *: begin 0, *"),
            ),
        ),
    ),
    Known(
        47,
        "Names of Java classes in settings of brokers",
        "Kafka refuses a class that it cannot load. klamm loads no classes: it accepts the name and logs that it has "
        "no effect, or refuses it if it asks for protection.",
        at(
            "wrong_settings.of_brokers",
            "*metric.reporters*",
            (".responses[].errorCode", "0", "42"),
            (".responses[].errorMessage", "None", "<text>"),
        ),
        hides="It can hide a misspelt class name. Which classes exist depends on the installation of Kafka.",
        texts=at(
            "wrong_settings.of_brokers",
            "*.class'*",
            (
                "*",
                "Cannot update these configs at default cluster level*",
                "Invalid value *: Class * could not be found.",
            ),
        ),
    ),
    Known(
        48,
        "A minimum compaction lag above the maximum, for brokers",
        "Kafka accepts such a change while it runs, although it does not start with these values. klamm refuses it.",
        at(
            "wrong_settings.of_brokers_together",
            "*log.cleaner.min.compaction.lag.ms*",
            (".responses[].errorCode", "42", "0"),
            (".responses[].errorMessage", "<text>", "None"),
        ),
        hides="No: klamm refuses more than Kafka.",
    ),
    Known(
        49,
        "Several invalid settings in one request",
        "The message names one of them. Kafka and klamm check them in different orders.",
        hides="Only in a test that compares this message; the error codes are equal.",
        texts=at("random_requests.IncrementalAlterConfigs", "*", ("*", "Can't APPEND to *", "Can't APPEND to *")),
    ),
    Known(
        50,
        "Members of consumer, share and streams groups learn of a change at once",
        "Kafka's responses have a heartbeat interval of 5 s, and a group gets at most one assignment a second. In "
        "klamm the interval is 100 ms while a group changes, and grows to 5 s at rest, when the response to a "
        "heartbeat waits for news. There is no minimum time between assignments, nor Kafka's 10 s between two "
        "look-ups of the topics for a pattern. Intervals that are set for the broker or the group count as in Kafka.",
        test="tests/server/test_group_pace.py",
        is_lenient=True,
    ),
    Known(
        51,
        "A waiting fetch ends when another request arrives",
        "In Kafka a request waits until the Fetch or ShareFetch before it on its connection has records, or has "
        "waited for `max_wait_ms`. klamm ends such a fetch, unless its `min_bytes` is above 1. Another fetch does not "
        "end it, except for the Fetch that closes a session.",
        test="tests/server/test_no_waits.py",
        is_lenient=True,
    ),
    Known(
        52,
        "A new group of kafka-python waits 150 ms",
        "If the first member of an empty classic group is kafka-python, the initial rebalance delay is at least 150 "
        "ms. kafka-python joins before it has the metadata of its topics. Without a delay it assigns nothing and "
        "joins again, and version 3.0 then sometimes never reads a record. Kafka's default delay of 3 s prevents "
        "that, too. Other clients do not wait.",
        test="tests/server/test_first_rebalance.py",
        is_lenient=True,
    ),
    Known(
        53,
        "A change of TLS or SASL settings that an open listener would ignore",
        "An open listener only applies new key stores and trust stores. Kafka accepts new values of its other "
        "settings, such as `sasl.enabled.mechanisms`, and goes on with the old ones. klamm refuses them with "
        "INVALID_REQUEST, so that nobody relies on a protection that is not in effect. It accepts settings that have "
        "no effect in klamm, such as `sasl.kerberos.min.time.before.relogin`.",
        test="tests/server/security/test_listener_changes.py",
        hides="No: klamm refuses more than Kafka.",
    ),
)


def explanation(found: Difference, known: Sequence[Known] = KNOWN) -> tuple[int, Place] | None:
    """The number and the place of an entry that explains a difference."""
    return next(((entry.number, place) for entry in known for place in entry.places if place.holds(found)), None)
