"""The side of the fault rules that runs inside a broker: it installs them, and lets the `FaultLedger` count."""

from __future__ import annotations

import itertools
import os
from collections.abc import Callable, Sequence

from klamm.control.engine_interface import RuleMisses
from klamm.control.node_context import NodeContext, per_engine
from klamm.faults import rules
from klamm.faults.items import Item
from klamm.faults.rule_set import Candidate
from klamm.faults.rules import Rule
from klamm.runtime.reply import Reply
from klamm.runtime.steps import Work
from klamm.server.network.injected_fault import AWAITING_RULES, faults_of
from klamm.tuples import NamedTuple

_Candidates = list[tuple[int, frozenset[Item] | None]]
"""The fault rules that match a request, in a form that can be sent between processes.

Each item is like a `Candidate`, but has the rule's id in place of the rule.
"""
PauseId = tuple[int, int]
"""Identifies a request that waits for a control: the broker's process id, which a restart changes, and a number."""


class Matched(NamedTuple):
    """The rules that match one request, and a description of that request."""

    candidates: _Candidates
    request: str


class Decision(NamedTuple):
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
        self.paused: dict[PauseId, Reply[None]] = {}
        self.unsent_pauses: list[tuple[PauseId, int]] = []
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
def install_rules(context: NodeContext, active: Sequence[Rule], owner_pid: int) -> Work[bool]:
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


def exchange(
    context: NodeContext, decisions: Sequence[Decision]
) -> Work[tuple[list[Matched], list[tuple[PauseId, int]]]]:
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
        Matched([(rule.id, items) for rule, items in candidates], request) for candidates, request, _ in undecided.sent
    ]
    return matched, pauses


def resume(context: NodeContext, pause_id: PauseId) -> None:
    if (reply := context.singleton(_Undecided).paused.pop(pause_id, None)) is not None:
        reply.resolve(None)


def take_unchecked(context: NodeContext, rule_id: int) -> str:
    if not isinstance(context, NodeContext):  # Kafka's proxy does not follow the consumer
        return ""
    return faults_of(context.broker).unchecked.take(rule_id)


def is_following(context: NodeContext, rule: Rule) -> bool:
    """Return whether this broker is one of the rule's followers, and follows any partition."""
    return (
        rule.followers is not None
        and context.broker.node_id in rule.followers
        and bool(context.broker.replicas.followed)
    )


@per_engine(lambda engine: engine.rule_counts)
def rule_counts(context: NodeContext) -> list[tuple[int, int]]:
    return [(rule.matched, rule.applied) for rule in faults_of(context.broker).rules]


@per_engine(lambda engine: engine.rule_misses)
def rule_misses(context: NodeContext, rule_ids: Sequence[int]) -> list[RuleMisses]:
    faults = faults_of(context.broker)
    return [
        RuleMisses(rule.id, faults.underway[rule.id], *faults.misses(rule))
        for rule in faults.rules
        if rule.id in rule_ids
    ]
