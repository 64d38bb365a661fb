"""The `fault` and `clear` controls, and the wait until a fault rule has been applied. Each application is a "hit".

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
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Any, Final

from klamm.control import results
from klamm.control.call import ControlCall, ControlledCluster
from klamm.control.controlled_nodes import ControlledNode
from klamm.control.disruptions.rule_controls import RuleRuns, control_of
from klamm.control.engine_interface import RuleMisses
from klamm.control.errors import BAD_ARGUMENT, CONFLICT, NOT_FOUND, ControlError, NotYet
from klamm.control.node_context import NodeContext, per_engine
from klamm.control.scopes import Scope
from klamm.control.tracking.timeline import Entry
from klamm.control.units import doubt_about_delay
from klamm.faults import rules
from klamm.faults.items import Item
from klamm.faults.rule_set import Candidate, decide
from klamm.faults.rules import Rule, RuleError, StartupRule
from klamm.findings import Kind
from klamm.kproto.errors import KafkaError
from klamm.runtime.clock import StoppedClock
from klamm.runtime.entropy import SystemEntropy
from klamm.runtime.reply import Reply
from klamm.runtime.steps import Work
from klamm.runtime.tasks import spawn
from klamm.server.network.injected_fault import AWAITING_RULES, faults_of
from klamm.system.humanize import counted
from klamm.tuples import NamedTuple

INTERNAL: Final = "a step of a control"
"""The name of the rules that klamm adds for its own purposes. Reports omit them."""
_RULES_MAX: Final = 1000
_REMOVED_MAX: Final = 1000
"""The maximum number of removed fault rules whose counts are still kept."""
_SHOWN_MAX: Final = 10
_HITS_MAX: Final = 300
_POLL_MS: Final = 10
_RESTART_MS: Final = 500
_FOLLOWER_MS: Final = 500
"""How long `fault` waits for a follower's next fetch."""

_Candidates = list[tuple[int, frozenset[Item] | None]]
"""The fault rules that match a request, in a form that can be sent between processes.

Each item is like a `Candidate`, but has the rule's id in place of the rule.
"""
_PauseId = tuple[int, int]
"""Identifies a request that waits for a control: the broker's process id, which a restart changes, and a number."""


async def fault(call: ControlCall, /, *, do: str, has_handle: bool = False, **keys: Any) -> results.AddedRule:
    """Add a fault rule. `RuleUse` explains `has_handle`.

    If `times` is not given, the rule applies once. The exceptions are `count` rules and rules with `nth` or
    `follower`, which have no limit.
    """
    try:
        rule = rules.checked_rule({"do": do, **keys})
        _check_supported(call.cluster, rule)
    except RuleError as error:
        raise ControlError(BAD_ARGUMENT, str(error)) from None
    if "times" not in keys and rule.nth is None and rule.followers is None and rule.do != rules.COUNT:
        rule.times = 1
    brokers = [node.serving.node_id for node in call.cluster.brokers]
    for key, chosen in (("node", rule.nodes), ("follower", rule.followers)):
        if chosen is not None and not any(node_id in chosen for node_id in brokers):
            known = ", ".join(map(str, brokers))
            raise ControlError(NOT_FOUND, f"there is no broker {keys[key]} under control; the brokers are {known}")
    if rule.nodes is None and call.cluster.available_brokers:
        await call.retry(call.require_all_brokers)
    ledger = call.cluster.singleton(FaultLedger)
    if len(ledger.active) >= _RULES_MAX:
        raise ControlError(CONFLICT, f"there are {_RULES_MAX} fault rules already: clear some")
    if doubt := doubt_about_delay(keys.get("ms")):
        call.add_finding(Kind.TIME_UNIT, f"fault: {doubt}")
    ledger.add(rule)
    ledger.uses[rule.id] = RuleUse(call.scope, has_handle=has_handle)
    await ledger.install(call.cluster)
    if rule.followers is not None:
        await _await_next_fetch(call, rule)
    return {"id": rule.id}


def _check_supported(cluster: ControlledCluster, rule: Rule) -> None:
    """Raise ControlError if the cluster lacks what the rule needs, and RuleError if the rule's control is invalid."""
    if rule.registry is not None:
        cluster.require_klamm("a fault rule for the Schema Registry", "the HTTP services are klamm's")
        if not any("registry" in getattr(node.serving, "urls", ()) for node in cluster.brokers):
            message = "the cluster has no Schema Registry: start it with registry=True, or with --registry"
            raise ControlError(CONFLICT, message)
    if rule.followers is not None:
        cluster.require_klamm("a fault rule for followers", "their fetches bypass the proxy")
        if len(cluster.brokers) < 2:
            message = "the cluster has one broker, and so no followers: start it with brokers=3, or with --brokers 3"
            raise ControlError(CONFLICT, message)
    if rule.do == rules.RUN:
        declaration, _ = control_of(rule)
        cluster.check_offered(declaration)


async def _await_next_fetch(call: ControlCall, rule: Rule) -> None:
    """Wait briefly until a follower has fetched, so that the rule has a hit even if the test kills the leader next.

    The leaders have just ended the waiting fetches, so a running follower fetches again at once.
    """
    clock = call.cluster.clock
    deadline_ms = clock.monotonic_ms() + min(_FOLLOWER_MS, call.remaining_ms / 2)

    async def attempt() -> None:
        if not rule.matched and clock.monotonic_ms() < deadline_ms:
            raise NotYet("no follower has fetched")

    if any(await call.cluster.run_unless_paused(_is_following, rule)):
        await call.retry(attempt)


async def clear(call: ControlCall, *, id: int | None, is_judged: bool = False) -> results.ClearedRules:
    """Remove one fault rule, or all. Clearing a rule twice is not an error.

    `is_judged` says that the end of a block reports an unused rule, so that its scope need not.
    """
    ledger = call.cluster.singleton(FaultLedger)
    chosen = list(ledger.active) if id is None else [ledger.rule(id)]
    await ledger.remove(call.cluster, chosen)
    if any(map(ledger.runs.is_running, chosen)):
        call.waits_for("the rule is removed, but its control is still running")
        await ledger.runs.end(chosen, is_reset=False)
    await find_unchecked(call, chosen)
    ledger.note_shown(rule.id for rule in chosen)
    for rule in chosen if is_judged else ():
        ledger.uses.pop(rule.id, None)
    return {"hits": sum(rule.applied for rule in chosen), "rules": [ledger.describe(rule) for rule in chosen]}


async def wait_for_hits(call: ControlCall, fault_id: int, hits: int, *, excuses: bool) -> results.RuleState:
    """Wait until a rule has been applied `hits` times.

    A hit counts only after the fault has happened. For example, if a rule loses a response, the broker has already
    executed the request when this returns. If a rule runs a control, the control has finished, and its error is raised.

    `excuses` says that the rule may stay unused, even if it has a handle.
    """
    ledger = call.cluster.singleton(FaultLedger)
    rule = ledger.rule(fault_id)

    async def attempt() -> results.RuleState:
        applied = rule.applied
        underway = await ledger.collect_misses(call.cluster, [rule])
        state = ledger.describe(rule)
        is_removed, lacking = rule not in ledger.active, "a response"
        if rule.do == rules.RUN:
            if hits and (error := ledger.runs.errors.get(rule)) is not None:
                raise type(error)(error.status, state["text"], state)
            applied = rule.applied
            underway, lacking = applied - ledger.runs.finished[rule], "the end of the control"
            if is_removed and not ledger.runs.is_running(rule):
                applied, underway = applied - underway, 0
        if applied - underway >= hits:
            return state
        reachable = applied if rule.do == rules.RUN else rule.applied
        if reachable < hits and (rule.is_used_up or is_removed):
            status = "has been removed" if is_removed else "is used up"
            raise ControlError(CONFLICT, f"{state['text']}; it {status}, and cannot reach {hits}", state)
        unfinished = f", of which {underway} still lack {lacking}" if underway else ""
        raise NotYet(state["text"] + unfinished, state)

    state = await call.retry(attempt)
    await find_unchecked(call, [rule])
    ledger.note_shown([rule.id], excuses=excuses)
    return state


async def find_unchecked(call: ControlCall, chosen: Sequence[Rule]) -> None:
    """Add a finding for each `corrupt` rule whose hit a consumer has not noticed."""
    for rule in chosen:
        if rule.do == rules.CORRUPT and rule.applied:
            for text in list(filter(None, await call.cluster.run_even_if_paused(_take_unchecked, rule.id)))[:1]:
                call.add_finding(
                    Kind.UNNOTICED_CORRUPTION,
                    f"fault {rule.id} ({rule.name}) had no effect: {text}. librdkafka, and so confluent-kafka, checks "
                    "CRCs only with check.crcs=true",
                )


async def adopt(cluster: ControlledCluster, given: Sequence[StartupRule]) -> None:
    """Take over the fault rules given at startup, and count them cluster-wide from now on. Their ids start at 1.

    Raises RuleError.
    """
    ledger = cluster.singleton(FaultLedger)
    ledger.startup_rules = given
    for rule in rules.broker_rules(given):
        try:
            _check_supported(cluster, rule)
        except ControlError as error:
            raise RuleError(error.message) from None
        ledger.add(rule)
        ledger.uses[rule.id] = RuleUse(cluster.scopes.own, has_handle=True)
    for counts in await cluster.run_unless_paused(_rule_counts):  # clients can connect before all nodes are ready
        for rule, (matched, applied) in zip(ledger.active, counts, strict=False):
            rule.matched, rule.applied = rule.matched + matched, rule.applied + applied
    await ledger.install(cluster)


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
        if len(self.known) > _RULES_MAX + _REMOVED_MAX:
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
        await self.remove(call.cluster, list(self.active))
        await self.runs.end((), is_reset=True)
        self._removed_ms.clear()
        for rule_id, rule in enumerate(rules.broker_rules(self.startup_rules), 1):
            self._earlier_hits[rule_id] += self.known[rule_id].applied
            self._earlier_failures[rule_id] = self._failure(self.known[rule_id])
            self.runs.forget(self.known[rule_id])
            self.add(rule, rule_id)
        await self.install(call.cluster)

    async def install(self, cluster: ControlledCluster) -> None:
        """Send the active rules to the running brokers, and arrange for restarted brokers to get them too."""
        self._cluster, cluster.on_reset["faults"] = cluster, self._reset
        cluster.fault_rules = self.active
        # The entry comes first, because followers cannot fetch until it has run. It is a new one each time, which shows
        # that a paused broker has missed it.
        cluster.repeated.pop("faults", None)
        cluster.repeated = {"faults": (_install_rules, (self.active, os.getpid())), **cluster.repeated}
        cluster.on_rules()
        are_copies = await cluster.run_unless_paused(_install_rules, self.active, os.getpid())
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
                matched, paused = await node.call(_exchange, [decisions])
                for pause_id, rule_id in paused:
                    task = spawn(self._run_for(node, pause_id, rule_id), f"run the control of fault {rule_id}")
                    self._resuming.add(task)
                    task.add_done_callback(self._resuming.discard)
                decisions = list(map(self._decide, matched))
            except KafkaError:  # the broker is not running
                decisions, pause = [], Reply[None]()
                cluster.clock.call_later(_POLL_MS, partial(pause.resolve, None))
                await pause

    async def _run_for(self, node: ControlledNode, pause_id: _PauseId, rule_id: int) -> None:
        """Run a rule's control for a request that a broker in a child process has paused, then resume the request."""
        if (rule := self.known.get(rule_id)) is not None:
            await self.run_control(rule)
        with contextlib.suppress(KafkaError):  # the control has stopped the broker
            await node.call(_resume, [pause_id])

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
        for rows in await cluster.run_even_if_paused(_rule_misses, [rule.id for rule in chosen]):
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
    apply to them, or to run a rule's control. This object is the `RuleOwner` of the broker's copies of the rules.
    """

    def __init__(self, _: object) -> None:
        self.unsent: list[tuple[list[Candidate], str, Reply[list[Candidate]]]] = []
        self.sent: list[tuple[list[Candidate], str, Reply[list[Candidate]]]] = []
        self.arrival = Reply[None]()
        self.used_up: set[int] = set()
        self.paused: dict[_PauseId, Reply[None]] = {}
        self.unsent_pauses: list[tuple[_PauseId, int]] = []
        """The new pauses, each with its rule's id."""
        self._numbers = itertools.count()

    def note_hit(self, rule: Rule, request: str) -> None:
        """Do nothing: the ledger records the hit when it decides."""

    def run_control(self, rule: Rule) -> Reply[None]:
        pause_id = os.getpid(), next(self._numbers)
        reply = self.paused[pause_id] = Reply[None]()
        self.unsent_pauses.append((pause_id, rule.id))
        self.arrival.resolve(None)
        return reply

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
        for rule in active:
            rule.owner = undecided
    faults.replace(active)
    faults.admit_clients(AWAITING_RULES)
    yield  # let the released requests run first
    return is_child


def _exchange(
    context: NodeContext, decisions: Sequence[_Decision]
) -> Work[tuple[list[_Matched], list[tuple[_PauseId, int]]]]:
    """Apply the ledger's `decisions` to the requests that the previous call returned.

    Then wait until further requests match a rule or wait for a control. Return the matching rules of each request,
    and the new pauses.
    """
    undecided = context.singleton(_Undecided)
    for (candidates, _, reply), (applied, used_up) in zip(undecided.sent, decisions, strict=False):
        by_id = {rule.id: rule for rule, _ in candidates}
        undecided.used_up.update(used_up)
        reply.resolve([Candidate(by_id[rule_id], items) for rule_id, items in applied])
    for _, _, reply in undecided.sent[len(decisions) :]:  # counting has failed, so no rule applies
        reply.resolve([])
    if not undecided.unsent and not undecided.unsent_pauses:
        undecided.arrival = Reply()
        yield undecided.arrival
    undecided.sent, undecided.unsent = undecided.unsent, []
    pauses, undecided.unsent_pauses = undecided.unsent_pauses, []
    matched = [
        _Matched([(rule.id, items) for rule, items in candidates], request) for candidates, request, _ in undecided.sent
    ]
    return matched, pauses


def _resume(context: NodeContext, pause_id: _PauseId) -> None:
    if (reply := context.singleton(_Undecided).paused.pop(pause_id, None)) is not None:
        reply.resolve(None)


def _take_unchecked(context: NodeContext, rule_id: int) -> str:
    if not isinstance(context, NodeContext):  # Kafka's proxy does not follow the consumer
        return ""
    return faults_of(context.broker).unchecked.take(rule_id)


def _is_following(context: NodeContext, rule: Rule) -> bool:
    """Return whether this broker is one of the rule's followers, and follows any partition."""
    return (
        rule.followers is not None
        and context.broker.node_id in rule.followers
        and bool(context.broker.replicas.followed)
    )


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
