"""The controls by name, and what all calls have in common: checks of arguments, a timeout, and errors."""

from __future__ import annotations

import asyncio
import contextlib
import importlib
from collections.abc import Awaitable, Callable, Mapping
from typing import TYPE_CHECKING, Any, Final

from klamm.control.arguments import checked, duration_ms, parameters_of
from klamm.control.errors import CONFLICT, NOT_FOUND, TIMED_OUT, ControlError
from klamm.kproto.errors import KafkaError
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.control.call import ControlledCluster

TIMEOUT_S: Final = 10.0
_LAST_STEP_S: Final = 2.0
"""The extra time for a step that began before the deadline."""


class Row(NamedTuple):
    """`module` has a coroutine with the control's name: it takes an `ControlCall`, and its arguments by keyword.

    `first`: the argument that needs no name on a command line. `is_exclusive`: it changes the whole cluster, so
    it waits for others that do. `deletes`: it deletes data, so a command must be sure of its cluster.
    """

    module: str
    summary: str
    first: str = ""
    is_exclusive: bool = False
    deletes: bool = False


CONTROLS: Final[Mapping[str, Row]] = {
    "reset": Row(
        "rollback.reset",
        "delete all topics, groups and schemas, also those that a data directory had at startup",
        is_exclusive=True,
        deletes=True,
    ),
    "create_topic": Row("topics", "create a topic, and wait until it accepts records", "topic"),
    "wait": Row("waits", "wait for a stable group, a lag, a number of records, or the hits of a fault"),
    "records": Row("records", "list the committed records of a topic, also decoded by their schemas", "topic"),
    "events": Row("groups", "list what has happened in a group", "group"),
    "report": Row("report", "show the last requests with errors, events of groups, and warnings"),
    "fault": Row("faults", "add a fault rule", "do"),
    "clear": Row("faults", "remove fault rules, and release what they hold", "id"),
    "expel": Row("groups", "end the sessions of a group's members", "group"),
    "rebalance": Row("groups", "rebalance a group", "group"),
    "compact": Row("compaction", "compact a topic now", "topic", deletes=True),
    "move": Row("leaders", "give a partition another leader, or a group another coordinator", "topic"),
    "node": Row("nodes", "kill, stop, start or restart a node", "do"),
    "advance": Row("advance", "make all state older", "by", is_exclusive=True, deletes=True),
    "snapshot": Row("rollback.snapshots", "remember the state of the cluster", is_exclusive=True),
    "restore": Row(
        "rollback.snapshots",
        "return to a snapshot, and delete all that was written since",
        "id",
        is_exclusive=True,
        deletes=True,
    ),
}


def function_of(name: str) -> Callable[..., Awaitable[Any]]:
    """Raises ControlError."""
    if name not in CONTROLS:
        raise ControlError(NOT_FOUND, f"there is no control {name!r}; the controls are {', '.join(CONTROLS)}")
    module = importlib.import_module(f"klamm.control.{CONTROLS[name].module}")
    function: Callable[..., Awaitable[Any]] = getattr(module, name)
    return function


def describe(name: str) -> dict[str, Any]:
    names = [each.name for each in parameters_of(function_of(name)) if each.kind is not each.VAR_KEYWORD]
    if name == "fault":
        from klamm.faults.rules import KEYS

        names += sorted(KEYS - {*names})
    return {"summary": CONTROLS[name].summary, "arguments": [*names, "timeout"]}


async def run_control(cluster: ControlledCluster, name: str, arguments: Mapping[str, Any]) -> Any:
    """Run a control. An argument that is None is left out. Raises ControlError.

    Every control takes `timeout`, and `cluster_id`, with which it refuses to run on another cluster.
    """
    function = cluster.offered(name, function_of(name))
    given = {key: value for key, value in arguments.items() if value is not None}
    timeout_s = duration_ms("timeout", given.pop("timeout", TIMEOUT_S * cluster.slowness)) / 1000
    if (expected := given.pop("cluster_id", cluster.cluster_id)) != cluster.cluster_id:
        raise ControlError(
            CONFLICT, f"{name} is for the cluster {expected}, but this is the cluster {cluster.cluster_id}"
        )
    given = checked(name, function, given)
    call = cluster.new_call(timeout_s)
    try:
        async with asyncio.timeout(timeout_s + _LAST_STEP_S):
            async with cluster.exclusive if CONTROLS[name].is_exclusive else contextlib.nullcontext():
                return await function(call, **given)
    except TimeoutError:
        missing = call.missing
        reason = "the nodes did not respond" if missing is None else missing.reason
        message = f"{name} timed out after {timeout_s:g} s: {reason}"
        raise ControlError(TIMED_OUT, message, missing and missing.saw) from None
    except KafkaError as error:
        raise ControlError(CONFLICT, f"{name} failed: {error}") from None
