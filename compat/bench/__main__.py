"""`python -m compat.bench` benchmarks klamm, Kafka, kfake and a minimal C server (the floor) in alternating rounds, and
prints the ratios of their medians.

Measurement begins only after Kafka's JVM has warmed up.
"""

from __future__ import annotations

import argparse
import compileall
import json
import os
import platform
import signal
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from compat.bench import brokers, cluster, goals, plot, protection, report
from compat.bench.measure import load_average
from compat.bench.metrics import SENDERS
from compat.bench.run import COLD_SHARE, Run, Servers, note
from compat.bench.side import loadgen
from compat.bench.subject import FULL, SHORT, TURN, Subject
from compat.bench.workloads import growth
from compat.bench.workloads.clients import ClientSends, sent_by
from compat.bench.workloads.cluster_ready import ClusterReady
from compat.bench.workloads.connections import Connections, IdleConnections
from compat.bench.workloads.fetch import Fetch, FetchSealed, Read1, Read100
from compat.bench.workloads.groups import GroupMemory, Groups
from compat.bench.workloads.java_perf import JavaConsume, JavaLz4, JavaProduce, JavaTuned
from compat.bench.workloads.latency import BesideLarge, EndToEnd, Rate, Rates
from compat.bench.workloads.librdkafka import LibrdkafkaConsume, LibrdkafkaProduce
from compat.bench.workloads.loaded_memory import LoadedMemory
from compat.bench.workloads.log_scale import ManyPartitions, Recovery
from compat.bench.workloads.metadata import Metadata
from compat.bench.workloads.other_rules import OtherRules
from compat.bench.workloads.produce import (
    Append1,
    Append100,
    ManyConnections,
    Produce1m,
    Produce16k,
    SyncedProduce,
    SyncedProduce32,
    TinyPipelined,
    TinyProduce,
)
from compat.bench.workloads.rebalance import Rebalance, Rebalance1000
from compat.bench.workloads.services import ServicesStart, WatchedProduce
from compat.bench.workloads.share_groups import ShareGroups
from compat.bench.workloads.sizes import FetchSizes, ProduceSizes
from compat.bench.workloads.startup import IdleMemory, Restart, Startup
from compat.bench.workloads.transactions import ReadCommitted, Transactions
from compat.harness.kafka_jars import ROOT

_STARTS = (ClusterReady(), Startup(), IdleMemory())
_SMALL = (OtherRules(), TinyProduce(), TinyPipelined(), ManyConnections())
_CLIENTS = tuple(map(ClientSends, SENDERS))
_CLIENTS_WITH_GOALS = tuple(
    one for one in _CLIENTS if any(goal.metric == f"{one.sender.key}_cpu_us" for goal in goals.GOALS)
)
_LARGE = (Rebalance(), Rebalance1000(), Produce16k(), Produce1m(), Fetch())
_ACLS = tuple(ClientSends(sender, has_acls=True) for sender in SENDERS if sender.is_also_with_acls)
SETS: Mapping[str, tuple[Subject, ...]] = {
    "table": (*_STARTS, *_SMALL, *_CLIENTS, *_LARGE, LoadedMemory()),
    "goals": (*_STARTS, *_SMALL, *_CLIENTS_WITH_GOALS, *_LARGE),
    "clients": _CLIENTS,
    "acls": _ACLS,
    "growth": growth.SUBJECTS,
    "apps": (EndToEnd(), ShareGroups(), Transactions()),
    "broker": (
        Restart(), FetchSealed(), Rate(), BesideLarge(), JavaProduce(), JavaTuned(), JavaLz4(), JavaConsume(),
        LibrdkafkaProduce(), LibrdkafkaConsume(), Connections(), IdleConnections(), Rates(), ReadCommitted(), Groups(),
        GroupMemory(), ProduceSizes(), FetchSizes(), Metadata(),
    ),
    "log": (
        Append1(), Append100(), SyncedProduce(), SyncedProduce32(), Read1(), Read100(), Recovery(), ManyPartitions(),
    ),
    "http": (ServicesStart(), WatchedProduce()),
}  # fmt: skip
"""Names for several subjects."""
SUBJECTS: Mapping[str, Subject] = {subject.name: subject for some in SETS.values() for subject in some}
_WARM_S, _WARM_SUBJECT_S = 90.0, 6.0
"""Kafka is warmed up for at most this long, and then with each subject for at most that long."""


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m compat.bench", description=__doc__)
    add = parser.add_argument
    add("--only", metavar="NAMES", help=f"sets ({', '.join(SETS)}; default: table) or subjects ({', '.join(SUBJECTS)})")
    add("--sides", "--side", metavar="NAMES", help=f"some of {', '.join(brokers.NAMES)} (default: all)")
    add("--before", metavar="DIR", type=Path, help="another checkout of klamm, for the sides 'before'")
    add("--busy", action="store_true", help="measure beside two busy processes")
    add("--rounds", type=int, help="rounds of every subject (default: 5; with --short: 3)")
    add("--short", action="store_true", help="a look, not a measurement: shorter rounds, less warming")
    add("--cluster", action="store_true", help=f"clusters of three nodes, with the subjects {', '.join(cluster.NAMES)}")
    add("--log", dest="only", action="store_const", const="log", help="the same as --only log")
    add("--protection", choices=protection.KINDS, help="over TLS, or with 1,000 ACLs")
    add("--json", metavar="FILE", type=Path, help="write the figures there, too, and a plot of them beside it (.svg)")
    return parser


def parse(arguments: Sequence[str]) -> argparse.Namespace:
    parser = _parser()
    options = parser.parse_args(arguments)

    def chosen(text: str, known: Sequence[str], what: str) -> list[str]:
        if unknown := [name for name in text.split(",") if name not in known]:
            parser.error(f"no {what} is called {', '.join(map(repr, unknown))}; choose from {', '.join(known)}")
        return text.split(",")

    if options.rounds is not None and options.rounds < 1:
        parser.error("--rounds must be at least 1")
    if options.before and not (options.before / "klamm/__main__.py").is_file():
        parser.error(f"--before: {options.before} is not a checkout of klamm")
    if options.json and not options.json.resolve().parent.is_dir():
        parser.error(f"--json: the directory {options.json.parent} does not exist")
    if options.cluster and (options.before or options.protection):
        parser.error("--cluster cannot be combined with --before or --protection")
    options.rounds = options.rounds or (3 if options.short else 5)
    options.makers = brokers.makers(options.before and options.before.resolve())
    sides = list(cluster.SIDES if options.cluster else options.makers)
    if options.protection:
        sides = [name for name in sides if name in Subject.sides]
    options.sides = chosen(options.sides, sides, "side") if options.sides else sides
    options.length = SHORT if options.short else FULL
    if options.cluster:
        options.subjects = chosen(options.only, cluster.NAMES, "subject") if options.only else cluster.NAMES
        return options
    names = chosen(options.only or "table", [*SETS, *SUBJECTS], "subject")
    wanted = {subject.name for name in names for subject in SETS.get(name) or [SUBJECTS[name]]}
    options.subjects = [one for one in SUBJECTS.values() if one.name in wanted and set(one.sides) & set(options.sides)]
    if not options.subjects:
        parser.error(f"{options.only or 'table'} measures none of the sides {', '.join(options.sides)}")
    if all(subject in (*SETS["table"], *_ACLS) for subject in options.subjects):
        options.length = TURN
    return options


def commit(tree: Path) -> str:
    """With a + if the server has changes that are not committed."""

    def git(*arguments: str) -> str:
        return subprocess.run(["git", *arguments], cwd=tree, capture_output=True, text=True, check=False).stdout.strip()

    return (git("rev-parse", "--short=8", "HEAD") or "unknown") + ("+" if git("status", "-s", "klamm") else "")


def _one_node(options: argparse.Namespace, run: Run) -> dict[str, Any]:
    """Measure the subjects. Returns what else the run has seen."""
    sent, native = {}, {}
    with ExitStack() as running:
        servers = Servers(options.makers, loadgen(), running, _WARM_S / (4 if options.short else 1))
        for subject in options.subjects:
            note(subject.name)
            sides = []
            for name in (name for name in options.sides if name in subject.sides):
                with run.attempt(f"{subject.name} {name}"):
                    sides.append(servers.side(name, subject, options.protection))
            run.measure(subject, sides)
            if isinstance(subject, ClientSends) and not subject.protection and sides:
                with run.attempt(f"{subject.name} through the proxy"):
                    sent[subject.sender.key] = sent_by(subject.sender, sides[0])
        for (name, _), side in servers.started.items():
            if isinstance(side.target, brokers.Klamm):
                with run.attempt(f"native modules of {name}"):
                    native[name] = side.target.native_modules()
    shares = {name: round(statistics.median(values), 2) for name, values in run.compiler_shares.items()}
    return {"sent": sent, "native_modules": native, "compiler_shares": shares}


def bench(options: argparse.Namespace) -> dict[str, Any]:
    """Everything that was asked for; the report."""
    for tree in filter(None, (ROOT, options.before)):
        compileall.compile_dir(tree / "klamm", quiet=1)  # as pip does when it installs
    began = time.monotonic()
    result: dict[str, Any] = {
        "date": time.strftime("%Y-%m-%d"),
        "commit": commit(ROOT),
        **({"before": commit(options.before)} if options.before else {}),
        "machine": {"cores": os.cpu_count(), "python": platform.python_version(), "system": platform.system()},
        "load_before": round(load_average(), 1),
        "rounds": options.rounds,
        "seconds": options.length.seconds,
    }
    warm_s = 0 if options.cluster else _WARM_SUBJECT_S / (4 if options.short else 1)
    run = Run(options.rounds, options.length, warm_s, 2 if options.busy else 0)
    if options.cluster:
        cluster.bench(run, options.subjects, options.length, loadgen(), options.sides)
    else:
        result |= _one_node(options, run)
    result["minutes"] = round((time.monotonic() - began) / 60, 1)
    return result | {"failed": run.failed, "rows": report.rows(run.samples), "samples": run.samples}


def lines(result: Mapping[str, Any]) -> Iterator[str]:
    yield report.table(result["rows"]) + "\n"
    for key, sent in result.get("sent", {}).items():
        yield f"{key} sends Produce {report.form(sent)}"
    for name, modules in result.get("native_modules", {}).items():
        if not name.startswith("pure"):
            yield f"{name} has loaded {', '.join(modules) or 'NO NATIVE MODULE'}"
    columns = {name: (goals.medians(result["rows"]), name) for name in brokers.ON_DISK}
    for title, some in (("klamm to Kafka", goals.GOALS), ("CPU for ten times as many", goals.GROWTH_GOALS)):
        if table := "\n".join(goals.table(title, some, columns)):
            yield "\n" + table
    shares = result.get("compiler_shares", {})
    if cold := [f"{name} {share:.0%}" for name, share in shares.items() if share > COLD_SHARE]:
        yield f"\nKafka was not warm, so these ratios favour klamm (its compilers to its other CPU): {', '.join(cold)}"
    for what, error in result["failed"].items():
        yield f"failed: {what}: {error.splitlines()[0]}"


def main(arguments: Sequence[str] | None = None) -> int:
    options = parse(sys.argv[1:] if arguments is None else arguments)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # the brokers end with us
    result = bench(options)
    print("\n".join(lines(result)))
    if options.json:
        options.json.write_text(json.dumps(result, indent=1) + "\n")
        options.json.with_suffix(".svg").write_text(plot.svg(result["rows"]))
    return 1 if result["failed"] else 0


if __name__ == "__main__":
    sys.exit(main())
