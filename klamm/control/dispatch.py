"""Runs a control by its name: checks the arguments, calls the implementation, and enforces the timeout."""

from __future__ import annotations

import asyncio
import contextlib
import importlib
import inspect
from collections.abc import Awaitable, Callable, Mapping
from functools import cache, partial
from typing import TYPE_CHECKING, Any, Final, TypeAlias

from klamm.control.arguments import checked_arguments, duration_ms, judge_units
from klamm.control.declarations import CONTROLS, RuleKeys
from klamm.control.errors import CONFLICT, NOT_FOUND, TIMED_OUT, ControlError, ControlTimeoutError, Warned
from klamm.control.tracking.ledger import Ledger
from klamm.control.tracking.timeline import Timeline, add_control
from klamm.kproto.errors import KafkaError

if TYPE_CHECKING:
    from klamm.control.call import ControlCall, ControlledCluster

Implementation: TypeAlias = Callable[..., Awaitable[Any]]

TIMEOUT_S: Final = 10.0
_LAST_STEP_S: Final = 2.0
"""The extra time after a control's deadline in which a step that is already running may finish."""
_PACKAGE_FLAGS: Final = {"records": ("checks_absence",), "recheck": ("forgets", "has_matched")}
"""The arguments that only `Cluster` and the packages pass, and that are therefore not declared."""


def function_of(name: str) -> Implementation:
    """Return the coroutine function that implements a control. Raises ControlError if there is no such control."""
    if name not in CONTROLS:
        raise ControlError(NOT_FOUND, f"there is no control {name!r}; the controls are {', '.join(CONTROLS)}")
    module = importlib.import_module(f"klamm.control.{CONTROLS[name].module}")
    function: Implementation = getattr(module, name)
    return function


@cache
def default_timeout_s(name: str, slowness: int = 1) -> float:
    """Return the timeout of a control whose caller has given none: the usual one, or a longer declared one."""
    declared_s: float | None = inspect.signature(CONTROLS[name].method).parameters["timeout"].default
    return max(declared_s or 0, TIMEOUT_S * slowness)


def describe(name: str) -> dict[str, Any]:
    """Return a control's summary and argument names, for `GET /control` and `klamm control NAME --help`."""
    names = [each.name for each in CONTROLS[name].parameters]
    if name == "fault":
        names = ["do", *sorted(["times", *RuleKeys.__annotations__])]
    return {"summary": CONTROLS[name].summary, "arguments": [*names, "timeout"]}


async def run_control(
    cluster: ControlledCluster, name: str, arguments: Mapping[str, Any], variant: Implementation | None = None
) -> Any:
    """Run a control, and return its result. An argument that is None gets its default. Raises ControlError.

    Every control takes `timeout` and `cluster_id`. If `cluster_id` is given and is not this cluster's id, the control
    is refused. If the control has warnings, the result is wrapped in `Warned`.

    `variant` replaces the control's implementation. With it, klamm's own code gets typed data instead of the plain
    data and texts that users get.
    """
    function = cluster.offered(name, variant or function_of(name))
    given = {key: value for key, value in arguments.items() if value is not None}
    timeout_s = duration_ms("timeout", given.pop("timeout", default_timeout_s(name, cluster.slowness))) / 1000
    if (expected := given.pop("cluster_id", cluster.cluster_id)) != cluster.cluster_id:
        raise ControlError(
            CONFLICT, f"{name} is for the cluster {expected}, but this is the cluster {cluster.cluster_id}"
        )
    flags = {flag: given.pop(flag) is True for flag in _PACKAGE_FLAGS.get(name, ()) if flag in given}
    checked = checked_arguments(name, CONTROLS[name].parameters, given) | flags
    began_ms = cluster.clock.time_ms() + 1  # rounded up, because a test may begin and wait within one millisecond
    if name != "wait":  # a control is listed before its effects, and a wait after what it has waited for
        add_control(cluster, name, given)
    call = cluster.new_call(timeout_s)
    call.has_default_timeout = arguments.get("timeout") is None
    call.findings += judge_units(name, CONTROLS[name].parameters, arguments)
    try:
        result = await _run(call, name, partial(function, **checked))
    except ControlError as error:
        add_control(cluster, name, given, error, began_ms)
        if error.status == TIMED_OUT and name in ("wait", "records") and timeout_s:
            await _remember_failure(cluster, began_ms)
        raise
    cluster.singleton(Ledger).add_control(name, checked, result, began_ms)
    if name == "wait":
        add_control(cluster, name, given)
    elif name in ("reset", "restore"):  # the next test begins
        cluster.singleton(Timeline).ended.clear()
    elif name == "note" and "topic" in given:
        await _remember_failure(cluster, began_ms)
    return Warned(result, list(dict.fromkeys(call.findings))) if call.findings else result


async def _remember_failure(cluster: ControlledCluster, began_ms: int) -> None:
    from klamm.control.reporting.overview import remember_failure

    await remember_failure(cluster, began_ms)


async def _run(call: ControlCall, name: str, function: Callable[[ControlCall], Awaitable[Any]]) -> Any:
    cluster, timeout_s = call.cluster, call.timeout_s
    try:
        async with asyncio.timeout(timeout_s + _LAST_STEP_S) as call.hard_limit:
            async with cluster.exclusive if CONTROLS[name].is_exclusive else contextlib.nullcontext():
                if name in ("reset", "restore") and cluster.singleton(Ledger).has_checks:
                    from klamm.control.topic_data.absence import recheck_before_reset

                    await recheck_before_reset(call)
                return await function(call)
    except TimeoutError:
        missing = call.missing
        reason = call.silence if missing is None else missing.reason
        if name in ("wait", "records"):
            reason += cluster.singleton(Timeline).ended_text()
        message = f"timed out after {call.timeout_s:g} s: {reason}"
        raise ControlTimeoutError(TIMED_OUT, message, missing and missing.saw, prefix=f"{name} ") from None
    except KafkaError as error:
        raise ControlError(CONFLICT, str(error), prefix=f"{name} failed: ") from None
