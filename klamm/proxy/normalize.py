"""Normalizes responses, so that the responses of two correct brokers compare equal.

Broker-specific values are replaced by variables, numbered by first appearance. Equal values get the same variable. So
if two responses from one broker have the same producer id, the corresponding responses from the other broker must have
equal producer ids too. Everything else stays unchanged.
"""

from __future__ import annotations

import base64
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from fnmatch import fnmatchcase
from typing import Any

from klamm.kproto import batch_json, records
from klamm.kproto.json_form import to_json
from klamm.kproto.schema import Message
from klamm.kproto.uuids import uuid_text

Json = Any

ZERO_ID = uuid_text(bytes(16))
NOW_WINDOW_MS = 3_600_000
"""The maximum distance from the present at which a timestamp is assumed to come from the broker's clock.

The timestamps that test cases send are years old, so they fall outside this window.
"""

UNORDERED = {
    "ApiVersions": ("supportedFeatures", "finalizedFeatures"),
    "Metadata": ("topics", "brokers"),
    "CreateTopics": ("topics", "configs"),
    "DeleteTopics": ("responses",),
    "CreatePartitions": ("results",),
    "DescribeConfigs": ("results", "configs"),
    "AlterConfigs": ("responses",),
    "IncrementalAlterConfigs": ("responses",),
    "ListGroups": ("groups",),
    "ListConfigResources": ("configResources",),
    "DescribeLogDirs": ("topics", "partitions"),
    "DescribeProducers": ("activeProducers",),
    "OffsetFetch": ("topics", "partitions"),
    "OffsetCommit": ("topics", "partitions"),
    "OffsetDelete": ("topics", "partitions"),
    "DeleteRecords": ("topics", "partitions"),
    "DeleteGroups": ("results",),
    "ListOffsets": ("topics", "partitions"),
    "OffsetForLeaderEpoch": ("topics", "partitions"),
    "ConsumerGroupDescribe": ("groups", "members", "subscribedTopicNames", "topicPartitions", "partitions"),
    "ConsumerGroupHeartbeat": ("topicPartitions", "partitions"),
    "StreamsGroupDescribe": (
        "groups",
        "members",
        "topicConfigs",
        "clientTags",
        "stateChangelogTopics",
        "repartitionSourceTopics",
        "taskOffsets",
        "taskEndOffsets",
    ),
    "StreamsGroupHeartbeat": ("partitionsByUserEndpoint", "activePartitions", "standbyPartitions"),
    "DescribeGroups": ("groups", "members"),
    "AlterShareGroupOffsets": ("responses", "partitions"),
    "DeleteShareGroupOffsets": ("responses",),
    "DescribeShareGroupOffsets": ("topics", "partitions"),
    "ShareGroupDescribe": ("groups", "members", "subscribedTopicNames", "topicPartitions", "partitions"),
    "ShareGroupHeartbeat": ("topicPartitions", "partitions"),
    "JoinGroup": ("members",),
    "Produce": ("responses", "partitionResponses"),
    "Fetch": ("nodeEndpoints",),
    "ElectLeaders": ("replicaElectionResults", "partitionResult"),
    "ListPartitionReassignments": ("topics", "partitions"),
    "AlterReplicaLogDirs": ("results", "partitions"),
    "DescribeTopicPartitions": (),
    "DescribeCluster": ("brokers",),
    "DescribeTransactions": ("topics", "partitions"),
    "ListTransactions": ("transactionStates", "unknownStateFilters"),
    "AddPartitionsToTxn": (
        "resultsByTopicV3AndBelow",
        "resultsByTransaction",
        "topicResults",
        "resultsByPartition",
    ),
    "AlterClientQuotas": ("entries", "entity"),
    "DescribeClientQuotas": ("entries", "entity", "values"),
    "UpdateFeatures": ("results",),
    "WriteTxnMarkers": ("markers", "topics", "partitions"),
    "TxnOffsetCommit": ("topics", "partitions"),
    "ShareFetch": ("responses", "partitions", "nodeEndpoints"),
    "ShareAcknowledge": ("responses", "partitions", "nodeEndpoints"),
    "InitializeShareGroupState": ("results", "partitions"),
    "ReadShareGroupState": ("results", "partitions"),
    "WriteShareGroupState": ("results", "partitions"),
    "DeleteShareGroupState": ("results", "partitions"),
    "ReadShareGroupStateSummary": ("results", "partitions"),
    "AlterUserScramCredentials": ("results",),
    "DescribeUserScramCredentials": ("results",),
    "DescribeAcls": ("resources", "acls"),
    "DeleteAcls": ("matchingAcls",),
}
"""The lists in each API whose order in Kafka is undefined, because it depends on hash maps or lookup order."""

_IDENTITY = ("name", "topic", "topicName", "topicId", "groupId", "key", "apiKey", "resourceType", "resourceName",
             "partitionIndex", "partition", "index", "nodeId", "memberId", "producerId", "transactionalId")  # fmt: skip

TEXTS = {"errorMessage", "acknowledgeErrorMessage", "message", "batchIndexErrorMessage", "statusMessage"}
"""The fields that hold human-readable messages.

Their values are normalized to null, "" or a `Text`. `texts_in` returns the original messages.
"""

NODE_SETTINGS = (
    "listeners", "advertised.listeners", "log.dir", "log.dirs", "metadata.log.dir", "controller.quorum.voters",
    "controller.quorum.bootstrap.servers",
)  # fmt: skip
"""Settings whose values contain a broker's own ports and directories."""

_PRESENT_IF_POSITIVE = {
    "DescribeLogDirs": ("totalBytes", "usableBytes"),
    "DescribeQuorum": (
        "highWatermark",
        "logEndOffset",
        "lastFetchTimestamp",
        "lastCaughtUpTimestamp",
        "leaderEpoch",
        "port",
    ),
    "ApiVersions": ("finalizedFeaturesEpoch",),
    "Vote": ("leaderEpoch",),
    "BeginQuorumEpoch": ("leaderEpoch",),
    "EndQuorumEpoch": ("leaderEpoch",),
    "FetchSnapshot": ("leaderEpoch",),
    "UpdateRaftVoter": ("leaderEpoch",),
    "AllocateProducerIds": ("producerIdStart",),
}
"""The numeric fields that depend on a broker's progress or disk size, by API. Only their sign is compared."""

_OF_BROKERS = ("brokers", "replicaNodes", "isrNodes")
"""Lists whose length depends on the size of the cluster."""
_LISTINGS = ("topics", "groups", "configResources")
_OF_THE_SERVER = re.compile(r"__.*|[0-9]*")
"""Matches internal topic names and broker ids."""
_NAMED = ("name", "topic", "topicName", "resourceName", "groupId")
_OF_A_CASE = re.compile(r"(?:kit-[0-9a-f-]+-)?[a-z_]+\.[A-Za-z_0-9.]+\.[a-z]+[0-9]+")
_MEMBER = re.compile(r"(.*)-[A-Za-z0-9]{8}-[A-Za-z0-9]{4}-[A-Za-z0-9]{4}-[A-Za-z0-9]{4}-[A-Za-z0-9]{12}")


_ID_IN_TEXT = re.compile(r'(directoryId=|the cluster id ")[A-Za-z0-9_-]{22}')
_TIMES_IN_TEXT = re.compile(r"within \[(-?[0-9]{1,19}), (-?[0-9]{1,19})\]")
"""Matches the allowed timestamp range in an error message.

Only the range's length can be compared, because its bounds depend on the broker's clock.
"""
_NUMBER_IN_TEXT = re.compile(r"(?i)((?:producer ?(?:id)?|pid)[ =:]+)?\b([0-9]+)\b")


class Text(str):
    """A normalized human-readable message. It compares equal to every other `Text`, so that wording is ignored.

    `words` has the broker's original message.
    """

    words: str

    @classmethod
    def of(cls, words: str) -> Text:
        text = cls("<text>")
        text.words = words
        return text


class NormalizedNames:
    """The variables assigned while normalizing one test case's responses from one broker."""

    def __init__(self, port: int, data_dir: str, case: str = "", *, now_ms: Sequence[float] = ()) -> None:
        """Create an empty mapping. A timestamp close to one of `now_ms` is taken to come from the broker's clock."""
        self._now_ms = tuple(now_ms)
        self.port = port
        self.data_dir = data_dir
        self.controller_port = -1
        self.node_id = -1
        self.host = ""
        self.brokers: Mapping[int, tuple[str, int]] = {}
        """The host and port of each broker in a cluster.

        All brokers normalize to the same node, so that a cluster's responses look like those of a single broker.
        """
        self.requested: set[str] | None = None
        """The strings that have occurred in requests so far, or None if they are not tracked.

        If they are tracked, normalized lists of topics and groups omit those that no request has named.
        """
        self.member_owners: dict[str, str] = {}
        self._case = case
        self._named: dict[tuple[str, object], str] = {}
        self._count: dict[str, int] = {}

    def name(self, kind: str, value: object) -> str:
        """Return the variable for `value`, creating one at its first appearance."""
        known = self._named.get((kind, value))
        if known is None:
            self._count[kind] = self._count.get(kind, 0) + 1
            known = self._named[kind, value] = f"<{kind} {self._count[kind]}>"
        return known

    def adopt(self, other: NormalizedNames) -> dict[str, str]:
        """Number the values of `other` as if they had appeared here. Return the new name of each of its variables."""
        names = {}
        for (kind, value), old in other._named.items():
            suffix = old[len(kind) + 2 : -1]
            if suffix.isdigit():
                names[old] = self.name(kind, value)
        return names

    def time(self, value: Json) -> Json:
        """Return "<now>" if the timestamp is close to the present, else the timestamp."""
        is_now = isinstance(value, int) and any(abs(value - now) < NOW_WINDOW_MS for now in self._now_ms)
        return "<now>" if is_now else value

    def is_foreign(self, field: str, item: object) -> bool:
        """Return whether a list item is a topic or group that this test case did not create.

        Such an item belongs to another test case, or to whoever else uses the server.
        """
        if not self._case or not isinstance(item, dict):
            return False
        name = next((item[key] for key in _NAMED if isinstance(item.get(key), str)), "")
        is_unasked = self.requested is not None and field in _LISTINGS and name not in self.requested
        is_unasked = is_unasked and not _OF_THE_SERVER.fullmatch(name)
        return (is_unasked or _OF_A_CASE.fullmatch(name) is not None) and not name.startswith(f"{self._case}.")

    def call(self, kind: str, value: object, name: str) -> None:
        """Give a value a fixed variable name instead of a number."""
        self._named[kind, value] = f"<{kind} {name}>"

    def add_member(self, member_id: str, owner: str) -> None:
        """Make `member_id` a variable even if it lacks Kafka's format, which is the owner's id and a UUID."""
        if not _MEMBER.fullmatch(member_id):
            self.member_owners[member_id] = owner

    def in_text(self, words: str) -> str:
        """Replace this broker's ids, ports, directories and times in a message with variables."""

        def number(match: re.Match[str]) -> str:
            value = int(match[2][:20])
            if match[1]:
                return match[1] + self._named.get(("producer", value), match[2])
            variable = self.time(value) if value not in (self.port, self.controller_port) else _port(value, self)
            return variable if isinstance(variable, str) else match[2]

        for (_, value), variable in self._named.items():
            if isinstance(value, str) and value != ZERO_ID:
                words = words.replace(value, variable)
        words = _ID_IN_TEXT.sub(r"\1<id>", words)
        words = _TIMES_IN_TEXT.sub(lambda match: f"within <{(int(match[2]) - int(match[1])) % (1 << 64)} ms>", words)
        return _NUMBER_IN_TEXT.sub(number, words.replace(self.data_dir, "<data dir>") if self.data_dir else words)


def normal_form(message: Message, version: int, names: NormalizedNames) -> Json:
    """Convert a message to JSON, with broker-specific values replaced by variables."""
    schema = message.__schema__
    api = schema.name.removesuffix("Response")  # requests have no unordered lists
    return _value(api, "", to_json(message, version, schema.is_flexible(version)), names)


def texts_in(form: Json, path: str = "") -> Iterator[tuple[str, str]]:
    """Yield the path and original text of each message in a normalized response."""
    if isinstance(form, Text):
        yield path, form.words
    elif isinstance(form, dict):
        for key, value in form.items():
            yield from texts_in(value, f"{path}.{key}")
    elif isinstance(form, list | tuple):
        for index, value in enumerate(form):
            yield from texts_in(value, f"{path}[{index}]")


def _value(api: str, field: str, value: Json, names: NormalizedNames) -> Json:
    if isinstance(value, dict):
        return _struct(api, value, names)
    if isinstance(value, list):
        items = [_value(api, field, item, names) for item in value if not names.is_foreign(field, item)]
        if field in _OF_BROKERS and len(names.brokers) > 1:
            items = [item for index, item in enumerate(items) if item not in items[:index]]
        return sorted(items, key=_sort_key) if field in UNORDERED.get(api, ()) else items
    if field in _PRESENT_IF_POSITIVE.get(api, ()):
        return "<positive>" if value > 0 else value
    rule = RULES.get(field)
    if rule is not None:
        return rule(value, names)
    if field in TEXTS:
        return value and Text.of(value)
    if field == "documentation":
        return value and "<text>"
    if "imestamp" in field or field.endswith("TimeMs"):
        return names.time(value)
    return value


def _struct(api: str, form: Mapping[str, Json], names: NormalizedNames) -> Json:
    if form.get("name") and form.get("topicId", ZERO_ID) != ZERO_ID:
        names.call("id of", form["topicId"], form["name"])
    out = {key: _value(api, key, value, names) for key, value in form.items()}
    if api == "DescribeConfigs" and any(fnmatchcase(str(out.get("name", "")), name) for name in NODE_SETTINGS):
        if out.get("value"):
            out["value"] = "<own>"
        for synonym in out.get("synonyms", ()):
            synonym["value"] = synonym["value"] and "<own>"
    return out


def identity(item: Json) -> str:
    """Return a list item's identifying fields as a string, for sorting and matching."""
    return repr([item[key] for key in _IDENTITY if key in item]) if isinstance(item, dict) else repr(item)


def _sort_key(item: Json) -> tuple[str, str]:
    return identity(item), repr(item)


def _topic_id(value: str, names: NormalizedNames) -> str:
    return value if value == ZERO_ID else names.name("id of", value)


def _member(value: str | None, names: NormalizedNames) -> str | None:
    if not value:
        return value
    owner = match[1] if (match := _MEMBER.fullmatch(value)) else names.member_owners.get(value)
    return value if owner is None else names.name(f"member of {owner}", value)


def _node(value: Json, names: NormalizedNames) -> Json:
    is_own = (value == names.node_id and names.node_id >= 0) or value in names.brokers
    return "<node>" if is_own and value is not True else value


def _port(value: int, names: NormalizedNames) -> Json:
    if value == names.port or any(value == port for _, port in names.brokers.values()):
        return "<port>"
    return "<controller port>" if value == names.controller_port and value > 0 else value


def _log_dir(value: Json, names: NormalizedNames) -> Json:
    # On Windows, Kafka writes a path with backslashes, and klamm with slashes.
    is_data_dir = value in (names.data_dir, names.data_dir.replace("\\", "/"))
    is_on_external_server = value and names.brokers
    return "<data dir>" if is_data_dir or is_on_external_server else value


def _host(value: str | None, names: NormalizedNames) -> str | None:
    is_own = value == names.host or any(value == host for host, _ in names.brokers.values())
    return "<host>" if value and is_own else value


def _records(value: str | None, names: NormalizedNames) -> Json:
    """Normalize record batches to their decoded content, because compressed bytes depend on the compressor."""
    if not value:
        return value
    data = base64.b64decode(value)
    form = batch_json.describe(data)
    if not form["valid"]:
        return {"damaged": form["stage"], "seen": form["batches_seen"]}
    shown = []
    for batch in form["batches"]:
        batch = {key: names.time(v) if "imestamp" in key else v for key, v in batch.items()}
        if batch.get("producer_id", -1) >= 0:
            batch["producer_id"] = names.name("producer", batch["producer_id"])
        if batch["compression"] != "none" or any(str(v).startswith("<") for v in batch.values()):
            batch.pop("crc", None)
        if batch["compression"] != "none":
            batch.pop("size", None)
        shown.append(batch)
    rows = [{key: names.time(v) if "imestamp" in key else v for key, v in record.items()} for record in form["records"]]
    complete = sum(batch.size_bytes for batch in records.batches(data))
    return {"batches": shown, "records": rows, "cut": len(data) != complete}


RULES: dict[str, Callable[[Any, NormalizedNames], Json]] = {
    "topicId": _topic_id,
    "clusterId": lambda value, names: value and names.name("cluster", value),
    "port": _port,
    "producerId": lambda value, names: value if value < 0 else names.name("producer", value),
    "brokerEpoch": lambda value, names: value if value < 0 else names.name("epoch of a broker", value),
    "sessionId": lambda value, names: value and names.name("session", value),
    "memberId": _member,
    "leader": lambda value, names: _member(value, names) if isinstance(value, str) else _node(value, names),
    "host": _host,
    **dict.fromkeys(("nodeId", "leaderId", "brokerId", "controllerId", "replicaNodes", "isrNodes"), _node),
    "records": _records,
    "logDir": _log_dir,
    "replicaDirectoryId": lambda value, names: value if value == ZERO_ID else names.name("directory", value),
}
"""The function that normalizes each field's value."""
