"""Begins and ends scopes. The end of a scope judges its rules, undoes its failures, and repeats its checks.

A test runner stops the test's applications between the last two steps: an application may wait for a paused node or a
held request, and may deliver its queued records only when it stops. So over HTTP, `end_scope` can be called twice,
first with `keep_open`. The pytest plugin runs the steps one by one, because it also has the fixtures' teardown.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING, Final

from klamm.control.disruptions.recovery import recover_scope
from klamm.control.errors import BAD_ARGUMENT, ControlError
from klamm.control.tracking.ledger import take_checks
from klamm.control.tracking.log_ends import current_ends
from klamm.findings import Kind, in_test
from klamm.kproto.errors import KafkaError
from klamm.runtime.reply import elapsed
from klamm.system.real_time import monotonic

if TYPE_CHECKING:
    from klamm.control import results
    from klamm.control.call import ControlCall
    from klamm.control.scopes import Outcome, Scope, ScopeKind

_TICK_MAX_MS: Final = 20
"""The wall clock has steps of 16 ms on Windows. The limit is for a frozen clock, as with libfaketime."""
_REPORT_S: Final = 10


async def begin_scope(
    call: ControlCall, *, kind: ScopeKind, from_startup: bool, owns_startup_rules: bool = True
) -> results.ScopeId:
    cluster, clock = call.cluster, call.cluster.clock
    running = cluster.scopes.tests
    scope = cluster.scopes.begin(kind, call.scope.heir, 0 if from_startup else clock.time_ms())
    scope.allowed = call.allowed
    if kind == "run" and running:  # it has the calls that may belong to any of these tests
        scope.starts, scope.reads_since_s = running[0].starts, running[0].reads_since_s
    elif not from_startup:
        scope.starts = await current_ends(call)
    for each in cluster.scopes.open.values() if kind == "test" and not running else ():
        if each.kind == "run":  # what was expected outside a test must not fail this one
            take_checks(each, lambda check: check.is_exact)
    if from_startup and owns_startup_rules and _has_rules(call):
        from klamm.control.disruptions.rule_checks import take_startup_rules

        take_startup_rules(cluster, scope)
    # The brokers' records have only their time. So that each belongs to one test, begin in a new millisecond.
    deadline_ms = clock.monotonic_ms() + _TICK_MAX_MS
    while kind == "test" and clock.time_ms() == scope.began_ms and clock.monotonic_ms() < deadline_ms:
        await elapsed(clock, 1)
    return {"scope": scope.id}


async def end_setup(call: ControlCall) -> None:
    """Keep the records of a shared fixture's setup from counting for the test that has caused that setup."""
    grown = {log: end for log, end in (await current_ends(call)).items() if end > call.scope.starts.get(log, 0)}
    for test in call.cluster.scopes.tests:
        test.starts = {**test.starts, **grown}
        test.set_up_s |= {log.topic: monotonic() for log in grown}


async def allow_in_scope(call: ControlCall) -> results.ScopeId:
    for scope in call.cluster.scopes.open.values():
        if scope.is_within(call.scope):
            scope.allowed |= call.own_allowed
    return {"scope": call.scope.id}


async def report_scope(call: ControlCall) -> results.Report:
    from klamm.control.reporting.report import report_of

    return await report_of(call, call.scope.began_ms, call.scope)


async def end_scope(call: ControlCall, *, outcome: Outcome, keep_rules: bool, keep_open: bool) -> results.EndedScope:
    """End the call's scope. A later call for the same scope handles a failure that the runner has only noticed then."""
    if call.scope is call.cluster.scopes.own:
        raise ControlError(BAD_ARGUMENT, "end_scope needs the argument scope, from begin_scope")
    if outcome == "failed":  # while the rules still hold requests
        await _keep_report(call)
    keep_rules = keep_rules and outcome == "passed"
    if not (keep_rules and call.scope.kind == "fixture"):  # such rules may be meant for later tests
        await judge_rules(call, keep_rules=keep_rules)
    if outcome == "passed" and any(each.kind.stops for each in call.remaining_findings):
        outcome = "failed"
        await _keep_report(call)
        await judge_rules(call, keep_rules=False)
    await undo_failures(call, starts_nodes=outcome != "passed")
    if not keep_open:
        await close_scope(call, has_passed=outcome == "passed")
    findings, call.findings = call.remaining_findings, []
    if outcome == "passed" and any(each.kind.stops for each in findings):
        await _keep_report(call)
    rows: list[results.ScopeFinding] = [
        {"kind": str(each.kind), "text": in_test(each), "stops": each.kind.stops} for each in findings
    ]
    return {"findings": rows, "report": call.scope.report}


async def _keep_report(call: ControlCall) -> None:
    if not call.scope.report:
        reporting = call.cluster.new_call(_REPORT_S * call.cluster.slowness)
        reporting.scope = call.scope
        call.extend(reporting.timeout_s)
        call.scope.report = (await report_scope(reporting))["text"]


async def judge_rules(
    call: ControlCall, *, keep_rules: bool, postponed: Collection[int] = (), only_warns: bool = False
) -> None:
    """Find the unused rules of the call's scope, and remove them. Without `keep_rules`, remove the others too.

    `postponed` has the ids of rules that a `with` block will judge. `only_warns` is for the rules of a shared fixture,
    and of a passed test's teardown.
    """
    if _has_rules(call):
        from klamm.control.disruptions.rule_checks import settle_rules

        await settle_rules(call, removes_all=not keep_rules, postponed=postponed, only_warns=only_warns)


async def check_expectations(call: ControlCall) -> None:
    """Look for records after an `expect`, which keeps standing if there are none.

    pytest does this when the test function returns, because it shows a failure of the teardown only as an error.
    """
    if standing := dict(call.scope.checks):
        from klamm.control.topic_data.absence import repeat_checks

        for each in await repeat_checks(call, [call.scope], only_exact=True):
            call.findings += each.findings
        if not call.findings:
            call.scope.checks.update(standing)


async def undo_failures(call: ControlCall, *, starts_nodes: bool = False) -> None:
    """Undo the failures of the call's scope. `starts_nodes` also ends its outage, and starts its stopped nodes."""
    try:
        await recover_scope(call)
        if starts_nodes:
            from klamm.control.disruptions.nodes import start_nodes_of_scope

            await start_nodes_of_scope(call)
    except (TimeoutError, ControlError, KafkaError) as error:
        reason = str(error) or (call.missing.reason if call.missing else call.silence)
        call.add_finding(Kind.NOT_RECOVERED, f"cannot undo a failure that the test has caused: {reason}")


async def close_scope(call: ControlCall, *, has_passed: bool) -> None:
    """Repeat the checks of the call's scope and of those within it, and end them all."""
    scopes = call.cluster.scopes
    ending = [each for each in scopes.open.values() if each.is_within(call.scope)]
    if has_passed:  # a failed test has its cause already
        await _repeat_checks(call, ending)
    for each in ending:
        scopes.end(each, call.cluster.clock.time_ms())


async def end_with_cluster(call: ControlCall) -> None:
    """Repeat all checks and judge all remaining rules, because the cluster is about to stop."""
    await _repeat_checks(call, list(call.cluster.scopes.open.values()))
    if _has_rules(call):
        from klamm.control.disruptions.rule_checks import judge_remaining_rules

        await judge_remaining_rules(call)


async def _repeat_checks(call: ControlCall, scopes: list[Scope]) -> None:
    for scope in scopes:
        call.findings += scope.findings
        scope.findings = []
    if any(scope.has_checks for scope in scopes):
        from klamm.control.topic_data.absence import repeat_checks

        for each in await repeat_checks(call, scopes):
            call.findings += each.findings


def _has_rules(call: ControlCall) -> bool:
    """Return whether the cluster has ever had a fault rule. If not, their modules need not be imported."""
    return "faults" in call.cluster.repeated
