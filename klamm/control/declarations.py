"""Declares every control once, as a typed method of `Controls`.

Everything else follows from these declarations: the methods of `Cluster` and `Cluster.aio`, the HTTP API,
`klamm control`, the checks of arguments, and the manual's reference page. `dispatch.py` calls the implementation.
"""

# mypy: disable-error-code="empty-body"

from __future__ import annotations

import inspect
import os
from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from enum import Enum, auto
from functools import cache, wraps
from typing import TYPE_CHECKING, Any, Final, Generic, Literal, TypeAlias, TypedDict, TypeVar, Unpack, cast, overload

from klamm.control.errors import ClusterError
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from datetime import datetime, timedelta

    from klamm.control import results
    from klamm.schemas.record_json import DecodedRecord

Method = TypeVar("Method", bound=Callable[..., Any])
FaultHandle = TypeVar("FaultHandle")
"""The object that stands for a fault rule. In a `Cluster` it is a `klamm.testing.Fault`."""

Duration: TypeAlias = "float | str | timedelta"
"""Seconds, a timedelta, or a string such as "250ms", "1h30m" or "8d"."""
Settings: TypeAlias = Mapping[str, str | int | float | bool]
"""Kafka settings by name, such as `{"retention.ms": 1000}`."""
KeptKind: TypeAlias = Literal["users", "acls", "quotas", "settings"]
"""The kinds of metadata that a reset can keep.

"users" includes delegation tokens, and "settings" includes feature levels.
"""
Keep: TypeAlias = Collection[KeptKind] | Literal["all"]
NodeAction: TypeAlias = Literal["kill", "stop", "start", "restart", "relocate", "pause", "resume", "isolate", "rejoin"]
FaultAction: TypeAlias = Literal[
    "error", "lose_request", "lose_response", "delay", "hold", "count", "drop", "close", "cut", "garble", "throttle",
    "run", "corrupt",
]  # fmt: skip
Numbers: TypeAlias = int | str | Sequence[int | str]
"""A set of numbers, such as `3`, `[1, 3]`, `"2-4"` or `"5+"`."""
RecordData: TypeAlias = object
"""A key or value: bytes, a string, None, or anything else that JSON can express, such as a dict or a number."""
RecordFields: TypeAlias = Mapping[str, Any]
"""A record with the fields of `klamm produce --json`, such as `{"key": "a", "value": {"cents": 350}}`."""
RecordHeaders: TypeAlias = Mapping[str, RecordData] | Sequence[tuple[str, RecordData]]
"""Headers by name, or as (name, value) pairs if a name is repeated."""
RecordPattern: TypeAlias = Mapping[str, Any]
"""The fields that a record must have, such as `{"value": {"status": "paid"}}`. It may have others too."""
RecordFilter: TypeAlias = RecordPattern | Callable[[Any], object]
"""A `RecordPattern`, or a function that gets the record."""
Kinds: TypeAlias = Collection[str]
"""The kinds of findings that do not fail a call, such as `["unread-input"]`. A failure names its kind."""
SchemaChoice: TypeAlias = str | int | Mapping[str, str | int] | os.PathLike[str]
"""A registered schema: "latest", a subject, an id, or a selector such as `{"subject": "shop", "version": 2}`."""
Timestamp: TypeAlias = "int | str | datetime"
"""Milliseconds since the epoch, a datetime, or a string such as "2026-12-24T18:00:00Z"."""
Instant: TypeAlias = "float | str | datetime"
"""Like a `Timestamp`, but the milliseconds can have a fraction, as the `time` of a logged request does."""
Position: TypeAlias = "int | str | datetime"
"""A place in a partition: an offset, "earliest", "latest", or a time as a datetime or an ISO 8601 string."""
ApiNames: TypeAlias = str | Sequence[str]
GroupType: TypeAlias = Literal["classic", "consumer", "share", "streams"]
TransactionState: TypeAlias = Literal["committed", "aborted", "open"]
Decoding: TypeAlias = bool | Literal["json"]


class RuleKeys(TypedDict, total=False):
    """The keyword arguments of `fault`. The manual's page on fault rules explains each."""

    api: str | Sequence[str]
    version: Numbers
    client_id: str
    topic: str
    partition: Numbers
    group: str
    transactional_id: str
    node: Numbers
    connection: Numbers
    nth: Numbers
    probability: float
    seed: int
    side: Literal["request", "response"]
    error: str | int
    forward: bool
    whole: bool
    ms: float | str | timedelta
    """The delay. A plain number means milliseconds here; a duration such as "2s" works too."""
    bytes: int
    bytes_per_s: int
    name: str
    optional: bool
    follower: Numbers
    method: str
    path: str
    control: str | Mapping[str, Any]


class Effect(Enum):
    """What a control does to the cluster, where other code has to allow for that."""

    WRITE = auto()
    END_TRANSACTION = auto()
    SEEK = auto()
    DELETE_RECORDS = auto()
    COMPACT = auto()
    EXPEL = auto()
    REBALANCE = auto()
    EXPIRE_TOKENS = auto()
    MOVE = auto()
    ADVANCE = auto()
    OUTAGE = auto()
    START_NODES = auto()
    ADD_RULE = auto()
    UNDO = auto()
    SNAPSHOT = auto()
    RESET = auto()
    RESTORE = auto()


class Declaration(NamedTuple):
    """A control's method and its properties, which are the arguments of `@control`. No code compares its name."""

    method: Callable[..., Any]
    module: str
    """The module in `klamm.control` that implements it, with a coroutine of the same name.

    That coroutine gets a `ControlCall`, and its `parameters` by keyword, checked and with their defaults.
    """
    first: str = ""
    """The argument that needs no name on a command line, as in `klamm control compact orders`."""
    effect: Effect | None = None
    is_exclusive: bool = False
    """Whether it changes the whole cluster, and so waits for other exclusive controls."""
    is_cancellable: bool = True
    """False if it changes the cluster in several steps, and so must not be interrupted."""
    deletes: bool = False
    """Whether it deletes data, so that `klamm control` must be sure that it has the right cluster."""
    listing: Literal["before", "after", "if it fails", "never"] = "before"
    """When it enters the timeline. A change is listed before its effects, and a wait after what it has waited for."""
    awaits: Callable[[Mapping[str, Any]], bool] | None = None
    """For a control that can wait for the application: returns whether a call with these arguments does."""
    is_explained: bool = False
    """Whether the report looks for the cause of its failure."""
    is_for_people: bool = False
    """Whether its `text` has the whole result, and so is all that `klamm control` prints on a terminal."""
    works_in_forks: bool = False
    flags: tuple[str, ...] = ()
    """The boolean arguments that only `Cluster` and the packages pass. The implementation explains them."""
    counters: tuple[str, ...] = ()
    """Like `flags`, but whole numbers."""
    kafka_lacks: str = ""
    """Why it does not work with Apache Kafka as the engine."""

    @property
    def name(self) -> str:
        return self.method.__name__

    @property
    def rolls_back(self) -> bool:
        return self.effect in (Effect.RESET, Effect.RESTORE)

    def is_wait(self, arguments: Mapping[str, Any]) -> bool:
        return self.awaits is not None and self.awaits(arguments)

    @property
    def summary(self) -> str:
        """The first line of the method's docstring as a phrase, for lists of controls."""
        line = (self.method.__doc__ or "").partition("\n")[0].removesuffix(".")
        return line[:1].lower() + line[1:]

    @property
    def parameters(self) -> list[inspect.Parameter]:
        """The control's own parameters: all except `self`, `allow` and `timeout`."""
        return [each for name, each in _parameters_of(self.method).items() if name not in ("allow", "timeout")]


@cache
def _parameters_of(method: Callable[..., Any]) -> dict[str, inspect.Parameter]:
    return {name: each for name, each in inspect.signature(method).parameters.items() if name != "self"}


CONTROLS: Final[dict[str, Declaration]] = {}


def control(module: str, first: str = "", **properties: Any) -> Callable[[Method], Method]:
    """Declare a method as a control, and give it a body that runs the control. See `Declaration` for the arguments."""

    def declare(method: Method) -> Method:
        declaration = CONTROLS[method.__name__] = Declaration(method, module, first, **properties)

        @wraps(method)
        def run(self: Controls[Any], /, *positional: Any, **named: Any) -> Any:
            __tracebackhide__ = True
            parameters = _parameters_of(method)
            try:
                method(self, *positional, **named)  # the body is empty: this only raises Python's usual TypeError
            except TypeError as error:
                raise TypeError(f"{error}; it takes {', '.join(parameters)}") from None
            arguments = dict(zip(parameters, positional, strict=False)) | named
            try:
                return self._call_declared(declaration, {"timeout": parameters["timeout"].default} | arguments)
            except ClusterError as error:
                raise error.with_traceback(None) from error.__cause__  # klamm's frames would not help the user

        return cast(Method, run)

    return declare


def _awaits_state(arguments: Mapping[str, Any]) -> bool:
    return str(arguments.get("hits")) != "0"  # with 0 hits, `wait` only reads the state of a rule


def _awaits_records(arguments: Mapping[str, Any]) -> bool:
    return bool(arguments.get("count")) or arguments.get("where") is not None


class Controls(ABC, Generic[FaultHandle]):
    """The controls of a cluster. Each returns when its effect holds on all running nodes.

    Every control takes a `timeout`, which is 10 seconds unless its method has another default. A control that fails
    raises `ControlError`. If it times out, that error is also a `TimeoutError`, and its message says what the control
    was waiting for.

    A control also fails if klamm has evidence that the test would pass by mistake. The message then names the kind of
    finding, which `allow` can list. A control that only may not have checked what the test means warns with
    `KlammWarning`. Over HTTP, the response then has the header `Klamm-Warnings` with a JSON array of strings, which a
    client should print.
    """

    @abstractmethod
    def _call_declared(self, declaration: Declaration, arguments: dict[str, Any]) -> Any:
        """Run a control with the arguments that its method was called with."""

    @control(
        "rollback.reset",
        is_exclusive=True,
        is_cancellable=False,
        deletes=True,
        effect=Effect.RESET,
        works_in_forks=True,
    )
    def reset(
        self,
        *,
        keep: Keep | None = None,
        keep_topics: bool = False,
        allow: Kinds | None = None,
        timeout: Duration | None = 30,
    ) -> results.Deletion:
        """Delete all topics, groups and schemas, and create the declared topics and records again.

        Clients can stay connected. If a data directory had undeclared topics, records or schemas at startup, the reset
        refuses to delete them, unless you allow `earlier-data`.

        Args:
            keep: What to leave as it is: any of "users", "acls", "quotas" and "settings", or "all". The default is
                the pytest setting `klamm_reset_keep`, or else nothing.
            keep_topics: Only empty the topics that are not declared, such as those that the application has created at
                its startup. They keep their partitions and settings.

        Example:
            ```python
            cluster.reset(keep=["users", "acls"])
            ```
        """

    @control("topic_data.topics", "topic", works_in_forks=True)
    def create_topic(
        self,
        topic: str,
        partitions: int = 1,
        *,
        replication_factor: int | None = None,
        config: Settings | None = None,
        timeout: Duration | None = 30,
    ) -> results.CreatedTopic:
        """Create a topic, and wait until it accepts records.

        This fails with the status 409 if the topic exists, and with 400 if Kafka refuses it for another reason.

        Args:
            topic: The topic's name.
            partitions: The number of partitions.
            replication_factor: The number of replicas. The default is the number of brokers, but at most 3.
            config: The topic's settings.

        Example:
            ```python
            cluster.create_topic("orders", 6, config={"cleanup.policy": "compact"})
            ```
        """

    @control("topic_data.topics", "topic")
    def add_partitions(self, topic: str, total: int, *, timeout: Duration | None = None) -> results.CreatedTopic:
        """Add partitions to a topic, and wait until they accept records.

        Args:
            topic: The topic's name.
            total: The number of partitions that the topic has afterwards.

        Example:
            ```python
            cluster.add_partitions("orders", total=12)
            ```
        """

    @control("topic_data.topics", "topic", deletes=True, effect=Effect.DELETE_RECORDS)
    def delete_topic(self, topic: str, *, timeout: Duration | None = None) -> results.DeletedTopic:
        """Delete a topic with its records.

        Args:
            topic: The topic's name.

        Example:
            ```python
            cluster.delete_topic("orders")
            ```
        """

    @control("topic_data.topics", "topic", deletes=True, effect=Effect.DELETE_RECORDS)
    def delete_records(
        self, topic: str, partition: int | None = None, *, before: int | None = None, timeout: Duration | None = None
    ) -> results.LogStarts:
        """Delete the oldest records of a topic, as retention does.

        Args:
            topic: The topic's name.
            partition: Delete only in this partition.
            before: The first offset to keep. By default, all records are deleted.

        Example:
            ```python
            cluster.delete_records("orders", 0, before=100)
            ```
        """

    @control("topic_data.producing", "topic", is_cancellable=False, effect=Effect.WRITE)
    def produce(
        self,
        topic: str,
        value: RecordData | None = None,
        *,
        key: RecordData | None = None,
        headers: RecordHeaders | None = None,
        partition: int | None = None,
        timestamp: Timestamp | None = None,
        values: Iterable[RecordData] | None = None,
        records: Iterable[RecordFields] | None = None,
        key_schema: SchemaChoice | None = None,
        value_schema: SchemaChoice | None = None,
        serialize: bool = True,
        transaction: TransactionState | None = None,
        gap: int = 0,
        timeout: Duration | None = None,
    ) -> results.Produced:
        """Write records to a topic. Fault rules do not apply.

        A missing topic is created if the cluster creates topics automatically. The default timeout grows by one second
        for every 20,000 records, except in the Java and Go packages.

        Args:
            topic: The topic's name.
            value: The value of a single record. Bytes and strings are written as they are, and None is a tombstone.
                A mapping or list is encoded with the topic's subject, if the cluster's Schema Registry has one.
                Anything else is written as JSON.
            key: The key, in the same forms as a value.
            headers: The headers, by name.
            partition: The partition. By default, the key selects it as in the Java client, and records without a key
                go to the first partition.
            timestamp: The timestamp. The default is now.
            values: Instead of `value`, the values of several records.
            records: Instead of `value`, several records that each have their own fields, such as `key` and `value`.
                The other arguments are the defaults for those fields.
            key_schema: Serialize the key with this schema of the Schema Registry.
            value_schema: Serialize the value with this schema of the Schema Registry. In Python, either schema can also
                be the `Path` of a file, which is registered first. `"none"` writes plain JSON although the topic has
                a subject.
            serialize: If false, write the value unchanged after the id of `value_schema`, so that it need not match
                the schema.
            transaction: Write the records in a transaction, and leave it in this state. The marker of a committed or
                aborted transaction takes the last offset. `end_transaction` ends an open one.
            gap: Skip this many offsets before the first record in each partition, as if compaction had removed
                records there. This is not available with Apache Kafka as the engine.

        Example:
            ```python
            cluster.produce("orders", {"item": "tea"}, key="alice")
            cluster.produce("orders", values=["milk", "rice"], transaction="aborted")
            ```
        """

    @control("topic_data.transactions", "transactional_id", is_cancellable=False, effect=Effect.END_TRANSACTION)
    def end_transaction(
        self, transactional_id: str, *, commit: bool = True, allow: Kinds | None = None, timeout: Duration | None = None
    ) -> results.EndedTransaction:
        """Commit or abort an open transaction, such as one of `produce` or of a killed application.

        The producer is fenced, as after a transaction timeout. A commit publishes whatever the transaction contains so
        far, so it is refused while the producer is still connected.

        Args:
            transactional_id: The producer's transactional id. For `produce`, it is in the result.
            commit: If false, abort the transaction.

        Example:
            ```python
            pending = cluster.produce("orders", "tea", transaction="open")
            cluster.end_transaction(pending["transactional_id"], commit=False)
            ```
        """

    @control("topic_data.positions", "group", effect=Effect.SEEK)
    def seek(
        self,
        group: str,
        topic: str | None = None,
        partition: int | None = None,
        *,
        to: Position,
        type: GroupType | None = None,
        timeout: Duration | None = None,
    ) -> results.GroupOffsets:
        """Set the offsets of a group that has no members. A missing group is created.

        For a share group, these are its start offsets, and it gets all later records again.

        Args:
            group: The group id.
            topic: The topic. By default, all topics in which the group has offsets are changed.
            partition: Change only this partition of `topic`.
            to: The new position. An offset is committed as it is, even if it lies outside the log.
            type: The type of the clients that will use the group. A missing share group needs "share"; by default,
                a new group suits the other three types. It is an error if such clients cannot join the existing group.

        Example:
            ```python
            cluster.seek("billing", "orders", to="earliest")
            cluster.seek("workers", "orders", to="earliest", type="share")
            ```
        """

    @control(
        "expecting.steps", "topic", listing="after", awaits=lambda _: True, is_explained=True, flags=("only_waits",)
    )
    def expect(
        self,
        topic: str,
        records: Iterable[RecordPattern],
        *,
        during: Duration | None = None,
        allow: Kinds | None = None,
        timeout: Duration | None = None,
    ) -> list[DecodedRecord]:
        """Assert that a topic has got exactly these records since the test began.

        This waits for the records, and fails at once at any other. An empty list waits until the groups have committed
        the test's input. The topic is checked once more at the test's end, or before its next `produce` or `reset`.
        In Python, a failure is an `AssertionError`. The result has the decoded records, in the order of the list.

        Args:
            topic: The topic's name.
            records: The fields of each committed record, as in the `where` of `records`. Records with the same key
                must come in this order, and others in any. Declared records do not count.
            during: Watch the topic for this long, instead of waiting until the input is delivered or committed. This
                time is added to the `timeout`.

        Example:
            ```python
            cluster.expect("invoices", [{"key": "ann", "value": {"cents": 700}}])
            cluster.expect("orders-dlq", [])
            ```
        """

    @overload
    def wait(
        self,
        *,
        group: str,
        members: int | None = None,
        topic: str | None = None,
        disconnected_ok: bool = False,
        missing_ok: bool = False,
        allow: Kinds | None = None,
        timeout: Duration | None = None,
    ) -> results.GroupState: ...

    @overload
    def wait(
        self,
        *,
        group: str,
        lag: int,
        topic: str | None = None,
        partition: int | None = None,
        allow: Kinds | None = None,
        timeout: Duration | None = None,
    ) -> results.GroupLag: ...

    @overload
    def wait(
        self,
        *,
        topic: str,
        partition: int | None = None,
        records: int | None = None,
        max_records: int | None = None,
        during: Duration | None = None,
        allow: Kinds | None = None,
        timeout: Duration | None = None,
    ) -> results.RecordCount: ...

    @overload
    def wait(
        self,
        *,
        in_sync: Literal[True],
        topic: str | None = None,
        allow: Kinds | None = None,
        timeout: Duration | None = None,
    ) -> results.InSync: ...

    @overload
    def wait(
        self,
        *,
        fault: FaultHandle | int,
        hits: int | None = None,
        allow: Kinds | None = None,
        timeout: Duration | None = None,
    ) -> results.RuleState: ...

    @control("waiting.waits", listing="after", awaits=_awaits_state, is_explained=True, flags=("excuses",))
    def wait(
        self,
        *,
        group: str | None = None,
        members: int | None = None,
        lag: int | None = None,
        topic: str | None = None,
        partition: int | None = None,
        records: int | None = None,
        max_records: int | None = None,
        fault: FaultHandle | int | None = None,
        hits: int | None = None,
        disconnected_ok: bool = False,
        missing_ok: bool = False,
        during: Duration | None = None,
        in_sync: bool = False,
        allow: Kinds | None = None,
        timeout: Duration | None = None,
    ) -> results.GroupState | results.GroupLag | results.RecordCount | results.InSync | results.RuleState:
        """Wait for a group, a topic's records, in-sync replicas, or a fault rule.

        The result depends on the arguments: a `GroupState` for `group`, a `GroupLag` for `group` with `lag`, a
        `RecordCount` for `topic`, an `InSync` for `in_sync`, and a `RuleState` for `fault`.

        Args:
            group: Wait until this group is stable and its members are fetching, or with `lag` until it has caught up.
            members: The exact number of members. By default, any number above zero is enough.
            lag: The maximum number of records that may follow the group's committed offsets.
            topic: Wait for records in this topic. With `group` or `in_sync`, consider only this topic.
            partition: Count the lag or the records only in this partition of `topic`.
            records: The minimum number of committed records in `topic`. The default is 1, or 0 with `max_records`.
            max_records: Fail at once if `topic` has more committed records. A topic that does not exist has none.
            fault: Wait until this fault rule has been applied.
            hits: The minimum number of times that `fault` has been applied. The default is 1.
            disconnected_ok: Also count members that are not connected, such as one that the test has killed.
            missing_ok: With `members=0`, accept a group that has never existed.
            during: Keep checking `max_records` for this long, for an application that may write later. This time is
                added to the `timeout`.
            in_sync: Wait until all replicas of all partitions are in sync, for example after a broker has come back.

        Example:
            ```python
            cluster.wait(group="billing", members=2)
            cluster.wait(group="billing", lag=0, timeout="1m")
            cluster.wait(topic="invoices", records=10)
            cluster.wait(topic="orders-dlq", max_records=0, during="1s")
            cluster.wait(in_sync=True)
            ```
        """

    @control("topic_data.absence", "topic", listing="never")
    def recheck(self, topic: str | None = None, *, timeout: Duration | None = None) -> results.Rechecked:
        """Check again that no record has arrived after an `expect`, or after a `wait` with `max_records`.

        The end of a test, `reset` and `restore` do this too, so only a test without a scope needs to call it.

        Args:
            topic: Repeat only the checks of this topic.

        Example:
            ```python
            cluster.recheck()
            ```
        """

    @overload
    def records(
        self,
        topic: str,
        partition: int | None = None,
        *,
        decode: Literal[False] = False,
        count: int | None = None,
        where: RecordFields | Callable[[results.Record], object] | None = None,
        allow: Kinds | None = None,
        timeout: Duration | None = None,
    ) -> list[results.Record]: ...

    @overload
    def records(
        self,
        topic: str,
        partition: int | None = None,
        *,
        decode: Literal[True, "json"],
        count: int | None = None,
        where: RecordFields | Callable[[DecodedRecord], object] | None = None,
        allow: Kinds | None = None,
        timeout: Duration | None = None,
    ) -> list[DecodedRecord]: ...

    @control(
        "topic_data.records",
        "topic",
        listing="if it fails",
        awaits=_awaits_records,
        is_explained=True,
        counters=("cursor", "matched"),
    )
    def records(
        self,
        topic: str,
        partition: int | None = None,
        *,
        decode: Decoding = False,
        count: int | None = None,
        where: RecordFilter | None = None,
        allow: Kinds | None = None,
        timeout: Duration | None = None,
    ) -> list[results.Record] | list[DecodedRecord]:
        """List the committed records of a topic, ordered by partition and offset.

        Args:
            topic: The topic's name.
            partition: List only this partition.
            decode: If true, decode the keys and values that have a schema, which needs the Schema Registry. "json" also
                decodes plain JSON, and works without the registry.
            count: Wait until there are at least this many records. The default is 1 with `where`, and otherwise 0.
            where: List only the records that have these fields. In Python, it can also be a predicate.

        Example:
            ```python
            assert [record.value for record in cluster.records("invoices", count=1)] == [b"paid"]
            cluster.records("invoices", decode="json", where=lambda record: record.value["cents"] > 100)
            ```
        """

    @control("topic_data.positions", "group", listing="if it fails", is_explained=True)
    def offsets(self, group: str, topic: str | None = None, *, timeout: Duration | None = None) -> results.GroupOffsets:
        """Show a group's committed offset and lag in each partition.

        Args:
            group: The group id.
            topic: Show only this topic. By default, all topics that the group reads are shown.

        Example:
            ```python
            assert cluster.offsets("billing")["partitions"][0]["offset"] == 3
            ```
        """

    @control(
        "topic_data.settlements", "group", kafka_lacks="it does not show how a share group has settled each record"
    )
    def settlements(
        self, group: str, topic: str | None = None, *, timeout: Duration | None = None
    ) -> results.Settlements:
        """Show which records a share group has accepted, rejected or dropped since the last reset.

        The broker drops a record that has run out of delivery attempts.

        Args:
            group: The id of a share group.
            topic: Show only the records of this topic.

        Example:
            ```python
            assert cluster.settlements("workers")["accepted"] == 2
            ```
        """

    @control("requests.listing", "api", listing="if it fails")
    def requests(
        self,
        api: ApiNames | None = None,
        *,
        topic: str | None = None,
        group: str | None = None,
        client_id: str | None = None,
        node: int | None = None,
        since: Instant | None = None,
        complete: bool | None = None,
        timeout: Duration | None = None,
    ) -> results.RequestLog:
        """List what clients have sent since the last reset, and what they got back, oldest first.

        The log is bounded, and contains neither secrets nor the keys and values of records.

        Args:
            api: An API name or a pattern, such as "Produce" or "*Commit". Give several as a list, or separated by
                vertical bars.
            topic: List only the requests that name a topic with this name or pattern.
            group: List only the requests that name a group with this id or pattern.
            client_id: List only the requests with this client id or pattern.
            node: List only the requests to this broker.
            since: Omit the requests that arrived before this time, such as the `time` of another request.
            complete: What to do if requests that may have matched were evicted from the log. True fails, and false
                accepts the shorter list. The default is to fail if they may be from the current test.

        Example:
            ```python
            assert {each["request"]["acks"] for each in cluster.requests("Produce", topic="orders")} == {-1}
            ```
        """

    @control(
        "disruptions.groups", "group", listing="if it fails", kafka_lacks="it does not show the history of a group"
    )
    def events(
        self, group: str | None = None, *, unasked_since: Instant | None = None, timeout: Duration | None = None
    ) -> list[results.GroupEvent]:
        """List the joins, removals and rebalances of a group, oldest first.

        The list begins at the last `reset` or `restore`. It survives a node that a control stops or kills. Only a
        classic group lists a rebalance after a member's departure; the other types list just the departure.

        Args:
            group: The group id. By default, the events of all groups are listed.
            unasked_since: List only the application's consumers that have left unasked after this time, at most one for
                each group. `run` looks for them before it stops an application.

        Example:
            ```python
            print([event["text"] for event in cluster.events("billing")])
            ```
        """

    @control("reporting.report", listing="never", is_for_people=True, flags=("hides_hits",))
    def report(self, since: Instant | None = None, *, timeout: Duration | None = None) -> results.Report:
        """Explain a failed test: likely causes, a timeline, the topics and groups, and the requests with errors.

        With a `timeout` of 0, the report has only what was recorded, and lacks the causes, observations, topics and
        groups.

        Args:
            since: Omit what happened before this time. By default, the timeline begins at startup, and the rest of
                the report at the last reset.

        Example:
            ```python
            print(cluster.report()["text"])
            ```
        """

    @control("tracking.timeline", "text", listing="never", flags=("is_timeout",))
    def note(
        self,
        text: str,
        *,
        is_cause: bool = False,
        topic: str | None = None,
        is_recorded: bool = True,
        output: str | None = None,
        has_ended: bool = False,
        timeout: Duration | None = None,
    ) -> results.TimelineEntry:
        """Add a line to the report's timeline.

        Args:
            text: What has happened.
            is_cause: Also list the line among the likely causes of a failure.
            topic: A topic whose records the test has waited for in vain. The report then looks for the reason.
            is_recorded: If false, only return the text with its secrets hidden, as for a command's output.
            output: A crashed command's output. The line quotes the last error in it, or else its last line.
            has_ended: The application has ended by itself without an error. The report uses that to explain a failure.

        Example:
            ```python
            cluster.note("the database goes down")
            ```
        """

    @control("disruptions.faults", "do", is_cancellable=False, effect=Effect.ADD_RULE, flags=("has_handle",))
    def fault(
        self, do: FaultAction, times: int | None = None, *, timeout: Duration | None = None, **keys: Unpack[RuleKeys]
    ) -> FaultHandle:
        """Add a fault rule, which injects a failure into the client requests that it matches.

        In Python, the result is a `Fault`. As a context manager, it removes the rule and fails if it was never applied.

        Args:
            do: The failure to inject.
            times: How often to apply the rule; 0 means no limit. The default is once, but no limit for a rule with
                `nth` or `follower`, and for "count".
            **keys: The requests to match, such as `api` and `topic`, and the failure's details, such as `error`.

        Example:
            ```python
            with cluster.fault("error", api="Produce", topic="orders", error="NOT_ENOUGH_REPLICAS"):
                place_order()
            ```
        """

    @control("disruptions.faults", "id", is_cancellable=False, effect=Effect.UNDO, flags=("is_judged",))
    def clear(
        self, id: FaultHandle | int | None = None, *, allow: Kinds | None = None, timeout: Duration | None = None
    ) -> results.ClearedRules:
        """Remove fault rules, and release the requests that they hold or delay.

        Args:
            id: The rule to remove. By default, all rules are removed.

        Example:
            ```python
            assert cluster.clear()["hits"] == 1
            ```
        """

    @control("disruptions.groups", "group", effect=Effect.EXPEL)
    def expel(self, group: str, client_id: str = "*", *, timeout: Duration | None = None) -> results.Expelled:
        """Remove members from a group, as if their sessions had timed out.

        The members notice with their next heartbeat.

        Args:
            group: The group id.
            client_id: Remove only the members whose client id matches this pattern.

        Example:
            ```python
            cluster.expel("billing", "worker-*")
            ```
        """

    @control("disruptions.groups", "group", effect=Effect.REBALANCE, kafka_lacks="it has no request for that")
    def rebalance(self, group: str, *, timeout: Duration | None = None) -> results.Rebalanced:
        """Rebalance a group, and wait until it is stable again.

        The members of a classic group rejoin. Other types of group get a new epoch and keep their assignment.

        Args:
            group: The group id.

        Example:
            ```python
            cluster.rebalance("billing")
            ```
        """

    @control(
        "disruptions.compaction",
        "topic",
        is_cancellable=False,
        deletes=True,
        effect=Effect.COMPACT,
        kafka_lacks="its cleaner takes no orders",
    )
    def compact(self, topic: str, *, timeout: Duration | None = None) -> results.Compacted:
        """Compact a topic now, including its active segments.

        Args:
            topic: A topic whose `cleanup.policy` contains `compact`.

        Example:
            ```python
            assert cluster.compact("prices")["removed_records"] == 2
            ```
        """

    @control("disruptions.leaders", "topic", effect=Effect.MOVE)
    def move(
        self,
        topic: str | None = None,
        partition: int | None = None,
        *,
        group: str | None = None,
        transactional_id: str | None = None,
        to: int | None = None,
        timeout: Duration | None = None,
    ) -> results.Moved:
        """Give a partition another leader, or a group or transactional id another coordinator.

        The new leader becomes the preferred replica. If it was not a replica, it replaces the former leader.

        Args:
            topic: Move the leadership of a partition of this topic.
            partition: The partition of `topic`. The default is 0.
            group: Move the coordinator of this group.
            transactional_id: Move the coordinator of this transactional id.
            to: The id of the destination broker. The default is any other running broker.

        Example:
            ```python
            cluster.move("orders", 0, to=2)
            cluster.move(group="billing")
            ```
        """

    @control("disruptions.nodes", "do", is_cancellable=False, effect=Effect.START_NODES)
    def node(
        self, id: int, do: NodeAction, *, failover: bool | None = None, timeout: Duration | None = None
    ) -> results.NodeState:
        """Stop, start, pause, isolate or relocate a node.

        Args:
            id: The node id.
            do: What to do with the node. "kill" is like SIGKILL, "stop" like SIGTERM, and "pause" like SIGSTOP, until
                "resume". "isolate" cuts it off from the other nodes but not from clients, until "rejoin". "relocate"
                restarts it with other ports for clients. Apache Kafka has only "kill", "stop", "start" and "restart".
            failover: By default, "pause" and "isolate" return when the other nodes have fenced this one and elected
                new leaders. If false, they return at once, and the configured timeouts decide.

        Example:
            ```python
            cluster.node(2, "kill")
            cluster.node(cluster.leader("orders"), "pause")
            ```
        """

    @control("disruptions.recovery", is_cancellable=False, effect=Effect.UNDO)
    def recover(self, *, timeout: Duration | None = None) -> results.Recovered:
        """End all pauses and isolations, and replace an expired certificate.

        `reset`, `restore` and the end of a test do this too. Stopped nodes, new addresses and fault rules stay.

        Example:
            ```python
            cluster.recover()
            ```
        """

    @control(
        "disruptions.certificates",
        is_cancellable=False,
        kafka_lacks="its brokers do not reload their key store by themselves",
    )
    def rotate_certificates(self, *, expired: bool = False, timeout: Duration | None = None) -> results.Certificate:
        """Make the brokers present a new certificate to new connections.

        The cluster needs the secure preset with "tls" or "mtls". The certificate has a new key, and the same CA and
        host names. Open connections stay.

        Args:
            expired: Present a certificate that has expired, until `recover` or the next rotation.

        Example:
            ```python
            cluster.rotate_certificates(expired=True)
            ```
        """

    @control("disruptions.nodes", is_cancellable=False, effect=Effect.OUTAGE)
    def outage(self, *, timeout: Duration | None = None) -> results.ChangedNodes:
        """Kill all nodes at once. They keep their data and ports.

        Example:
            ```python
            cluster.outage()
            ```
        """

    @control("disruptions.nodes", is_cancellable=False, effect=Effect.START_NODES)
    def end_outage(self, *, timeout: Duration | None = 120) -> results.ChangedNodes:
        """Start all nodes that are not running, and wait until every partition has a leader again.

        Example:
            ```python
            cluster.end_outage()
            ```
        """

    @control(
        "disruptions.logins", "user", kafka_lacks="it has no request for that; set connections.max.reauth.ms instead"
    )
    def expire_sessions(
        self, user: str = "*", *, client_id: str = "*", timeout: Duration | None = None
    ) -> results.ExpiredSessions:
        """Make SASL sessions expire now, so that their clients must authenticate again.

        Args:
            user: Expire only the sessions of the users whose name matches this pattern.
            client_id: Expire only the sessions whose client id matches this pattern.

        Example:
            ```python
            cluster.expire_sessions("alice")
            ```
        """

    @control(
        "disruptions.logins",
        "user",
        effect=Effect.EXPIRE_TOKENS,
        kafka_lacks="it cannot revoke an OAuth token, and only its owner or a renewer may expire a delegation token",
    )
    def expire_tokens(self, user: str = "*", *, timeout: Duration | None = None) -> results.ExpiredTokens:
        """Make the existing OAuth and delegation tokens expire now, together with their sessions.

        A client can authenticate again only with a new token. The signature of an IAM login counts as a token.

        Args:
            user: Expire only the tokens of the users whose name matches this pattern.

        Example:
            ```python
            cluster.expire_tokens()
            ```
        """

    @control(
        "disruptions.advance",
        "by",
        is_exclusive=True,
        is_cancellable=False,
        deletes=True,
        effect=Effect.ADVANCE,
        kafka_lacks="its clock is the real one",
    )
    def advance(self, by: Duration, *, timeout: Duration | None = None) -> results.Advanced:
        """Make all existing state older, so that sessions, transactions, offsets and records expire.

        No clock moves. Members that are alive stay in their groups.

        Args:
            by: The time to add to the age of everything that exists.

        Example:
            ```python
            assert cluster.advance("8d")["deleted_records"] == 100
            ```
        """

    @control(
        "rollback.snapshots", is_exclusive=True, effect=Effect.SNAPSHOT, kafka_lacks="its state cannot be put back"
    )
    def snapshot(self, *, timeout: Duration | None = None) -> results.SnapshotId:
        """Save the state of the cluster for `restore`.

        All nodes must be running in one process, with their data in memory.

        Example:
            ```python
            prepared = cluster.snapshot()
            ```
        """

    @control(
        "rollback.snapshots",
        "id",
        is_exclusive=True,
        is_cancellable=False,
        deletes=True,
        effect=Effect.RESTORE,
        kafka_lacks="its state cannot be put back",
    )
    def restore(
        self, id: results.SnapshotId | int, *, allow: Kinds | None = None, timeout: Duration | None = 120
    ) -> results.Restored:
        """Return to a snapshot, and delete everything that was written since.

        Clients can stay connected. A snapshot can be restored any number of times.

        Args:
            id: The result of `snapshot`, or its id.

        Example:
            ```python
            cluster.restore(prepared)
            ```
        """
