"""Formats counts, sizes and durations for humans."""

from __future__ import annotations


def counted(count: int, noun: str) -> str:
    """Format a count with its noun, such as "1 topic" or "2 topics"."""
    return f"{count} {noun_for(count, noun)}"


def noun_for(count: int, noun: str) -> str:
    """Return the noun in the singular if `count` is 1, and otherwise in the plural."""
    return noun if count == 1 else f"{noun}s"


def size_text(size: int) -> str:
    """Format a size in bytes, such as "512 bytes" or "20 MB"."""
    value, units = float(size), ["bytes", "KB", "MB", "GB"]
    while value >= 10_000 and len(units) > 1:
        value /= 1024
        del units[0]
    return f"{value:.0f} {units[0]}"


def duration_text(seconds: float) -> str:
    """Format a duration, such as "45 s" or "3 min". The minimum is "1 s"."""
    if seconds < 120:
        return f"{max(seconds, 1):.0f} s"
    return f"{seconds / 60:.0f} min" if seconds < 7200 else f"{seconds / 3600:.1f} h"
