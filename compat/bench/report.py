"""The figures as a table for people and as JSON for programs."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from compat.bench.measure import Spread
from compat.bench.metrics import METRICS, Metric

Samples = Mapping[str, Mapping[str, Sequence[float]]]
"""Metric key -> "klamm" or "kafka" -> one value a round."""


def row(metric: Metric, sides: Mapping[str, Sequence[float]]) -> dict[str, Any]:
    """One metric: the spread on both sides, and the ratio of the medians."""
    spreads = {side: Spread.of(values) for side, values in sides.items() if values}
    ours, theirs = spreads.get("klamm"), spreads.get("kafka")
    ratio = ours.median / theirs.median if ours and theirs and theirs.median else None
    return {
        "metric": metric.key,
        "label": metric.label.strip(),
        "unit": metric.unit,
        **{side: vars(spread) for side, spread in spreads.items()},
        "ratio": ratio,
    }


def rows(samples: Samples) -> list[dict[str, Any]]:
    """The rows of the metrics that were measured, in the order of metrics.py."""
    return [row(metric, samples[metric.key]) for metric in METRICS if metric.key in samples]


_HEAD = "| metric | unit | klamm min / median / max | Kafka min / median / max | ratio |"


def table(found: Sequence[Mapping[str, Any]]) -> str:
    """A Markdown table."""
    lines = [_HEAD, "|" + " --- |" * 5]
    for one in found:
        ratio = "" if one["ratio"] is None else f"{one['ratio']:.2f}"
        cells = one["label"], one["unit"], _spread(one.get("klamm")), _spread(one.get("kafka")), ratio
        lines.append("| " + " | ".join(cells) + " |")
    return "\n".join(lines)


def _spread(spread: Mapping[str, float] | None) -> str:
    return "" if spread is None else " / ".join(short(spread[name]) for name in ("least", "median", "most"))


def short(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"
