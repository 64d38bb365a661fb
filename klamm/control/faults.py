"""The `fault` and `clear` controls, and the wait until a fault rule has been applied. Each application is a "hit".

The `FaultLedger` in the controlling process owns the rules and their counters. Brokers in the same process share the
ledger's `Rule` objects. A broker in a child process has only copies, so the ledger long-polls that broker for matching
requests and counts them itself. As a result, a rule's `times` and `nth` apply to the whole cluster, and the counts
survive node restarts.
"""

from __future__ import annotations

import asyncio
import itertools
import os
from collections import Counter, deque
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final

from klamm.control import results
from klamm.control.call import ControlCall, ControlledCluster, ControlledNode
from klamm.control.engine_interface import RuleMisses
from klamm.control.errors import BAD_ARGUMENT, CONFLICT, NOT_FOUND, ControlError, NotYet
from klamm.control.node_context import NodeContext, per_engine
from klamm.faults import rules
from klamm.faults.items import Item
from klamm.faults.rule_set import Candidate, decide
from klamm.faults.rules import Rule, RuleError, StartupRule
from klamm.kproto.errors import KafkaError
from klamm.runtime.clock import StoppedClock
from klamm.runtime.entropy import SystemEntropy
from klamm.runtime.reply import Reply
from klamm.runtime.steps import Work
from klamm.runtime.tasks import spawn
from klamm.server.network.injected_fault import AWAITING_RULES, faults_of
from klamm.tuples import NamedTuple

_RULES_MAX: Final = 1000
_REMOVED_MAX: Final = 1000
"""The maximum number of removed fault rules whose counts are still kept."""
_SHOWN_MAX: Final = 10
_HITS_MAX: Final = 300
_POLL_MS: Final = 10
_RESTART_MS: Final = 500

_Candidates = list[tuple[int, frozenset[Item] | None]]
"""The fault rules that match a request, in a form that can be sent between processes.

Each item is like a `Candidate`, but has the rule's id in place of the rule.
"""


async def fault(call: ControlCall, /, *, do: str, **keys: Any) -> results.AddedRule:
    """Add a fault rule.

    If `times` is not given, the rule applies once. The exceptions are a rule with `nth` and a `count` rule, which have
    no limit.
    """
    try:
        rule = rules.checked_rule({"do": do, **keys})
    except RuleError as error:
        raise ControlError(BAD_ARGUMENT, str(error)) from None
    if "times" not in keys and rule.nth is None and rule.do != rules.COUNT:
        rule.times = 1
    brokers = [node.serving.node_id for node in call.cluster.brokers]
    if rule.nodes is not None and not any(node_id in rule.nodes for node_id in brokers):
        known = ", ".join(map(str, brokers))
        raise ControlError(NOT_FOUND, f"there is no broker {keys['node']} under control; the brokers are {known}")
    if rule.nodes is None and any(node.is_ready for node in call.cluster.brokers):
        await call.retry(call.require_all_brokers)
    ledger = call.cluster.singleton(FaultLedger)
    if len(ledger.active) >= _RULES_MAX:
        raise ControlError(CONFLICT, f"there are {_RULES_MAX} fault rules already: clear some")
    ledger.add(rule)
    await ledger.install(call.cluster)
    return {"id": rule.id}


async def clear(call: ControlCall, *, id: int | None) -> results.ClearedRules:
    """Remove one fault rule, or all. Clearing a rule twice is not an error."""
    ledger = call.cluster.singleton(FaultLedger)
    chosen = list(ledger.active) if id is None else [ledger.rule(id)]
    await ledger.remove(call.cluster, chosen)
    return {"hits": sum(rule.applied for rule in chosen), "rules": [ledger.describe(rule) for rule in chosen]}


async def wait_for_hits(call: ControlCall, fault_id: int, hits: int) -> results.RuleState:
    """Wait until a rule has been applied `hits` times.

    A hit counts only after the fault has happened. For example, if a rule loses a response, the broker has already
    executed the request when this returns.
    """
    ledger = call.cluster.singleton(FaultLedger)
    rule = ledger.rule(fault_id)

    async def attempt() -> results.RuleState:
        applied = rule.applied
        underway = await ledger.collect_misses(call.cluster, [rule])
        state = ledger.describe(rule)
        if applied - underway >= hits:
            return state
        if rule.applied < hits and (rule.is_used_up or rule not in ledger.active):
            status = "is used up" if rule in ledger.active else "has been removed"
            raise ControlError(CONFLICT, f"{state['text']}; it {status}, and cannot reach {hits}", state)
        raise NotYet(state["text"] + f", of which {underway} still lack a response" * bool(underway), state)

    return await call.retry(attempt)


async def adopt(cluster: ControlledCluster, given: Sequence[StartupRule]) -> None:
    """Take over the fault rules given at startup, and count them cluster-wide from now on. Their ids start at 1."""
    ledger = cluster.singleton(FaultLedger)
    ledger.startup_rules = given
    for rule in rules.broker_rules(given):
        ledger.add(rule)
    for counts in await cluster.run_on_running_brokers(_rule_counts):  # clients can connect before all nodes are ready
        for rule, (matched, applied) in zip(ledger.active, counts, strict=False):
            rule.matched, rule.applied = rule.matched + matched, rule.applied + applied
    await ledger.install(cluster)


class FaultLedger:
    """The fault rules of a cluster, with their cluster-wide counts.

    `active` has the current rules in matching order. `startup_rules` has the rules as they were given at startup.
    """

    def __init__(self) -> None:
        self.active: list[Rule] = []
        self.startup_rules: Sequence[StartupRule] = ()
        self.known: dict[int, Rule] = {}
        """All rules by id, including removed ones."""
        self._earlier_hits = Counter[int]()
        """How often each of the rules given at startup was applied before the last reset, by rule id."""
        self._hits = deque[dict[str, Any]](maxlen=_HITS_MAX)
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
        if len(self.known) > _RULES_MAX + _REMOVED_MAX:
            kept = {each.id for each in self.active}
            oldest = next(key for key in self.known if key not in kept and key > len(self.startup_rules))
            del self.known[oldest]
            self._misses.pop(oldest, None)
            self._removed_ms.pop(oldest, None)

    def rule(self, rule_id: int) -> Rule:
        """Return the rule with that id, even if it has been removed. Raises ControlError if it is unknown."""
        if rule_id not in self.known:
            raise ControlError(NOT_FOUND, f"there is no fault rule {rule_id}")
        return self.known[rule_id]

    def note_hit(self, rule: Rule, request: str) -> None:
        self._hits.append({"time": StoppedClock().time_ms(), "text": f"fault {rule.id} ({rule.name}) hit {request}"})

    async def hits(self, cluster: ControlledCluster) -> list[dict[str, Any]]:
        """Return the `time` and `text` of the latest hits, oldest first. Rules that only count are omitted.

        The ledger records a hit before the fault takes effect, so the hits survive resets and killed nodes.
        """
        return [dict(each) for each in self._hits]

    async def remove(self, cluster: ControlledCluster, chosen: Sequence[Rule]) -> None:
        await self.collect_misses(cluster, chosen)
        self._removed_ms |= {rule.id: cluster.clock.time_ms() for rule in chosen if rule in self.active}
        self.active[:] = [rule for rule in self.active if rule not in chosen]
        await self.install(cluster)

    async def _reset(self, call: ControlCall) -> None:
        await self.remove(call.cluster, list(self.active))
        self._removed_ms.clear()
        for rule_id, rule in enumerate(rules.broker_rules(self.startup_rules), 1):
            self._earlier_hits[rule_id] += self.known[rule_id].applied
            self.add(rule, rule_id)
        await self.install(call.cluster)

    async def install(self, cluster: ControlledCluster) -> None:
        """Send the active rules to the running brokers, and arrange for restarted brokers to get them too."""
        cluster.on_reset["faults"] = self._reset
        cluster.repeated["faults"] = _install_rules, (self.active, os.getpid())
        cluster.on_rules()
        are_copies = await cluster.run_on_running_brokers(_install_rules, self.active, os.getpid())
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
        decisions: list[_Decision] = []
        while True:
            try:
                decisions = list(map(self._decide, await node.call(_exchange, [decisions])))
            except KafkaError:  # the broker is not running
                decisions, pause = [], Reply[None]()
                cluster.clock.call_later(_POLL_MS, partial(pause.resolve, None))
                await pause

    def _decide(self, matched: _Matched) -> _Decision:
        active = {rule.id: rule for rule in self.active}
        candidates = [Candidate(active[rule_id], items) for rule_id, items in matched.candidates if rule_id in active]
        applied = [(rule.id, items) for rule, items in decide(candidates, lambda: matched.request)]
        return _Decision(applied, [rule.id for rule, _ in candidates if rule.is_used_up])

    async def collect_misses(self, cluster: ControlledCluster, chosen: Sequence[Rule]) -> int:
        """Collect the requests that did not match the `chosen` rules, so that `describe` can list them.

        Returns the number of requests that did match and are still being handled.
        """
        underway = 0
        for rows in await cluster.run_on_running_brokers(_rule_misses, [rule.id for rule in chosen]):
            for rule_id, count, near_misses, others in rows:
                underway += count
                kept = self._misses.setdefault(rule_id, ({}, {}))
                kept[0].update(dict.fromkeys(near_misses))
                kept[1].update(dict.fromkeys(others))
        return underway

    async def describe_since(self, cluster: ControlledCluster, time_ms: int) -> list[results.RuleState]:
        """Describe the rules that have been active at any time after both `time_ms` and the last reset."""
        await self.collect_misses(cluster, self.active)
        removed = {rule_id for rule_id, removed_ms in self._removed_ms.items() if removed_ms > time_ms}
        return [self.describe(rule) for rule in self.known.values() if rule.id in removed or rule in self.active]

    def describe(self, rule: Rule) -> results.RuleState:
        """Describe a rule and how often it was applied.

        The field `saw` lists requests that the rule did not match. These are requests of the APIs that the rule names.
        Only if there were no such requests does it list requests of other APIs.
        """
        near_misses, others = self._misses.get(rule.id, ({}, {}))
        saw = list(near_misses or others)[:_SHOWN_MAX]
        text = f"fault {rule.id} ({rule.name}) "
        if rule.applied:
            text += f"has {rule.applied} hit{'s' * (rule.applied != 1)}"
        elif rule.matched:
            text += f"never applied: it matched {rule.matched} request{'s' * (rule.matched != 1)}, "
            text += "but nth, probability or an earlier rule passed over them"
        else:
            text += (
                f"never applied; the brokers saw {'instead: ' + '; '.join(saw) if saw else 'no request of a client'}"
            )
        return {
            "id": rule.id,
            "rule": rule.name,
            "hits": rule.applied,
            "hits_before_reset": self._earlier_hits[rule.id],
            "is_optional": rule.is_optional,
            "saw": saw,
            "text": text,
        }


# -- inside a broker --


class _Matched(NamedTuple):
    """The rules that match one request, and a description of that request."""

    candidates: _Candidates
    request: str


class _Decision(NamedTuple):
    """The ledger's decision about one request: the rules to apply, and the ids of rules that are now used up."""

    applied: _Candidates
    used_up: list[int]


class _Undecided:
    """The requests of a broker in a child process that wait for the `FaultLedger` to decide which rules
    apply to them.
    """

    def __init__(self, _: object) -> None:
        self.unsent: list[tuple[list[Candidate], str, Reply[list[Candidate]]]] = []
        self.sent: list[tuple[list[Candidate], str, Reply[list[Candidate]]]] = []
        self.arrival = Reply[None]()
        self.used_up: set[int] = set()

    def decide(
        self, candidates: list[Candidate], describe: Callable[[], str]
    ) -> list[Candidate] | Reply[list[Candidate]]:
        if all(rule.id in self.used_up for rule, _ in candidates):
            return []
        reply = Reply[list[Candidate]]()
        only_counts = all(rule.do == rules.COUNT for rule, _ in candidates)
        self.unsent.append((candidates, "" if only_counts else describe(), reply))
        self.arrival.resolve(None)
        return reply


@per_engine(lambda engine: engine.install_rules)
def _install_rules(context: NodeContext, active: Sequence[Rule], owner_pid: int) -> Work[bool]:
    """Install the rules in a broker.

    Return True if the broker is in a child process, and so has only copies of the rules.
    """
    faults, is_child = faults_of(context.broker), os.getpid() != owner_pid
    if is_child:
        undecided, installed = context.singleton(_Undecided), {rule.id: rule for rule in faults.rules}
        undecided.used_up &= {rule.id for rule in active}
        faults.decide = undecided.decide
        active = [installed.get(rule.id, rule) for rule in active]
    faults.replace(active)
    faults.admit_clients(AWAITING_RULES)
    yield  # let the released requests run first
    return is_child


def _exchange(context: NodeContext, decisions: Sequence[_Decision]) -> Work[list[_Matched]]:
    """Apply the ledger's `decisions` to the requests that the previous call returned.

    Then wait until further requests match a rule, and return the matching rules of each request.
    """
    undecided = context.singleton(_Undecided)
    for (candidates, _, reply), (applied, used_up) in zip(undecided.sent, decisions, strict=False):
        by_id = {rule.id: rule for rule, _ in candidates}
        undecided.used_up.update(used_up)
        reply.resolve([Candidate(by_id[rule_id], items) for rule_id, items in applied])
    for _, _, reply in undecided.sent[len(decisions) :]:  # counting has failed, so no rule applies
        reply.resolve([])
    if not undecided.unsent:
        undecided.arrival = Reply()
        yield undecided.arrival
    undecided.sent, undecided.unsent = undecided.unsent, []
    return [
        _Matched([(rule.id, items) for rule, items in candidates], request) for candidates, request, _ in undecided.sent
    ]


@per_engine(lambda engine: engine.rule_counts)
def _rule_counts(context: NodeContext) -> list[tuple[int, int]]:
    return [(rule.matched, rule.applied) for rule in faults_of(context.broker).rules]


@per_engine(lambda engine: engine.rule_misses)
def _rule_misses(context: NodeContext, rule_ids: Sequence[int]) -> list[RuleMisses]:
    faults = faults_of(context.broker)
    return [
        RuleMisses(rule.id, faults.underway[rule.id], *faults.misses(rule))
        for rule in faults.rules
        if rule.id in rule_ids
    ]
