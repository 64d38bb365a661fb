"""Shared code of the chaos commands: options, broker startup, the report and the exit status."""

from __future__ import annotations

import argparse
import json
import signal
import sys
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from compat.chaos.load import SETTINGS
from compat.chaos.loop import Row
from compat.harness.cluster import ClusterTarget
from compat.harness.counts import at_least_one
from compat.harness.kafka_cluster import KafkaCluster
from compat.harness.klamm_cluster import KlammCluster
from compat.harness.targets import KafkaTarget, KlammTarget, ProcessTarget

_OPTIONS: Mapping[str, tuple[Callable[[str], object], str]] = {
    "rounds": (at_least_one, "the number of faults"),
    "rate": (at_least_one, "records per second"),
    "seed": (int, "chooses the faults and their moments"),
    "controllers": (int, "the number of separate controllers"),
    "json": (Path, "also write the totals to this file"),
    "beside": (Path, "the JSON of another run, for the ratios to its times"),
}
_LONG = ("per_round", "times")
"""Totals that the printed line of JSON leaves out."""


def parser_with(description: str | None, **defaults: int | None) -> argparse.ArgumentParser:
    """A parser with `--target`, and with those of the usual options that are named in `defaults`."""
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--target", choices=["klamm", "kafka"], default="klamm")
    for name, default in defaults.items():
        kind, text = _OPTIONS[name]
        parser.add_argument(f"--{name}", type=kind, default=default, help=text)
    return parser


def broker_of(target: str) -> KlammTarget | KafkaTarget:
    """One node, not started."""
    return KlammTarget() if target == "klamm" else KafkaTarget()


def cluster_of(target: str, settings: Mapping[str, str] = SETTINGS, **layout: Any) -> ClusterTarget:
    """Three brokers, not started."""
    return (KlammCluster if target == "klamm" else KafkaCluster)(3, settings, **layout)


def run_and_report(subject: ProcessTarget | ClusterTarget, loop: Callable[[], Row], options: argparse.Namespace) -> int:
    """Start the subject, run the loop and report its totals. Returns the exit status.

    That is 1 if a promise was broken (`violations`) or something took too long (`late`); the files are kept then.
    """
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # what we have started ends with us
    beside, json_file = getattr(options, "beside", None), getattr(options, "json", None)
    other = json.loads(beside.read_text()) if beside else {}
    try:
        subject.start()
        totals = {"target": options.target} | loop()
        subject.stop()
    except BaseException:
        subject.kill()
        print(f"the files are in {subject.directory}", file=sys.stderr)
        raise
    if "times" in totals:
        _print_times(totals["times"], other.get("times", {}))
    if json_file:
        json_file.write_text(json.dumps(totals, indent=1))
    is_good = print_faults(totals)
    print(summary(totals))
    if not is_good:
        print(f"the files are in {subject.directory}", file=sys.stderr)
        return 1
    subject.remove()
    return 0


def print_faults(totals: Row) -> bool:
    """Print what went wrong in a run. Returns whether that is nothing."""
    lines = [f"VIOLATION {what}" for what in totals["violations"]] + [f"LATE {what}" for what in totals.get("late", ())]
    for line in lines:
        print(line)
    return not lines


def summary(totals: Row) -> str:
    return json.dumps({name: value for name, value in totals.items() if name not in _LONG})


def _print_times(times: Mapping[str, Row], beside: Mapping[str, Row]) -> None:
    """The distributions, and the ratios of their medians and maxima to those of another run."""
    print(f"{'ms':32} {'rounds':>6} {'min':>6} {'p50':>6} {'p90':>6} {'max':>6}")
    for what, row in times.items():
        ratio = ""
        if other := beside.get(what):
            ratio = "  ratio " + ", ".join(f"{name} {row[name] / max(other[name], 1):.2f}" for name in ("p50", "max"))
        cells = " ".join(f"{row[name]:6}" for name in ("count", "min", "p50", "p90", "max"))
        print(f"{what:32} {cells}{ratio}")
