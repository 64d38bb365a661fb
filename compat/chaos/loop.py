"""The main loop of all chaos suites. Each round applies load, injects a fault, repairs it and runs the checks."""

from __future__ import annotations

import random
import time
from collections.abc import Callable, Mapping
from typing import Any, Protocol, TextIO

Row = dict[str, Any]
"""What is reported about a round, or about a whole run."""


class Workload(Protocol):
    """Clients, and the checks of what the brokers have promised them."""

    violations: list[str]

    def start(self) -> None: ...

    def await_load(self) -> None:
        """Return when the clients are at work, so that a fault has something to destroy."""

    def mark(self) -> None:
        """Note what has been promised so far. The fault calls this at the moment when it strikes."""

    def check(self) -> Row:
        """Compare the brokers with the promises, after the repair."""

    def finish(self) -> Row:
        """Stop the clients and check everything once more. Returns the totals."""


Fault = Callable[[int], Row]
"""Injects the fault of the round with this number, from 1 on, and repairs it."""


def run_rounds(workload: Workload, fault: Fault, rounds: int, table: TextIO | None = None) -> Row:
    """Print a line for each round to `table`, by default to standard output. Returns the totals."""
    workload.start()
    rows = []
    for number in range(1, rounds + 1):
        workload.await_load()
        row = {"number": number} | fault(number) | workload.check() | {"violations": len(workload.violations)}
        rows.append(row)
        if number == 1:
            print("  ".join(f"{name:>7}" for name in row), file=table)
        print("  ".join(f"{value!s:>{max(len(name), 7)}}" for name, value in row.items()), file=table, flush=True)
    return {"rounds": rounds} | workload.finish() | {"violations": workload.violations, "per_round": rows}


class Broker(Protocol):
    @property
    def bootstrap(self) -> str: ...
    def start(self) -> None: ...
    def kill(self) -> None: ...


def kills(broker: Broker, workload: Workload, seed: int, after_s: tuple[float, float] = (0.2, 1.5)) -> Fault:
    """Kill a broker after a random time, and start it again.

    A killed process leaves its page cache to the system, so SIGKILL tests crashes of the process, not of the machine.
    """
    entropy = random.Random(seed)

    def kill(_: int) -> Row:
        time.sleep(entropy.uniform(*after_s))
        broker.kill()
        workload.mark()
        starting = time.monotonic()
        broker.start()
        return {"start_ms": ms_between(starting, time.monotonic())}

    return kill


def ms_between(begin: float, end: float) -> int:
    return round((end - begin) * 1000)


def distributions(times: Mapping[str, list[int]]) -> dict[str, dict[str, int]]:
    """The `spread` of each list that is not empty."""
    return {what: spread(values) for what, values in times.items() if values}


def spread(times: list[int]) -> dict[str, int]:
    """Minimum, median, 90th percentile and maximum."""
    ordered = sorted(times)
    at = {"min": 0.0, "p50": 0.5, "p90": 0.9, "max": 1.0}
    return {"count": len(ordered)} | {
        name: ordered[min(int(share * len(ordered)), len(ordered) - 1)] for name, share in at.items()
    }
