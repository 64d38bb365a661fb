"""Finds a cluster's fault rules that were never applied, however they were added.

A rule that a test has added must apply during that test. A rule of a shared fixture, of `Cluster(faults=...)` or of
another process may be meant for tests that have not run, so it gets only a warning when its cluster stops. Without
the pytest plugin, that holds for all rules.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from typing import TYPE_CHECKING

from klamm.control.errors import ClusterError
from klamm.findings import Kind
from klamm.testing.doubts import warn
from klamm.testing.faults import Fault

if TYPE_CHECKING:
    from klamm.control.declarations import Controls


class RuleChecks:
    """The fault rules of one cluster."""

    def __init__(self, cluster: Controls[Fault]) -> None:
        self._cluster = cluster
        self._next_id = 1
        """The first id that `discover` has not looked at. A cluster numbers its rules consecutively."""
        self._known: set[int] = set()
        self._by_name: set[int] = set()
        """The rules that were added with `control("fault", ...)`, which returns no `Fault`."""
        self._unchecked: dict[int, Fault] = {}
        """The current test's rules that have not been checked yet."""
        self._removable: dict[int, Fault] = {}
        """The current test's rules, to be removed if it does not pass."""
        self._shared: dict[int, Fault] = {}

    def add(self, fault: Fault, *, is_shared: bool, is_by_name: bool = False) -> None:
        self._known.add(fault.id)
        (self._by_name.add if is_by_name else self._by_name.discard)(fault.id)
        for rules in [self._shared] if is_shared else [self._unchecked, self._removable]:
            rules[fault.id] = fault

    def inspected(self, rule_ids: Iterable[int]) -> None:
        """Only warn of an unused rule that the test has added by name, because the test has seen its hits."""
        for rule_id in self._by_name.intersection(rule_ids) & self._unchecked.keys():
            self._shared[rule_id] = self._unchecked.pop(rule_id)

    def discover(self, *, is_shared: bool) -> None:
        """Add the rules that did not come from this process.

        One that a rule has added belongs to the current test, unless the adding rule is shared.
        """
        with contextlib.suppress(ClusterError):  # there is no further rule, or the cluster has stopped
            while True:
                if self._next_id not in self._known:
                    state = self._cluster.wait(fault=self._next_id, hits=0)
                    is_own = "added_by" in state and state["added_by"] in self._removable
                    self.add(Fault(self._cluster, state["id"]), is_shared=is_shared or not is_own)
                self._known.discard(self._next_id)
                self._next_id += 1

    def failures(self) -> list[str]:
        """Describe the current test's unused rules, and remove them, or they would affect its teardown."""
        self.discover(is_shared=False)
        unchecked, self._unchecked = self._unchecked, {}
        # A block can outlast the test, as in a fixture. If it never ends, its rule is checked with the shared ones.
        self._shared |= {fault.id: fault for fault in unchecked.values() if fault.has_block and not fault._is_checked}
        failures = unused(fault for fault in unchecked.values() if not fault.has_block)
        _clear(failures)
        return list(failures.values())

    def keep(self) -> None:
        """Leave the rules of a test that has passed for later tests."""
        self._removable, self._unchecked = {}, {}

    def end_test(self) -> None:
        """Remove the rules of a failed or skipped test, so that they cannot affect the next test."""
        removable, self._removable, self._unchecked = self._removable, {}, {}
        _clear(reversed(removable.values()))

    def warn_of_shared(self) -> None:
        for text in unused(self._shared.values()).values():
            warn(Kind.UNUSED_SHARED_RULE, f"{text}. If that is intended, pass optional=True")


def unused(faults: Iterable[Fault]) -> dict[Fault, str]:
    """Return the explanation for each rule that was never applied, unless its `with` block has checked it."""
    failures = {}
    for fault in faults:
        with contextlib.suppress(ClusterError):  # the cluster has stopped or hangs
            if not fault._is_checked and (text := fault.failure()):
                failures[fault] = text
    return failures


def _clear(faults: Iterable[Fault]) -> None:
    for fault in faults:
        with contextlib.suppress(ClusterError):  # the cluster has stopped or hangs
            fault.clear()
