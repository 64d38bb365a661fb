"""Declares the controls for test runners. They exist only over HTTP, because no test calls them itself."""

# mypy: disable-error-code="empty-body"

from __future__ import annotations

from typing import TYPE_CHECKING, Final, TypeAlias

from klamm.control.declarations import Declaration

if TYPE_CHECKING:
    from klamm.control import results
    from klamm.control.declarations import Duration
    from klamm.control.scopes import Outcome, ScopeKind

Output: TypeAlias = str
"""What a command has printed. Unlike other strings, it may be empty."""


def begin_scope(
    *, kind: ScopeKind = "test", from_startup: bool = False, timeout: Duration | None = None
) -> results.ScopeId:
    """Begin a test or a fixture, within the scope of this call. With `from_startup`, it owns the startup rules.

    The `allow` of this call holds for all calls through the new scope, and for its end.
    """


def end_scope(
    *,
    outcome: Outcome = "passed",
    keep_rules: bool = False,
    keep_open: bool = False,
    timeout: Duration | None = None,
) -> results.EndedScope:
    """End the scope of this call: undo its failures, judge its rules, and repeat its checks."""


def allow_in_scope(*, timeout: Duration | None = None) -> results.ScopeId:
    """Let the `allow` of this call hold for the rest of its scope, which a package has begun before the test's code."""


def report_scope(*, timeout: Duration | None = None) -> results.Report:
    """Return the report for the scope of this call."""


def judge_shutdown(
    *,
    status: int | None = None,
    stop_status: int | None = None,
    before: Output | None = None,
    after: Output | None = None,
    left_group: str | None = None,
    option: str = "stop_status",
    timeout: Duration | None = None,
) -> results.Shutdown:
    """Judge a command that has ended. `judge_command` in `shutdowns.py` explains the arguments."""


RUNNER_CONTROLS: Final = {
    each.name: each
    for each in (
        Declaration(begin_scope, "scope_controls", listing="never"),
        Declaration(end_scope, "scope_controls", listing="never", is_cancellable=False),
        Declaration(allow_in_scope, "scope_controls", listing="never"),
        Declaration(report_scope, "scope_controls", listing="never"),
        Declaration(judge_shutdown, "shutdowns", listing="never"),
    )
}
