"""The `fault` and `clear` controls, and the wait until a fault rule has been applied. Each application is a "hit"."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from klamm.control import results
from klamm.control.call import ControlCall, ControlledCluster
from klamm.control.disruptions import broker_rules
from klamm.control.disruptions.fault_ledger import RULES_MAX, FaultLedger, RuleUse
from klamm.control.disruptions.rule_controls import control_of
from klamm.control.errors import BAD_ARGUMENT, CONFLICT, NOT_FOUND, ControlError, NotYet
from klamm.control.units import doubt_about_delay
from klamm.faults import rules
from klamm.faults.rules import Rule, RuleError, StartupRule
from klamm.findings import Kind

_FOLLOWER_MS: Final = 500
"""How long `fault` waits for a follower's next fetch."""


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
    if len(ledger.active) >= RULES_MAX:
        raise ControlError(CONFLICT, f"there are {RULES_MAX} fault rules already: clear some")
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

    if any(await call.cluster.run_unless_paused(broker_rules.is_following, rule)):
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
            texts = await call.cluster.run_even_if_paused(broker_rules.take_unchecked, rule.id)
            if text := next(filter(None, texts), ""):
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
    # Clients can connect before all nodes are ready.
    for counts in await cluster.run_unless_paused(broker_rules.rule_counts):
        for rule, (matched, applied) in zip(ledger.active, counts, strict=False):
            rule.matched, rule.applied = rule.matched + matched, rule.applied + applied
    await ledger.install(cluster)
