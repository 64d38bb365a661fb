"""Checks and runs the controls of fault rules with `do=run`. They run in the controlling process, like any control."""

from __future__ import annotations

import asyncio
import shlex
from collections import Counter
from collections.abc import Collection, Iterator
from fnmatch import fnmatchcase
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from klamm.control.arguments import checked_arguments, duration_ms
from klamm.control.command_line import parse_arguments
from klamm.control.declarations import CONTROLS, Declaration, Effect
from klamm.control.errors import CONFLICT, ControlError, Warned
from klamm.control.tracking.member_tracker import MEMBER_APIS
from klamm.faults.rules import RUN, Rule, RuleError, checked_rule
from klamm.kproto import apis
from klamm.runtime.reply import Reply
from klamm.runtime.tasks import spawn

if TYPE_CHECKING:
    from klamm.control.call import ControlledCluster
    from klamm.control.scopes import Scope

_COORDINATOR_APIS: Final = MEMBER_APIS | {apis.OFFSET_COMMIT, apis.OFFSET_FETCH}
"""The APIs whose requests share a connection with a member's heartbeats."""


def control_of(rule: Rule) -> tuple[Declaration, dict[str, Any]]:
    """Return the declaration and the arguments of a rule's control. Raises RuleError if the control cannot work."""
    try:
        control, arguments = _parsed(rule)
        _check_arguments(control, arguments)
    except (ValueError, ControlError) as error:
        raise RuleError(f"invalid control: {error}") from None
    if control.rolls_back or control.effect is Effect.SNAPSHOT:
        name = control.name
        raise RuleError(f"a rule cannot run {name}, because {name} would wait for the request that the rule pauses")
    if (
        control.effect is Effect.REBALANCE
        and (rule.api_keys is None or rule.api_keys & _COORDINATOR_APIS)
        and fnmatchcase(arguments["group"], rule.group or "*")
    ):
        raise RuleError(
            "a rule cannot run rebalance at a member's request, because the paused member could not rejoin: "
            "run expel instead, or select another api"
        )
    return control, arguments


def _parsed(rule: Rule) -> tuple[Declaration, dict[str, Any]]:
    assert rule.control is not None
    words = shlex.split(rule.control) if isinstance(rule.control, str) else [rule.control.get("name")]
    if not words or not isinstance(name := words[0], str) or name not in CONTROLS:
        problem = f"there is no control {words[0]!r:.80}" if words and words[0] else "its name is missing"
        raise ValueError(f"{problem}; the controls are {', '.join(CONTROLS)}")
    if isinstance(rule.control, str):
        return CONTROLS[name], parse_arguments(name, [str(word) for word in words[1:]])
    return CONTROLS[name], {
        str(key): value for key, value in rule.control.items() if key != "name" and value is not None
    }


def _check_arguments(control: Declaration, arguments: dict[str, Any]) -> None:
    for key, value in arguments.items():
        if isinstance(value, Iterator):
            raise ValueError(f"{key} must be a list, because an iterator can be read only once")
    given = dict(arguments)
    duration_ms("timeout", given.pop("timeout", 0))
    checked_arguments(control.name, control.parameters, given)
    if control.effect is Effect.ADD_RULE and (added := checked_rule(given)).do == RUN:
        control_of(added)


class RuleRuns:
    """The controls that a cluster's rules have started. `finished` counts the completed runs of each rule."""

    def __init__(self) -> None:
        self.finished = Counter[Rule]()
        self.errors: dict[Rule, ControlError] = {}
        """The first error of each rule whose control has failed."""
        self.added_by: dict[int, int] = {}
        """Maps the id of each rule that a control has added to the id of the rule that ran the control."""
        self._running: dict[asyncio.Task[None], tuple[Rule, Declaration]] = {}

    def start(self, cluster: ControlledCluster, rule: Rule, scope: Scope) -> Reply[None]:
        """Start a rule's control in the rule's scope. The reply resolves when it has ended, even if it has failed."""
        control, arguments = _parsed(rule)
        arguments |= {"scope": scope.id} | ({"has_handle": True} if control.effect is Effect.ADD_RULE else {})
        ended = Reply[None]()
        task = spawn(self._run(cluster, rule, control, arguments), f"run the control of fault {rule.id}")
        self._running[task] = rule, control
        task.add_done_callback(partial(self._on_end, ended))
        return ended

    async def _run(
        self, cluster: ControlledCluster, rule: Rule, control: Declaration, arguments: dict[str, Any]
    ) -> None:
        try:
            result = await cluster.run_control(cluster, control.name, arguments)
            if control.effect is Effect.ADD_RULE:
                self.added_by[(result.result if isinstance(result, Warned) else result)["id"]] = rule.id
        except ControlError as error:
            self.errors.setdefault(rule, error)
        except Exception as error:
            self.errors.setdefault(rule, ControlError(CONFLICT, repr(error)))
            raise

    def _on_end(self, ended: Reply[None], task: asyncio.Task[None]) -> None:
        rule, _ = self._running.pop(task)
        self.finished[rule] += not task.cancelled()
        ended.resolve(None)

    def is_running(self, rule: Rule) -> bool:
        return any(each is rule for each, _ in self._running.values())

    async def end(self, removed: Collection[Rule], *, is_reset: bool) -> None:
        """Wait for the controls of rules that have been removed, so that their outcome is known.

        `wait` and `records` are cancelled instead. A reset also cancels the other cancellable controls, which can
        depend on the clients that it has paused, and the exclusive controls, which are still queued behind it.
        """
        if asyncio.current_task() in self._running:  # a rule's control is `clear`, which must not wait for itself
            return
        tasks = {task: control for task, (rule, control) in self._running.items() if is_reset or rule in removed}
        for task, control in tasks.items():
            if control.awaits or (is_reset and (control.is_cancellable or control.is_exclusive)):
                task.cancel()
        if tasks:
            await asyncio.wait(tasks)

    def forget(self, rule: Rule) -> None:
        self.finished.pop(rule, None)
        self.errors.pop(rule, None)
        self.added_by.pop(rule.id, None)
