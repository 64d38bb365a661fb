"""Draws an SVG bar chart of how many times better or worse klamm is than Kafka in each metric.

All metrics share one scale. A bar to the right means that klamm is better, and its length is the logarithm of the
ratio. The thin line shows the range between the best and worst rounds.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from html import escape
from typing import Any, NamedTuple

from compat.bench.goals import Ratio
from compat.bench.metrics import MORE_IS_BETTER
from compat.bench.spread import NOISE_MAX
from klamm.kproto.release import KAFKA_VERSION

_WIDTH, _RIGHT, _ROW, _TOP = 360, 116, 22, 54
_CHARACTER_WIDTH = 6.6
_FACTOR_MAX = 100.0
_TICKS = (0.01, 0.1, 0.2, 0.5, 1, 2, 5, 10, 20, 100)


class Advantage(NamedTuple):
    """How many times better klamm is than Kafka. A factor below 1 means that it is worse."""

    overall: float
    worst: float
    best: float


def advantage_of_ratio(metric: str, ratio: Ratio) -> Advantage:
    power = 1 if MORE_IS_BETTER[metric] else -1
    rounds = [one**power for one in ratio.rounds or [ratio.overall]]
    return Advantage(ratio.overall**power, min(rounds), max(rounds))


def advantage(row: Mapping[str, Any]) -> Advantage | None:
    """Divide the two sides' results in a row of `report.rows`. Return None if one side has no result."""
    ours, theirs = row.get("klamm"), row.get("kafka")
    if not ours or not theirs or not all(side[name] > 0 for side in (ours, theirs) for name in side):
        return None
    if not MORE_IS_BETTER[row["metric"]]:
        ours, theirs = theirs, ours
    return Advantage(
        ours["trimmed_mean"] / theirs["trimmed_mean"],
        ours["least"] / theirs["most"],
        ours["most"] / theirs["least"],
    )


def is_better(factor: float) -> bool:
    return factor > 1 + NOISE_MAX


def is_worse(factor: float) -> bool:
    return is_better(1 / factor)


def verdict(factor: float) -> str:
    """Describe an advantage in words, such as "1.9 times worse"."""
    if not is_better(factor) and not is_worse(factor):
        return "about the same"
    times = max(factor, 1 / factor)
    return f"{times:.{1 if times < 10 else 0}f} times {'better' if factor > 1 else 'worse'}"


def svg(rows: Sequence[Mapping[str, Any]]) -> str:
    """Draw the rows of `report.rows` that have results for both klamm and Kafka."""
    return chart([(row["label"], found) for row in rows if (found := advantage(row))])


def chart(bars: Sequence[tuple[str, Advantage]]) -> str:
    """Draw a bar for each label and advantage."""
    left = round(_CHARACTER_WIDTH * max((len(label) for label, _ in bars), default=0)) + 16
    width, height = left + _WIDTH + _RIGHT, _TOP + _ROW * len(bars) + 14
    factors = [0.5, 2, *(factor for _, found in bars for factor in found)]
    low, high = max(min(factors), 1 / _FACTOR_MAX), min(max(factors), _FACTOR_MAX)

    def x(factor: float) -> float:
        return left + _WIDTH * math.log(min(max(factor, low), high) / low) / math.log(high / low)

    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}" '
        'font-family="system-ui, sans-serif" font-size="12">',
        f'<rect width="{width}" height="{height}" fill="#fff"/>',
        f'<text x="{width / 2}" y="20" font-size="14" text-anchor="middle">'
        f"How many times worse (left) or better (right) klamm is than Kafka {KAFKA_VERSION}</text>",
    ]
    for tick in (tick for tick in _TICKS if low <= tick <= high):
        at, colour = f"{x(tick):.1f}", "#555" if tick == 1 else "#ddd"
        lines.append(f'<line x1="{at}" y1="{_TOP - 6}" x2="{at}" y2="{height - 10}" stroke="{colour}"/>')
        lines.append(f'<text x="{at}" y="{_TOP - 10}" text-anchor="middle" fill="#555">{max(tick, 1 / tick):g}</text>')
    for number, (label, found) in enumerate(bars):
        lines += _bar(label, found, x, left, _TOP + _ROW * number)
    return "\n".join([*lines, "</svg>\n"])


def _bar(label: str, found: Advantage, x: Callable[[float], float], left: int, y: int) -> Iterator[str]:
    start, end = sorted((x(1), x(found.overall)))
    colour = "#4c9a5b" if is_better(found.overall) else "#c4674f" if is_worse(found.overall) else "#aaa"
    yield f'<text x="{left - 8}" y="{y + 14}" text-anchor="end">{escape(label)}</text>'
    yield f'<rect x="{start:.1f}" y="{y + 4}" width="{max(end - start, 1):.1f}" height="13" fill="{colour}"/>'
    yield f'<line x1="{x(found.worst):.1f}" y1="{y + 10.5}" x2="{x(found.best):.1f}" y2="{y + 10.5}" stroke="#222"/>'
    yield f'<text x="{left + _WIDTH + 10}" y="{y + 14}">{verdict(found.overall)}</text>'
