"""Runs a control by its name: checks the arguments, calls the implementation, and enforces the timeout."""

from __future__ import annotations

import asyncio
import contextlib
import importlib
import inspect
from collections.abc import Awaitable, Callable, Mapping
from functools import cache
from typing import TYPE_CHECKING, Any, Final, TypeAlias

from klamm.control.arguments import allowed_kinds, checked_arguments, duration_ms, judge_units, whole_number
from klamm.control.declarations import CONTROLS, Declaration, Effect, RuleKeys
from klamm.control.errors import (
    CONFLICT,
    NOT_FOUND,
    TIMED_OUT,
    UNEXPECTED,
    ControlError,
    ControlTimeoutError,
    ExpectationError,
    Warned,
)
from klamm.control.runner_declarations import RUNNER_CONTROLS
from klamm.control.tracking.ledger import Ledger, begin_again
from klamm.control.tracking.timeline import Timeline, add_control
from klamm.findings import in_test
from klamm.kproto.errors import KafkaError

if TYPE_CHECKING:
    from klamm.control.call import ControlCall, ControlledCluster

Implementation: TypeAlias = Callable[..., Awaitable[Any]]

TIMEOUT_S: Final = 10.0
_LAST_STEP_S: Final = 2.0
"""The extra time after a control's deadline in which a step that is already running may finish."""


def declaration_of(name: str) -> Declaration:
    """Return a control's declaration. Raises ControlError if there is no such control."""
    if (declaration := CONTROLS.get(name) or RUNNER_CONTROLS.get(name)) is None:
        raise ControlError(NOT_FOUND, f"there is no control {name!r}; the controls are {', '.join(CONTROLS)}")
    return declaration


def function_of(name: str) -> Implementation:
    """Return the coroutine function that implements a control. Raises ControlError if there is no such control."""
    function: Implementation = getattr(importlib.import_module(f"klamm.control.{declaration_of(name).module}"), name)
    return function


@cache
def default_timeout_s(name: str, slowness: int = 1) -> float:
    """Return the timeout of a control whose caller has given none: the usual one, or a longer declared one."""
    declared_s: float | None = inspect.signature(declaration_of(name).method).parameters["timeout"].default
    return max(declared_s or 0, TIMEOUT_S * slowness)


def describe(name: str) -> dict[str, Any]:
    """Return a control's summary and argument names, for `GET /control` and `klamm control NAME --help`."""
    control = declaration_of(name)
    names = [each.name for each in control.parameters]
    if control.effect is Effect.ADD_RULE:
        names = ["do", *sorted(["times", *RuleKeys.__annotations__])]
    return {"summary": control.summary, "arguments": [*names, "timeout"]}


async def run_control(cluster: ControlledCluster, name: str, arguments: Mapping[str, Any]) -> Any:
    """Run a control, and return its result. An argument that is None gets its default. Raises ControlError.

    Every control takes `timeout`, `allow`, `scope` and `cluster_id`. If `cluster_id` is not this cluster's id, the
    control is refused. A finding that stops fails the control. With other findings, the result is wrapped in `Warned`.
    """
    control = declaration_of(name)
    function = cluster.offered(control, function_of(name))
    given = {key: value for key, value in arguments.items() if value is not None}
    if (expected := given.pop("cluster_id", cluster.cluster_id)) != cluster.cluster_id:
        raise ControlError(
            CONFLICT, f"{name} is for the cluster {expected}, but this is the cluster {cluster.cluster_id}"
        )
    call = _new_call(cluster, given, default_timeout_s(name, cluster.slowness))
    flags = {flag: given.pop(flag) is True for flag in control.flags if flag in given}
    counters = {key: whole_number(key, given.pop(key)) for key in control.counters if key in given}
    checked = checked_arguments(name, control.parameters, given) | flags | counters
    call.findings += judge_units(name, control.parameters, arguments)
    began_ms = cluster.clock.time_ms() + 1  # rounded up, because a test may begin and wait within one millisecond
    is_listed_after = control.listing == "after" and control.is_wait(given)
    if control.listing == "before":
        add_control(call, control, given)
    try:
        result = await _within_deadline(
            call, name, _perform(call, control, function, checked), is_wait=bool(control.awaits)
        )
        for following in call.afterwards:
            await run_control(cluster, *following)
        if stopping := [in_test(each) for each in call.remaining_findings if each.kind.stops]:
            raise ExpectationError(UNEXPECTED, "\n".join(stopping))
    except ControlError as error:
        if is_listed_after or control.listing in ("before", "if it fails"):
            add_control(call, control, given, error, began_ms)
        if error.status == TIMED_OUT and control.awaits and call.timeout_s:
            await _remember_failure(cluster, began_ms)
        raise
    if is_listed_after:
        add_control(call, control, given)
    if call.stands_for_timeout:
        await _remember_failure(cluster, began_ms)
    return Warned(result, findings) if (findings := call.remaining_findings) else result


async def run_unlisted(cluster: ControlledCluster, function: Implementation, arguments: Mapping[str, Any]) -> Warned:
    """Run `function(call, **arguments)` for klamm's own code, with `timeout` and `scope` as for a control.

    The timeline does not list it, its result can be typed data, and the caller decides what its findings mean.
    """
    given = dict(arguments)
    call = _new_call(cluster, given, TIMEOUT_S * cluster.slowness)
    result = await _within_deadline(call, function.__name__, function(call, **given))
    return Warned(result, call.remaining_findings)


def _new_call(cluster: ControlledCluster, given: dict[str, Any], default_s: float) -> ControlCall:
    """Take `timeout`, `allow` and `scope` out of a call's arguments. Raises ControlError."""
    timeout, scope_id = given.pop("timeout", None), given.pop("scope", None)
    call = cluster.new_call(default_s if timeout is None else duration_ms("timeout", timeout) / 1000)
    call.has_default_timeout = timeout is None
    call.own_allowed = allowed_kinds(given.pop("allow", ()))
    if scope_id is not None:
        call.scope = cluster.scopes.find(whole_number("scope", scope_id))
    return call


async def _perform(
    call: ControlCall, control: Declaration, function: Implementation, arguments: Mapping[str, Any]
) -> Any:
    """Run a control between the steps that keep the tests' checks and starts in line with its effect."""
    cluster = call.cluster
    async with cluster.exclusive if control.is_exclusive else contextlib.nullcontext():
        if any(scope.has_checks for scope in cluster.scopes.open.values()):
            from klamm.control.topic_data.absence import recheck_before

            await recheck_before(call, control)
        # A test may begin during a wider scope's failure, and can then no longer ask where the logs end.
        is_wider = call.scope.kind != "test" and call.scope is not cluster.scopes.own
        if control.effect is Effect.SNAPSHOT or (is_wider and control.effect in (Effect.START_NODES, Effect.OUTAGE)):
            from klamm.control.tracking.log_ends import current_ends

            ends = await current_ends(call)
        result = await function(call, **arguments)
        if control.effect is Effect.SNAPSHOT:
            cluster.singleton(Ledger).snapshot_ends[result["id"]] = ends
        if control.rolls_back:
            cluster.singleton(Timeline).ended.clear()
            begin_again(cluster, result["deleted"].get("groups", ()), arguments.get("id"))
        return result


async def _remember_failure(cluster: ControlledCluster, began_ms: int) -> None:
    from klamm.control.reporting.overview import remember_failure

    await remember_failure(cluster, began_ms)


async def _within_deadline(call: ControlCall, name: str, work: Awaitable[Any], *, is_wait: bool = False) -> Any:
    try:
        async with asyncio.timeout(call.timeout_s + _LAST_STEP_S) as call.hard_limit:
            return await work
    except TimeoutError:
        missing = call.missing
        reason = call.silence if missing is None else missing.reason
        if is_wait:
            reason += call.cluster.singleton(Timeline).ended_text()
        message = f"timed out after {call.timeout_s:g} s: {reason}"
        raise ControlTimeoutError(TIMED_OUT, message, missing and missing.saw, prefix=f"{name} ") from None
    except KafkaError as error:
        raise ControlError(CONFLICT, str(error), prefix=f"{name} failed: ") from None
