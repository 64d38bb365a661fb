"""Warns a test's author that the test may be passing by accident."""

from __future__ import annotations

import sys
import warnings
from collections.abc import Sequence
from types import FrameType

from klamm import testing
from klamm.control.errors import KlammWarning
from klamm.findings import Finding, Kind, in_test


def warn(kind: Kind, text: str) -> None:
    """Issue a `KlammWarning` for the line of the test that has called klamm.

    A general filter such as `-W error` only shows it, because the test may be correct, and must then keep passing.
    A filter for `KlammWarning` raises it, and so does `KLAMM_FAIL_ON_WARNINGS`.
    """
    __tracebackhide__ = True
    if testing.hook.fails_on_warnings() and not _is_expected(text):
        raise _warning(kind, text)
    _issue(_warning(kind, text), may_raise=True)


def enforce(findings: Sequence[Finding]) -> None:
    """Handle the findings at the end of a test. Raises AssertionError for those that stop, and warns of the others."""
    __tracebackhide__ = True
    for kind, text in findings:
        if not kind.stops:
            warn(kind, text)
    if stopping := [in_test(each) for each in findings if each.kind.stops]:
        raise AssertionError("\n".join(stopping))


def show(kind: Kind, text: str) -> None:
    """Issue a warning that never raises, because another exception is on its way, which it must not replace."""
    __tracebackhide__ = True
    _issue(_warning(kind, text), may_raise=False)


def _warning(kind: Kind, text: str) -> KlammWarning:
    warning = KlammWarning(text)
    warning.kind = str(kind)
    return warning


def _issue(warning: KlammWarning, *, may_raise: bool) -> None:
    __tracebackhide__ = True
    frame: FrameType = sys._getframe()
    level = 1
    while frame.f_back is not None and frame.f_globals.get("__name__", "").startswith("klamm."):
        frame, level = frame.f_back, level + 1
    try:
        warnings.warn(warning, stacklevel=level)
    except KlammWarning:
        is_error = any(action == "error" and category is KlammWarning for action, _, category, _, _ in warnings.filters)
        if is_error and may_raise:
            raise
        warnings.showwarning(warning, KlammWarning, frame.f_code.co_filename, frame.f_lineno)


def _is_expected(text: str) -> bool:
    """Return whether the test expects a warning, with `pytest.warns` or a filter that ignores this warning."""
    for action, message, category, _, _ in warnings.filters:
        if issubclass(KlammWarning, category) and (message is None or message.match(text)):
            is_specific = category is KlammWarning or message is not None
            return action == "always" or (action == "ignore" and is_specific)
    return False


def warn_if_caught(kind: Kind, text: str) -> None:
    """Warn of a failed check in case the test catches the exception that carries it, and passes.

    It is no failure, because a correct test can leave a block early, for example with a cancelled task. Without the
    pytest plugin, the test's outcome is unknown, so this warns at once.
    """
    __tracebackhide__ = True
    if not any(watcher.warns_if_passed(Finding(kind, text)) for watcher in testing.hook.watchers):
        show(kind, text)
