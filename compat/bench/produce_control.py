"""`python -m compat.bench.produce_control` measures how the `produce` control scales with the number of records.

Each figure is the lowest CPU time of three calls, each on a new `Cluster` in this process. The exit status is 1 if ten
times the records cost more than twelve times as much.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Callable
from itertools import pairwise
from typing import Any, Final

from klamm.testing import Cluster

_COUNTS: Final = (1000, 10_000, 100_000)
_FACTOR_MAX: Final = 12
_SCHEMA: Final = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]}
_SEED: Final = {"topics": {"t": 10}, "schemas": [{"subject": "t-value", "schema": _SCHEMA}]}
_CASES: Final[dict[str, Callable[[int], dict[str, Any]]]] = {
    "100 bytes": lambda count: {"values": [bytes(100)] * count},
    "JSON with keys": lambda count: {"records": [{"key": str(each), "value": {"id": each}} for each in range(count)]},
    "Avro": lambda count: {"values": [{"id": each} for each in range(count)], "value_schema": "latest"},
}


def _cpu_s(arguments: dict[str, Any]) -> float:
    with Cluster(registry=True, seed=_SEED, process=False) as cluster:
        began = time.process_time()
        cluster.produce("t", **arguments, timeout="5m")
        return time.process_time() - began


def main() -> int:
    factors = []
    for name, arguments_for in _CASES.items():
        times_s = [min(_cpu_s(arguments_for(count)) for _ in range(3)) for count in _COUNTS]
        factors += (own := [more / fewer for fewer, more in pairwise(times_s)])
        costs = ", ".join(f"{count:,}: {1000 * each:.0f} ms" for count, each in zip(_COUNTS, times_s, strict=True))
        print(f"{name}: {costs}; factors {', '.join(f'{each:.1f}' for each in own)}", flush=True)
    return int(max(factors) > _FACTOR_MAX)


if __name__ == "__main__":
    sys.exit(main())
