"""A scope is a test, or something around tests. It owns what the calls through it have caused and checked.

`scope_controls.py` begins and ends scopes. A call without a scope is in the cluster's own, which never ends.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, Literal, TypeAlias

from klamm.control.errors import CONFLICT, NOT_FOUND, ControlError
from klamm.system.real_time import monotonic
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Mapping

    from klamm.findings import Finding, Kind
    from klamm.kproto.request import TopicPartition

ScopeKind: TypeAlias = Literal["test", "fixture", "run"]
"""A "fixture" lasts for the tests that need it. A "run" has a process's calls outside tests and fixtures."""
Outcome: TypeAlias = Literal["passed", "failed", "skipped"]

_OPEN_MAX: Final = 10_000
_ENDED_MAX: Final = 1000
"""How many ended scopes are kept, because a test's threads and cleanup functions can still call through them."""


class Log(NamedTuple):
    """A partition. A new topic of the same name has another id, and begins at offset 0 again."""

    topic: str
    topic_id: bytes
    partition_index: int

    @property
    def partition(self) -> TopicPartition:
        return self.topic, self.partition_index


class AbsenceCheck(NamedTuple):
    """A check that has passed because a topic had no more than `most` records. It stands until the test ends.

    It has read the topic up to `positions`, has `found` that many records, and has returned at `time_ms`. `topic_id` is
    empty if the topic did not exist. `allowed` has the kinds that its call has allowed.
    """

    topic: str
    partition: int | None
    most: int
    found: int
    topic_id: bytes
    positions: Mapping[TopicPartition, int]
    precedes_input: bool = False
    """Whether it was held with `during`, and has still returned before anyone had read the test's input."""
    expectation: str = ""
    """For `expect`: the expected and the received records, as a failure shows them."""
    time_ms: int = 0
    allowed: frozenset[Kind] = frozenset()

    @property
    def is_exact(self) -> bool:
        return bool(self.expectation)


class Scope:
    """A scope with its checks and its input. Its failures, fault rules and timeline entries point to it."""

    def __init__(self, scope_id: int, kind: ScopeKind, parent: Scope | None, began_ms: int) -> None:
        self.id, self.kind, self.parent = scope_id, kind, parent
        self.began_ms = began_ms
        """Its report has what has happened after this time."""
        self.is_open = True
        self.allowed: frozenset[Kind] = parent.allowed if parent else frozenset()
        self.starts: Mapping[Log, int] = parent.starts if parent else {}
        """Where each log ended when the scope began, or in the snapshot that has been restored since."""
        self.reads_since_s = 0.0
        """When the last test before it ended. What clients were sent earlier is no evidence."""
        self.set_up_s: dict[str, float] = {}
        """When a shared fixture's setup that has written to each topic has ended, on the same clock."""
        self.foreign_topics: set[str] = set()
        """The topics to which other tests have produced while this one was running."""
        self.checks: dict[object, AbsenceCheck] = {}
        self.share_groups: dict[str, set[TopicPartition]] = {}
        """The partitions in which it has waited for each share group. Its end looks for dropped records there."""
        self.inputs: dict[TopicPartition, range] = {}
        """The offsets that `produce` has written in each partition, until `records` returns one of its topic."""
        self.findings: list[Finding] = []
        """What another scope's reset has found out about its checks. Its own end returns them."""
        self.report = ""
        """The report from the moment at which it was first known to have failed."""

    @property
    def heir(self) -> Scope:
        """The scope that gets this one's new checks and input: itself, or after its end the open scope around it."""
        return self if self.is_open or self.parent is None else self.parent.heir

    @property
    def has_checks(self) -> bool:
        return bool(self.checks or self.share_groups)

    def clear(self) -> None:
        """Forget all that refers to records."""
        self.starts = {}
        for facts in self.checks, self.share_groups, self.inputs, self.set_up_s, self.foreign_topics:
            facts.clear()

    def is_within(self, other: Scope) -> bool:
        return self is other or (self.parent is not None and self.parent.is_within(other))

    def is_related(self, other: Scope) -> bool:
        """Return False for two separate tests. Any other scope may act for a test, or the test for it."""
        return self.kind != "test" or other.kind != "test" or self.is_within(other) or other.is_within(self)


def outlasts_reset(owner: Scope, resetting: Scope) -> bool:
    """Return whether a scope's failures are meant for further tests than the one that resets."""
    return resetting.kind != "run" and owner.is_open and not owner.is_within(resetting)


class Lifetime(NamedTuple):
    """Which scope has caused a failure, and when."""

    scope: Scope
    began_ms: int


class Scopes:
    """The scopes of a cluster. `own` is the one for calls without a scope."""

    def __init__(self) -> None:
        self.own = Scope(0, "run", None, 0)
        self.open = {0: self.own}
        self.test_ended_ms = 0
        """When a test has last ended."""
        self._test_ended_s = 0.0
        """The same time on the clock of the table of deliveries."""
        self._ended: dict[int, Scope] = {}
        self._last_id = 0

    def find(self, scope_id: int) -> Scope:
        """Return a scope, even if it has ended. Raises ControlError."""
        if (scope := self.open.get(scope_id) or self._ended.get(scope_id)) is not None:
            return scope
        if scope_id <= self._last_id:  # it has ended long ago
            return self.own
        raise ControlError(NOT_FOUND, f"there is no scope {scope_id}: pass the `scope` that begin_scope has returned")

    def begin(self, kind: ScopeKind, parent: Scope, began_ms: int) -> Scope:
        if len(self.open) > _OPEN_MAX:
            raise ControlError(CONFLICT, f"{_OPEN_MAX} scopes are open already: call end_scope after each test")
        self._last_id += 1
        scope = self.open[self._last_id] = Scope(self._last_id, kind, parent, began_ms)
        scope.reads_since_s = self._test_ended_s
        return scope

    def end(self, scope: Scope, now_ms: int) -> None:
        if self.open.pop(scope.id, None) is None:
            return
        scope.is_open, self._ended[scope.id] = False, scope
        scope.clear()
        if scope.kind == "test":
            self.test_ended_ms, self._test_ended_s = now_ms, monotonic()
        if len(self._ended) > _ENDED_MAX:
            del self._ended[next(iter(self._ended))]

    @property
    def tests(self) -> list[Scope]:
        """The running tests, oldest first."""
        return [each for each in self.open.values() if each.kind == "test"]

    def related_to(self, scope: Scope) -> list[Scope]:
        return [each for each in self.open.values() if each.is_related(scope)]
