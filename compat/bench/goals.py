"""Defines the performance goals. Each goal is a bound on the ratio of two results from the same run."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import pairwise
from typing import Final, NamedTuple

from compat.bench.metrics import GROWTH, GROWTH_SIZES, MORE_IS_BETTER
from compat.bench.report import Samples
from compat.bench.spread import is_noisy, standard_error, trimmed_mean

_STANDARD_ERROR_MAX: Final = 0.045


class Ratio(NamedTuple):
    overall: float
    """The trimmed mean of `rounds`. If that is empty, the ratio of the two trimmed means."""
    rounds: list[float]
    """The ratio within each round. Empty if one of the results is not measured in every round."""


class Goal(NamedTuple):
    """`metric` of a klamm, divided by that of `side`; with `base`, by this other metric of the same klamm."""

    label: str
    metric: str
    bound: float | None
    side: str | None = "kafka"
    base: str | None = None

    def own_side(self, klamm: str) -> str:
        """Return the side whose result is divided by the baseline. `klamm` is one of brokers.ON_DISK."""
        return f"{klamm}-memory" if self.side == "kfake" else klamm

    def baseline(self, samples: Samples, klamm: str) -> Sequence[float]:
        """Return the rounds of the result that the ratio divides by."""
        return samples.get(self.base or self.metric, {}).get(self.side or klamm, ())

    def value(self, samples: Samples, klamm: str) -> Ratio | None:
        """Return the ratio, or None if it is unknown. `klamm` is one of brokers.ON_DISK."""
        ours = samples.get(self.metric, {}).get(self.own_side(klamm))
        theirs = self.baseline(samples, klamm)
        if not ours or not theirs or not all(theirs) or (self.side == "before" and klamm != "klamm"):
            return None
        rounds = [one / other for one, other in zip(ours, theirs, strict=True)] if len(ours) == len(theirs) else []
        return Ratio(trimmed_mean(rounds) if rounds else trimmed_mean(ours) / trimmed_mean(theirs), rounds)

    def is_missed(self, value: float) -> bool:
        if self.bound is None:
            return False
        return value < self.bound if MORE_IS_BETTER[self.metric] else value > self.bound


GOALS: Final = (
    Goal("transactions per second, 10 partitions", "txn_10_per_s", 1.2),
    Goal("broker CPU for such a transaction from librdkafka", "librdkafka_txn_cpu_us", 0.5),
    Goal("records per second in an exactly-once loop, Java", "exactly_once_per_s", 1.2),
    Goal("broker CPU, librdkafka with lz4, one record at a time", "librdkafka_lz4_cpu_us", 0.3),
    Goal("broker CPU, idempotent aiokafka, one record at a time", "aiokafka_idempotent_cpu_us", 0.3),
    Goal("broker CPU, idempotent aiokafka, 12 partitions per request", "aiokafka_12_cpu_us", 0.3),
    Goal("broker CPU to produce, fetch and commit one record", "round_trip_cpu_us", 0.3),
    Goal("small requests per second, 32 connections", "tiny_per_s", 2.5),
    Goal("small requests per second, 1,000 connections", "many_connections_per_s", 1.5),
    Goal("small requests per second, pipelined", "tiny_pipelined_per_s", 3),
    Goal("small requests per second over TLS", "tls_tiny_per_s", 1.2),
    Goal("small requests per second with three replicas", "replicated_tiny_per_s", 1.2),
    Goal("MB/s, batches of 16 KB", "produce_16k_mb_s", 3),
    Goal("MB/s, batches of 1 MB", "produce_1m_mb_s", 1.2),
    Goal("MB/s, batches of 16 KB over TLS", "tls_produce_16k_mb_s", None),
    Goal("MB/s, fetch", "fetch_mb_s", 1.5),
    Goal("median end-to-end latency at 500 records/s", "e2e_p50_us", None),
    Goal("rebalance time, 100 members", "rebalance_p50_ms", 1),
    Goal("rebalance time, 1,000 members", "rebalance_1000_p50_ms", 1),
    Goal("startup to the first response", "start_fresh_s", 0.05),
    Goal("startup to the first acknowledged record", "start_acknowledged_s", 0.05),
    Goal("startup to the first record of a new group", "start_group_s", 0.05),
    Goal("resident memory when idle", "rest_resident_mb", 0.07),
    Goal("vs. a bare asyncio server: startup to the first response", "start_fresh_s", None, "asyncio"),
    Goal("vs. kfake, in memory: CPU per small request", "tiny_cpu_us", 0.8, "kfake"),
    Goal("vs. kfake, in memory: CPU per pipelined request", "tiny_pipelined_cpu_us", 0.8, "kfake"),
    Goal("vs. the floor (a minimal C server): CPU per small request", "tiny_cpu_us", 2, "floor"),
    Goal("vs. the floor: CPU per pipelined request", "tiny_pipelined_cpu_us", 2, "floor"),
    Goal("vs. itself: CPU when another client has a quota and a fault rule", "other_rules_cpu_us", 1.1, None,
         "no_rules_cpu_us"),
    Goal("vs. the checkout in `--before`: CPU for the first `Cluster()`", "cluster_first_cpu_ms", None, "before"),
)  # fmt: skip
GROWTH_FACTOR_MAX: Final = 12
GROWTH_GOALS: Final = tuple(
    Goal(f"{label.partition(':')[0]}, {size:,} to {larger:,}", f"growth_{kind}_{larger}_ms", GROWTH_FACTOR_MAX,
         None, f"growth_{kind}_{size}_ms")
    for kind, label in GROWTH.items()
    for size, larger in pairwise(GROWTH_SIZES)
)  # fmt: skip


def needs_more_rounds(samples: Samples) -> bool:
    """Return whether the ratio of any goal is still uncertain, or has a noisy baseline."""
    return any(
        standard_error(ratio.rounds) > _STANDARD_ERROR_MAX or is_noisy(goal.baseline(samples, klamm))
        for goal in (*GOALS, *GROWTH_GOALS)
        for klamm in ("klamm", "pure")
        if (ratio := goal.value(samples, klamm))
    )


def table(title: str, goals: Iterable[Goal], samples: Samples, columns: Mapping[str, str]) -> Iterator[str]:
    """Lines of Markdown, with missed goals in bold. `columns`: heading -> the side of a klamm.

    Empty rows and columns are left out.
    """
    cells = {goal: {name: _cell(goal, goal.value(samples, side)) for name, side in columns.items()} for goal in goals}
    names = [name for name in columns if any(row[name] for row in cells.values())]
    if names:
        yield f"| {title} | goal | {' | '.join(names)} |"
        yield "|" + " --- |" * (2 + len(names))
    for goal, row in cells.items():
        if any(row.values()):
            sign, better = ("≥", "higher") if MORE_IS_BETTER[goal.metric] else ("≤", "lower")
            bound = f"none; {better} is better" if goal.bound is None else f"{sign} {goal.bound:g}"
            yield f"| {' | '.join([goal.label, bound, *(row[name] for name in names)])} |"


def _number_format(ratio: float) -> str:
    return f".{3 if ratio < 0.1 else 2 if ratio < 10 else 1 if ratio < 100 else 0}f"


def _cell(goal: Goal, value: Ratio | None) -> str:
    if value is None:
        return ""
    form = _number_format(value.overall)
    text = f"**{value.overall:{form}}**" if goal.is_missed(value.overall) else f"{value.overall:{form}}"
    if len(value.rounds) > 1:
        text += f" ({min(value.rounds):{form}} to {max(value.rounds):{form}})"
    return text
