"""Formats the table that `steps.py` prints."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from textwrap import fill
from typing import Any, Final

LIMITED: Final = "klamm with a fetch limit"
_NAMES: Final = {"confluent_kafka": "librdkafka", "java": "Java"}


def _needs_limit(row: Mapping[str, Any]) -> bool:
    """These clients wait for their last fetch, and send nothing that could end it."""
    waits = row["client"] in ("kafkajs", "sarama") or row["group"] == "share"
    return bool(waits and row["step"] == "close")


def can_be_shortened(row: Mapping[str, Any]) -> bool:
    """Whether the client waits for a timer of the broker, or for a retry that the broker has caused."""
    match row["step"]:
        case "first produce":
            return False
        case "produce to a topic created again":
            return row["client"] not in ("java", "franz_go")
        case "first record":
            return bool(row["group"] == "share")
        case "close":
            return _needs_limit(row) or row["client"] == "java"
    return bool(row["group"] != "classic")


def _klamm(row: Mapping[str, Any]) -> float:
    return float(row[LIMITED if _needs_limit(row) else "klamm"])


def _span(times: list[float]) -> str:
    low, high = f"{min(times):.2f}", f"{max(times):.2f}"
    return low if low == high else f"{low} to {high}"


def lines(run: Mapping[str, Any]) -> Iterator[str]:
    rows = [row for row in run["rows"] if "klamm" in row and "kafka" in row]
    short = [row for row in rows if can_be_shortened(row)]
    introduction = (
        f"The table shows how many seconds the typical steps of a test take. A broker can influence {len(short)} of "
        f"these measurements. Together they take {sum(map(_klamm, short)):.1f} s with klamm's "
        f"test profile, and {sum(row['kafka'] for row in short):.1f} s with Kafka. "
        "The steps marked * use `klamm.fetch.max.wait.ms=100`; without that setting, klamm's total is "
        f"{sum(row['klamm'] for row in short):.1f} s. The results are from one run on {run['date']}, on "
        f"{run['cores']} cores with a load average of {run['load']:.0f}."
    )
    yield fill(introduction, 120, break_on_hyphens=False) + "\n"
    yield "| step | group | clients | klamm | Kafka | a broker can shorten it |\n| --- | --- | --- | --- | --- | --- |"
    alike: dict[tuple[str, str, bool], list[Mapping[str, Any]]] = {}
    for row in sorted(rows, key=lambda row: [each["step"] for each in rows].index(row["step"])):
        step = row["step"] + (" *" if _needs_limit(row) else "")
        alike.setdefault((step, row["group"], can_be_shortened(row)), []).append(row)
    for (step, group, is_short), some in alike.items():
        names = [_NAMES.get(row["client"], row["client"].replace("_", "-")) for row in some]
        times = _span(list(map(_klamm, some))), _span([row["kafka"] for row in some])
        cells = step, group, "all seven" if len(names) == 7 else ", ".join(names), *times, "yes" if is_short else "no"
        yield f"| {' | '.join(cells)} |"
