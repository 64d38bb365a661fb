"""`python -m compat.bench.idle_controls` measures how long `records`, `offsets` and `reset` take on an idle cluster.

Each figure is the median time of many calls. To compare two versions of klamm, run this file with the Python of each,
in turns.
"""

from __future__ import annotations

import statistics
import time
from collections.abc import Callable
from typing import Any, Final

from klamm.testing import Cluster

_CALLS: Final = 300
_RESETS: Final = 60
_LAYOUTS: Final[dict[str, dict[str, Any]]] = {
    "one broker": {},
    "three brokers": {"brokers": 3},
    "three processes": {"brokers": 3, "process": True},
}


def _median_ms(control: Callable[[], object], calls: int) -> float:
    times_ms = []
    for _ in range(calls):
        began = time.perf_counter()
        control()
        times_ms.append(1000 * (time.perf_counter() - began))
    return statistics.median(times_ms)


def _measure(options: dict[str, Any]) -> dict[str, float]:
    with Cluster(topics=["orders:3"], **options) as cluster:
        cluster.produce("orders", values=["tea"] * 10)
        cluster.seek("billing", "orders", to="earliest")
        return {
            "records": _median_ms(lambda: cluster.records("orders"), _CALLS),
            "offsets": _median_ms(lambda: cluster.offsets("billing"), _CALLS),
            "reset": _median_ms(cluster.reset, _RESETS),
        }


def main() -> None:
    for layout, options in _LAYOUTS.items():
        figures = ", ".join(f"{name} {time_ms:.2f} ms" for name, time_ms in _measure(options).items())
        print(f"{layout}: {figures}", flush=True)


if __name__ == "__main__":
    main()
