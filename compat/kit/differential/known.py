"""The intended differences between klamm and Kafka, each with a number and a reason.

`compat/kit/pages.py` generates `docs/reference/differences.md` from this list. The run fails if an entry no longer
matches any case, so that stale entries get removed.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from functools import cache
from typing import NamedTuple

from compat.kit.differential.comparing import Difference, place
from compat.kit.differential.step import SILENT
from klamm.proxy.comparison import ABSENT
from klamm.proxy.normalize import ZERO_ID

Patterns = str | tuple[str, ...]
"""A wildcard pattern, or a tuple of alternative patterns.

`*` and `...` both match any characters. In a pattern for a struct, which starts with `{` or `[{`, `*` matches only
within one field, while `...` can span several fields.
"""


class Place(NamedTuple):
    """Wildcard patterns that recognize one intended difference between klamm's and Kafka's responses.

    They match the test case's name, the request's label, the field's path (`[]` stands for any index), and each
    server's value.
    """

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
    """Return one or several patterns as a tuple."""
    return (patterns,) if isinstance(patterns, str) else patterns


@cache
def _expression(pattern: str) -> re.Pattern[str]:
    anything = "[^',]*" if pattern.startswith(("{", "[{")) else ".*"
    return re.compile(re.escape(pattern).replace(r"\*", anything).replace(r"\.\.\.", ".*"), re.DOTALL)


def at(case: Patterns, note: Patterns, *fields: tuple[Patterns, Patterns, Patterns]) -> tuple[Place, ...]:
    """Build the patterns that match a known difference in the steps that `case` and `note` select.

    Each item of `fields` is (field path, klamm's value, Kafka's value), and gives one `Place`.
    """
    return tuple(Place(case, note, *field) for field in fields)


class Known(NamedTuple):
    """An intended difference between klamm and Kafka, with its reason.

    `places` has the patterns that match it in responses, and `texts` those that match differently worded error
    messages. If no differential case can show the difference, `test` names a test that does. `is_lenient` means that it
    exists only with the setting `klamm.lenient`. Otherwise, `hides` is a sentence on whether it can hide a bug in a
    user's application.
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
_SCENARIOS = "compat/kit/differential/sequences/test_documented_differences.py"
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
        "Kafka cuts a fetch response off at max_bytes, so the last batch can be incomplete and clients must ignore "
        "it. klamm stops after the last complete batch that fits. Both servers always send the first batch whole, "
        "whatever its size.",
        test="tests/server/test_lenient.py",
        is_lenient=True,
    ),
    Known(
        3,
        "Produce with null records",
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
        "Kafka fails with an unexpected exception and returns UNKNOWN_SERVER_ERROR without a message. klamm returns "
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
        "Kafka fails with an unexpected exception and returns UNKNOWN_SERVER_ERROR. klamm returns UNKNOWN_TOPIC_ID "
        "for that topic, and describes the other topics as usual.",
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
        "Kafka fails with an unexpected exception and returns UNKNOWN_SERVER_ERROR. klamm returns "
        "INVALID_TOPIC_EXCEPTION, as for any other invalid name.",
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
        "Fetch with the zero topic id followed by another unknown id",
        "Kafka fails with an unexpected exception and returns UNKNOWN_SERVER_ERROR for the whole request. klamm "
        "returns UNKNOWN_TOPIC_ID for the affected partitions only.",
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
        "Kafka makes the client retry in three situations. The Metadata request that auto-creates a topic "
        "gets UNKNOWN_TOPIC_OR_PARTITION. The FindCoordinator request that creates an internal topic gets "
        "COORDINATOR_NOT_AVAILABLE. A broker's first InitProducerId request gets COORDINATOR_LOAD_IN_PROGRESS. klamm "
        "waits up to 2 s for the controller instead, so the first request usually succeeds. For a topic that was "
        "deleted, klamm responds as Kafka does. When a request creates topics or partitions, klamm also waits up to 2 "
        "s until all brokers serve them. Kafka's brokers may reject requests for the new partitions for a few "
        "milliseconds after the response.",
        test="tests/server/test_lenient.py",
        is_lenient=True,
    ),
    Known(
        13,
        "Broker logger names",
        "Both servers let you list and change their loggers (KIP-412). The logger names differ, because they follow "
        "each program's own modules.",
        (
            *at("configs.broker_loggers", "all loggers", *_LOGGERS),
            *at("random_requests.DescribeConfigs", "*'resourceType': 8*", *_LOGGERS),
        ),
        hides="Only if your program uses the name of a klamm logger.",
    ),
    Known(
        14,
        "ListOffsets by time, when compaction has emptied a segment",
        "Both servers search only the first segment whose highest timestamp is at or after the requested time. Kafka "
        "dates a segment that compaction has emptied by its file, finds no offset in it, and a consumer that seeks to "
        "that time starts at the end of the log. klamm skips such a segment.",
        test="tests/log/test_timestamps.py",
        hides="Yes, if an application seeks by time in a compacted topic and does not expect to get no offset.",
    ),
    Known(
        16,
        "AlterClientQuotas with an unresolvable host name",
        "When you set an IP quota for a host name, Kafka's controller resolves the name and rejects it if the lookup "
        "fails. klamm's controller makes no network requests while it validates a change, so it accepts any "
        "well-formed host name.",
        at(
            "client_quotas.hosts_that_nobody_knows",
            "a host",
            (".entries[].errorCode", "0", "42"),
            (".entries[].errorMessage", "None", "<text>"),
        ),
        hides="It can hide a misspelt host name. A test against Kafka on another machine would not be reliable "
        "either, because name resolution depends on the controller's machine. IP addresses are validated as in "
        "Kafka.",
    ),
    Known(
        17,
        "FetchSnapshot errors",
        "Kafka builds a response with the right error, such as SNAPSHOT_NOT_FOUND or FENCED_LEADER_EPOCH, but fails "
        "to encode it because a required field is missing. The client gets UNKNOWN_SERVER_ERROR with no topics. A "
        "request without partitions crashes Kafka's controller. klamm returns the actual error.",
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
        "If klamm's only broker shares a process with the only controller, the broker has no session. It needs none, "
        "because it cannot fail while the controller keeps running. Having no session also lets the broker register "
        "again immediately after a crash. If a second broker registers with the same id, Kafka returns "
        "DUPLICATE_BROKER_REGISTRATION. klamm skips that check, and returns the next error that it finds in the "
        "registration.",
        at("controllers.register_brokers", "the id of a broker that lives", (".errorCode", "119", "101")),
        hides=_BOTH_FAIL,
    ),
    Known(
        20,
        "AlterConfigs and IncrementalAlterConfigs sent to a controller",
        "Kafka's brokers reject a null value or an unknown resource type before they forward a request. Kafka's "
        "controllers, however, accept the null value and return UNSUPPORTED_VERSION for the unknown type. klamm's "
        "controllers reject both with INVALID_REQUEST, as brokers do.",
        (
            *at(
                "controller_listener.settings",
                "no value",
                (".responses[].errorCode", "42", "0"),
                (".responses[].errorMessage", "<text>", "None"),
            ),
            *at("controller_listener.settings", "an unknown kind", (".responses[].errorCode", "42", "35")),
        ),
        hides="No: klamm is stricter than Kafka here.",
    ),
    Known(
        21,
        "DescribeUserScramCredentials sent to a controller",
        "Kafka's controllers advertise this API, but then return UNKNOWN_SERVER_ERROR or no response at all. klamm's "
        "controllers give the same response as its brokers.",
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
        hides="Only if your program builds this request itself. Kafka's admin client refuses to send it to a "
        "controller.",
    ),
    Known(
        22,
        "DescribeTopicPartitions with a cursor far beyond the last partition",
        "Kafka computes the next cursor by counting on from the given partition index. If that index is near the "
        "largest int32, the next cursor overflows to a negative number, which Kafka itself then rejects. klamm "
        "continues with the next topic.",
        at(
            "random_requests.DescribeTopicPartitions",
            "*'partitionIndex': 2147483647*",
            (".nextCursor", "None", "{'topicName': '*', 'partitionIndex': -2147483648}"),
        ),
        hides="No: clients send back the cursor from the previous response, which is never that large.",
    ),
    Known(
        25,
        "The advertised address of a listener on all interfaces",
        "If the listener has no entry in advertised.listeners, Kafka advertises the machine's host name, which many "
        "clients cannot resolve. If only other listeners have entries, Kafka advertises no address at all. klamm "
        "gives each client the address that the client connected to. The compatibility kit does not show this "
        "difference, because it runs both servers on 127.0.0.1.",
        test="tests/server/network/test_auto_advertise.py",
        hides="Not in a client program. It can hide that a configuration meant for Kafka lacks "
        "`advertised.listeners`. With that setting, both servers advertise the same addresses.",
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
        "Kafka's request handler fails and returns UNKNOWN_SERVER_ERROR. klamm returns INVALID_PRODUCER_EPOCH.",
        at("markers.places", "epoch -1", (".markers[].topics[].partitions[].errorCode", "47", "-1")),
        hides=_BOTH_FAIL,
    ),
    Known(
        32,
        "The last stable offset after deleting part of an open transaction",
        "This applies when the log start offset lies inside the first batch of an open transaction. Kafka returns "
        "that batch's first offset, which is below the log start offset and cannot be read. klamm returns the log "
        "start offset.",
        at(
            "markers.records_deleted",
            "below 3, *",
            (".responses[].partitions[].lastStableOffset", "3", "2"),
            (".topics[].partitions[].offset", "3", "2"),
        ),
        hides="No: consumers cannot read below the log start offset, so they get the same records either way.",
    ),
    Known(
        34,
        "Streams groups: a topology with a repeated subtopology",
        "Kafka fails with an unexpected exception and returns UNKNOWN_SERVER_ERROR. klamm returns "
        "STREAMS_INVALID_TOPOLOGY.",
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
        "Kafka sends a member its new tasks only once. If that response is lost, nobody processes the tasks until the "
        "next assignment. klamm resends the tasks whenever a member's heartbeat reports tasks that differ from its "
        "assignment.",
        test="tests/coordinators/streams/test_streams_groups.py",
        is_lenient=True,
    ),
    Known(
        36,
        "Share group state requests for a topic without partitions",
        "This concerns ReadShareGroupState, WriteShareGroupState, DeleteShareGroupState and "
        "ReadShareGroupStateSummary. If one topic in the request has no partitions, Kafka ignores the whole request "
        "and returns no results. klamm handles the other topics.",
        (
            *_other_topic("read", "'stateEpoch': 1, 'startOffset': 5, 'stateBatches': []"),
            *_other_topic("summary", "'stateEpoch': 1, 'leaderEpoch': 0, 'startOffset': 5"),
            *_other_topic(("write", "delete"), ""),
        ),
        hides="No: only brokers send these requests, always with partitions.",
    ),
    Known(
        37,
        "Creating an ACL with ANY or MATCH",
        "These values are only valid in filters. Kafka rejects all ACLs in the request with UNKNOWN_SERVER_ERROR. "
        "klamm rejects the invalid ACL with INVALID_REQUEST, and creates the others.",
        at(
            "access_rules.odd_rules",
            ("type 1", "pattern 1", "pattern 2", "operation 1", "permission 1"),
            (".results[0].errorCode", "42", "-1"),
            (".results[0].errorMessage", "<text>", "None"),
            (".results[1].errorCode", "0", "-1"),
            (".results[1].errorMessage", "", "None"),
        ),
        hides="No: the invalid ACL fails on both servers, and Kafka's admin client refuses to send it.",
    ),
    Known(
        38,
        "Changing a logger without permission",
        "Kafka returns the error code without a message. klamm adds the same message as for other broker settings.",
        at("rights.*", "*", (".responses[5].errorMessage", "<text>", "None")),
        hides=_BOTH_FAIL,
    ),
    Known(
        39,
        "ListPartitionReassignments without permission",
        "Along with the error, Kafka lists the requested partitions, each with an empty list of replicas. klamm lists "
        "no partitions.",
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
        "AlterShareGroupOffsets for an unauthorized topic",
        "Kafka reveals the id of a topic that the client is not allowed to read. klamm returns only the name from the "
        "request.",
        at("rights.*", "*", (".responses[].topicId", ZERO_ID, "<id of *>")),
        hides="No: the request fails on both servers, and klamm reveals less.",
    ),
    Known(
        42,
        "Very large regular expressions",
        "klamm limits a regular expression to 200 nested groups, and to 100,000 elements after expanding its "
        "repetitions. Larger expressions get INVALID_REGULAR_EXPRESSION. Kafka is limited only by its memory and "
        "stack.",
        test="tests/patterns/test_patterns.py",
        hides="No: klamm is stricter than Kafka here.",
    ),
    Known(
        43,
        "Dead letters of a large compressed batch",
        "A compressed batch may exceed the dead-letter topic's size limit once it is decompressed. Kafka then copies "
        "none of the batch's records to that topic. klamm copies each record that fits, unless the decompressed batch "
        "also exceeds 16 MB.",
        test="tests/server/shares/test_dead_letters.py",
        is_lenient=True,
    ),
    Known(
        44,
        "Which records a share fetch gets first",
        "klamm starts with the partition that has waited longest, whereas Kafka rotates through the partitions by "
        "session epoch. Also, after DeleteRecords removes part of a batch, Kafka still delivers that part. klamm "
        "never delivers records below the log start offset.",
        test="tests/server/shares/test_share_reads.py",
        hides="The different order cannot, because Kafka does not guarantee any order. However, a test that deletes "
        "part of a batch and expects a share consumer to skip those records may pass only on klamm.",
    ),
    Known(
        45,
        "A tie between two preferred assignors",
        "If two assignors are preferred by the same number of members, Kafka increments the consumer group's epoch "
        "with every heartbeat. klamm leaves the epoch unchanged.",
        test="tests/coordinators/consumer/test_consumer_groups.py",
        hides="No: members get the same partitions, and only their epochs differ.",
    ),
    Known(
        46,
        "Error messages that expose Kafka's internals",
        "For some requests that lack a cluster permission, Kafka's error message is a dump of its request object, "
        "with connection ids and hash codes. For two invalid settings, it is the text of a Java exception. klamm's "
        "message states the cause instead.",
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
        "Java class names in broker settings",
        "Kafka rejects a class that it cannot load. klamm cannot load any classes, so it accepts the name and logs "
        "that the setting has no effect. It rejects the name if the setting is security-relevant.",
        at(
            "wrong_settings.of_brokers",
            "*metric.reporters*",
            (".responses[].errorCode", "0", "42"),
            (".responses[].errorMessage", "None", "<text>"),
        ),
        hides="It can hide a misspelt class name. Which classes exist depends on the Kafka installation.",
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
        "A broker's minimum compaction lag above its maximum",
        "Kafka accepts a dynamic change that sets the minimum compaction lag above the maximum, although it would not "
        "start with these values. klamm rejects the change.",
        at(
            "wrong_settings.of_brokers_together",
            "*log.cleaner.min.compaction.lag.ms*",
            (".responses[].errorCode", "42", "0"),
            (".responses[].errorMessage", "<text>", "None"),
        ),
        hides="No: klamm is stricter than Kafka here.",
    ),
    Known(
        49,
        "Several invalid settings in one request",
        "The error message names only one of the invalid settings. Kafka and klamm check them in a different order, "
        "so they may name different ones.",
        hides="Only in a test that compares this message; the error codes are equal.",
        texts=at("random_requests.IncrementalAlterConfigs", "*", ("*", "Can't APPEND to *", "Can't APPEND to *")),
    ),
    Known(
        50,
        "Members of consumer, share and streams groups learn of a change at once",
        "Kafka tells members to send a heartbeat every 5 s, and computes at most one assignment per second for each "
        "group. klamm uses an interval of 100 ms while a group is changing. In a stable group the interval grows to 5 "
        "s, and klamm delays each heartbeat response until there is an update. klamm reassigns small groups without a "
        "delay, and refreshes a pattern subscription without Kafka's minimum interval of 10 s. Intervals that you set "
        "explicitly for the broker or the group apply as in Kafka.",
        test="tests/server/test_group_pace.py",
        is_lenient=True,
    ),
    Known(
        51,
        "A waiting fetch ends when another request arrives",
        "Kafka handles one request per connection at a time. A request that follows a Fetch or ShareFetch therefore "
        "waits until the fetch has records or reaches `max_wait_ms`. klamm instead completes the waiting fetch as "
        "soon as the next request arrives, unless the fetch's `min_bytes` is above 1. If the next request is another "
        "fetch, the first one keeps waiting. The exception is a Fetch that closes the fetch session. klamm's "
        "followers use this to fetch a new partition at once.",
        test="tests/server/test_no_waits.py",
        is_lenient=True,
    ),
    Known(
        52,
        "A new group of kafka-python waits 150 ms",
        "If the first member of an empty classic group is kafka-python, klamm uses an initial rebalance delay of at "
        "least 150 ms. kafka-python joins before it has loaded its topics' metadata. Without a delay, it assigns no "
        "partitions and has to rejoin, and kafka-python 3.0 then sometimes never reads a record. Kafka's default "
        "delay of 3 s also prevents this. Other clients are not delayed.",
        test="tests/server/test_client_races.py",
        is_lenient=True,
    ),
    Known(
        53,
        "Changing TLS or SASL settings on an open listener",
        "An open listener can only pick up new key stores and trust stores. Kafka accepts changes to the listener's "
        "other settings, such as `sasl.enabled.mechanisms`, but keeps using the old values. klamm rejects such "
        "changes with INVALID_REQUEST, so that nobody relies on a setting that is not in effect. It does accept "
        "settings that never have an effect in klamm, such as `sasl.kerberos.min.time.before.relogin`.",
        test="tests/server/security/test_listener_changes.py",
        hides="No: klamm is stricter than Kafka here.",
    ),
    Known(
        54,
        "A partition gets its first segment file with its first record",
        "Kafka creates an empty segment and its indexes together with the partition. klamm creates only the directory "
        "and `partition.metadata`, unless the topic has `preallocate=true`. Kafka opens such a directory as an empty "
        "log.",
        at("live_configs.preallocate", "empty", ("*", ABSENT, "0")),
        hides="No: clients cannot see the files.",
    ),
    Known(
        55,
        "Deleted data stays deleted after a failover",
        "klamm stores a new log start offset before DeleteRecords succeeds. It keeps tombstones and transaction "
        "markers while a replica is out of sync. It never returns the committed offsets of a deleted topic, even if "
        "the group's coordinator has missed the deletion.",
        test="tests/sim/test_combinations_sim.py",
        hides="Only if an application cannot cope with deleted data that reappears after a broker failure.",
    ),
    Known(
        56,
        "A reassignment replaces an unfinished one completely",
        "If the new reassignment adds or removes no replica, Kafka keeps the earlier one's list of added or removed "
        "replicas. It then removes a requested replica, or never finishes. klamm ends with the requested replicas. "
        "If you cancel instead, the replicas that only the first reassignment has added stay.",
        test="tests/sim/test_combinations_sim.py",
        hides="Only in a tool that replaces a reassignment without cancelling it first.",
    ),
    Known(
        57,
        "After a restart, a retry of any of a producer's last five batches succeeds",
        "While they run, both servers recognize a retry of a producer's last five batches. Kafka stores only the "
        "newest one in its producer snapshots. After a restart, it refuses a retry of the other four with "
        "OUT_OF_ORDER_SEQUENCE_NUMBER. klamm stores all five, and acknowledges the retry without writing it again.",
        test=_SCENARIOS,
        hides="Yes, also with `--profile kafka`. An application with several batches in flight can survive a broker's "
        "restart on klamm, and get this error on Kafka. Test that on Kafka, or inject the error with a fault rule.",
    ),
    Known(
        58,
        "After a restart, klamm knows more producers of deleted records",
        "If all of a producer's records in a partition are deleted, a restart can make either server forget that "
        "producer. Kafka does so in more cases, for example after a crash that follows DeleteRecords up to the last "
        "segment. DescribeProducers then lists the producer only on klamm.",
        test=_SCENARIOS,
        hides="Only if an application relies on the broker to remember a producer whose records are all deleted, for "
        "example to recognize a retry.",
    ),
    Known(
        59,
        "After a restart, the uniform assignor can break a tie differently",
        "If several assignments are equally balanced, klamm normally picks the same one as Kafka. After a restart, "
        "the two servers can pick different ones.",
        test="tests/coordinators/consumer/test_recorded_results.py",
        hides="Only in a test that expects a member to get particular partitions.",
    ),
    Known(
        60,
        "After a restart, a re-created topic keeps its own settings",
        "If a topic is deleted and created again, a restart can give it its predecessor's settings on Kafka. That is "
        "a bug in Kafka. For example, if the predecessor was compacted, Kafka then refuses records without a key with "
        "INVALID_RECORD. On klamm, a restart changes no settings.",
        test=_SCENARIOS,
        hides="It can hide that an application which re-creates a topic with other settings meets this bug on Kafka.",
    ),
    Known(
        61,
        "The timestamp in the response to a retry",
        "The response to a retried batch has a timestamp in `log_append_time_ms`. After a restart, or after the "
        "partition has moved, it can differ between the servers. For example, if a transaction marker follows the "
        "batch and the broker crashes, klamm returns the batch's timestamp and Kafka a later one. The stored records "
        "are the same.",
        test=_SCENARIOS,
        hides="Only in a test that compares an acknowledgement's timestamp with the record's.",
    ),
    Known(
        62,
        "A fetch session with a denied or deleted topic",
        "This applies if an authorizer is configured. Kafka keeps the session, and reports the error for that topic's "
        "partitions. klamm ends the session with FETCH_SESSION_ID_NOT_FOUND. The client then names all its topics "
        "again, and gets the error for that topic.",
        test=_SCENARIOS,
        hides="No: clients open a new session by themselves, and cannot read the topic on either server.",
    ),
    Known(
        63,
        "ConsumerGroupHeartbeat with an unauthorized subscription",
        "Both servers return TOPIC_AUTHORIZATION_FAILED. Kafka sends no error message, and klamm sends one.",
        test=_SCENARIOS,
        hides="Only in a test that compares this message; the error codes are equal.",
    ),
    Known(
        64,
        "Aborted transactions that concern none of the fetched records",
        "A `read_committed` fetch lists the aborted transactions among its records, and both servers may list more. "
        "If the size limit leaves no room for a partition's records, klamm's list is empty. Kafka's is null, or names "
        "transactions all the same, even beyond the last stable offset. After a crash, Kafka also stops listing a "
        "transaction of which compaction has left only the marker.",
        test=_SCENARIOS,
        hides="No: consumers get the same records either way.",
    ),
    Known(
        65,
        "A share acknowledgement for a deleted topic",
        "Kafka fails the whole request with UNKNOWN_SERVER_ERROR. klamm returns UNKNOWN_TOPIC_ID for the topic's "
        "partitions.",
        test=_SCENARIOS,
        hides=_BOTH_FAIL,
    ),
    Known(
        66,
        "When a share group's start offset and lag move",
        "Both servers move a share partition's start offset past finished records, but at different moments in two "
        "situations. Kafka passes offsets that have no record, as after compaction, later than klamm, and sometimes "
        "never. After it has loaded such a state, it can deliver fewer records than klamm. And if DeleteRecords "
        "removes records that a member has acquired, Kafka drops them later than klamm.",
        test="tests/server/shares/test_share_gaps.py",
        hides="Yes. A test that waits for a certain start offset, or for a lag of 0, may pass only on klamm.",
    ),
    Known(
        67,
        "DeleteShareGroupOffsets for a group that never had offsets",
        "Kafka's response names no topic. klamm's has UNKNOWN_TOPIC_OR_PARTITION for each requested topic.",
        test=_SCENARIOS,
        hides="No: klamm is stricter than Kafka here.",
    ),
    Known(
        68,
        "Converting a classic group that is changing its assignor",
        "A consumer with the new group protocol converts the classic group that it joins. That fails during a "
        "rebalance in which a member no longer supports the group's current assignor. Kafka returns "
        "UNKNOWN_SERVER_ERROR, and klamm returns GROUP_ID_NOT_FOUND with a message.",
        test=_SCENARIOS,
        hides=_BOTH_FAIL,
    ),
    Known(
        69,
        "The documentation of settings",
        "With `include_documentation`, DescribeConfigs returns a description of each setting. klamm's are the "
        "sentences of its [settings reference](settings.md), not Kafka's texts.",
        test=_SCENARIOS,
        hides="Only in a test that compares these texts.",
    ),
    Known(
        70,
        "Acknowledging a record that another share group member holds",
        "Both servers return INVALID_RECORD_STATE. klamm's message always says that the member is not the owner of the "
        "batch record. Kafka's can say offset instead, for example if the batch was acknowledged in parts.",
        test="compat/kit/differential/sequences/test_sequences.py",
        hides="Only in a test that compares this message; the error codes are equal.",
    ),
    Known(
        71,
        "The last broker lists itself while it shuts down",
        "A broker is fenced while it shuts down. If it is the last one, Kafka's Metadata response then lists no "
        "broker, and librdkafka may never connect again. klamm's response lists the broker itself.",
        test="tests/server/test_lenient.py",
        is_lenient=True,
    ),
    Known(
        72,
        "Members of a group that an in-memory restart has lost can rejoin",
        "After a restart of `klamm start --memory`, a running consumer names a group that no longer exists. Kafka "
        "returns GROUP_ID_NOT_FOUND, which is fatal for a consumer with the new group protocol. With "
        "`klamm.replaces.cluster`, klamm returns UNKNOWN_MEMBER_ID, and the consumer joins again.",
        test="tests/cli/test_start_in_memory_again.py",
        is_lenient=True,
    ),
    Known(
        73,
        "Producer ids and leaders of an in-memory cluster",
        "`klamm start --memory` [lets running clients continue](restarts.md#what-klamm-does-for-running-clients) after "
        "a restart. Its producer ids start at a random number instead of 0, a topic's name decides where its replicas "
        "are placed, and a cluster that stops as a whole does not move its leaders.",
        test="tests/cli/test_start_in_memory_again.py",
        hides="Yes, also with `--profile kafka`. An application that survives an emptied klamm may hang or lose "
        "records if it keeps running while its Kafka cluster is replaced by an empty one.",
    ),
    Known(
        74,
        "librdkafka waits 3 ms for its offsets",
        "klamm answers librdkafka's OffsetFetch after 3 ms. librdkafka sends that request in `assign()`, and can "
        "ignore a `pause()` that follows at once if the response arrives during that call. Quix Streams then reads "
        "its own changelog, and crashes. Kafka is usually too slow for this race. Other clients are not delayed.",
        test="tests/server/test_client_races.py",
        is_lenient=True,
    ),
)


def explanation(found: Difference, known: Sequence[Known] = KNOWN) -> tuple[int, Place] | None:
    """Look up `found` among the intended differences between klamm and Kafka.

    Return the number of the first entry that matches, and its matching pattern. Return None if no entry matches.
    """
    return next(((entry.number, place) for entry in known for place in entry.places if place.holds(found)), None)
