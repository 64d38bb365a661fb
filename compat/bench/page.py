"""Generates docs/internals/benchmarks.md, its plot and the README's table from the one run in benchmarks.json."""

from __future__ import annotations

import argparse
import json
import re
import sys
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from textwrap import fill
from typing import Any, Final

from compat.bench import goals, plot, publishing, report, separate_runs
from compat.bench.publishing import Result
from compat.bench.spread import ROUNDS_FACTOR_MAX
from compat.harness.kafka_jars import ROOT

Rows = Mapping[str, Mapping[str, Any]]
"""Metric -> its row of `report.rows`, with the page's label and without the unreliable results."""

DOCS: Final = ROOT / "docs" / "internals"
_README: Final = ROOT / "README.md"
_README_ROWS: Final = re.compile(r"(\(docs/internals/benchmarks\.md\)\) \|.*\n.*\n)(\|.*\n)*")
_HEADLINES: Final = ("start_group_s", "rest_resident_mb", "txn_10_per_s")
_LAST_RUN: Final = ROOT / ".cache" / "bench-published.json"
_UNPUBLISHED: Final = {
    "busy": "--only goals --busy",
    "broker": "--only broker --sides klamm,kafka",
    "log": "--only log --sides klamm,kafka",
    "cluster": "--cluster",
}
"""Parts that `--measure` only prints, with their options for `python -m compat.bench`."""
_PARTS: Final = ("table", "acls", "growth", "apps", "tls", "services", *_UNPUBLISHED)
_FIGURES: Final = {
    "start_fresh_s": "startup to the first response",
    "start_group_s": "startup to the first record of a new group",
    "cluster_first_ms": "the first `Cluster()` in a test process, with its imports",
    "cluster_ready_ms": "the second `Cluster()`",
    "rest_resident_mb": "resident memory when idle",
    "e2e_p50_us": "median latency at 500 records/s",
    "librdkafka_lz4_cpu_us": "broker CPU to produce one record",
    "round_trip_cpu_us": "broker CPU to produce, fetch and commit one record",
    "txn_10_per_s": "transactions with 10 partitions",
    "exactly_once_per_s": "exactly-once loop in Java",
    "tiny_per_s": "small requests, 32 connections",
    "many_connections_per_s": "small requests, 1,000 connections",
    "tiny_pipelined_per_s": "small requests, pipelined",
    "tls_tiny_per_s": "small requests over TLS",
    "replicated_tiny_per_s": "small requests with three replicas",
    "produce_16k_mb_s": "produce, batches of 16 KB",
    "tls_produce_16k_mb_s": "produce, batches of 16 KB over TLS",
    "produce_1m_mb_s": "produce, batches of 1 MB",
    "fetch_mb_s": "fetch, one connection",
    "rebalance_p50_ms": "rebalance of 100 members",
    "rebalance_1000_p50_ms": "rebalance of 1,000 members",
}
"""Metric -> its label on the page."""
_COLUMNS: Final = {"klamm": "klamm", "kafka": "Kafka", "pure": "klamm without its C extension"}

_INTRODUCTION: Final = """\
The chart and the first table compare {klamm} with Apache Kafka {kafka}.
They were measured on {date}, on {idle} {machine[system]}
machine with {machine[cores]} cores and Python {machine[python]}. On another machine, a ratio can be much higher or
lower. [When to switch to Kafka](../reference/capacity.md) helps you decide
whether klamm is fast enough for your load."""
_LEGEND: Final = """\
Differences below 25 % are not significant, and count as "about the same". "Uncertain" means that the measurements were
too noisy to confirm a ratio. The chart leaves such rows out."""
_ONE_CORE: Final = """\
A klamm node serves all requests on one core, whereas Kafka can use many. On a larger machine, Kafka will
probably win more of the load tests."""
_METHOD: Final = """\
## Method

The servers share the cores with the load generator, and take turns so that a temporary slowdown affects all of them.
Kafka's JVM is warmed up first, and has its default heap size. Most benchmarks have {rounds} to {rounds_max} rounds.

A figure is the mean of the rounds without the best and the worst quarter. A comparison is the same mean of the rounds'
ratios, so it can differ a little from the quotient of two figures. The chart's thin lines span the worst to the best
round. The machine's own speed varied by a factor of {speed_factor:.1f} between benchmarks, so compare
figures only within a row.

Unless a row says otherwise, there is one node, with data on disk and without fsync, TLS or ACLs.

- **Startup.** Kafka's time includes starting the JVM, but not `kafka-storage format`. All files are in the page cache.
  `Cluster()` keeps its data in memory.
- **Broker CPU.** librdkafka sends a JSON record of about 300 bytes and waits for the acknowledgement. When it only
  produces, it uses lz4. The time is the total for the server's threads, except for the JVM's compiler.
- **Transactions.** Ten producers each send one record to every partition. Both servers have
  `add.partitions.to.txn.retry.backoff.ms=1`, because Kafka's result would otherwise mostly measure the default backoff
  of 20 ms.
- **Exactly-once loop.** Each transaction reads up to 100 records from a topic with 10 partitions, writes them back, and
  commits their offsets. The producer has `retry.backoff.ms=1`.
- **Small requests.** A load generator sends one record of 100 bytes per request, with `acks=all` and no producer id.
  Each connection has one request in flight. Pipelined requests come from 16 connections with 5 in flight each. Three
  replicas run on three nodes, with `min.insync.replicas=2`. Requests from real clients cost the broker more CPU time.
- **Produce and fetch.** The same load generator repeats one batch, and fetches records that are in the page cache.
- **Rebalance.** The members of a classic group send their next request immediately, so the result measures the
  coordinator.

[benchmarks.json](benchmarks.json) has every round, and more benchmarks than this page. This command repeats them in a
checkout, and takes about an hour. `compat/bench/README.md` lists what it needs.

```bash
python -m compat.bench --published --json run.json
```"""


def _cell(row: Mapping[str, Any], side: str) -> str:
    if side not in row:
        return ""
    unit = {"1/s": "/s", "us": " µs", "us/req": " µs"}.get(row["unit"], f" {row['unit']}")
    return report.short(row[side]["trimmed_mean"]) + unit


def _advantage(result: Result, key: str, side: str) -> plot.Advantage | None:
    """Return how many times better a klamm is than Kafka, or None if the ratio is unknown, noisy or unconfirmed."""
    goal = next((goal for goal in goals.GOALS if (goal.metric, goal.side) == (key, "kafka")), None)
    if goal is None or publishing.is_unconfirmed(result, goal, side):
        return None
    ratio = goal.value(publishing.trusted(result), side)
    return plot.advantage_of_ratio(key, ratio) if ratio else None


def _advantages(result: Result, side: str) -> dict[str, plot.Advantage]:
    return {key: found for key in _FIGURES if (found := _advantage(result, key, side))}


def _table(result: Result, rows: Rows) -> Iterator[str]:
    advantages = _advantages(result, "klamm")
    headings = list(_COLUMNS.values())
    headings.insert(2, "klamm is")
    yield f"| Benchmark | {' | '.join(headings)} |"
    yield "| --- | ---: | ---: | --- | ---: |"
    for key, row in rows.items():
        measured = result["samples"][key]
        cells = [_cell(row, side) or ("uncertain" if side in measured else "") for side in _COLUMNS]
        no_ratio = "uncertain" if "kafka" in measured else ""
        cells.insert(2, plot.verdict(advantages[key].overall) if key in advantages else no_ratio)
        yield f"| {row['label']} | {' | '.join(cells)} |"


def _losses(result: Result) -> Iterator[str]:
    """Yield the paragraphs about the rows in which klamm is significantly worse than Kafka."""
    native, pure = (
        {key: one.overall for key, one in _advantages(result, side).items() if plot.is_worse(one.overall)}
        for side in ("klamm", "pure")
    )
    if native:
        yield "Kafka wins these benchmarks:"
        yield "\n".join(f"- {_FIGURES[key]}: klamm is {plot.verdict(factor)}" for key, factor in native.items())
    if more := {key: factor for key, factor in pure.items() if key not in native}:
        worst = min(more, key=more.__getitem__)
        yield _filled(
            "Without its [C extension](../reference/platforms.md#optional-components), klamm also loses in "
            f"{len(more)} of the other rows. It is then up to {plot.verdict(more[worst])} ({_FIGURES[worst]})."
        )
    yield _ONE_CORE


def _filled(paragraph: str) -> str:
    return fill(paragraph, 120, break_long_words=False, break_on_hyphens=False)


def _paragraphs(result: Result, rows: Rows) -> Iterator[str]:
    yield "# Benchmarks"
    yield "<!-- Generated by `python -m tools.docs` from compat/bench/ and benchmarks.json; do not edit. -->"
    if warning := result.get("warning"):
        yield f"**Do not publish this run: {warning}.**"
    klamm = f"klamm {result['version']} (commit {result['commit']})"
    yield _filled(_INTRODUCTION.format(**result, klamm=klamm, idle="a" if warning else "an otherwise idle"))
    yield "![How many times better or worse klamm is than Kafka](benchmarks.svg)"
    yield "\n".join(_table(result, rows))
    yield _LEGEND
    yield "## Where klamm loses"
    yield from _losses(result)
    speeds = result["machine_speeds"].values()
    yield _METHOD.format(
        rounds=result["rounds"],
        rounds_max=int(result["rounds"] * ROUNDS_FACTOR_MAX),
        speed_factor=max(speeds) / min(speeds),
    )
    yield from separate_runs.sections()


def _readme(rows: Rows) -> str:
    """Return the README with the headline results that are among the `rows`."""
    table = "".join(
        f"| {_FIGURES[key]} | {_cell(rows[key], 'klamm')} | {_cell(rows[key], 'kafka')} |\n"
        for key in _HEADLINES
        if key in rows
    )
    return _README_ROWS.sub(lambda found: found[1] + table, _README.read_text(encoding="utf-8"))


def files(result: Result) -> dict[Path, str]:
    """Return the content of each generated file. A run with a warning does not change the README."""
    measured = {row["metric"]: row for row in report.rows(publishing.trusted(result))}
    rows = {key: measured[key] | {"label": label} for key, label in _FIGURES.items() if key in measured}
    firm = _advantages(result, "klamm")
    page = {
        DOCS / "benchmarks.md": "\n\n".join(_paragraphs(result, rows)),
        DOCS / "benchmarks.svg": plot.chart([(_FIGURES[key], advantage) for key, advantage in firm.items()]),
    }
    return page if result.get("warning") else page | {_README: _readme({key: rows[key] for key in firm})}


def stored() -> Result:
    result: Result = json.loads((DOCS / "benchmarks.json").read_text(encoding="utf-8"))
    return result


def _measure(options: argparse.Namespace) -> tuple[Result, bool]:
    """Return a new run for the page, and whether any benchmark has failed."""
    from compat.bench.__main__ import bench, lines, parse

    if options.measure or options.only:
        print("The page comes from one run, so all of its rows are measured.", file=sys.stderr)
    if options.rounds in map(str, range(1, publishing.ROUNDS_MIN)):
        print(f"The page needs {publishing.ROUNDS_MIN} rounds or more, so --rounds is raised.", file=sys.stderr)
        options.rounds = str(publishing.ROUNDS_MIN)
    further = [f"--{name}={value}" for name in ("rounds", "before") if (value := getattr(options, name))]
    result = bench(parse(["--published", *further]))
    print("\n".join(lines(result)), flush=True)
    _LAST_RUN.parent.mkdir(exist_ok=True)
    _LAST_RUN.write_text(json.dumps(result), encoding="utf-8")
    print(f"The run is saved in {_LAST_RUN}.")
    has_failed = bool(result["failed"])
    for part in filter(_UNPUBLISHED.__contains__, options.measure):
        print(f"\nThe page has no rows of the part {part}. Its results are:", flush=True)
        printed = bench(parse([*_UNPUBLISHED[part].split(), *further]))
        print("\n".join(lines(printed)))
        has_failed |= bool(printed["failed"])
    return result, has_failed


def _run_in(name: str) -> Result:
    try:
        result: Result = json.loads(Path(name).read_text(encoding="utf-8"))
    except (OSError, ValueError) as error:
        raise argparse.ArgumentTypeError(f"cannot read {name} as JSON: {error}") from error
    if not isinstance(result, dict) or not {"samples", "cold", "machine_speeds", "is_published_set"} <= result.keys():
        raise argparse.ArgumentTypeError(f"{name} is not from python -m compat.bench --published --json")
    return result


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m compat.bench.page", description=__doc__)
    add = parser.add_mutually_exclusive_group().add_argument
    add(
        "--measure",
        nargs="*",
        choices=_PARTS,
        metavar="PART",
        help="run all benchmarks of the page, and write the page from the results, with a warning if they may not be "
        f"published. If PART is one of {', '.join(_UNPUBLISHED)}, also run and print those unpublished benchmarks",
    )
    add(
        "--store",
        type=_run_in,
        metavar="FILE",
        help="write the page from FILE, the result of `python -m compat.bench --published --json FILE`",
    )
    add(
        "--compare",
        type=_run_in,
        metavar="FILE",
        help="list the stored ratios that differ by more than 25 %% in FILE, or whose baseline is cold or noisy there; "
        "write nothing",
    )
    parser.add_argument(
        "--confirm",
        type=_run_in,
        metavar="FILE",
        help="with --store: a second run of the same commit; the ratios that --compare lists become uncertain",
    )
    parser.add_argument("--only", metavar="NAMES", help=argparse.SUPPRESS)
    parser.add_argument("--rounds", metavar="N", help="with --measure: the number of rounds")
    parser.add_argument("--before", metavar="DIR", help="with --measure: another checkout, whose figures are printed")
    options = parser.parse_args(arguments)
    for name in ("only", "rounds", "before"):
        if getattr(options, name) and options.measure is None:
            parser.error(f"--{name} requires --measure")
    if options.confirm:
        if not options.store:
            parser.error("--confirm requires --store")
        if reason := publishing.confirmation_refusal(options.store, options.confirm):
            parser.error(f"--confirm: the second run confirms nothing, because {reason}")
        options.store = publishing.with_second_run(options.store, options.confirm)
    if options.compare:
        found = publishing.disagreements(stored(), options.compare)
        print("\n".join(found) or "All published ratios agree within 25 %.")
        return 1 if found else 0
    new, has_failed = (options.store, False) if options.measure is None else _measure(options)
    if new:
        reason = publishing.refusal(new)
        if reason and options.store:
            print(f"The run is not published, because {reason}.", file=sys.stderr)
            return 1
        if reason:
            print(f"The page warns against publishing this run, because {reason}.", file=sys.stderr)
        (DOCS / "benchmarks.json").write_text(publishing.data_file(new), encoding="utf-8")
    for path, text in files(stored()).items():
        path.write_text(text, encoding="utf-8")
        print(f"Wrote {path}")
    return 1 if has_failed else 0


if __name__ == "__main__":
    sys.exit(main())
