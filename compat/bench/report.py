"""Formats benchmark results as a text table and as JSON."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from compat.bench.brokers import NAMES
from compat.bench.metrics import METRICS, Metric
from compat.bench.spread import Spread

Samples = Mapping[str, Mapping[str, Sequence[float]]]
"""Metric key -> side -> one value a round."""


def row(metric: Metric, sides: Mapping[str, Sequence[float]]) -> dict[str, Any]:
    """One metric: the spread on each side, and the ratio of klamm's median to Kafka's."""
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


def table(found: Sequence[Mapping[str, Any]]) -> str:
    """A Markdown table of the medians, each with its least and greatest round."""
    sides = [side for side in NAMES if any(side in one for one in found)]
    lines = [f"| metric | unit | {' | '.join(sides)} | klamm to kafka |", "|" + " --- |" * (3 + len(sides))]
    for one in found:
        ratio = "" if one["ratio"] is None else f"{one['ratio']:.2f}"
        cells = one["label"], one["unit"], *(_spread(one.get(side)) for side in sides), ratio
        lines.append("| " + " | ".join(cells) + " |")
    return "\n".join(lines)


def _spread(spread: Mapping[str, float] | None) -> str:
    if spread is None:
        return ""
    rounds = f" ({short(spread['least'])} to {short(spread['most'])})" if spread["count"] > 1 else ""
    return short(spread["median"]) + rounds


def form(sent: Mapping[str, Any]) -> str:
    """The result of `clients.sent_by`, in words."""
    parts = [f"v{sent['version']}", "acks=all" if sent["acks"] == -1 else f"acks={sent['acks']}"]
    parts += ["producer id"] if sent["has_producer_id"] else []
    parts += [sent["compression"]] if sent["compression"] != "none" else []
    parts += [f"{sent['requests_per_step']:g} requests a step"] if sent["requests_per_step"] != 1 else []
    return ", ".join(parts)


def short(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"
