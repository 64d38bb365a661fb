"""Warns a test's author that the test may be passing by accident."""

from __future__ import annotations

import contextlib
import sys
import warnings
from collections.abc import Iterator
from types import FrameType

from klamm import testing
from klamm.control.errors import KlammWarning


def warn(text: str, *, may_raise: bool = True) -> None:
    """Issue a `KlammWarning` for the line of the test that has called klamm.

    A general filter such as `-W error` only shows it, because the test may be correct, and must then keep passing.
    If `may_raise` is false, even a filter for `KlammWarning` only shows it.
    """
    __tracebackhide__ = True
    frame: FrameType = sys._getframe()
    level = 1
    while frame.f_back is not None and frame.f_globals.get("__name__", "").startswith("klamm."):
        frame, level = frame.f_back, level + 1
    try:
        warnings.warn(text, KlammWarning, stacklevel=level)
    except KlammWarning as warning:
        is_error = any(action == "error" and category is KlammWarning for action, _, category, _, _ in warnings.filters)
        if is_error and may_raise:
            raise
        warnings.showwarning(warning, KlammWarning, frame.f_code.co_filename, frame.f_lineno)


def report_if_caught(failure: str, *, is_certain: bool) -> None:
    """Report a failed check in case the test catches the exception that carries it, and passes.

    If the exception is the test's own, the test `is_certain` to miss the failure, and fails. If it is klamm's, the test
    may expect it, and gets a warning. Without the pytest plugin, the outcome is unknown, so this warns at once.
    """
    __tracebackhide__ = True
    if not any(watcher.reports_if_passed(failure, is_certain=is_certain) for watcher in testing.hook.watchers):
        warn(failure, may_raise=False)  # another exception is on its way, which this must not replace


@contextlib.contextmanager
def keeping(error: BaseException | None, subject: str) -> Iterator[None]:
    """Keep the exception `error` of a test's block, even if stopping `subject` after that block fails too."""
    __tracebackhide__ = True
    try:
        yield
    except Exception as later:
        if error is None or _is_skip(error):
            raise
        error.add_note(f"Also, {subject} has failed: {later!r}")
        report_if_caught(f"{subject} has failed while its block raised {error!r}: {later!r}", is_certain=True)


def _is_skip(error: BaseException) -> bool:
    """Return whether an exception skips a test under pytest or unittest, which would hide a note on it."""
    return type(error).__name__ in ("Skipped", "SkipTest")
