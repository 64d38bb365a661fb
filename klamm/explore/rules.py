"""The fault rules of a run. A rule can name a topic whose name in this run is not known yet."""

from __future__ import annotations

import threading
from typing import TYPE_CHECKING, Any

from klamm.control.disruptions.fault_ledger import INTERNAL
from klamm.explore.names import topics_in_order

if TYPE_CHECKING:
    from klamm.control.declarations import FaultAction
    from klamm.explore.names import Names
    from klamm.testing import Cluster, Fault


class Rule:
    """A fault rule. It is in the cluster only once `added` is set."""

    def __init__(self, action: FaultAction, keys: dict[str, Any]) -> None:
        self.action = action
        self.keys = keys
        self.added: Fault | None = None
        self.is_cleared = False
        self._was_hit = False

    @property
    def is_hit(self) -> bool:
        self._was_hit = self._was_hit or bool(self.added and self.added.hits)
        return self._was_hit

    def clear(self) -> None:
        """Remove the rule, and release the request that it holds."""
        self.is_cleared = True
        if self.added is not None:
            self.added.clear()


class Rules:
    """Adds each rule as soon as its topic has appeared.

    A client must look a topic up before it can use it. So while a rule waits for its topic, Metadata responses are held
    until `update` has looked at the topics. Otherwise the first write would slip past the rule.
    """

    def __init__(self, cluster: Cluster, names: Names) -> None:
        self._cluster = cluster
        self._names = names
        self._rules: list[Rule] = []
        self._lookups: Fault | None = None
        self._is_paused = False
        self._lock = threading.RLock()  # under pytest, the test's thread resets the cluster

    @property
    def by_id(self) -> dict[int, Rule]:
        return {rule.added.id: rule for rule in self._rules if rule.added is not None}

    def add(self, action: FaultAction, **keys: Any) -> Rule:
        rule = Rule(action, keys)
        self._rules.append(rule)
        self.update()
        return rule

    def update(self) -> None:
        with self._lock:
            if self._is_paused:
                return
            held = None
            if self._lookups is not None and self._lookups.hits:
                held = self._lookups  # a new rule takes over first, so that no response passes in between
                self._lookups = self._hold_lookups()
                self._names.add(topics_in_order(self._cluster))
            waiting = [rule for rule in self._rules if rule.added is None and not rule.is_cleared]
            are_added = [self._try_to_add(rule) for rule in waiting]
            if not all(are_added):
                self._lookups = self._lookups or self._hold_lookups()
            else:
                self._release_lookups()
            if held is not None:
                held.clear()

    def forget(self) -> None:
        """Prepare for a reset of the cluster, which removes all rules."""
        with self._lock:
            self._is_paused = True
            self._release_lookups()
            for rule in self._rules:
                if rule.added is not None and not rule.added.clear():
                    rule.added = None

    def restore(self) -> None:
        """Add the unused rules again after a reset."""
        self._is_paused = False
        self.update()

    def _try_to_add(self, rule: Rule) -> bool:
        keys = dict(rule.keys)
        if "topic" in keys:
            keys["topic"] = self._names.actual(keys["topic"])
            if keys["topic"] is None:
                return False
        rule.added = self._cluster.fault(rule.action, optional=True, **keys)
        return True

    def _hold_lookups(self) -> Fault:
        return self._cluster.fault("hold", api="Metadata", times=0, optional=True, name=INTERNAL)

    def _release_lookups(self) -> None:
        if self._lookups is not None:
            self._lookups.clear()
        self._lookups = None
