"""Decides which differences from the reference are allowed, because a correct server could show them too.

A server's settings, broker count or speed can change a response. Each rule looks at one mismatch, and returns the
reason if it is allowed, or "" if it is not.
"""

from __future__ import annotations

import re
from base64 import b64encode
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, cast

from compat.harness.external import ExternalTarget
from compat.kit.client_versions import clients, negotiated
from compat.kit.differential.cases.groups import PROTOCOLS
from compat.kit.differential.run import TOPIC_SOURCE, TRANSIENT
from compat.kit.differential.step import Step
from compat.kit.findings.mismatches import Kind, Mismatch
from compat.kit.findings.ordinary import is_ordinary
from compat.kit.guard.rules import TOPIC, as_list, structs
from compat.kit.pairs import Pair
from klamm.kproto import errors
from klamm.kproto.apis import APIS

ADVERTISED: Final = "a server chooses which APIs, versions and features it advertises"
SETTINGS: Final = "it depends on the server's settings"
BROKERS: Final = "it depends on the number or the ids of the server's brokers"
SPEED: Final = "it depends on the server's speed"
INTERNALS: Final = "it depends on how the server stores its own state"
PARTITIONS: Final = "without CreateTopics, a topic has more partitions than the case asks for"
OPTIONAL: Final = "the protocol leaves this to the server"

_FIELDS: Final[Mapping[str, str]] = {
    **dict.fromkeys(
        ("rack", "logDir", "heartbeatIntervalMs", "acquisitionLockTimeoutMs", "acceptableRecoveryLag",
         "acceptableRecoveryLagLegacy", "taskOffsetIntervalMs", "mechanisms", "totalBytes", "usableBytes"),
        SETTINGS,
    ),
    **dict.fromkeys(("statusDetail", "sessionId"), OPTIONAL),
}  # fmt: skip
"""The response fields whose value may differ from the reference server's, each with the reason."""

_IN_ANY_ORDER: Final[Mapping[str, tuple[str, ...]]] = {
    "Metadata": ("partitions",),
    "FindCoordinator": ("coordinators",),
    "OffsetFetch": ("groups",),
    "DescribeShareGroupOffsets": ("groups",),
    "DescribeProducers": ("topics", "partitions"),
    "DescribeTransactions": ("transactionStates",),
}
"""The response lists that a server may return in any order because clients ignore it, as {API: field names}.

These lists are not sorted before the comparison, because Kafka's own order is stable. They therefore need this
exemption.
"""

_AFTER_A_TIED_VOTE: Final[Mapping[str, str]] = {
    "groups.pending_member": "first: (joins again|assigns to both)|second: (joins|gets its assignment)",
}
"""The steps whose response depends on which assignment protocol wins a tied vote.

Kafka picks one by hash order. Each entry maps a case to a regex for the descriptions of those steps.
"""
_TIED_VALUES: Final[Mapping[str, Sequence[object]]] = {
    "protocolName": [protocol["name"] for protocol in PROTOCOLS],
    "metadata": [b64encode(cast(bytes, protocol["metadata"])).decode() for protocol in PROTOCOLS],
}

_STEPS: Final[Mapping[str, tuple[str, str]]] = {
    "groups.internal_topics": (".*", INTERNALS),
    "produce.internal_topics": (".*", INTERNALS),
    "metadata.describe_quorum": (".*", INTERNALS),
    "random_requests.DescribeQuorum": (".*", INTERNALS),
    "pending_offsets.wrong_commits": ("another id", INTERNALS),  # whether two groups share a partition
    "transactions.offsets": ("with offsets", INTERNALS),
    "configs.broker_loggers": (".*", SETTINGS),
    "metadata.describe_topic_partitions": ("more than the server's limit.*|unknown between", SETTINGS),
}
"""The requests for which any valid response is accepted, as {test case: (regex for the request's label, reason)}."""

_STEPS_ON_CLUSTERS: Final[Mapping[str, tuple[str, str]]] = {
    "fetch_kinds.sessions_whose_topic_is_replaced": ("made anew.*|closed", BROKERS),  # it may get another leader
    "streams_groups.refused_topics": (".*", BROKERS),  # it asks for more replicas than one broker can hold
}
"""The requests for which any valid response is accepted if the server has several brokers.

The format is {test case: (regex for the request's label, reason)}.
"""
_WITH_DEFAULT_PARTITIONS: Final = ("metadata.auto_creation", "random_requests.Metadata", "topics.create")
"""Cases that create topics with the server's default partition count, so the number of partitions may differ."""
_WITH_SHARE_ASSIGNMENTS: Final = ("share_groups.share_consumers_share", "share_groups.topics_of_share_consumers")
"""Cases in which a share group's epochs and assignments may differ between servers. Only error codes must be equal."""

_BY_SETTINGS: Final[Mapping[int, str]] = {
    errors.SECURITY_DISABLED: ".*Acls",
    **dict.fromkeys((errors.UNSUPPORTED_SASL_MECHANISM, errors.ILLEGAL_SASL_STATE), "Sasl.*"),
    **dict.fromkeys((errors.DELEGATION_TOKEN_AUTH_DISABLED, errors.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED), ".*Token"),
    errors.THROTTLING_QUOTA_EXCEEDED: "(Create|Delete)(Topics|Partitions)",
    errors.GROUP_MAX_SIZE_REACHED: "JoinGroup|.*GroupHeartbeat",
}
"""Error codes that depend on a server's settings, so that it is no bug if only one of two servers returns them.

Each maps to a regex for the APIs to which this applies.
"""
_USUAL_METADATA_CHARACTERS: Final = 100
_USUAL_SESSION_MS: Final = range(10_000, 60_001)
_USUAL_TRANSACTION_MS: Final = range(1_000, 60_001)
_BROKER_RESOURCES: Final = (4, 8)
_NOT_REQUESTED: Final = -(2**31)
_DOES_NOT_WAIT: Final = "Fetch/value/waitsForRecords"
_CREATES_UNKNOWN_TOPICS: Final = "Metadata/accepts/UNKNOWN_TOPIC_OR_PARTITION"
_SHARE_STATE: Final = 2
_UNKNOWN_TOPIC: Final = "no.such.topic"
_BROKER_ID_FIELDS: Final = ("broker_ids", "replicas", "broker_id", "replica_id")


class Allowances:
    """Decides whether a mismatch between two servers is allowed, given their settings, brokers and API versions."""

    def __init__(self, pair: Pair) -> None:
        external = [target for target in (pair.left, pair.right) if isinstance(target, ExternalTarget)]
        self.causes: set[str] = set()
        """The ids of the server bugs found in earlier cases. A mismatch that merely follows from one may be allowed."""
        self._pinned = {name for target in external for name in target.topics.overrides}
        self._has_other_brokers = any(target.server.brokers.keys() != {1} for target in external)
        self._is_cluster = any(len(target.server.brokers) > 1 for target in external)
        self._has_spare_partitions = any(target.topics.auto_created_partitions > 1 for target in external)
        served = {
            APIS[key].name: (span.start, span.stop - 1) for key, span in pair.served[""][0].items() if key in APIS
        }
        self._has_share_groups = "ShareFetch" in served
        picks = {name: negotiated(client["versions"], served) for name, client in clients().items()}
        self._picked = {pair for each in picks.values() for pair in each.items()}
        # Leave out clients with hard-coded old versions, or all versions above theirs would count as in use.
        current = [each for name, each in picks.items() if not clients()[name].get("has_fixed_versions")]
        self._oldest_in_use = {api: min(each.get(api, 99) for each in current) for each in current for api in each}

    def is_outdated(self, api: str, version: int) -> bool:
        """Return whether an API version is so old that no common client would pick it with the tested server."""
        return version < self._oldest_in_use.get(api, 0) and (api, version) not in self._picked

    def reason(self, case: str, step: Step, mismatch: Mismatch) -> str:
        """Return why a correct server may show this mismatch, or "" if it may not."""
        if mismatch.kind == Kind.FAILURE:
            return ""
        request = step.sent.request if step.sent else None
        notes, reason = _STEPS.get(case) or (self._is_cluster and _STEPS_ON_CLUSTERS.get(case)) or ("", "")
        if reason and re.fullmatch(notes, step.request):
            return reason
        if case in _WITH_SHARE_ASSIGNMENTS and not _is_about_an_error(step, mismatch):
            return OPTIONAL
        if case == "list_offsets.over_segments" and _depends_on_retention(step, mismatch):
            return SETTINGS
        if _is_open_choice(case, step, mismatch):
            return OPTIONAL
        if self._is_cluster and step.api == "DescribeGroups" and _is_unknown_group(mismatch.entries[0]):
            return SPEED  # a new group is listed only once its first record has been replicated
        if _DOES_NOT_WAIT in self.causes and mismatch.field == "recordOffsets":
            return SPEED  # whether the fetch comes before the append
        if _CREATES_UNKNOWN_TOPICS in self.causes and _names_the_unknown_topic(request):
            return "it follows from a topic that the server has created in an earlier case"
        if case == "groups.rejected_requests_to_new_groups" and step.api == "ListGroups":
            return INTERNALS  # Kafka lists the group of a rejected join only after another write to its partition
        if self._has_other_brokers and any(broker_id >= 0 for broker_id in _broker_ids(request)):
            return BROKERS
        is_for_share_state = step.api == "FindCoordinator" and getattr(request, "key_type", 0) == _SHARE_STATE
        if step.api == "finalized features" or (is_for_share_state and not self._has_share_groups):
            return ADVERTISED
        if mismatch.kind == Kind.ERROR:
            return self._of_error(case, step, request, mismatch)
        if step.api == "ApiVersions":
            return "" if mismatch.field in ("throttleTimeMs", "differFromVersion0") else ADVERTISED
        return self._of_config(step, mismatch) or self._of_topic(case, step, request, mismatch) or _of_field(mismatch)

    def _of_error(self, case: str, step: Step, request: Any, mismatch: Mismatch) -> str:
        codes = {mismatch.target, mismatch.reference}
        if codes == {errors.NONE, errors.MEMBER_ID_REQUIRED}:
            return OPTIONAL
        if mismatch.target == errors.NONE and mismatch.reference in TRANSIENT - {errors.NOT_LEADER_OR_FOLLOWER}:
            return SPEED
        if is_ordinary(case, step.request) and case != "metadata.auto_creation":
            return ""
        if any(re.fullmatch(_BY_SETTINGS[code], step.api) for code in codes & _BY_SETTINGS.keys()):
            return SETTINGS
        if errors.INVALID_SESSION_TIMEOUT in codes and _is_beyond(request, "session_timeout_ms", _USUAL_SESSION_MS):
            return SETTINGS
        if codes & {errors.INVALID_TRANSACTION_TIMEOUT, errors.COORDINATOR_NOT_AVAILABLE} and _is_beyond(
            request, "transaction_timeout_ms", _USUAL_TRANSACTION_MS
        ):
            return SETTINGS
        longest = max(map(len, _values(request, "committed_metadata")), default=0)
        if errors.OFFSET_METADATA_TOO_LARGE in codes and longest > _USUAL_METADATA_CHARACTERS:
            return SETTINGS
        if (
            self._is_cluster
            and errors.INVALID_REPLICATION_FACTOR in codes
            and max(_values(request, "replication_factor"), default=0) > 1
        ):
            return BROKERS
        if self._has_spare_partitions and mismatch.reference == errors.UNKNOWN_TOPIC_OR_PARTITION:
            row = mismatch.entries[1]
            return PARTITIONS if 0 < row.get("partitionIndex", row.get("index", row.get("partition", 0))) < 100 else ""
        if step.api == "Metadata" and (step.version < 4 or getattr(request, "allow_auto_topic_creation", False)):
            waiting = {errors.NONE, errors.UNKNOWN_TOPIC_OR_PARTITION, errors.LEADER_NOT_AVAILABLE}
            return SETTINGS if codes <= waiting else ""
        return ""

    def _of_config(self, step: Step, mismatch: Mismatch) -> str:
        """Return a reason to allow the mismatch if it only reflects different config defaults, or else "".

        Only the values that a test case has set on its own topic must be equal.
        """
        if ".configs" not in mismatch.path or step.api not in ("DescribeConfigs", "CreateTopics"):
            return ""
        if mismatch.kind in (Kind.MISSING, Kind.EXTRA) and mismatch.field == "configs":
            entry = mismatch.reference if mismatch.kind == Kind.MISSING else mismatch.target
            return "" if entry.get("configSource") == TOPIC_SOURCE and mismatch.kind == Kind.MISSING else SETTINGS
        if ".synonyms" in mismatch.path:
            return SETTINGS
        if mismatch.field in ("value", "configSource", "isSensitive"):
            ours, theirs = (entry.get("configSource") == TOPIC_SOURCE for entry in mismatch.entries)
            return "" if theirs or (ours and mismatch.entries[0].get("name") not in self._pinned) else SETTINGS
        return ""

    def _of_topic(self, case: str, step: Step, request: Any, mismatch: Mismatch) -> str:
        """Return a reason to allow a mismatch that comes from a default partition or replica count, or else ""."""
        if mismatch.field in ("numPartitions", "replicationFactor") and -1 in _values(
            request, "num_partitions", "replication_factor"
        ):
            return SETTINGS
        if mismatch.field == "partitions" and mismatch.kind == Kind.EXTRA:
            if mismatch.entries[1].get("isInternal") or str(mismatch.entries[1].get("name")).startswith("__"):
                return INTERNALS
            if case in _WITH_DEFAULT_PARTITIONS:
                return SETTINGS
            if self._has_spare_partitions and step.api in ("Metadata", "DescribeTopicPartitions"):
                return PARTITIONS
        return ""


def _is_open_choice(case: str, step: Step, mismatch: Mismatch) -> bool:
    """Return whether a mismatch is a choice left to the server: the order of certain lists, or a tied vote's winner."""
    if mismatch.kind == Kind.ORDER:
        return mismatch.field in _IN_ANY_ORDER.get(step.api, ())
    is_after_a_tie = case in _AFTER_A_TIED_VOTE and re.fullmatch(_AFTER_A_TIED_VOTE[case], step.request)
    return bool(is_after_a_tie) and mismatch.target in _TIED_VALUES.get(mismatch.field, ())


def _of_field(mismatch: Mismatch) -> str:
    entry = mismatch.reference if mismatch.kind == Kind.MISSING else mismatch.target
    if mismatch.field == "topics" and isinstance(entry, dict) and str(entry.get("name")).startswith("__"):
        return INTERNALS
    if mismatch.field == "configResources":
        return BROKERS if isinstance(entry, dict) and entry.get("resourceType") != TOPIC else ""
    if mismatch.field in ("memberEpoch", "generationId") and all(type(one) is int and one > 0 for one in mismatch[3:5]):
        return OPTIONAL
    if mismatch.is_in_assignment:
        return OPTIONAL  # the everyday cases check that an assignment is valid
    if mismatch.field == "clientHost":
        return SETTINGS if str(mismatch.target).startswith("/") else ""
    if mismatch.field.endswith("uthorizedOperations"):
        return "" if mismatch.reference == _NOT_REQUESTED else SETTINGS
    if mismatch.field == "throttleTimeMs" and mismatch.target > 0:
        return SETTINGS
    if mismatch.field == "leaderEpoch" and all(isinstance(one, int) and one >= 0 for one in mismatch[3:5]):
        return INTERNALS
    return _FIELDS.get(mismatch.field, "")


def _is_about_an_error(step: Step, mismatch: Mismatch) -> bool:
    """Return whether the mismatch is in an error code.

    Some cases record a ShareGroupHeartbeat response as a list. Its first item is then the error code.
    """
    ours, theirs = mismatch.target, mismatch.reference
    if step.api == "ShareGroupHeartbeat" and not mismatch.path and isinstance(ours, list) and isinstance(theirs, list):
        return ours[:1] != theirs[:1]
    return mismatch.kind == Kind.ERROR


def _depends_on_retention(step: Step, mismatch: Mismatch) -> bool:
    """Return whether a timestamp lookup after DeleteRecords found an offset on one server and none on the other.

    Both are correct. Kafka searches only one segment, and finds nothing if all records in it are deleted. Once
    retention has removed that segment, the same lookup finds a record.
    """
    start = re.match("from ([1-9][0-9]*),", step.request)
    if start is None or mismatch.kind != Kind.VALUE:
        return False
    low, high = sorted(entry.get("offset", 0) for entry in mismatch.entries)
    return bool(low == -1 and high >= int(start[1]))


def _names_the_unknown_topic(request: Any) -> bool:
    return _UNKNOWN_TOPIC in _values(request, "name", "topic", "resource_name")


def _is_unknown_group(entry: Any) -> bool:
    return isinstance(entry, dict) and entry.get("groupState") == "Dead"


def _values(request: Any, *fields: str) -> list[Any]:
    """Return the values of all fields with these names, at any depth of a request."""
    if request is None:
        return []
    return [one for each in structs(request) for name in fields for one in as_list(getattr(each, name, None) or ())]


def _broker_ids(request: Any) -> Iterator[int]:
    yield from (value for value in _values(request, *_BROKER_ID_FIELDS) if isinstance(value, int))
    for row in getattr(request, "resources", ()):
        is_of_a_broker = getattr(row, "resource_type", TOPIC) in _BROKER_RESOURCES
        if is_of_a_broker and re.fullmatch(r" ?-?[0-9]+ ?", row.resource_name):
            yield abs(int(row.resource_name))


def _is_beyond(request: Any, field: str, usual: range) -> bool:
    """Return whether a request has a positive timeout outside `usual`, which a server's settings may forbid."""
    return any(value > 0 and value not in usual for value in _values(request, field))
