"""`klamm explore`: searches for an application's bugs by running it with one fault at a time."""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import shlex
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

from klamm.cli.connecting import plain, report
from klamm.explore.options import ExploreError, Options
from klamm.system.durations import DURATIONS, parse_duration_ms

_EPILOG: Final = """\
The command gets the cluster's address in KAFKA_BOOTSTRAP_SERVERS, and in place of {bootstrap_servers}.

Exit status: 0 nothing is lost or stuck, 1 findings, 2 the application cannot be explored.

examples:
  klamm explore --seed orders.toml -- python billing.py
  klamm explore --seed orders.toml --replay refused-write:invoices -- python billing.py"""
_REPEATED: Final = (
    "seed",
    "check",
    "before",
    "jobs",
    "port",
    "registry",
    "engine",
    "start_timeout",
    "quiet",
    "patience",
)
"""The options that a replay needs too."""
_INTERRUPTED: Final = 130


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.epilog, add, defaults = _EPILOG, parser.add_argument, Options._field_defaults
    add("--seed", metavar="FILE", help="the topics and input records, in TOML or JSON")
    add("--check", metavar="COMMAND", help="a shell command that judges each run, for output that is not in Kafka")
    add("--before", metavar="COMMAND", help="a shell command to run before each run, for example to clear a database")
    add("--ignore", action="append", default=[], metavar="TOPIC", help="a topic that is no output; can be repeated")
    add("--exactly-once", action="store_true", help="also fail for duplicates and for reading aborted records")
    add("--accept", type=Path, metavar="FILE", help="known findings that do not fail, as lines or as a --json file")
    add("--replay", action="append", metavar="FAULT", help="run only this fault, and print its timeline")
    add("--json", type=Path, metavar="FILE", help="write the findings as JSON")
    add("--html", type=Path, metavar="FILE", help="write the findings with their timelines as an HTML page")
    add("--jobs", type=int, metavar="N", help="the number of runs at a time (default: several, if that works)")
    add = parser.add_argument_group("the cluster").add_argument
    add("--port", type=int, help="a fixed port for the broker, if the application cannot take an address")
    add(
        "--registry",
        nargs="?",
        type=int,
        const=0,
        metavar="PORT",
        help="run a Schema Registry (default: if the seed has schemas)",
    )
    add("--override", action="append", default=[], metavar="KEY=VALUE", help="set a broker setting; can be repeated")
    add("--engine", metavar="NAME", help="klamm, or kafka to confirm a finding on Apache Kafka (default: klamm)")
    add = parser.add_argument_group("timing").add_argument
    for name, text in (
        ("start_timeout", "how long the application may take to connect"),
        ("quiet", "how long it must write nothing to count as at rest"),
        ("patience", "how long it may make no progress before it counts as stuck"),
    ):
        add(f"--{name.replace('_', '-')}", metavar="DURATION", help=f"{text} (default: {defaults[f'{name}_s']:g} s)")
    parser.add_argument("words", nargs="+", metavar="COMMAND", help="the application's command, after --")


def run(args: argparse.Namespace) -> int:
    from klamm.explore import html, text
    from klamm.explore.search import explore
    from klamm.explore.summary import read_accepted, summarize
    from klamm.system.processes import interrupt_on_stop
    from klamm.testing import ClusterError

    try:
        options, accepted = _options(args), read_accepted("--accept", args.accept)
        interrupt_on_stop()
        with _progress_bar() as on_progress:
            baseline, outcomes, untried = explore(options, args.replay or (), on_progress)
        notes = baseline.notes + [f"The search was interrupted. Faults not tried: {untried}."] * bool(untried)
        summary = summarize(
            baseline.behaviour, baseline.expectation, notes, outcomes, accepted,
            lambda fault: _replay(args, fault), is_exactly_once=args.exactly_once, observations=baseline.observations,
        )  # fmt: skip
        try:
            sys.stdout.write(text.report(summary, has_timelines=bool(args.replay)))
        finally:  # the reader of standard output may be gone
            if args.json:
                args.json.write_text(json.dumps(summary, indent=1) + "\n", encoding="utf-8")
            if args.html:
                args.html.write_text(html.page(summary, outcomes), encoding="utf-8", errors="backslashreplace")
    except BrokenPipeError:
        raise
    except (ExploreError, ClusterError, ValueError, OSError) as error:
        first, *others = str(error).splitlines() or [repr(error)]
        status = report(first, 2)
        sys.stderr.writelines(f"  {plain(line)}\n" for line in others)
        return status
    except KeyboardInterrupt:
        return report("interrupted", _INTERRUPTED)
    if untried:
        return report("interrupted", _INTERRUPTED)
    return int(any(finding["is_failure"] for finding in summary["findings"]))


def _options(args: argparse.Namespace) -> Options:
    """Check the arguments before the first run. Raises ValueError or OSError."""
    from klamm.control.seed import Seed
    from klamm.launch.seed_file import read_seed
    from klamm.server.config.broker_config import parse_overrides

    if args.jobs is not None and args.jobs < 1:
        raise ValueError(f"--jobs must be at least 1, not {args.jobs}")
    if (args.jobs or 1) > 1 and (args.port or args.registry):
        raise ValueError("--jobs cannot be above 1 with a fixed port, because each run has its own cluster")
    for path in filter(None, (args.json, args.html)):
        if path.is_dir() or not os.access(path.parent, os.W_OK):
            raise ValueError(f"cannot write {path}: it is a directory, or its directory is missing or read-only")
        if any(other is not None and path.resolve() == Path(other).resolve() for other in (args.accept, args.seed)):
            raise ValueError(f"the findings would overwrite {path}; write them to another file")
    seed = Seed() if args.seed is None else read_seed(args.seed)
    times_s = {}
    for name in ("start_timeout", "quiet", "patience"):
        if (given := getattr(args, name)) is not None:
            if not (time_ms := parse_duration_ms(given)):
                raise ValueError(f"--{name.replace('_', '-')} must be above 0: seconds, or {DURATIONS}; not {given!r}")
            times_s[f"{name}_s"] = time_ms / 1000
    return Options(
        args.words, seed, args.check, args.before, args.jobs, args.port or 0,
        args.registry or args.registry == 0 or bool(seed.schemas), parse_overrides(args.override),
        args.engine or "klamm", args.ignore, **times_s,
    )  # fmt: skip


def _replay(args: argparse.Namespace, fault: str) -> str:
    """Return the command that repeats a fault. It hides secrets, because findings end up in CI's logs."""
    from klamm.proxy.secrets import without_secrets

    words = ["klamm", "explore"]
    for name in _REPEATED:
        if (value := getattr(args, name)) is not None:
            words += [f"--{name.replace('_', '-')}", str(value)]
    words += [word for setting in args.override for word in ("--override", setting)]
    words += [word for topic in args.ignore for word in ("--ignore", topic)]
    words += ["--exactly-once"] * args.exactly_once
    return shlex.join(without_secrets([*words, "--replay", fault, "--", *args.words]))


@contextlib.contextmanager
def _progress_bar() -> Iterator[Callable[[int, int], None]]:
    """Show the progress on standard error, if that is a terminal."""
    from rich.console import Console
    from rich.progress import BarColumn, MofNCompleteColumn, Progress, TimeElapsedColumn

    columns = "{task.description}", BarColumn(), MofNCompleteColumn(), TimeElapsedColumn()
    with Progress(*columns, console=Console(stderr=True), transient=True, disable=not sys.stderr.isatty()) as bar:
        task = bar.add_task("clean runs", total=None)
        yield lambda done, total: bar.update(task, description="faults", completed=done, total=total)
