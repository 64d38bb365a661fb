"""Compares the memory and CPU time of a cycle of write and reset after 100 cycles and after many.

    python -m compat.bench.reset_cycles [--cycles 2000] [--brokers 3]

In each cycle, a new idempotent producer writes 100 kB to a topic with three replicated partitions, as a test would. The
cluster runs in this process. A machine's speed drifts, so a second cluster that has had 100 cycles takes turns with it
at the end. A CPU time is the median of 50 turns.
"""

from __future__ import annotations

import argparse
import statistics
import time
from typing import Final

import psutil

from klamm.testing import Cluster

_FIRST: Final = 100
_MEASURED: Final = 50
_PARTITIONS: Final = 3


def _cycle(cluster: Cluster, brokers: int) -> float:
    """Write and reset, and return the CPU seconds."""
    began_s = time.process_time()
    cluster.create_topic("orders", partitions=_PARTITIONS, replication_factor=brokers)
    cluster.produce("orders", records=[{"value": bytes(1000), "partition": each % _PARTITIONS} for each in range(99)])
    cluster.reset()
    return time.process_time() - began_s


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--cycles", type=int, default=2000)
    parser.add_argument("--brokers", type=int, default=3)
    args = parser.parse_args()
    with Cluster(brokers=args.brokers, process=False) as old:
        for number in range(1, args.cycles + 1):
            _cycle(old, args.brokers)
            if number == _FIRST or number % 500 == 0 or number == args.cycles:
                print(f"after {number:,} cycles: {psutil.Process().memory_info().rss / 1e6:.1f} MB", flush=True)
        with Cluster(brokers=args.brokers, process=False) as young:
            for _ in range(_FIRST):
                _cycle(young, args.brokers)
            turns = [(_cycle(young, args.brokers), _cycle(old, args.brokers)) for _ in range(_MEASURED)]
    for number, times_s in zip((_FIRST, args.cycles), zip(*turns, strict=True), strict=True):
        print(f"after {number:,} cycles: {statistics.median(times_s) * 1000:.1f} ms of CPU for a cycle")


if __name__ == "__main__":
    main()
