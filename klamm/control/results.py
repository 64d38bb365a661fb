"""The results of controls. Apart from records and `RequestLog`, they are dictionaries like the JSON over HTTP."""

from __future__ import annotations

from typing import Any, Literal, NotRequired, TypedDict

from klamm.tuples import NamedTuple


class Record(NamedTuple):
    """A record of a topic. `timestamp` is in milliseconds since the epoch, and `headers` has (name, value) pairs."""

    topic: str
    partition: int
    offset: int
    timestamp: int
    key: bytes | None
    value: bytes | None
    headers: tuple[tuple[str, bytes | None], ...]


class RecordPage(NamedTuple):
    """The next records for a test's predicate. Unless `is_first`, they follow the previous page of the same topic."""

    records: list[Any]
    cursor: int
    is_first: bool


class Deletion(TypedDict):
    """What was deleted. `deleted` lists the names by kind, such as "topics". `text` summarizes them in a sentence."""

    cluster_id: str
    deleted: dict[str, list[str]]
    text: str


class CreatedTopic(TypedDict):
    """A topic's name and partition count."""

    topic: str
    partitions: int


class DeletedTopic(TypedDict):
    """The name of the deleted topic."""

    topic: str


class LogStart(TypedDict):
    """The first offset that a partition still has."""

    partition: int
    offset: int


class LogStarts(TypedDict):
    """Where the partitions begin after records have been deleted."""

    topic: str
    partitions: list[LogStart]


class WrittenRecord(TypedDict):
    """Where a record was written. `timestamp` is in milliseconds since the epoch."""

    partition: int
    offset: int
    timestamp: int


class Produced(TypedDict):
    """The written records, in the order given. `transactional_id` is empty if there was no transaction."""

    topic: str
    records: list[WrittenRecord]
    transactional_id: str


class EndedTransaction(TypedDict):
    """Whether the transaction is now "committed" or "aborted"."""

    transactional_id: str
    state: str


class Member(TypedDict):
    """A member of a group."""

    member_id: str
    client_id: str


class AssignedMember(Member):
    """A member with its assigned partitions, by topic."""

    partitions: dict[str, list[int]]


class GroupState(TypedDict):
    """A group and its members.

    `type` is None if the group does not exist. For a classic group, `epoch` is the generation.
    """

    group: str
    type: str | None
    state: str
    epoch: int
    members: list[AssignedMember]


class PartitionLag(TypedDict):
    """A group's lag in one partition. `offset` is the committed offset, or None."""

    topic: str
    partition: int
    offset: int | None
    lag: int


class GroupLag(TypedDict):
    """The number of records that a group has not processed, in total and by partition."""

    group: str
    lag: int
    partitions: list[PartitionLag]


class PartitionOffset(PartitionLag):
    """A group's position in one partition. `end` is the offset that the partition's next record will get."""

    end: int


class GroupOffsets(TypedDict):
    """A group's committed offsets, and the number of records that follow them, in total and by partition."""

    group: str
    lag: int
    partitions: list[PartitionOffset]


class LoggedRequest(TypedDict):
    """A client's request, with its response.

    The times are in milliseconds since the epoch, with fractions. `request` and `response` have the fields of Kafka's
    protocol in snake case. `response` and `response_time` are None if no response has been sent. `errors` has the names
    of the response's error codes.
    """

    time: float
    response_time: float | None
    node: int
    connection: int
    client_id: str | None
    api: str
    version: int
    topics: list[str]
    groups: list[str]
    errors: list[str]
    request: dict[str, Any]
    response: dict[str, Any] | None


class RequestLog(list[LoggedRequest]):
    """A list of `LoggedRequest`. `dropped` counts the older requests that may have matched, but are no longer kept.

    Over HTTP, it is an object with the keys `requests` and `dropped`.
    """

    dropped: int = 0


class RecordCount(TypedDict):
    """The number of committed records in a topic."""

    topic: str
    records: int


class InSync(TypedDict):
    """The number of partitions, all of whose replicas are in sync."""

    partitions: int


class Rechecked(TypedDict):
    """The number of checks for absence that were repeated for the first time, and of those that were too early."""

    checks: int
    too_early: int


class Settlement(TypedDict):
    """How a share group has settled a record, and how often the record was delivered."""

    topic: str
    partition: int
    offset: int
    outcome: Literal["accepted", "rejected", "dropped"]
    deliveries: int


class Settlements(TypedDict):
    """The records that a share group has settled: their number by outcome, and each one by partition and offset."""

    group: str
    accepted: int
    rejected: int
    dropped: int
    records: list[Settlement]


class RuleState(TypedDict):
    """A fault rule and how often it was applied.

    A reset makes the rules that were given at startup apply afresh, and moves their `hits` to `hits_before_reset`.
    `saw` describes requests that the rule did not match. `failure` is the error of the control that the rule has run,
    or empty if that control has not failed. A rule that another rule has added has that rule's id in `added_by`.
    """

    id: int
    rule: str
    hits: int
    hits_before_reset: int
    is_optional: bool
    failure: str
    saw: list[str]
    text: str
    added_by: NotRequired[int]


class AddedRule(TypedDict):
    """The id of a new fault rule."""

    id: int


class ClearedRules(TypedDict):
    """The removed fault rules, and the sum of their hits."""

    hits: int
    rules: list[RuleState]


class GroupEvent(TypedDict):
    """An event in a group, such as a join or a rebalance. `time` is in milliseconds since the epoch."""

    time: int
    group: str
    kind: str
    text: str
    member_id: str
    client_id: str
    epoch: int


class ReportEntry(TypedDict):
    """One line of a report.

    An error has `node`, `api` and `client_id`. A group event has `group`. A repeated entry has a `count`.
    """

    time: int
    text: str
    count: NotRequired[int]
    node: NotRequired[int]
    api: NotRequired[str]
    client_id: NotRequired[str | None]
    group: NotRequired[str]


class TimelineEntry(TypedDict):
    """One line of a report's timeline. `time` is in milliseconds since the epoch.

    Only the result of a `note` with `topic` can have `ended`, which names the applications that have ended.
    """

    time: int
    kind: Literal["control", "fault", "group", "note"]
    text: str
    ended: NotRequired[str]


class TopicSummary(TypedDict):
    """A topic and its committed records. `is_automatic` says whether it was created because a client has used it."""

    topic: str
    partitions: int
    records: int
    is_automatic: bool


class GroupSummary(GroupOffsets):
    """A group's state, such as "Stable" or "Empty", with its number of members and its positions."""

    state: str
    members: int


class Observation(TypedDict):
    """A mistake that the clients' requests show. `text` says what has happened, and what usually fixes it."""

    kind: Literal["producer-per-message", "commit-too-low", "resume-too-high", "key-in-two-partitions"]
    text: str


class Report(TypedDict):
    """What the cluster knows about a failed test. `text` has all of it, formatted for people.

    `errors` has the Kafka requests that got an error, failed connections and logins with the `api` "connection", and
    the errors of the HTTP services with the `api` "HTTP".
    """

    causes: list[str]
    observations: list[Observation]
    timeline: list[TimelineEntry]
    topics: list[TopicSummary]
    groups: list[GroupSummary]
    errors: list[ReportEntry]
    events: list[ReportEntry]
    warnings: list[ReportEntry]
    faults: list[RuleState]
    text: str


class Expelled(TypedDict):
    """The members that were removed from a group."""

    members: list[Member]


class Rebalanced(TypedDict):
    """The group's epoch after a rebalance."""

    epoch: int


class Compacted(TypedDict):
    """The number of records that compaction has removed."""

    removed_records: int


class Moved(TypedDict):
    """The id of the broker that is now the leader or coordinator."""

    leader: int


class NodeState(TypedDict):
    """Whether a node is running.

    After `pause`, `resume`, `isolate` and `rejoin`, `state` is "paused", "isolated", "running", or "returning" if the
    node cannot catch up yet. After `pause` and `isolate`, `has_failed_over` says whether the other nodes have replaced
    this one. After `relocate`, `address` is the node's new address, and `bootstrap_servers` has those of all brokers.
    """

    id: int
    is_running: bool
    state: NotRequired[str]
    has_failed_over: NotRequired[bool]
    address: NotRequired[str]
    bootstrap_servers: NotRequired[str]


class Recovered(TypedDict):
    """The ids of the nodes that were paused or isolated, and whether the certificate was expired."""

    nodes: list[int]
    has_replaced_certificate: bool


class Certificate(TypedDict):
    """The brokers' certificate: its serial number in hexadecimal, and the end of its validity in ISO 8601."""

    serial_number: str
    not_after: str


class ChangedNodes(TypedDict):
    """The ids of the nodes that were stopped or started."""

    nodes: list[int]


class ExpiredSessions(TypedDict):
    """The number of SASL sessions that have expired."""

    sessions: int


class ExpiredTokens(ExpiredSessions):
    """The numbers of SASL sessions and delegation tokens that have expired. OAuth tokens cannot be counted."""

    delegation_tokens: int


class Advanced(TypedDict):
    """What has expired during `advance`, and how many members were kept because they are alive."""

    expired_members: int
    kept_members: int
    aborted_transactions: int
    deleted_records: int
    expired_offsets: int


class SnapshotId(TypedDict):
    """The id of a snapshot, for `restore`."""

    id: int


class Restored(Deletion):
    """What a restore has deleted, and the number of group members that have rejoined afterwards."""

    rejoined_members: int


class ScopeId(TypedDict):
    """The id of a new scope. Pass it to controls as `scope`."""

    scope: int


class ScopeFinding(TypedDict):
    """A finding of a scope. If it `stops`, it fails the test, and otherwise it is a warning."""

    kind: str
    text: str
    stops: bool


class EndedScope(TypedDict):
    """The findings that the scope has not returned before, and the text of its report if it has failed."""

    findings: list[ScopeFinding]
    report: str


class Shutdown(TypedDict):
    """Whether a command has failed. If not, `reason` says why it may have, or is empty."""

    has_failed: bool
    reason: str
