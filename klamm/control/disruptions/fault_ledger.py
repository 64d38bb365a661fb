"""A cluster's fault rules and their counts.

The `FaultLedger` in the controlling process owns the rules and their counters. Brokers in the same process share the
ledger's `Rule` objects. A broker in a child process has only copies, so the ledger long-polls that broker for matching
requests and counts them itself. As a result, a rule's `times` and `nth` apply to the whole cluster, and the counts
survive node restarts.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import os
from collections import Counter, deque
from collections.abc import Iterable, Sequence
from functools import partial
from typing import Final

from klamm.control import results
from klamm.control.call import ControlCall, ControlledCluster
from klamm.control.controlled_nodes import ControlledNode
from klamm.control.disruptions import broker_rules
from klamm.control.disruptions.rule_controls import RuleRuns
from klamm.control.errors import NOT_FOUND, ControlError
from klamm.control.scopes import Scope, outlasts_reset
from klamm.control.tracking.timeline import Entry
from klamm.faults import rules
from klamm.faults.rule_set import Candidate, decide
from klamm.faults.rules import Rule, StartupRule
from klamm.kproto.errors import KafkaError
from klamm.runtime.clock import StoppedClock
from klamm.runtime.entropy import SystemEntropy
from klamm.runtime.reply import Reply, elapsed
from klamm.runtime.tasks import spawn
from klamm.system.humanize import counted
from klamm.tuples import NamedTuple

INTERNAL: Final = "a step of a control"
"""The name of the rules that klamm adds for its own purposes. Reports omit them."""
RULES_MAX: Final = 1000
_REMOVED_MAX: Final = 1000
"""The maximum number of removed fault rules whose counts are still kept."""
_SHOWN_MAX: Final = 10
_HITS_MAX: Final = 300
_POLL_MS: Final = 10
_RESTART_MS: Final = 500


class RuleUse(NamedTuple):
    """Whose fault rule it is, until it has been judged.

    A test that has added a rule by name or over HTTP, and has read its hits, may expect none. One that got a handle for
    the rule from its package has the option `optional` for that.
    """

    scope: Scope
    has_handle: bool
    may_be_unused: bool = False


class FaultLedger:
    """The fault rules of a cluster, with their cluster-wide counts.

    `active` has the current rules in matching order. `startup_rules` has the rules as they were given at startup.
    """

    _cluster: ControlledCluster

    def __init__(self) -> None:
        self.runs = RuleRuns()
        self._earlier_failures: dict[int, str] = {}
        """The errors of the startup rules' controls from before the last reset, by rule id."""
        self._resuming: set[asyncio.Task[None]] = set()
        self.active: list[Rule] = []
        self.startup_rules: Sequence[StartupRule] = ()
        self.known: dict[int, Rule] = {}
        """All rules by id, including removed ones."""
        self.uses: dict[int, RuleUse] = {}
        self._earlier_hits = Counter[int]()
        """How often each of the rules given at startup was applied before the last reset, by rule id."""
        self.hits = deque[Entry](maxlen=_HITS_MAX)
        """The latest hits for the report's timeline, oldest first. Rules that only count are omitted.

        A hit is recorded here before the fault takes effect, so it survives resets and killed nodes.
        """
        self._removed_ms: dict[int, int] = {}
        self._ids = itertools.count(1)
        self._misses: dict[int, tuple[dict[str, None], dict[str, None]]] = {}
        self._counting: dict[int, asyncio.Task[None]] = {}
        """The task that counts the matching requests of each broker in a child process, by node id."""

    def add(self, rule: Rule, rule_id: int | None = None) -> None:
        rule.id, rule.owner = rule_id or next(self._ids), self
        rule.seed_from(SystemEntropy())
        self.active.append(rule)
        self.known[rule.id] = rule
        if len(self.known) > RULES_MAX + _REMOVED_MAX:
            kept = {each.id for each in self.active}
            oldest = next(key for key in self.known if key not in kept and key > len(self.startup_rules))
            self.runs.forget(self.known.pop(oldest))
            self.uses.pop(oldest, None)
            self._misses.pop(oldest, None)
            self._removed_ms.pop(oldest, None)

    def rule(self, rule_id: int) -> Rule:
        """Return the rule with that id, even if it has been removed. Raises ControlError if it is unknown."""
        if rule_id not in self.known:
            raise ControlError(NOT_FOUND, f"there is no fault rule {rule_id}")
        return self.known[rule_id]

    def note_shown(self, rule_ids: Iterable[int], *, excuses: bool = False) -> None:
        """Note that a test has got the hits of these rules."""
        for rule_id in rule_ids:
            if (use := self.uses.get(rule_id)) and (excuses or not use.has_handle):
                self.uses[rule_id] = use._replace(may_be_unused=True)

    def note_hit(self, rule: Rule, request: str) -> None:
        if rule.name != INTERNAL:
            message = f"fault {rule.id} ({rule.name}) hit {request}"
            self.hits.append(Entry(StoppedClock().time_ms(), "fault", message, rule_id=rule.id))

    def run_control(self, rule: Rule) -> Reply[None]:
        """Start a rule's control, unless the rule has been removed since its hit."""
        if rule in self.active:
            use = self.uses.get(rule.id)
            return self.runs.start(self._cluster, rule, use.scope if use else self._cluster.scopes.own)
        skipped = Reply[None]()
        skipped.resolve(None)
        return skipped

    async def remove(self, cluster: ControlledCluster, chosen: Sequence[Rule]) -> None:
        await self.collect_misses(cluster, chosen)
        self._removed_ms |= {rule.id: cluster.clock.time_ms() for rule in chosen if rule in self.active}
        self.active[:] = [rule for rule in self.active if rule not in chosen]
        await self.install(cluster)

    async def _reset(self, call: ControlCall) -> None:
        """Return to the startup rules, and those of the fixtures around the test that resets."""
        kept = [
            rule
            for rule in self.active
            if (use := self.uses.get(rule.id)) and use.scope.kind == "fixture" and outlasts_reset(use.scope, call.scope)
            if rule.id > len(self.startup_rules)
        ]
        await self.remove(call.cluster, list(self.active))
        await self.runs.end((), is_reset=True)
        self._removed_ms.clear()
        for rule_id, rule in enumerate(rules.broker_rules(self.startup_rules), 1):
            self._earlier_hits[rule_id] += self.known[rule_id].applied
            self._earlier_failures[rule_id] = self._failure(self.known[rule_id])
            self.runs.forget(self.known[rule_id])
            self.add(rule, rule_id)
        self.active += kept
        await self.install(call.cluster)

    async def install(self, cluster: ControlledCluster) -> None:
        """Send the active rules to the running brokers, and arrange for restarted brokers to get them too."""
        self._cluster, cluster.on_reset["faults"] = cluster, self._reset
        cluster.fault_rules = self.active
        # The entry comes first, because followers cannot fetch until it has run. It is a new one each time, which shows
        # that a paused broker has missed it.
        cluster.repeated.pop("faults", None)
        cluster.repeated = {"faults": (broker_rules.install_rules, (self.active, os.getpid())), **cluster.repeated}
        cluster.on_rules()
        are_copies = await cluster.run_unless_paused(broker_rules.install_rules, self.active, os.getpid())
        if any(are_copies) or (not are_copies and cluster.may_have_children):
            for node in cluster.brokers:
                if node.serving.node_id not in self._counting:
                    self._start_counting(cluster, node)

    def _start_counting(self, cluster: ControlledCluster, node: ControlledNode) -> None:
        """Start the task that counts a broker's matching requests.

        The task is restarted if it fails, because the broker holds each matching request until the task has counted it.
        """
        restart = partial(self._start_counting, cluster, node)
        self._counting[node.serving.node_id] = spawn(
            self._count_for(cluster, node),
            "count the hits of fault rules",
            lambda _: cluster.clock.call_later(_RESTART_MS, restart),
        )

    async def _count_for(self, cluster: ControlledCluster, node: ControlledNode) -> None:
        """Count the matching requests of a broker in a child process, until the event loop stops."""
        decisions: list[broker_rules.Decision] = []
        while True:
            try:
                matched, paused = await node.call(broker_rules.exchange, [decisions])
                for pause_id, rule_id in paused:
                    task = spawn(self._run_for(node, pause_id, rule_id), f"run the control of fault {rule_id}")
                    self._resuming.add(task)
                    task.add_done_callback(self._resuming.discard)
                decisions = list(map(self._decide, matched))
            except KafkaError:  # the broker is not running
                decisions = []
                await elapsed(cluster.clock, _POLL_MS)

    async def _run_for(self, node: ControlledNode, pause_id: broker_rules.PauseId, rule_id: int) -> None:
        """Run a rule's control for a request that a broker in a child process has paused, then resume the request."""
        if (rule := self.known.get(rule_id)) is not None:
            await self.run_control(rule)
        with contextlib.suppress(KafkaError):  # the control has stopped the broker
            await node.call(broker_rules.resume, [pause_id])

    def _decide(self, matched: broker_rules.Matched) -> broker_rules.Decision:
        active = {rule.id: rule for rule in self.active}
        candidates = [Candidate(active[rule_id], items) for rule_id, items in matched.candidates if rule_id in active]
        applied = [(rule.id, items) for rule, items in decide(candidates, lambda: matched.request)]
        return broker_rules.Decision(applied, [rule.id for rule, _ in candidates if rule.is_used_up])

    async def collect_misses(self, cluster: ControlledCluster, chosen: Sequence[Rule]) -> int:
        """Collect the requests that did not match the `chosen` rules, so that `describe` can list them.

        Returns the number of requests that did match and are still being handled.
        """
        underway = 0
        for rows in await cluster.run_even_if_paused(broker_rules.rule_misses, [rule.id for rule in chosen]):
            for rule_id, count, near_misses, others in rows:
                underway += count
                kept_near_misses, kept_others = self._misses.setdefault(rule_id, ({}, {}))
                kept_near_misses.update(dict.fromkeys(near_misses))
                kept_others.update(dict.fromkeys(others))
        return underway

    async def describe_since(self, cluster: ControlledCluster, time_ms: int) -> list[results.RuleState]:
        """Describe the rules that have been active at any time after both `time_ms` and the last reset."""
        await self.collect_misses(cluster, self.active)
        removed = {rule_id for rule_id, removed_ms in self._removed_ms.items() if removed_ms > time_ms}
        listed = [rule for rule in self.known.values() if rule.id in removed or rule in self.active]
        return [self.describe(rule) for rule in listed if rule.name != INTERNAL]

    def describe(self, rule: Rule) -> results.RuleState:
        """Describe a rule and how often it was applied.

        The field `saw` lists requests that the rule did not match. These are requests of the APIs that the rule names.
        Only if there were no such requests does it list requests of other APIs.
        """
        near_misses, others = self._misses.get(rule.id, ({}, {}))
        saw = list(near_misses or others)[:_SHOWN_MAX]
        text = f"fault {rule.id} ({rule.name}) "
        if rule.applied:
            text += f"has {counted(rule.applied, 'hit')}"
        elif rule.matched:
            text += f"never applied: it matched {counted(rule.matched, 'request')}, "
            text += "but nth, probability or an earlier rule passed over them"
        else:
            nothing = "no request of a client" if rule.followers is None else "no fetch of a follower"
            text += f"never applied; the brokers saw {'instead: ' + '; '.join(saw) if saw else nothing}"
        if failure := self._failure(rule):
            text += f"; its control failed: {failure}"
        state: results.RuleState = {
            "id": rule.id,
            "rule": rule.name,
            "hits": rule.applied,
            "hits_before_reset": self._earlier_hits[rule.id],
            "is_optional": rule.is_optional,
            "failure": failure,
            "saw": saw,
            "text": text,
        }
        if rule.id in self.runs.added_by:
            state["added_by"] = self.runs.added_by[rule.id]
        return state

    def _failure(self, rule: Rule) -> str:
        error = self.runs.errors.get(rule)
        return self._earlier_failures.get(rule.id, "") if error is None else error.message
