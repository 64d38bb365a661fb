"""Summarizes the rounds of a benchmark."""

from __future__ import annotations

import math
import statistics
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

NOISE_MAX: Final = 0.25
"""The limit for the `noise` of a baseline with up to 12 rounds, and for the difference between two runs."""
ROUNDS_FACTOR_MAX: Final = 2.5
"""A benchmark with uncertain results gets at most this many times its minimum number of rounds."""
_NOISE_ROUNDS: Final = 12


@dataclass(frozen=True)
class Spread:
    """The samples of one metric."""

    least: float
    median: float
    most: float
    count: int
    trimmed_mean: float

    @classmethod
    def of(cls, samples: Sequence[float]) -> Spread:
        return cls(min(samples), statistics.median(samples), max(samples), len(samples), trimmed_mean(samples))


def _middle(values: Sequence[float]) -> list[float]:
    """Return the sorted values without the lowest and the highest quarter. Of 12 values, the middle 6 remain."""
    outer = (len(values) + 1) // 4
    return sorted(values)[outer : len(values) - outer]


def trimmed_mean(values: Sequence[float]) -> float:
    """Return the mean of the middle rounds. It varies less between runs than the median does."""
    return statistics.fmean(_middle(values))


def noise(values: Sequence[float]) -> float:
    """Return the range of the middle rounds, as a share of their median. Of five, the best and worst do not count."""
    middle = _middle(values) if len(values) > 3 else sorted(values)  # one value has no range
    median = statistics.median(middle)
    return (middle[-1] - middle[0]) / abs(median) if median else 0.0


def is_noisy(values: Sequence[float]) -> bool:
    """Return whether the rounds vary too much for a baseline.

    A mean of more rounds is more certain, so beyond 12 rounds the limit grows with the square root of their number.
    """
    return noise(values) > NOISE_MAX * math.sqrt(max(1, len(values) / _NOISE_ROUNDS))


def standard_error(values: Sequence[float]) -> float:
    """Return the standard error of the mean, as a share of the mean."""
    if len(values) < 2 or not any(values):
        return 0.0
    return statistics.stdev(values) / statistics.fmean(values) / math.sqrt(len(values))


def is_clearly_higher(values: Sequence[float], others: Sequence[float]) -> bool:
    """Return whether the mean of `values` exceeds that of `others` by more than two standard errors."""
    margin = 2 * math.hypot(standard_error(values), standard_error(others))
    return trimmed_mean(values) > (1 + margin) * trimmed_mean(others)
