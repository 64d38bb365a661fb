"""Decides which results of a run may be published, and whether two runs agree."""

from __future__ import annotations

import json
import re
from collections.abc import Container, Iterator, Mapping
from typing import Any, Final, TypedDict

from compat.bench import goals, report
from compat.bench.brokers import is_before
from compat.bench.report import Samples
from compat.bench.spread import NOISE_MAX, is_clearly_higher, is_noisy, noise

Result = Mapping[str, Any]
"""What `python -m compat.bench --json` writes, or the part of it that benchmarks.json keeps."""

ROUNDS_MIN: Final = 3
_BUSY_CORES_MAX: Final = 0.2
_REFERENCES: Final = ("kafka", "kfake", "floor", "asyncio")
_OWN_BASELINES: Final = frozenset(goal.base for goal in (*goals.GOALS, *goals.GROWTH_GOALS))
_KEPT: Final = (
    "kafka", "date", "commit", "machine", "rounds", "minutes", "sent", "cold", "machine_speeds", "busy_cores",
)  # fmt: skip
_KEPT_FOR_PARTS: Final = ("date", "commit", "machine", "load_before", "rounds", "seconds", "compiler_shares")
_PART_PATTERNS: Final = {
    "acls": ".*_acls_", "growth": "growth_", "apps": "e2e_|txn_", "tls": "tls_", "services": "services_",
    "cluster": "replicated_", "table": "",
}  # fmt: skip
"""Readers of benchmarks.json find rows by part. A metric belongs to the first part whose pattern matches it."""


class Comparison(TypedDict):
    """One ratio in the published run and in a second run."""

    label: str
    column: str
    """Either "native" or "pure"."""
    metric: str
    side: str
    first: float
    second: float | None
    """None if the second run lacks the result."""
    is_confirmed: bool
    """Whether the two ratios agree, and the second run's ratio uses no result that is in `doubts`."""


def refusal(result: Result) -> str | None:
    """Return why nothing of a new run may be published."""
    if not result.get("is_published_set"):
        return "it was not made with --published"
    if result["commit"].endswith("+") or result["commit"] == "unknown":
        return "it has measured changes that are not committed"
    if (busy := max(result["busy_cores"])) > _BUSY_CORES_MAX:
        return f"other processes kept {busy:g} cores busy"
    if result["rounds"] < ROUNDS_MIN:
        return f"it has fewer than {ROUNDS_MIN} rounds"
    if not result["native_modules"].get("klamm"):
        return "klamm ran without its native code"
    if failed := [what for what in result["failed"] if "before" not in what]:
        return f"these benchmarks have failed: {', '.join(failed)}"
    plain, tls = (without_doubts(result).get(key, {}).get("kafka") for key in ("tiny_per_s", "tls_tiny_per_s"))
    if plain and tls and is_clearly_higher(tls, plain):
        return "Kafka was faster with TLS than without, so it was cold or the machine's speed has changed"
    return None


def confirmation_refusal(result: Result, second: Result) -> str | None:
    """Return why `second` cannot confirm the ratios of `result`."""
    if second["commit"] != result["commit"]:
        return f"it has measured {second['commit']} instead of {result['commit']}"
    return _second_run_refusal(result, second)


def _second_run_refusal(result: Result, second: Result) -> str | None:
    return refusal(second) or ("it is the same run" if _stored_samples(second) == _stored_samples(result) else None)


def doubts(result: Result) -> dict[tuple[str, str], str]:
    """Return the results that cannot serve as a reference, as (metric, side) -> reason."""
    noisy = {
        (metric, side): f"varied by {100 * noise(values):.0f} % between its middle rounds"
        for metric, sides in result["samples"].items()
        for side, values in sides.items()
        if (side in _REFERENCES or metric in _OWN_BASELINES) and is_noisy(values)
    }
    return noisy | {(metric, "kafka"): reason for metric, reason in result["cold"].items()}


def without_doubts(result: Result) -> Samples:
    """Return the samples without the cold and the noisy references."""
    return _without(result["samples"], doubts(result))


def trusted(result: Result) -> Samples:
    """Return the samples of `without_doubts`, except for those with a ratio that differs in a second run."""
    differing = [one for one in result.get("second_run", ()) if not agree(one["first"], one["second"])]
    return _without(without_doubts(result), {(one["metric"], one["side"]) for one in differing})


def _without(samples: Samples, refused: Container[tuple[str, str]]) -> Samples:
    return {
        metric: {side: values for side, values in sides.items() if (metric, side) not in refused}
        for metric, sides in samples.items()
    }


def _stored_samples(result: Result) -> Samples:
    """Return the samples as benchmarks.json has them: with four digits, and without the earlier checkout."""
    return {
        metric: {side: _rounded(values) for side, values in sides.items() if not is_before(side)}
        for metric, sides in result["samples"].items()
    }


def _rounded(value: object) -> Any:
    return json.loads(json.dumps(value), parse_float=lambda text: float(f"{float(text):.4g}"))


def with_second_run(result: Result, second: Result) -> Result:
    """Return `result` with the comparison of each of its ratios with a second run."""
    return {**result, "second_run": list(comparisons(result, second))}


def is_unconfirmed(result: Result, goal: goals.Goal, side: str) -> bool:
    """Return whether a second run has failed to confirm a ratio. Without a second run, no ratio is checked."""
    return any(
        (one["label"], one["side"]) == (goal.label, goal.own_side(side)) and not one["is_confirmed"]
        for one in result.get("second_run", ())
    )


def data_file(result: Result) -> str:
    """Return the text of benchmarks.json, which has a line for each metric in `samples` and in `rows`."""

    def line(value: object) -> str:
        return json.dumps(_rounded(value))

    kept = _stored_samples(result)
    run = "".join(f'"{key}": {line(result[key])},\n' for key in ("version", *_KEPT))
    samples = ",\n".join(f'"{metric}": {line(sides)}' for metric, sides in kept.items())
    shown = trusted({**result, "samples": kept})
    rows = [{"part": _part_of(row["metric"])} | row for row in report.rows(kept)]
    for row in rows:
        if omitted := kept[row["metric"]].keys() - shown[row["metric"]].keys():
            row["omitted"] = sorted(omitted)
    parts = {row["part"]: {key: result[key] for key in _KEPT_FOR_PARTS} for row in rows}
    parts.get("table", {})["sent"] = result["sent"]
    if "second_run" in result:
        run += '"second_run": [\n' + ",\n".join(map(line, result["second_run"])) + "\n],\n"
    run += f'"warning": {line(refusal(result))},\n"parts": {line(parts)},\n'
    row_lines = ",\n".join(map(line, rows))
    return f'{{\n{run}"samples": {{\n{samples}\n}},\n"rows": [\n{row_lines}\n]}}\n'


def _part_of(metric: str) -> str:
    return next(part for part, pattern in _PART_PATTERNS.items() if re.match(pattern, metric))


def disagreements(stored: Result, other: Result) -> list[str]:
    """Describe each stored ratio that another run does not confirm, even if the page shows it as uncertain."""
    if reason := _second_run_refusal(stored, other):
        return [f"The other run confirms nothing, because {reason}."]
    found = comparisons(stored, other)
    return [f"{one['label']} ({one['column']}): {_format_ratios(one)}" for one in found if not one["is_confirmed"]]


def comparisons(result: Result, other: Result) -> Iterator[Comparison]:
    """Compare each ratio of `result` that has a usable baseline with that of another run."""
    ours, theirs = without_doubts(result), without_doubts(other)
    for goal in (*goals.GOALS, *goals.GROWTH_GOALS):
        for side, name in ("klamm", "native"), ("pure", "pure"):
            if goal.side == "before" or (ratio := goal.value(ours, side)) is None:
                continue
            other_ratio = goal.value(other["samples"], side)
            first, second = ratio.overall, other_ratio.overall if other_ratio else None
            yield Comparison(
                label=goal.label,
                column=name,
                metric=goal.metric,
                side=goal.own_side(side),
                first=first,
                second=second,
                is_confirmed=agree(first, second) and goal.value(theirs, side) is not None,
            )


def agree(first: float, second: float | None) -> bool:
    return second is not None and max(first, second) <= (1 + NOISE_MAX) * min(first, second)


def _format_ratios(comparison: Comparison) -> str:
    """Describe an unconfirmed ratio."""
    first, second = comparison["first"], comparison["second"]
    if second is None:
        return f"{first:#.3g}, and no result in the second run"
    return f"{first:#.3g} and {second:#.3g}" + (
        ", but the second run was noisy or cold" if agree(first, second) else ""
    )
