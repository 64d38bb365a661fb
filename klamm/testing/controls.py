"""The controls of `klamm/control` as methods of `Cluster`, and as coroutines."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Collection
from functools import partial, wraps
from typing import TYPE_CHECKING, Any, Generic, Literal, ParamSpec, Self, TypeAlias, TypeVar, overload

from klamm import testing
from klamm.testing.faults import Fault
from klamm.testing.threads import in_background

if TYPE_CHECKING:
    from datetime import timedelta

    from klamm.control.baseline import KeptKind
    from klamm.control.records import Record
    from klamm.schemas.record_json import DecodedRecord

R = TypeVar("R")
P = ParamSpec("P")
Duration: TypeAlias = "float | str | timedelta"
"""Seconds, or a text such as "8d"."""
Result: TypeAlias = dict[str, Any]


class overridable(Generic[R]):
    """Like a read-only property, but an instance can set an attribute of that name.

    Subclasses and fixtures set attributes such as `engine` and `registry_url` for their own use.
    """

    def __init__(self, getter: Callable[[Any], R]) -> None:
        self._getter, self.__doc__ = getter, getter.__doc__

    @overload
    def __get__(self, instance: None, owner: type | None = None) -> Self: ...

    @overload
    def __get__(self, instance: object, owner: type | None = None) -> R: ...

    def __get__(self, instance: object, owner: type | None = None) -> R | Self:
        return self if instance is None else self._getter(instance)


class Controls(ABC):
    """Each returns when its effect holds on all running nodes, and raises ControlError. `timeout` is 10 s if None."""

    @abstractmethod
    def control(self, name: str, /, **arguments: Any) -> Any:
        """Run a control by its name."""

    @overridable
    def aio(self) -> AsyncControls:
        """The same controls for async tests, whose clients must run meanwhile: `await cluster.aio.wait(...)`."""
        return AsyncControls(self)

    def reset(
        self, *, keep: Collection[KeptKind] | Literal["all"] | None = None, timeout: Duration | None = 30
    ) -> Result:
        """Return to the state after the start, for the next test. Clients can stay connected.

        `keep` lists what stays as it is now, out of "users", "acls", "quotas" and "settings", or is "all". The
        default is pytest's setting `klamm_reset_keep`, or else nothing. The result names what was deleted.
        """
        kept = testing.reset_keeps if keep is None else keep
        is_collection = isinstance(kept, Collection) and not isinstance(kept, str)
        return self._result("reset", keep=list(kept) if is_collection else kept, timeout=timeout)

    def wait(
        self,
        *,
        group: str | None = None,
        members: int | None = None,
        lag: int | None = None,
        topic: str | None = None,
        records: int | None = None,
        fault: Fault | int | None = None,
        hits: int | None = None,
        timeout: Duration | None = None,
    ) -> Result:
        """Wait for a stable `group` with `members`, its `lag`, `records` in a `topic`, or `hits` of a `fault`.

        With `group`, `topic` limits the wait to the partitions of that topic.
        """
        rule = fault.id if isinstance(fault, Fault) else fault
        given = {"group": group, "members": members, "lag": lag, "topic": topic, "records": records, "hits": hits}
        return self._result("wait", **given, fault=rule, timeout=timeout)

    @overload
    def records(
        self,
        topic: str,
        partition: int | None = None,
        *,
        decode: Literal[False] = False,
        timeout: Duration | None = None,
    ) -> list[Record]: ...

    @overload
    def records(
        self, topic: str, partition: int | None = None, *, decode: Literal[True], timeout: Duration | None = None
    ) -> list[DecodedRecord]: ...

    def records(
        self, topic: str, partition: int | None = None, *, decode: bool = False, timeout: Duration | None = None
    ) -> list[Any]:
        """The committed records, by partition and offset. `decode`: keys and values with a schema as their content."""
        return list(self.control("records", topic=topic, partition=partition, decode=decode, timeout=timeout))

    def events(self, group: str | None = None, *, timeout: Duration | None = None) -> list[Result]:
        """What has happened in a group, or in all, oldest first."""
        return list(self.control("events", group=group, timeout=timeout))

    def report(self, since: int | None = None, *, timeout: Duration | None = None) -> Result:
        """What the brokers have seen since the last reset, or a later time in ms since 1970. `text` is for people."""
        return self._result("report", since=since, timeout=timeout)

    def fault(self, do: str, times: int | None = None, **match: Any) -> Fault:
        """Add a fault rule. As a context manager it is removed at the end, and fails if it has never applied.

        `times`: by default 1, and unlimited with `nth` or for "count". 0 means no limit.
        """
        return Fault(self, self.control("fault", do=do, times=times, **match)["id"])

    def clear(self, id: Fault | int | None = None, *, timeout: Duration | None = None) -> Result:
        """Remove a fault rule, or all, and release what they hold."""
        return self._result("clear", id=id.id if isinstance(id, Fault) else id, timeout=timeout)

    def expel(self, group: str, client_id: str = "*", *, timeout: Duration | None = None) -> Result:
        """End the sessions of the members whose client id matches a pattern."""
        return self._result("expel", group=group, client_id=client_id, timeout=timeout)

    def rebalance(self, group: str, *, timeout: Duration | None = None) -> Result:
        """Rebalance a group, and wait until it is stable again."""
        return self._result("rebalance", group=group, timeout=timeout)

    def compact(self, topic: str, *, timeout: Duration | None = None) -> Result:
        """Compact all records that a topic has now."""
        return self._result("compact", topic=topic, timeout=timeout)

    def move(
        self,
        topic: str | None = None,
        partition: int | None = None,
        *,
        group: str | None = None,
        transactional_id: str | None = None,
        to: int | None = None,
        timeout: Duration | None = None,
    ) -> Result:
        """Make the broker `to`, or any other, the leader of a partition or the coordinator of a group or producer."""
        moved = {"topic": topic, "partition": partition, "group": group, "transactional_id": transactional_id}
        return self._result("move", **moved, to=to, timeout=timeout)

    def advance(self, by: Duration, *, timeout: Duration | None = None) -> Result:
        """Make all that exists now older. Members that are alive stay in their groups."""
        return self._result("advance", by=by, timeout=timeout)

    def snapshot(self, *, timeout: Duration | None = None) -> Result:
        """Remember the state of the cluster for `restore`."""
        return self._result("snapshot", timeout=timeout)

    def restore(self, id: Result | int, *, details: bool = False, timeout: Duration | None = None) -> Result:
        """Return to a snapshot, given as the result of `snapshot` or its id.

        With `details`, the result also names the cluster and the deleted topics.
        """
        return self._result("restore", id=id["id"] if isinstance(id, dict) else id, details=details, timeout=timeout)

    def _result(self, name: str, **arguments: Any) -> Result:
        return dict(self.control(name, **arguments))


class AsyncControls:
    """Each control of a cluster as a coroutine, with the same arguments.

    Cancelling the task ends a wait. A control that changes the cluster in several steps, such as `reset`, goes on.
    """

    def __init__(self, controls: Controls) -> None:
        self.reset, self.wait = _awaitable(controls.reset), _awaitable(controls.wait)
        self.records: Callable[..., Awaitable[list[Any]]] = _awaitable(controls.records)
        self.events, self.report = _awaitable(controls.events), _awaitable(controls.report)
        self.fault, self.clear = _awaitable(controls.fault), _awaitable(controls.clear)
        self.expel, self.rebalance = _awaitable(controls.expel), _awaitable(controls.rebalance)
        self.compact, self.move = _awaitable(controls.compact), _awaitable(controls.move)
        self.advance, self.control = _awaitable(controls.advance), _awaitable(controls.control)
        self.snapshot, self.restore = _awaitable(controls.snapshot), _awaitable(controls.restore)


def _awaitable(function: Callable[P, R]) -> Callable[P, Awaitable[R]]:
    @wraps(function)
    async def call(*arguments: P.args, **named: P.kwargs) -> R:
        return await in_background(partial(function, *arguments, **named))

    return call
