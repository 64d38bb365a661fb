"""Warns a test's author that the test may be passing by accident."""

from __future__ import annotations

import sys
import warnings
from types import FrameType

from klamm.control.errors import KlammWarning


def warn(text: str) -> None:
    """Issue a `KlammWarning` for the line of the test that has called klamm.

    A general filter such as `-W error` only shows it, because the test may be correct, and must then keep passing.
    """
    __tracebackhide__ = True
    frame: FrameType = sys._getframe()
    level = 1
    while frame.f_back is not None and frame.f_globals.get("__name__", "").startswith("klamm."):
        frame, level = frame.f_back, level + 1
    try:
        warnings.warn(text, KlammWarning, stacklevel=level)
    except KlammWarning as warning:
        if any(action == "error" and category is KlammWarning for action, _, category, _, _ in warnings.filters):
            raise
        warnings.showwarning(warning, KlammWarning, frame.f_code.co_filename, frame.f_lineno)
