"""Measure the cost of a cluster for each test with the packages in clients/. It needs Linux, Go, Node and Java.

    python -m compat.bench.cluster_per_test [--clusters 100] [--tests 50] [go] [node] [java] [suite]

CPU time is that of the test's process and klamm together. The exit status is 1 if a goal is missed.
"""

from __future__ import annotations

import argparse
import json
import os
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from compat.clients.drive.build import go_program
from compat.harness.kafka_jars import ROOT
from klamm.tuples import NamedTuple

CPU_MS_MAX, READY_MS_MAX, KFAKE_RATIO_MAX, PARTITIONS_RATIO_MAX = 40, 60, 3, 1.15
_ROUNDS = 5
_PARTS = ("go", "node", "java", "suite")
_HERE = Path(__file__).resolve().parent


class Measurement(NamedTuple):
    first_cpu_ms: float
    """The CPU time from the program's startup until its first cluster has stopped."""
    later_cpu_ms: float
    """The CPU time of all later clusters."""
    ready_ms: list[float]
    """The startup time of each later cluster."""


def _cpu_ms(pid: int) -> float:
    """Return the CPU time of a process and all its descendants, including those that have exited."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    own_ms = sum(map(int, fields[11:15])) * 1000 / os.sysconf("SC_CLK_TCK")
    lists = Path(f"/proc/{pid}/task").glob("*/children")
    return own_ms + sum(_cpu_ms(int(child)) for each in lists for child in each.read_text().split())


def measure(command: Sequence[object], count: int) -> Measurement:
    """Run a program that uses one cluster and then `count` more.

    After each of these two rounds, the program prints the startup times as JSON, and waits for a line.
    """
    environment = {"KLAMM_EXECUTABLE": str(Path(sys.executable).with_name("klamm")), **os.environ}
    words = [*map(str, command), str(count)]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=environment, text=True) as program:
        assert program.stdin is not None and program.stdout is not None
        cpu_ms = []
        for _ in range(2):
            if not (line := program.stdout.readline()):
                raise ChildProcessError(f"{words[0]} exited with status {program.wait()}")
            cpu_ms.append(_cpu_ms(program.pid))
            print(file=program.stdin, flush=True)
    return Measurement(cpu_ms[0], cpu_ms[1] - cpu_ms[0], json.loads(line))


def _command(language: str, folder: str) -> list[object]:
    if language == "go":
        return [go_program(_HERE / "go", uses=[ROOT / "clients/go"]), "empty"]
    if language == "node":
        return ["node", _HERE / "clusters.mjs"]
    main = ROOT / "clients/jvm/core/src/main"
    sources = [*(main / "java/dev/klamm").glob("*.java"), _HERE / "Clusters.java"]
    subprocess.run(["javac", "-d", folder, *map(str, sources)], check=True)
    return ["java", "-cp", f"{folder}{os.pathsep}{main / 'resources'}", "Clusters"]


def _measure_language(language: str, count: int) -> bool:
    """Print the cost of each cluster after the first, and return whether it meets the goals."""
    with tempfile.TemporaryDirectory() as folder:
        result = measure(_command(language, folder), count)
    cpu_ms, ready_ms = result.later_cpu_ms / count, statistics.median(result.ready_ms)
    print(
        f"{language}: {cpu_ms:.1f} ms of CPU for each later cluster (goal {CPU_MS_MAX}), ready in {ready_ms:.1f} ms "
        f"(median; goal {READY_MS_MAX}, slowest {max(result.ready_ms):.0f}); "
        f"{result.first_cpu_ms:.0f} ms of CPU for the program and its first cluster"
    )
    return cpu_ms <= CPU_MS_MAX and ready_ms <= READY_MS_MAX


def _measure_suite(tests: int) -> bool:
    """Print the CPU time of the same Go tests on klamm and on kfake, and return whether it meets the goals.

    "klamm-1" has one offsets partition instead of 50, and so shows what the empty partitions cost.
    """
    program, brokers = _command("go", "")[0], ("klamm", "klamm-1", "kfake")
    rounds = [{broker: measure([program, broker], tests - 1) for broker in brokers} for _ in range(_ROUNDS)]
    total_ms, each_ms = {}, {}
    for broker in brokers:
        total_ms[broker] = statistics.median(one[broker].first_cpu_ms + one[broker].later_cpu_ms for one in rounds)
        each_ms[broker] = statistics.median(one[broker].later_cpu_ms for one in rounds) / (tests - 1)
        later = f"{each_ms[broker]:.1f} ms for each later test"
        print(f"{tests} Go tests on {broker}: {total_ms[broker]:.0f} ms of CPU, {later}")
    to_kfake, to_one = total_ms["klamm"] / max(total_ms["kfake"], 1), each_ms["klamm"] / max(each_ms["klamm-1"], 1)
    print(f"klamm takes {to_kfake:.1f} times the CPU of kfake (goal {KFAKE_RATIO_MAX})")
    print(f"50 offsets partitions take {to_one:.2f} times as much CPU as one (goal {PARTITIONS_RATIO_MAX})")
    return to_kfake <= KFAKE_RATIO_MAX and to_one <= PARTITIONS_RATIO_MAX


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"some of {', '.join(_PARTS)} (default: all)")
    parser.add_argument("--clusters", type=int, default=100, help="the clusters after the first, in each language")
    parser.add_argument("--tests", type=int, default=50, help="the tests of the Go suite")
    args = parser.parse_args()
    if unknown := [part for part in args.parts if part not in _PARTS]:
        parser.error(f"unknown part {unknown[0]!r}; the parts are {', '.join(_PARTS)}")
    if args.clusters < 1 or args.tests < 2:
        parser.error("--clusters must be at least 1, and --tests at least 2")
    print(f"load average {os.getloadavg()[0]:.1f} on {os.cpu_count()} cores")
    are_met = [
        _measure_suite(args.tests) if part == "suite" else _measure_language(part, args.clusters)
        for part in args.parts or _PARTS
    ]
    return 0 if all(are_met) else 1


if __name__ == "__main__":
    sys.exit(main())
