"""Declares every control once, as a typed method of `Controls`.

Everything else follows from these declarations: the methods of `Cluster` and `Cluster.aio`, the HTTP API,
`klamm control`, the checks of arguments, and the manual's reference page. `dispatch.py` calls the implementation.
"""

# mypy: disable-error-code="empty-body"

from __future__ import annotations

import inspect
from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Mapping, Sequence
from functools import wraps
from typing import TYPE_CHECKING, Any, Final, Generic, Literal, TypeAlias, TypedDict, TypeVar, Unpack, cast, overload

from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from datetime import timedelta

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
NodeAction: TypeAlias = Literal["kill", "stop", "start", "restart"]
FaultAction: TypeAlias = Literal[
    "error", "lose_request", "lose_response", "delay", "hold", "count", "drop", "close", "cut", "garble", "throttle"
]
Numbers: TypeAlias = int | str | Sequence[int | str]
"""A set of numbers, such as `3`, `[1, 3]`, `"2-4"` or `"5+"`."""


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


class Declaration(NamedTuple):
    """A method of `Controls`, with the options of its `@control` decorator."""

    method: Callable[..., Any]
    module: str
    first: str
    is_exclusive: bool
    is_cancellable: bool
    deletes: bool

    @property
    def summary(self) -> str:
        """The first line of the method's docstring as a phrase, for lists of controls."""
        line = (self.method.__doc__ or "").partition("\n")[0].removesuffix(".")
        return line[:1].lower() + line[1:]

    @property
    def parameters(self) -> list[inspect.Parameter]:
        """The control's own parameters: all except `self` and `timeout`."""
        parameters = inspect.signature(self.method).parameters.values()
        return [each for each in parameters if each.name not in ("self", "timeout")]


CONTROLS: Final[dict[str, Declaration]] = {}


def control(
    module: str, first: str = "", *, is_exclusive: bool = False, is_cancellable: bool = True, deletes: bool = False
) -> Callable[[Method], Method]:
    """Declare a method as a control, and give it a body that runs the control.

    Args:
        module: The module in `klamm.control` that implements it, with a coroutine of the same name. That coroutine
            gets a `ControlCall`, and all arguments except `timeout` by keyword, checked and with their defaults.
        first: The argument that needs no name on a command line, as in `klamm control compact orders`.
        is_exclusive: Whether it changes the whole cluster, and so waits for other exclusive controls.
        is_cancellable: False if it changes the cluster in several steps, and so must not be interrupted.
        deletes: Whether it deletes data, so that `klamm control` must be sure that it has the right cluster.
    """

    def declare(method: Method) -> Method:
        CONTROLS[method.__name__] = Declaration(method, module, first, is_exclusive, is_cancellable, deletes)

        @wraps(method)
        def run(self: Controls[Any], /, *positional: Any, **named: Any) -> Any:
            method(self, *positional, **named)  # the body is empty: this only raises Python's usual TypeError
            signature = inspect.signature(method)
            arguments = dict(zip(list(signature.parameters)[1:], positional, strict=False)) | named
            return self._run_control(method.__name__, {"timeout": signature.parameters["timeout"].default} | arguments)

        return cast(Method, run)

    return declare


class Controls(ABC, Generic[FaultHandle]):
    """The controls of a cluster. Each returns when its effect holds on all running nodes.

    Every control takes a `timeout`, which is 10 seconds if it is None. A control that fails raises `ControlError`. If
    it times out, that error is also a `TimeoutError`, and its message says what the control was waiting for.
    """

    @abstractmethod
    def _run_control(self, name: str, arguments: dict[str, Any]) -> Any:
        """Run a control with the arguments that its method was called with."""

    @control("rollback.reset", is_exclusive=True, is_cancellable=False, deletes=True)
    def reset(self, *, keep: Keep | None = None, timeout: Duration | None = 30) -> results.Deletion:
        """Delete all topics, groups and schemas, including those that a data directory had at startup.

        The topics and records that the cluster was started with are created again. Clients can stay connected.

        Args:
            keep: What to leave as it is: any of "users", "acls", "quotas" and "settings", or "all". The default is
                the pytest setting `klamm_reset_keep`, or else nothing.

        Example:
            ```python
            cluster.reset(keep=["users", "acls"])
            ```
        """

    @control("topics", "topic")
    def create_topic(
        self,
        topic: str,
        partitions: int = 1,
        *,
        replication_factor: int | None = None,
        config: Settings | None = None,
        timeout: Duration | None = None,
    ) -> results.CreatedTopic:
        """Create a topic, and wait until it accepts records.

        In Python, this returns None, and raises `KafkaError` if Kafka refuses the topic, for example because it exists.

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

    @overload
    def wait(
        self, *, group: str, members: int | None = None, topic: str | None = None, timeout: Duration | None = None
    ) -> results.GroupState: ...

    @overload
    def wait(
        self, *, group: str, lag: int, topic: str | None = None, timeout: Duration | None = None
    ) -> results.GroupLag: ...

    @overload
    def wait(
        self, *, topic: str, records: int | None = None, timeout: Duration | None = None
    ) -> results.RecordCount: ...

    @overload
    def wait(
        self, *, fault: FaultHandle | int, hits: int | None = None, timeout: Duration | None = None
    ) -> results.RuleState: ...

    @control("waits")
    def wait(
        self,
        *,
        group: str | None = None,
        members: int | None = None,
        lag: int | None = None,
        topic: str | None = None,
        records: int | None = None,
        fault: FaultHandle | int | None = None,
        hits: int | None = None,
        timeout: Duration | None = None,
    ) -> results.GroupState | results.GroupLag | results.RecordCount | results.RuleState:
        """Wait until a group is stable or has caught up, a topic has records, or a fault rule has been applied.

        The result depends on the arguments: a `GroupState` for `group`, a `GroupLag` for `group` with `lag`, a
        `RecordCount` for `topic`, and a `RuleState` for `fault`.

        Args:
            group: Wait until this group is stable and its members are fetching, or with `lag` until it has caught up.
            members: The exact number of members. By default, any number above zero is enough.
            lag: The maximum number of records that may follow the group's committed offsets.
            topic: Without `group`, wait for records in this topic. With `group`, consider only this topic.
            records: The minimum number of committed records in `topic`. The default is 1.
            fault: Wait until this fault rule has been applied.
            hits: The minimum number of times that `fault` has been applied. The default is 1.

        Example:
            ```python
            cluster.wait(group="billing", members=2)
            cluster.wait(group="billing", lag=0, timeout="1m")
            cluster.wait(topic="invoices", records=10)
            ```
        """

    @overload
    def records(
        self,
        topic: str,
        partition: int | None = None,
        *,
        decode: Literal[False] = False,
        timeout: Duration | None = None,
    ) -> list[results.Record]: ...

    @overload
    def records(
        self, topic: str, partition: int | None = None, *, decode: Literal[True], timeout: Duration | None = None
    ) -> list[DecodedRecord]: ...

    @control("records", "topic")
    def records(
        self, topic: str, partition: int | None = None, *, decode: bool = False, timeout: Duration | None = None
    ) -> list[results.Record] | list[DecodedRecord]:
        """List the committed records of a topic, ordered by partition and offset.

        Args:
            topic: The topic's name.
            partition: List only this partition.
            decode: Decode the keys and values that have a schema. This needs the Schema Registry.

        Example:
            ```python
            assert [record.value for record in cluster.records("invoices")] == [b"paid"]
            ```
        """

    @control("groups", "group")
    def events(self, group: str | None = None, *, timeout: Duration | None = None) -> list[results.GroupEvent]:
        """List the joins, removals and rebalances of a group, oldest first.

        Args:
            group: The group id. By default, the events of all groups are listed.

        Example:
            ```python
            print([event["text"] for event in cluster.events("billing")])
            ```
        """

    @control("report")
    def report(self, since: int | None = None, *, timeout: Duration | None = None) -> results.Report:
        """Show the latest requests with errors, group events, warnings and fault rules.

        Args:
            since: Omit what happened before this time, in milliseconds since the epoch. By default, the report
                begins at the last reset.

        Example:
            ```python
            print(cluster.report()["text"])
            ```
        """

    @control("faults", "do", is_cancellable=False)
    def fault(
        self, do: FaultAction, times: int | None = None, *, timeout: Duration | None = None, **keys: Unpack[RuleKeys]
    ) -> FaultHandle:
        """Add a fault rule, which injects a failure into the client requests that it matches.

        In Python, the result is a `Fault`. As a context manager, it removes the rule and fails if it was never applied.

        Args:
            do: The failure to inject.
            times: How often to apply the rule; 0 means no limit. The default is once, but no limit for a rule with
                `nth` and for "count".
            **keys: The requests to match, such as `api` and `topic`, and the failure's details, such as `error`.

        Example:
            ```python
            with cluster.fault("error", api="Produce", topic="orders", error="NOT_ENOUGH_REPLICAS"):
                place_order()
            ```
        """

    @control("faults", "id", is_cancellable=False)
    def clear(self, id: FaultHandle | int | None = None, *, timeout: Duration | None = None) -> results.ClearedRules:
        """Remove fault rules, and release the requests that they hold or delay.

        Args:
            id: The rule to remove. By default, all rules are removed.

        Example:
            ```python
            assert cluster.clear()["hits"] == 1
            ```
        """

    @control("groups", "group")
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

    @control("groups", "group")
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

    @control("compaction", "topic", is_cancellable=False, deletes=True)
    def compact(self, topic: str, *, timeout: Duration | None = None) -> results.Compacted:
        """Compact a topic now, including its active segments.

        Args:
            topic: A topic whose `cleanup.policy` contains `compact`.

        Example:
            ```python
            assert cluster.compact("prices")["removed_records"] == 2
            ```
        """

    @control("leaders", "topic")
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

    @control("nodes", "do", is_cancellable=False)
    def node(self, id: int, do: NodeAction, *, timeout: Duration | None = None) -> results.NodeState:
        """Kill, stop, start or restart a node.

        Args:
            id: The node id.
            do: What to do with the node. "kill" is like SIGKILL, and "stop" like SIGTERM.

        Example:
            ```python
            cluster.node(2, "kill")
            ```
        """

    @control("advance", "by", is_exclusive=True, is_cancellable=False, deletes=True)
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

    @control("rollback.snapshots", is_exclusive=True)
    def snapshot(self, *, timeout: Duration | None = None) -> results.SnapshotId:
        """Save the state of the cluster for `restore`.

        All nodes must be running in one process, with their data in memory.

        Example:
            ```python
            prepared = cluster.snapshot()
            ```
        """

    @overload
    def restore(
        self, id: results.SnapshotId | int, *, details: Literal[True], timeout: Duration | None = None
    ) -> results.RestoreDetails: ...

    @overload
    def restore(
        self, id: results.SnapshotId | int, *, details: bool = False, timeout: Duration | None = None
    ) -> results.Restored: ...

    @control("rollback.snapshots", "id", is_exclusive=True, is_cancellable=False, deletes=True)
    def restore(
        self, id: results.SnapshotId | int, *, details: bool = False, timeout: Duration | None = None
    ) -> results.Restored | results.RestoreDetails:
        """Return to a snapshot, and delete everything that was written since.

        Clients can stay connected. A snapshot can be restored any number of times.

        Args:
            id: The result of `snapshot`, or its id.
            details: Also return the cluster id and the names of the deleted topics.

        Example:
            ```python
            cluster.restore(prepared)
            ```
        """
