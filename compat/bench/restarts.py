"""Measures the CPU time of a restart after a long history, on klamm and on Kafka. Linux only.

python -m compat.bench.restarts --scale 1 3
"""

from __future__ import annotations

import argparse
import compileall
import json
import os
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from compat.bench import brokers, histories, measure, separate_runs
from compat.bench.histories import HISTORIES
from compat.harness.kafka_jars import ROOT
from compat.harness.targets import KafkaTarget, ProcessTarget
from klamm import __version__
from klamm.kproto.release import KAFKA_VERSION

_DELETE_DELAY: Final = "log.segment.delete.delay.ms"


class Row(NamedTuple):
    history: str
    seconds: dict[str, float]


def _restart_s(target: ProcessTarget, history: histories.History, killed: Path, rounds: int) -> float:
    """Return the median cost of a startup. Each round begins with a copy of the directory `killed`."""
    costs = []
    for _ in range(rounds):
        subprocess.run(["cp", "-a", killed, target.data_dir], check=True)  # unlike shutil, it keeps indexes sparse
        target.start()
        history.use(target.bootstrap)
        costs.append(measure.cpu_with_children_s(target.pid))
        target.kill()
        shutil.rmtree(target.data_dir)
    return statistics.median(costs)


def _write(target: ProcessTarget, history: histories.History, size: int, idle_s: float) -> dict[str, float]:
    """Start a broker, write the history, and kill the broker. Return the CPU time for writing and for idling."""
    target.start()
    histories.prepare(target.bootstrap)
    begun_s = measure.cpu_with_children_s(target.pid)
    history.write(target.bootstrap, size)
    written_s = measure.cpu_with_children_s(target.pid)
    time.sleep(idle_s if size else 0)
    seconds = {
        f"{target.name} write": written_s - begun_s,
        f"{target.name} idle": measure.cpu_with_children_s(target.pid) - written_s,
    }
    target.kill()
    return seconds


def _measure(name: str, size: int, side: str, options: argparse.Namespace, keep: Path | None) -> dict[str, float]:
    history = HISTORIES[name]
    target = brokers.makers()[side]()
    # The other benchmarks shorten this delay, which hides what the directories of deleted topics cost a startup.
    if isinstance(target, KafkaTarget):
        del target.properties[_DELETE_DELAY]
    elif isinstance(target, brokers.Klamm):
        del target.overrides[_DELETE_DELAY]
    try:
        killed = (keep or target.directory) / f"{name}-{size}-idle-{options.idle:g}"
        seconds = {}
        if not killed.exists():
            seconds = _write(target, history, size, options.idle)
            killed.parent.mkdir(parents=True, exist_ok=True)
            shutil.move(target.data_dir, killed)
        seconds[f"{side} restart"] = _restart_s(target, history, killed, options.rounds if side == "klamm" else 1)
        return seconds
    finally:
        target.remove()


def _rows(options: argparse.Namespace) -> Iterator[Row]:
    for scale in options.scale:
        is_first = scale == options.scale[0]
        for name in ["none", *options.histories]:
            history = HISTORIES[name]
            if not is_first and history.size == 0:
                continue
            size = round(history.size * scale)
            row = Row(history.label.format(size), {})
            for side in options.sides if is_first else ["klamm"]:
                row.seconds.update(_measure(name, size, side, options, None if is_first else options.keep))
            print(json.dumps(row), file=sys.stderr, flush=True)
            yield row


def main(arguments: Sequence[str] | None = None) -> None:
    names = [name for name in HISTORIES if name != "none"]
    parser = argparse.ArgumentParser(prog="python -m compat.bench.restarts", description=__doc__.partition("\n")[0])
    add = parser.add_argument
    add("--scale", type=float, nargs="+", default=[1], help="factors for the sizes; after the first, only klamm runs")
    add("--histories", nargs="+", choices=names, default=names)
    add("--sides", nargs="+", choices=["klamm", "kafka"], default=["klamm", "kafka"])
    add("--idle", type=float, default=3, metavar="SECONDS", help="the pause before the kill (default: 3)")
    add("--rounds", type=int, default=3, help="the restarts of klamm; Kafka restarts once")
    add("--publish", action="store_true", help="store the results, which `python -m tools.docs` puts into the manual")
    add("--keep", type=Path, metavar="DIR", help="keep the histories of the further scales here, and reuse them")
    options = parser.parse_args(arguments)
    compileall.compile_dir(ROOT / "klamm", quiet=1)  # as pip does when it installs
    busy_before = measure.busy_cores()
    seconds = dict(_rows(options))
    run = separate_runs.Restarts(
        date=time.strftime("%Y-%m-%d"),
        version=__version__,
        kafka=KAFKA_VERSION,
        cores=os.cpu_count(),
        busy_cores=max(busy_before, measure.busy_cores()),
        idle_s=options.idle,
        seconds=seconds,
    )
    print(separate_runs.restart_tables(run))
    if options.publish:
        separate_runs.RESTARTS.write_text(json.dumps(run, indent=1) + "\n", encoding="utf-8")


if __name__ == "__main__":
    main()
