"""Finds the fault rules that were never applied or whose control has failed, when their scope ends."""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING

from klamm.control.disruptions.fault_ledger import FaultLedger, RuleUse
from klamm.control.disruptions.faults import find_unchecked
from klamm.findings import Finding, Kind

if TYPE_CHECKING:
    from klamm.control.call import ControlCall, ControlledCluster
    from klamm.control.results import RuleState
    from klamm.control.scopes import Scope
    from klamm.faults.rules import Rule


def judge_rule(state: RuleState, *, may_be_unused: bool) -> Finding | None:
    is_unused = not (state["hits"] or state["hits_before_reset"] or state["is_optional"])
    if is_unused and may_be_unused:
        return Finding(Kind.UNUSED_SHARED_RULE, f"{state['text']}. If that is intended, make the rule optional")
    return Finding(Kind.UNUSED_RULE, state["text"]) if is_unused or state["failure"] else None


def take_startup_rules(cluster: ControlledCluster, scope: Scope) -> None:
    ledger = cluster.singleton(FaultLedger)
    for rule_id in range(1, len(ledger.startup_rules) + 1):
        ledger.uses[rule_id] = RuleUse(scope, has_handle=True)


async def settle_rules(call: ControlCall, *, removes_all: bool, postponed: Collection[int], only_warns: bool) -> None:
    """Judge the rules of the call's scope, and remove those with a finding, or all. A rule gets only one finding."""
    ledger = call.cluster.singleton(FaultLedger)

    def own_rules() -> list[Rule]:
        ids = [rule_id for rule_id, use in ledger.uses.items() if use.scope.is_within(call.scope)]
        return [ledger.known[rule_id] for rule_id in ids if rule_id not in postponed]

    async def remove(rules: list[Rule]) -> None:
        if any(rule in ledger.active for rule in rules):
            await ledger.remove(call.cluster, rules)
        await ledger.runs.end(rules, is_reset=False)

    rules = own_rules()
    if removes_all:
        await remove(rules)  # first, so that the outcome of their controls is known
        if (later := own_rules()) != rules:  # such a control has added a rule
            await remove(rules := later)
    wrong = await _judge(call, rules, only_warns=only_warns)
    await remove(wrong)
    for rule in rules if removes_all else wrong:
        ledger.uses.pop(rule.id, None)


async def judge_remaining_rules(call: ControlCall) -> None:
    """Judge the rules that no test has owned. In a shared cluster, they may be for tests that have not run."""
    ledger, scopes = call.cluster.singleton(FaultLedger), call.cluster.scopes
    is_shared = bool(scopes.test_ended_ms) or any(each.kind == "fixture" for each in scopes.open.values())
    declared = [] if is_shared else [each for each in ledger.uses if each <= len(ledger.startup_rules)]
    await _judge(call, [ledger.known[each] for each in declared], only_warns=False)
    await _judge(call, [ledger.known[each] for each in ledger.uses if each not in declared], only_warns=True)


async def _judge(call: ControlCall, rules: list[Rule], *, only_warns: bool) -> list[Rule]:
    """Add the findings of these rules to the call, and return the rules that have one."""
    ledger, wrong = call.cluster.singleton(FaultLedger), []
    if rules:
        await ledger.collect_misses(call.cluster, rules)
        await find_unchecked(call, rules)
    for rule in rules:
        use = ledger.uses.get(rule.id)  # its `with` block may have judged it meanwhile
        if use and (finding := judge_rule(ledger.describe(rule), may_be_unused=only_warns or use.may_be_unused)):
            # A test that has read the state of a rule without a handle may also expect its control to fail.
            is_excused = only_warns or (use.may_be_unused and not use.has_handle)
            call.findings.append(finding._replace(kind=Kind.UNUSED_SHARED_RULE) if is_excused else finding)
            wrong.append(rule)
    return wrong
