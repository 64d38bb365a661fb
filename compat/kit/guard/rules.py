"""Decides which requests may be sent to a server that the kit did not start. An API without a rule is rejected.

`validate_only` or an invalid name does not make a request safe, because the server under test may ignore both.
"""

from __future__ import annotations

import re
import secrets
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

from klamm.kproto.schema import Message, Struct

TOPIC, GROUP_CONFIG = 2, 32
"""The values of `resource_type` for topic configs and group configs."""
_ACL_RESOURCES: Final = (2, 3, 5)  # topic, group, transactional id
_ANY, _LITERAL, _PREFIXED = 1, 3, 4
PARTITIONS_MAX: Final = 100
PREFIX_VARIABLE: Final = "KLAMM_COMPAT_PREFIX"
"""The environment variable that gives the run's prefix to the client suites."""
_NO_ID: Final = bytes(16)
_PLAIN_NAME: Final = re.compile(r"[A-Za-z0-9._-]*")

READS: Final = frozenset({
    "ApiVersions", "ConsumerGroupDescribe", "DescribeAcls", "DescribeClientQuotas", "DescribeCluster",
    "DescribeConfigs", "DescribeGroups", "DescribeLogDirs", "DescribeProducers", "DescribeQuorum",
    "DescribeShareGroupOffsets", "DescribeTopicPartitions", "DescribeTransactions", "DescribeUserScramCredentials",
    "FindCoordinator", "GetTelemetrySubscriptions", "ListConfigResources", "ListGroups", "ListOffsets",
    "ListPartitionReassignments", "ListTransactions", "OffsetFetch", "OffsetForLeaderEpoch",
    "ReadShareGroupStateSummary", "SaslAuthenticate", "SaslHandshake", "ShareGroupDescribe", "StreamsGroupDescribe",
})  # fmt: skip
"""The read-only APIs. Their requests are safe to send, even if they refer to other people's topics or groups."""


class Refused(Exception):
    """The kit did not send a request, usually because it could change a server's existing data."""


def new_prefix() -> str:
    """Return a unique prefix. It avoids `.` and `_`, which collide in Kafka's topic names."""
    return f"kit-{secrets.token_hex(6)}-"


def api_of(message: Message | type[Message]) -> str:
    """Return the API name of a request or response."""
    return message.__schema__.name.removesuffix("Request").removesuffix("Response")


def structs(value: Any) -> Iterator[Any]:
    """Yield a struct and all structs inside it."""
    yield value
    for field in value.__schema__.fields:
        if field.struct is not None and (inner := getattr(value, field.name)) is not None:
            for item in inner if field.array else [inner]:
                yield from structs(item)


def topic_of(row: Struct) -> str | bytes:
    """Return the topic id from a request's topic entry, or the topic name if no id is set."""
    topic_id: bytes = getattr(row, "topic_id", _NO_ID)
    name = next((getattr(row, key) for key in ("name", "topic", "topic_name") if hasattr(row, key)), None)
    return topic_id if topic_id != _NO_ID or name is None else name


def as_list(value: Any) -> Sequence[Any]:
    """Return an array field as it is, and wrap any other value in a list."""
    return value if isinstance(value, list | tuple) else [value]


class Guard:
    """Decides whether a request is safe to send, meaning that it changes only resources of the current test run.

    It recognizes them by the run's name prefix, and by the ids that the server has issued to the run.
    """

    def __init__(self, prefix: str) -> None:
        self.prefix = prefix
        self.is_closed = False
        """Whether the cleanup has begun. From then on, all requests are refused, so that nothing new is created."""
        self.has_written = False
        self.allows_topics = True
        """Whether requests may create topics. It is False if the kit cannot confirm that it can delete them again."""
        self.group_configs: set[tuple[str, str]] = set()
        """The (group id, config name) of each group config that the run has changed, so that the cleanup can reset it.

        They are tracked here because not every server can list them.
        """
        self.share_states: set[tuple[str, bytes, int]] = set()
        """The (group, topic id, partition) of each share state that the run wrote directly to the share coordinator."""
        self.transactional_ids: set[str] = set()
        self.groups: set[str] = set()
        """The groups that the run may have created. The cleanup uses them if it cannot list groups."""
        self.topics: set[str] = set()
        """The topics that the run may have created. The cleanup uses them if it cannot list topics."""
        self._topic_ids: set[bytes] = set()
        self._fetch_sessions = {0}
        self._added_groups: set[tuple[str, int, int, str]] = set()

    def owns(self, name: str | None) -> bool:
        """Return whether a topic, group or other name belongs to this test run, judging by its prefix."""
        return name is not None and name.startswith(self.prefix) and _PLAIN_NAME.fullmatch(name) is not None

    def check(self, request: Message, version: int) -> None:
        """Raise Refused if the request could change something that does not belong to the run."""
        api = api_of(request)
        if self.is_closed:
            raise Refused("the run is ending")
        if api in READS:
            return
        if api not in _RULES:
            raise Refused(f"{api} affects the whole cluster")
        try:
            _RULES[api](self, request, version)
        except Refused as error:
            raise Refused(f"{api} {error}") from None
        self.has_written = True

    def learn(self, request: Any, response: Any) -> None:
        """Note which resources a response shows to belong to this test run, so that `check` allows requests for them.

        These are the ids of the run's topics, its fetch session ids, and the groups added to its transactions.
        """
        api = api_of(request)
        if api in ("CreateTopics", "Metadata", "DescribeTopicPartitions"):
            self._topic_ids |= {row.topic_id for row in response.topics if self.owns(row.name)} - {_NO_ID}
        elif api == "Fetch":
            self._fetch_sessions.add(response.session_id)
        elif api == "AddOffsetsToTxn" and not response.error_code:
            self._added_groups.add(_added_group(request))

    def _name(self, kind: str, *names: str | None) -> None:
        if not all(map(self.owns, names)):
            raise Refused(f"names {kind} without the prefix of the run")
        if names and kind == "a topic" and not self.allows_topics:
            raise Refused("could create a topic, which the kit may be unable to delete")
        if kind == "a group":
            self.groups.update(filter(None, names))
        elif kind == "a topic":
            self.topics.update(filter(None, names))

    def _topics(self, rows: Iterable[Any]) -> None:
        for row in rows:
            topic = topic_of(row)
            if isinstance(topic, bytes) and topic not in self._topic_ids:
                raise Refused("names a topic id that the run has not created")
            if isinstance(topic, str) or getattr(row, "name", None):
                self._name("a topic", topic if isinstance(topic, str) else row.name)

    def _pattern(self, *patterns: str | None) -> None:
        """Raise Refused unless each regular expression can match only topics that have the run's prefix.

        It must start with the prefix and contain no `|`. The prefix must not be followed by `*`, `?` or `{`, because
        such a quantifier would let the pattern match without the prefix's last character.
        """
        for pattern in filter(None, patterns):
            if not pattern.startswith(self.prefix) or "|" in pattern or pattern[len(self.prefix) :][:1] in set("*?{"):
                raise Refused("has a pattern that can match topics of others")

    def _settings(self, rows: Iterable[Any]) -> None:
        """Raise Refused if a setting names a topic outside the run, such as a dead-letter topic.

        The server would write to that topic.
        """
        for row in rows:
            if row.name.endswith(("topic", "topic.name")) and row.value:
                self._name("a topic", row.value)

    def _partitions(self, *counts: int) -> None:
        if any(count > PARTITIONS_MAX for count in counts):
            raise Refused(f"asks for more than {PARTITIONS_MAX} partitions")

    def _metadata(self, request: Any, version: int) -> None:
        if version < 4 or request.allow_auto_topic_creation:
            self._name("a topic", *(row.name for row in request.topics or () if row.name is not None))

    def _fetch(self, request: Any, version: int) -> None:
        if request.session_id not in self._fetch_sessions:
            raise Refused("names a fetch session that the run has not opened")
        if request.replica_id != -1 or request.replica_state.replica_id != -1:  # a follower's fetch changes the ISR
            self._topics(request.topics)

    def _produce(self, request: Any, version: int) -> None:
        self._topics(request.topic_data)
        if request.transactional_id is not None:
            self._name("a transactional id", request.transactional_id)

    def _create_topics(self, request: Any, version: int) -> None:
        self._topics(request.topics)
        for topic in request.topics:
            self._partitions(topic.num_partitions, len(topic.assignments))
            self._settings(topic.configs)

    def _create_partitions(self, request: Any, version: int) -> None:
        self._topics(request.topics)
        self._partitions(*(topic.count for topic in request.topics))

    def _delete_topics(self, request: Any, version: int) -> None:
        self._topics(request.topics)
        self._name("a topic", *request.topic_names)

    def _of_topics(self, request: Any, version: int) -> None:
        self._topics(request.topics)

    def _elect_leaders(self, request: Any, version: int) -> None:
        if not request.topic_partitions:
            raise Refused("is for all partitions")
        self._topics(request.topic_partitions)

    def _log_dirs(self, request: Any, version: int) -> None:
        self._topics(topic for directory in request.dirs for topic in directory.topics)

    def _markers(self, request: Any, version: int) -> None:
        self._topics(topic for marker in request.markers for topic in marker.topics)

    def _alter_configs(self, request: Any, version: int) -> None:
        for resource in request.resources:
            if resource.resource_type not in (TOPIC, GROUP_CONFIG):
                raise Refused("changes settings of brokers, loggers or client metrics")
            self._name("a topic" if resource.resource_type == TOPIC else "a group", resource.resource_name)
            self._settings(resource.configs)
        groups = [row for row in request.resources if row.resource_type == GROUP_CONFIG]
        self.group_configs |= {(row.resource_name, config.name) for row in groups for config in row.configs}

    def _of_group(self, request: Any, version: int) -> None:
        """Raise Refused unless the request's group belongs to this test run.

        The topics need no check, because the request changes only the group's offsets and members.
        """
        self._name("a group", request.group_id)

    def _delete_groups(self, request: Any, version: int) -> None:
        self._name("a group", *request.groups_names)

    def _consumer_heartbeat(self, request: Any, version: int) -> None:
        self._of_group(request, version)
        self._pattern(request.subscribed_topic_regex)

    def _share_heartbeat(self, request: Any, version: int) -> None:
        self._of_group(request, version)
        self._name("a topic", *request.subscribed_topic_names or ())

    def _of_group_and_topics(self, request: Any, version: int) -> None:
        self._of_group(request, version)
        self._topics(request.topics)

    def _write_share_state(self, request: Any, version: int) -> None:
        self._of_group_and_topics(request, version)
        self.share_states |= {(request.group_id, t.topic_id, p.partition) for t in request.topics for p in t.partitions}

    def _streams_heartbeat(self, request: Any, version: int) -> None:
        """Raise Refused unless the group and all topics in its topology belong to this test run.

        The server creates the topology's internal topics, so none may ask for more than `PARTITIONS_MAX` partitions.
        Source topics are checked too, because internal topics can inherit their partition count.
        """
        self._of_group(request, version)
        for part in request.topology.subtopologies if request.topology else ():
            internal = [*part.state_changelog_topics, *part.repartition_source_topics]
            self._topics(internal)
            self._partitions(*(topic.partitions for topic in internal))
            self._name("a topic", *part.source_topics, *part.repartition_sink_topics)
            self._pattern(*part.source_topic_regex)

    def _init_producer(self, request: Any, version: int) -> None:
        if request.transactional_id is not None:
            self._end_transaction(request, version)
            self.transactional_ids.add(request.transactional_id)

    def _end_transaction(self, request: Any, version: int) -> None:
        self._name("a transactional id", request.transactional_id)
        self._added_groups -= {added for added in list(self._added_groups) if added[0] == request.transactional_id}

    def _add_partitions(self, request: Any, version: int) -> None:
        if version <= 3:
            self._name("a transactional id", request.v3_and_below_transactional_id)
        self._name("a transactional id", *(row.transactional_id for row in request.transactions))
        self._topics([*request.v3_and_below_topics, *(topic for row in request.transactions for topic in row.topics)])

    def _add_offsets(self, request: Any, version: int) -> None:
        self._name("a transactional id", request.transactional_id)
        self._of_group(request, version)

    def _commit_in_transaction(self, request: Any, version: int) -> None:
        """Check a TxnOffsetCommit request. Before v5, it is allowed only after AddOffsetsToTxn.

        Otherwise the server may write the offsets anyway, and leave a transaction open in `__consumer_offsets`. From v5
        on, the server adds the group to the transaction itself.
        """
        self._add_offsets(request, version)
        if version < 5 and _added_group(request) not in self._added_groups:
            raise Refused("without AddOffsetsToTxn can leave a transaction open in the offsets of all groups")

    def _create_acls(self, request: Any, version: int) -> None:
        for acl in request.creations:
            if acl.resource_type not in _ACL_RESOURCES or acl.resource_pattern_type not in (_LITERAL, _PREFIXED):
                raise Refused("is not for a topic, group or transactional id")
            self._name("a resource", acl.resource_name)

    def _delete_acls(self, request: Any, version: int) -> None:
        for row in request.filters:
            # MATCH also selects the ACLs with a wildcard or a shorter prefix.
            if row.pattern_type_filter not in (_ANY, _LITERAL, _PREFIXED) or not self.owns(row.resource_name_filter):
                raise Refused("has a filter that can match ACLs of others")

    def _alter_quotas(self, request: Any, version: int) -> None:
        for entry in request.entries:
            self._name("a user or client", *[part.entity_name for part in entry.entity] or [None])


def _added_group(request: Any) -> tuple[str, int, int, str]:
    return request.transactional_id, request.producer_id, request.producer_epoch, request.group_id


_RULES: Final[Mapping[str, Callable[[Guard, Any, int], None]]] = {
    "Metadata": Guard._metadata,
    "Fetch": Guard._fetch,
    "Produce": Guard._produce,
    "CreateTopics": Guard._create_topics,
    "CreatePartitions": Guard._create_partitions,
    "DeleteTopics": Guard._delete_topics,
    **dict.fromkeys(("DeleteRecords", "AlterPartitionReassignments"), Guard._of_topics),
    "ElectLeaders": Guard._elect_leaders,
    "AlterReplicaLogDirs": Guard._log_dirs,
    "WriteTxnMarkers": Guard._markers,
    **dict.fromkeys(("AlterConfigs", "IncrementalAlterConfigs"), Guard._alter_configs),
    **dict.fromkeys(("JoinGroup", "SyncGroup", "Heartbeat", "LeaveGroup"), Guard._of_group),
    **dict.fromkeys(("OffsetCommit", "OffsetDelete", "StreamsGroupTopologyDescriptionUpdate"), Guard._of_group),
    "DeleteGroups": Guard._delete_groups,
    "ConsumerGroupHeartbeat": Guard._consumer_heartbeat,
    "ShareGroupHeartbeat": Guard._share_heartbeat,
    **dict.fromkeys(("ShareFetch", "ShareAcknowledge"), Guard._of_group_and_topics),
    **dict.fromkeys(("AlterShareGroupOffsets", "DeleteShareGroupOffsets"), Guard._of_group_and_topics),
    **dict.fromkeys(("ReadShareGroupState", "DeleteShareGroupState"), Guard._of_group_and_topics),
    **dict.fromkeys(("InitializeShareGroupState", "WriteShareGroupState"), Guard._write_share_state),
    "StreamsGroupHeartbeat": Guard._streams_heartbeat,
    "InitProducerId": Guard._init_producer,
    "EndTxn": Guard._end_transaction,
    "AddPartitionsToTxn": Guard._add_partitions,
    "AddOffsetsToTxn": Guard._add_offsets,
    "TxnOffsetCommit": Guard._commit_in_transaction,
    "CreateAcls": Guard._create_acls,
    "DeleteAcls": Guard._delete_acls,
    "AlterClientQuotas": Guard._alter_quotas,
    "PushTelemetry": lambda guard, request, version: None,  # a client's own metrics, which the server has asked for
}
"""Maps each API that can change something to the method that checks its requests. Those in `READS` need no check.

The APIs that change users, tokens, feature levels, brokers or controllers have no entry, so they are always refused.
"""
