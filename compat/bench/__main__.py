"""`python -m compat.bench` benchmarks klamm, Kafka, kfake and a minimal C server (the floor) in alternating rounds, and
prints the ratios of their results.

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

try:
    from compat.bench import brokers, cluster, goals, plot, protection, publishing, report
    from compat.bench.measure import busy_cores, load_average
    from compat.bench.metrics import SENDERS
    from compat.bench.run import Run, Servers, note
    from compat.bench.sets import PUBLISHED, PUBLISHED_IN_CLUSTERS, SETS, SHORT_TURNS, SUBJECTS, in_groups
    from compat.bench.side import Side, loadgen
    from compat.bench.subject import FULL, PUBLISHED_TURN, SHORT, TURN, Subject
    from compat.bench.workloads.clients import ClientSends, sent_by
    from compat.harness.kafka_jars import ROOT
    from klamm import __version__
    from klamm.control.names import similar_name
    from klamm.kproto.release import KAFKA_VERSION
except ModuleNotFoundError as missing:
    sys.exit(f"The benchmarks need the module {missing.name}. Run `make .venv/.dev-installed`, and activate .venv.")

_WARM_S, _SHORT_WARM_S = (180.0, 180.0), (20.0, 1.5)
"""The time limits for warming up a new Kafka, and for warming it up with each subject."""


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m compat.bench", description=__doc__)
    add = parser.add_argument
    add("--only", metavar="NAMES", help=f"sets ({', '.join(SETS)}; default: table) or subjects ({', '.join(SUBJECTS)})")
    add("--sides", "--side", metavar="NAMES", help=f"some of {', '.join(brokers.NAMES)} (default: all)")
    add("--before", metavar="DIR", type=Path, help="another checkout of klamm, for the sides named before*")
    add("--busy", action="store_true", help="measure beside two busy processes")
    add("--rounds", type=int, help="rounds of a subject (default: 5; with --short: 3; with --published: 12 to 30)")
    add("--short", action="store_true", help="rough results from shorter rounds and a shorter warm-up")
    add("--cluster", action="store_true", help=f"clusters of three nodes, with the subjects {', '.join(cluster.NAMES)}")
    add("--published", action="store_true", help="all subjects of the benchmarks page; takes about an hour")
    add("--log", dest="only", action="store_const", const="log", help="the same as --only log")
    add("--protection", choices=protection.KINDS, help="over TLS, or with 1,000 ACLs")
    add("--json", metavar="FILE", type=Path, help="also write the results to FILE, and a plot next to it (.svg)")
    return parser


def _why_unavailable(name: str, known: Sequence[str], what: str, options: argparse.Namespace) -> str:
    """Explain why a name is not among the `known` ones. `what` is "side" or "subject"."""
    if what == "side" and name in options.makers:
        return f"the side {name} cannot be combined with {'--cluster' if options.cluster else '--protection'}"
    if what == "side" and name in brokers.NAMES:
        return f"the side {name} needs --before DIR"
    if what == "subject" and name in (*cluster.NAMES, *SETS, *SUBJECTS):
        return f"the subject {name} {'cannot be combined with' if options.cluster else 'needs'} --cluster"
    similar = similar_name(name, known)
    hint = f"did you mean {similar!r}?" if similar else f"choose from {', '.join(known)}"
    return f"no {what} is called {name!r}; {hint}"


def parse(arguments: Sequence[str]) -> argparse.Namespace:
    parser = _parser()
    options = parser.parse_args(arguments)

    def chosen(text: str, known: Sequence[str], what: str) -> list[str]:
        for name in text.split(","):
            if name not in known:
                parser.error(_why_unavailable(name, known, what, options))
        return text.split(",")

    if options.rounds is not None and options.rounds < 1:
        parser.error("--rounds must be at least 1")
    if options.before and not (options.before / "klamm/__main__.py").is_file():
        parser.error(f"--before: {options.before} is not a checkout of klamm")
    if options.json and not options.json.resolve().parent.is_dir():
        parser.error(f"--json: the directory {options.json.parent} does not exist")
    if options.cluster and options.protection:
        parser.error("--cluster cannot be combined with --protection")
    if options.published and any(
        (options.only, options.sides, options.busy, options.short, options.cluster, options.protection)
    ):
        parser.error("--published can only be combined with --before, --rounds and --json")
    if options.published and options.rounds is not None and options.rounds < publishing.ROUNDS_MIN:
        parser.error(f"the benchmarks page needs at least {publishing.ROUNDS_MIN} rounds")
    options.rounds = options.rounds or (3 if options.short else 12 if options.published else 5)
    options.makers = brokers.makers(options.before and options.before.resolve())
    sides = [name for name in options.makers if name in Subject.sides or not (options.protection or options.cluster)]
    default = [name for name in sides if not (options.cluster and brokers.is_pure(name))]
    options.sides = chosen(options.sides, sides, "side") if options.sides else default
    options.length = SHORT if options.short else FULL
    options.subjects, options.in_clusters = [], ()
    if options.published:
        options.subjects, options.in_clusters, options.length = PUBLISHED, PUBLISHED_IN_CLUSTERS, PUBLISHED_TURN
        return options
    if options.cluster:
        options.in_clusters = chosen(options.only, cluster.NAMES, "subject") if options.only else cluster.NAMES
        return options
    names = chosen(options.only or "table", [*SETS, *SUBJECTS], "subject")
    wanted = {subject.name for name in names for subject in SETS.get(name) or [SUBJECTS[name]]}
    options.subjects = [one for one in SUBJECTS.values() if one.name in wanted and set(one.sides) & set(options.sides)]
    if not options.subjects:
        parser.error(f"{options.only or 'table'} cannot be measured with --sides {','.join(options.sides)}")
    if all(subject in SHORT_TURNS for subject in options.subjects):
        options.length = TURN
    return options


def commit(tree: Path) -> str:
    """With a + if the server or the benchmarks have changes that are not committed."""

    def git(*arguments: str) -> str:
        return subprocess.run(["git", *arguments], cwd=tree, capture_output=True, text=True, check=False).stdout.strip()

    return (git("rev-parse", "--short=8", "HEAD") or "unknown") + (
        "+" if git("status", "-s", "klamm", "compat") else ""
    )


def native_warnings(options: argparse.Namespace) -> Iterator[str]:
    """Yield a warning for each checkout that would be measured without its C extension by mistake."""
    sides = [name for name in options.sides if name in brokers.ON_DISK + brokers.IN_MEMORY]
    for tree in {options.before if brokers.is_before(name) else ROOT for name in sides if not brokers.is_pure(name)}:
        if not brokers.has_native_code(tree):
            yield (
                f"warning: {tree} will be measured as pure Python, because its C extension is missing or outdated. "
                "Run `make .venv/.dev-installed` there to build it."
            )


def _one_node(options: argparse.Namespace, run: Run, warm_s: float) -> dict[str, Any]:
    """Measure the subjects. Returns what else the run has seen."""
    sent: dict[str, Any] = {}
    native: dict[str, list[str]] = {}
    servers: dict[str | None, Servers] = {}
    with ExitStack() as running:
        for group in in_groups(options.subjects):
            kinds = {subject.protection for subject in group}
            for kind in servers.keys() - kinds:  # servers that are no longer needed must not use the cores
                native |= _native_modules(run, servers[kind])
                servers.pop(kind).close()
            for kind in kinds - servers.keys():
                servers[kind] = Servers(options.makers, loadgen(), kind or options.protection, warm_s)
                running.callback(servers[kind].close)
            note(", ".join(subject.name for subject in group))
            subjects = {subject: _sides(options, run, servers[subject.protection], subject) for subject in group}
            run.measure_together(subjects)
            for subject, sides in subjects.items():
                if isinstance(subject, ClientSends) and subject.sender in SENDERS and not subject.protection and sides:
                    with run.attempt(f"{subject.name} through the proxy"):
                        sent[subject.sender.key] = sent_by(subject.sender, sides[0])
        for remaining in servers.values():
            native |= _native_modules(run, remaining)
    return {"sent": sent, "native_modules": native}


def _native_modules(run: Run, servers: Servers) -> dict[str, list[str]]:
    modules = {}
    for name, side in servers.started.items():
        if isinstance(side.target, brokers.Klamm):
            with run.attempt(f"native modules of {name}"):
                modules[name] = side.target.native_modules()
    return modules


def _sides(options: argparse.Namespace, run: Run, servers: Servers, subject: Subject) -> list[Side]:
    sides = []
    for name in (name for name in options.sides if name in subject.sides):
        with run.attempt(f"{subject.name} {name}"):
            sides.append(servers.side(name, subject))
    return sides


def bench(options: argparse.Namespace) -> dict[str, Any]:
    """Everything that was asked for; the report."""
    for tree in filter(None, (ROOT, options.before)):
        compileall.compile_dir(tree / "klamm", quiet=1)  # as pip does when it installs
    began = time.monotonic()
    result: dict[str, Any] = {
        "date": time.strftime("%Y-%m-%d"),
        "version": __version__,
        "commit": commit(ROOT),
        **({"before": commit(options.before)} if options.before else {}),
        "kafka": KAFKA_VERSION,
        "machine": {"cores": os.cpu_count(), "python": platform.python_version(), "system": platform.system()},
        "is_published_set": options.published,
        "is_short": options.short,
        "load_before": round(load_average(), 1),
        "busy_cores": [round(busy_cores(), 2)],
        "rounds": options.rounds,
        "seconds": options.length.seconds,
    }
    new_warm_s, warm_s = _SHORT_WARM_S if options.short else _WARM_S
    run = Run(options.rounds, options.length, warm_s, 2 if options.busy else 0, is_thorough=options.published)
    result |= _one_node(options, run, new_warm_s)
    sides = [name for name in options.sides if name in Subject.sides]
    cluster.bench(run, options.in_clusters, loadgen(), sides, options.before and options.before.resolve())
    result["busy_cores"].append(round(busy_cores(), 2))
    result["minutes"] = round((time.monotonic() - began) / 60, 1)
    shares = {name: round(statistics.median(values), 2) for name, values in run.compiler_shares.items()}
    result |= {"compiler_shares": shares, "cold": run.cold, "failed": run.failed, "machine_speeds": run.machine_speeds}
    return result | {"rows": report.rows(run.samples), "samples": run.samples}


def lines(result: Mapping[str, Any]) -> Iterator[str]:
    yield "The medians of the rounds:\n"
    yield report.table(result["rows"]) + "\n"
    for key, sent in result["sent"].items():
        yield f"{key} sends Produce {report.form(sent)}"
    for name, modules in result["native_modules"].items():
        if not brokers.is_pure(name):
            yield f"{name} has loaded {', '.join(modules) or 'NO NATIVE MODULE'}"
    columns = {name: name for name in brokers.ON_DISK}
    for title, some in (("klamm to Kafka", goals.GOALS), ("CPU for ten times as many", goals.GROWTH_GOALS)):
        if table := "\n".join(goals.table(title, some, result["samples"], columns)):
            yield "\n" + table
    if not result["is_short"]:
        yield from (f"doubtful: {key}: {side} {why}" for (key, side), why in publishing.doubts(result).items())
    elif any("kafka" in sides for sides in result["samples"].values()):
        yield "\nA short run does not warm up Kafka, so its ratios favour klamm."
    for what, error in result["failed"].items():
        yield f"failed: {what}: {error.splitlines()[0]}"
    if result["is_published_set"] and (reason := publishing.refusal(result)):
        yield f"The run cannot be published, because {reason}."


def main(arguments: Sequence[str] | None = None) -> int:
    options = parse(sys.argv[1:] if arguments is None else arguments)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # the brokers end with us
    for warning in native_warnings(options):
        print(warning, file=sys.stderr)
    result = bench(options)
    print("\n".join(lines(result)))
    if options.json:
        options.json.write_text(json.dumps(result, indent=1) + "\n")
        options.json.with_suffix(".svg").write_text(plot.svg(result["rows"]))
    return 1 if result["failed"] else 0


if __name__ == "__main__":
    sys.exit(main())
