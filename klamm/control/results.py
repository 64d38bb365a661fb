"""The results of controls. All but `Record` are plain dictionaries, with the same keys as the JSON over HTTP."""

from __future__ import annotations

from typing import NotRequired, TypedDict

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


class Deletion(TypedDict):
    """What was deleted. `deleted` lists the names by kind, such as "topics". `text` summarizes them in a sentence."""

    cluster_id: str
    deleted: dict[str, list[str]]
    text: str


class CreatedTopic(TypedDict):
    """The name and partition count of a new topic."""

    topic: str
    partitions: int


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


class RecordCount(TypedDict):
    """The number of committed records in a topic."""

    topic: str
    records: int


class RuleState(TypedDict):
    """A fault rule and how often it was applied.

    A reset makes the rules that were given at startup apply afresh, and moves their `hits` to `hits_before_reset`.
    `saw` describes requests that the rule did not match.
    """

    id: int
    rule: str
    hits: int
    hits_before_reset: int
    is_optional: bool
    saw: list[str]
    text: str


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


class Report(TypedDict):
    """The recent errors, group events, warnings and fault rules of the brokers.

    `text` has all of them, formatted for people.
    """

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
    """Whether a node is running."""

    id: int
    is_running: bool


class Advanced(TypedDict):
    """What has expired during `advance`, and how many members were kept because they are alive."""

    expired_members: int
    kept_members: int
    aborted_transactions: int
    deleted_records: int


class SnapshotId(TypedDict):
    """The id of a snapshot, for `restore`."""

    id: int


class Restored(TypedDict):
    """The number of group members that have rejoined after a restore."""

    rejoined_members: int


class RestoreDetails(Restored, Deletion):
    """The result of `restore` with `details`, which also says what was deleted."""
