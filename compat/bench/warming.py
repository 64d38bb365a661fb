"""Warms up a JVM: repeats a load until its speed has stopped rising and its compilers are nearly idle."""

from __future__ import annotations

import statistics
import time
from collections.abc import Callable
from typing import Final

from compat.bench.side import Side

_TURNS_MIN: Final = 9
_RISE_MAX: Final = 1.03
"""A JVM is still warming up if the last third of its turns is this much faster than the middle third."""
_SHARE_S: Final = 4.0
_WARM_SHARE: Final = 0.08
COLD_SHARE: Final = 0.15
"""A JVM whose `compiler_share` is above this in the counted rounds was cold."""
_FIRST_LOADS: Final[tuple[tuple[object, ...], ...]] = (
    ("produce", "-conns", 4),
    ("produce", "-conns", 2, "-in-flight", 5),
    ("fetch", "-conns", 3, "-partition-max-bytes", 200),
)
"""Far more requests than a real client sends in that time, on so few connections that the compilers get a core."""


def compiler_share(side: Side, load: Callable[[], object]) -> float:
    """Run a load, and return the CPU time of a JVM's compilers divided by that of its other threads."""
    compiling, serving = side.compiler_cpu_s(), side.cpu_s()
    load()
    return (side.compiler_cpu_s() - compiling) / max(side.cpu_s() - serving, 0.01)


def warm(side: Side, turn: Callable[[], float], limit_s: float, least_s: float) -> bool:
    """Repeat `turn`, which returns a speed, until the JVM is warm. Return False if `limit_s` passes first."""
    began = time.monotonic()
    speeds: list[float] = []

    def turns() -> None:
        """The compilers pause now and then, so their share counts for several turns together."""
        until = time.monotonic() + min(least_s, _SHARE_S)
        speeds.extend((turn(), turn(), turn()))
        while time.monotonic() < until:
            speeds.append(turn())

    while time.monotonic() - began < limit_s:
        if compiler_share(side, turns) > _WARM_SHARE:
            continue
        if len(speeds) >= _TURNS_MIN and time.monotonic() - began >= least_s:
            third = len(speeds) // 3
            if statistics.median(speeds[-third:]) <= _RISE_MAX * statistics.median(speeds[-2 * third : -third]):
                return True
    return False


def warm_new_broker(side: Side, limit_s: float) -> None:
    """Warm up the code that most subjects share. The slow ones, such as real clients, could not do that themselves."""
    topic = side.create(6)

    def turn() -> float:
        loads = (
            side.load(str(mode), "-topic", topic, "-partitions", 6, *rest, seconds=0.4) for mode, *rest in _FIRST_LOADS
        )
        return statistics.geometric_mean(report["requests_per_s"] for report in loads)

    warm(side, turn, limit_s, least_s=0)
    side.delete(topic)
