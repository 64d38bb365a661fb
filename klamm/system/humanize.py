"""Formats counts, sizes, durations and tables for humans."""

from __future__ import annotations

from collections.abc import Iterable, Sequence


def counted(count: int, noun: str) -> str:
    """Format a count with its noun, such as "1 topic" or "2 topics"."""
    return f"{count} {noun_for(count, noun)}"


def tallied(count: int, noun: str) -> str:
    """Format a count like `counted`, but with thousands separators, such as "12,345 records"."""
    return f"{count:,} {noun_for(count, noun)}"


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


def table_lines(rows: Iterable[Iterable[object]], widths_min: Sequence[int] = (), gap: str = "  ") -> list[str]:
    """Format rows as lines with aligned columns.

    Each column but the last grows to fit its cells. If `widths_min` is given, it has each column's minimum width, and
    lines keep their trailing spaces, as in Kafka's tools.
    """
    cells = [list(map(str, row)) for row in rows]
    widths = [max(map(len, column)) for column in zip(*cells, strict=True)]
    if widths_min:
        widths = [*map(max, widths[:-1], widths_min), widths_min[-1]]
    lines = [gap.join(map(str.ljust, row, widths)) for row in cells]
    return lines if widths_min else [line.rstrip() for line in lines]
