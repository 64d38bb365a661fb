"""Sizes and times as people read them."""

from __future__ import annotations


def size_text(size: int) -> str:
    """A size with its unit."""
    value, units = float(size), ["bytes", "KB", "MB", "GB"]
    while value >= 10_000 and len(units) > 1:
        value /= 1024
        del units[0]
    return f"{value:.0f} {units[0]}"


def duration_text(seconds: float) -> str:
    """A time with its unit, at least one second."""
    if seconds < 120:
        return f"{max(seconds, 1):.0f} s"
    return f"{seconds / 60:.0f} min" if seconds < 7200 else f"{seconds / 3600:.1f} h"
