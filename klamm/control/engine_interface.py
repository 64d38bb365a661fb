"""The interface through which controls work on an engine other than klamm, which today means Apache Kafka.

Most functions of a control only send requests, so they run on any engine. A function that reads the internals of
klamm's broker is decorated with `per_engine`, which names the method of `Engine` that replaces the function.

mypy checks that this method has the function's signature, and that `klamm.engine.node_context.KafkaNodeContext`
implements the method.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Protocol, TypeAlias

from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections import Counter
    from collections.abc import Collection, Hashable, Mapping, Sequence

    from klamm.client.groups import Group
    from klamm.control.deliveries import DeliveryTable
    from klamm.control.results import Member
    from klamm.faults.rules import Rule
    from klamm.http.message import Request, Response
    from klamm.kproto.request import TopicPartition
    from klamm.runtime.steps import Work

ReportRow: TypeAlias = dict[str, Any]
ProducerKey = tuple[str, int]
"""A transactional id and a producer epoch. A producer that is initialized again has a new epoch."""


class Placement(NamedTuple):
    """The leader and replicas of a partition, including a reassignment in progress."""

    leader: int
    replicas: Sequence[int]
    isr: Sequence[int]
    adding_replicas: Sequence[int]
    removing_replicas: Sequence[int]


class NodeProgress(NamedTuple):
    """How far a node has come.

    `is_idle` is true only if it is certain that the node has nothing left to do for the requests that it has
    acknowledged: no metadata to apply, no markers to write, and no records to replicate.
    """

    metadata_offset: int
    is_idle: bool


class PartitionReader(NamedTuple):
    """A client that reads a partition.

    `group_id` is None if the client's requests on this connection have not named a group.
    """

    client_id: str
    partition: TopicPartition
    group_id: str | None


class RuleMisses(NamedTuple):
    """What one broker knows about a fault rule, apart from how often the rule was applied.

    - `underway` counts the requests to which the rule was applied and that are still being handled.
    - `near_misses` describes requests that have one of the rule's APIs, but did not match the rule.
    - `others` describes requests of APIs that the rule does not name.
    """

    rule_id: int
    underway: int
    near_misses: list[str]
    others: list[str]


class FenceState(NamedTuple):
    """The state of `rollback/transaction_fence.py`.

    While it is watching, it rejects all transactional offsets for `groups`, and afterwards only those of `producers`.
    """

    is_watching: bool
    groups: Collection[str] = ()
    producers: Collection[ProducerKey] = ()


class SeenProducers(NamedTuple):
    """The producers that have tried to begin a transaction and not ended it, and those that were rejected."""

    begun: set[ProducerKey]
    rejected: set[ProducerKey]


class ConsumerFacts(Protocol):
    """The part of `consumers.ConsumerNotes` that the `wait` control reads."""

    topics: dict[str, dict[str | bytes, None]]
    groups: dict[Hashable, str]
    deliveries: DeliveryTable

    def settled_ms(self, connection: Hashable, partition: TopicPartition, assigned_ms: float) -> float: ...


class Engine(Protocol):
    """The methods that replace the controls' `per_engine` functions for one broker of another engine.

    Each method is documented at the function that it replaces.
    """

    # -- topics and leaders --

    def is_automatic(self, name: str) -> Work[bool]: ...
    def may_grow(self, own_nodes: list[int]) -> Work[bool]: ...
    def broker_ids(self) -> Work[tuple[list[int], list[int]]]: ...
    def partition_for(self, topic: str, key: str) -> Work[TopicPartition]: ...
    def placement(self, partition: TopicPartition) -> Work[Placement]: ...
    def check_loaded(self) -> Work[None]: ...
    def progress(self, own_ids: Collection[int]) -> NodeProgress: ...
    def feature_levels(self) -> Work[Mapping[str, int]]: ...

    # -- groups --

    def group_type(self, group_id: str) -> Work[str]: ...
    def subscribed(self, group_id: str) -> Work[set[TopicPartition]]: ...
    def epoch(self, group: Group) -> int: ...
    def check_assigned(self, group: Group) -> None: ...
    def disconnected(self, group: Group) -> list[str]: ...
    def changed_ms(self, group_id: str) -> int: ...
    def watch_fetches(self, wait: int, is_on: bool) -> None: ...
    def observe_consumers(self) -> None: ...
    def consumer_notes(self) -> ConsumerFacts: ...
    def fetched_since(self, wait: int, time_ms: int) -> Work[Counter[PartitionReader]]: ...
    def readers(self, keys: set[tuple[str, TopicPartition]]) -> Work[Counter[PartitionReader]]: ...
    def shared(self, group_id: str) -> Work[list[TopicPartition]]: ...
    def unload_shares(self, group_id: str) -> Work[bool]: ...
    def expel_members(self, group_id: str, client_id: str) -> Work[list[Member]]: ...
    def fence_commits(self, expelled: Collection[tuple[str, str]]) -> None: ...
    def fence_transactions(self, state: FenceState) -> SeenProducers: ...

    # -- fault rules, the report and the control port --

    def install_rules(self, active: Sequence[Rule], owner_pid: int) -> Work[bool]: ...
    def hold(self, api_keys: Collection[int] | None) -> Work[None]: ...
    def rule_counts(self) -> list[tuple[int, int]]: ...
    def rule_misses(self, rule_ids: Sequence[int]) -> list[RuleMisses]: ...
    def open_connections(self) -> set[int]: ...
    def begin_report(self) -> None: ...
    def foreign_addresses(self) -> list[str]: ...
    def clear_report(self) -> None: ...
    def report_rows(self, since_ms: int) -> dict[str, list[ReportRow]]: ...
    def authorize(self, request: Request) -> Work[Response]: ...
