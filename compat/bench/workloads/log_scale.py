"""Measures how recovery time scales with log size, and how startup, shutdown, memory and open files scale with
partitions.

These benchmarks start their own brokers. Times run from process start until every partition has a leader again, so
Kafka's include JVM startup. Compare the rows for different sizes to see the slope.
"""

from __future__ import annotations

import time
from collections.abc import Callable

from compat.bench.measure import cpu_s, memory, open_files
from compat.bench.metrics import EMPTY_PARTITIONS, PARTITION_COUNTS, RECOVERY_MB
from compat.bench.side import Side
from compat.bench.subject import Figures, Length, Subject
from compat.bench.workloads.startup import started

LOGS = 2
"""Among how many partitions a size is shared out: half of 2 GB is just below the default of segment.bytes."""
PER_TOPIC = 1000
_TOPIC = "scale"


def _beside(side: Side) -> Side:
    """A broker of its own, started."""
    target = side.make()
    target.start()
    return side.beside(target)


class Recovery(Subject):
    """SIGKILL, start, and all the data is checked before it is served. The data is in the page cache."""

    name = "recovery"
    has_own_brokers = True

    def prepare(self, side: Side, length: Length) -> None:
        for mb in RECOVERY_MB:
            grown = side.state[f"{self.name}-{mb}"] = _beside(side)
            grown.load("create", "-topic", _TOPIC, "-partitions", LOGS, seconds=1)
            written = 0
            while written < mb * 1_000_000:
                options = ("-topic", _TOPIC, "-partitions", LOGS, "-conns", LOGS, "-batch-bytes", 16384)
                written += grown.load("produce", *options, seconds=0.1)["bytes"]
            grown.state["bytes"] = written
            grown.target.kill()

    def measure(self, side: Side, length: Length) -> Figures:
        figures = {}
        for mb in RECOVERY_MB:
            grown: Side = side.state[f"{self.name}-{mb}"]
            began = time.monotonic()
            grown.target.start()
            grown.load("create", "-topic", _TOPIC, "-partitions", LOGS, seconds=1)
            taken_s = time.monotonic() - began
            grown.target.kill()
            # A fast broker has written a little more than was asked for.
            figures[f"recovery_{mb}_s"] = taken_s * mb * 1e6 / grown.state["bytes"]
        return figures

    def clean(self, side: Side) -> None:
        for mb in RECOVERY_MB:
            side.state[f"{self.name}-{mb}"].target.remove()


class ManyPartitions(Subject):
    """Start after a clean stop with many partitions that hold a little each; what they cost at rest."""

    name = "partitions"
    has_own_brokers = True

    def prepare(self, side: Side, length: Length) -> None:
        for count in PARTITION_COUNTS:
            grown = side.state[f"{self.name}-{count}"] = _beside(side)
            for number in range(count // PER_TOPIC):
                topic = f"{_TOPIC}-{number}"
                grown.load("create", "-topic", topic, "-partitions", PER_TOPIC, seconds=1)
                grown.load("produce", "-topic", topic, "-partitions", PER_TOPIC, "-conns", 4, seconds=1)
            grown.target.stop()

    def measure(self, side: Side, length: Length) -> Figures:
        figures = {}
        for count in PARTITION_COUNTS:
            grown: Side = side.state[f"{self.name}-{count}"]
            target = grown.target
            began = time.monotonic()
            target.start()
            for number in range(count // PER_TOPIC):
                grown.load("create", "-topic", f"{_TOPIC}-{number}", "-partitions", PER_TOPIC, seconds=1)
            figures[f"partitions_{count}_start_s"] = time.monotonic() - began
            time.sleep(1)
            rest = memory(target.pid)
            figures[f"partitions_{count}_anonymous_mb"] = rest.anonymous_mb
            figures[f"partitions_{count}_resident_mb"] = rest.resident_mb
            figures[f"partitions_{count}_files"] = open_files(target.pid)
            began = time.monotonic()
            target.stop()
            figures[f"partitions_{count}_stop_s"] = time.monotonic() - began
        return figures

    def clean(self, side: Side) -> None:
        for count in PARTITION_COUNTS:
            side.state[f"{self.name}-{count}"].target.remove()


class EmptyPartitions(Subject):
    """Create one topic with many partitions, stop cleanly, and start again. No partition gets a record."""

    name = "empty-partitions"
    has_own_brokers = True
    rounds_min = 3

    def measure(self, side: Side, length: Length) -> Figures:
        with started(side.make()) as target:

            def seconds_until_served(action: Callable[[], object]) -> float:
                began = time.monotonic()
                action()
                side.beside(target).load("create", "-topic", _TOPIC, "-partitions", EMPTY_PARTITIONS, seconds=1)
                return time.monotonic() - began

            idle_mb, idle_cpu_s = memory(target.pid).resident_mb, cpu_s(target.pid)
            figures = {"empty_create_s": seconds_until_served(lambda: None)}
            figures["empty_create_cpu_s"] = cpu_s(target.pid) - idle_cpu_s
            figures["empty_resident_mb"] = memory(target.pid).resident_mb - idle_mb
            began = time.monotonic()
            target.stop()
            figures["empty_stop_s"] = time.monotonic() - began
            figures["empty_start_s"] = seconds_until_served(target.start)
        return figures
