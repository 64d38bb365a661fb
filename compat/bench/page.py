"""Generates docs/internals/benchmarks.md, its plot and the README's table from the one run in benchmarks.json."""

from __future__ import annotations

import argparse
import json
import re
import statistics
import sys
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final

from compat.bench import goals, plot, publishing, report, steps_page
from compat.bench.metrics import GROWTH, GROWTH_SIZES, SENDERS
from compat.bench.publishing import Result
from compat.bench.spread import ROUNDS_FACTOR_MAX
from compat.harness.kafka_jars import ROOT

Rows = Mapping[str, Mapping[str, Any]]
"""Metric -> its row of `report.rows`, without the doubtful references."""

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
    "start_acknowledged_s": "startup to the first acknowledged record",
    "start_group_s": "startup to the first record of a new group",
    "rest_resident_mb": "resident memory when idle",
    "group_resident_mb": "resident memory after a consumer group has read its first record",
    "loaded_resident_mb": "resident memory after the load",
    "tiny_per_s": "small requests, 32 connections",
    "tiny_cpu_us": "broker CPU per small request",
    "tiny_pipelined_per_s": "small requests, pipelined",
    "tiny_pipelined_cpu_us": "broker CPU per pipelined request",
    "many_connections_per_s": "small requests, 1,000 connections",
    "tls_tiny_per_s": "small requests over TLS",
    "replicated_tiny_per_s": "small requests with three replicas",
    "txn_10_per_s": "transactions with 10 partitions",
    "librdkafka_txn_cpu_us": "broker CPU for such a transaction from librdkafka",
    "exactly_once_per_s": "exactly-once loop, Java",
    "produce_16k_mb_s": "produce, batches of 16 KB",
    "produce_1m_mb_s": "produce, batches of 1 MB",
    "tls_produce_16k_mb_s": "produce, batches of 16 KB, over TLS",
    "fetch_mb_s": "fetch, one connection",
    "e2e_p50_us": "median end-to-end latency at 500 records/s",
    "rebalance_p50_ms": "rebalance of 100 members",
    "rebalance_1000_p50_ms": "rebalance of 1,000 members",
    "cluster_first_ms": "the first `Cluster()` of a test process, with its imports",
    "cluster_ready_ms": "the second `Cluster()`, including garbage collection after those imports",
}
"""Metric -> its label on the page."""
_HEADINGS: Final = {
    "klamm": "klamm", "kafka": "Kafka", "pure": "klamm, pure", "klamm-memory": "klamm in memory", "kfake": "kfake",
    "floor": "floor", "asyncio": "asyncio alone",
}  # fmt: skip
_DECISION: Final = "decisions/0007-how-far-one-node-goes.md"

_GOALS: Final = """\
This page compares klamm's speed and memory use with Apache Kafka {kafka}. All results come from one run of commit
{commit} on {date}, on {idle} {machine[system]} machine with {machine[cores]} cores and \
Python {machine[python]}.
The machine's own speed varied by a factor of {speed_factor:.1f} during the run.
On another machine, a ratio can be much higher or lower. [Method](#method) describes the workloads.
To see whether klamm is fast enough for your load, read
[When to switch to Kafka](decisions/0007-how-far-one-node-goes.md#when-to-switch-to-kafka).

## Ratios and goals

Each number is klamm's result divided by that of a baseline, which is Kafka unless the row names another one.
The servers are measured in turn, usually for {rounds} to {rounds_max} rounds. The number is the mean of the rounds'
ratios without the highest and the lowest quarter. The parentheses have the lowest and the highest ratio.
A **bold** number misses its goal, although it may still be better than Kafka. A speed or CPU ratio can differ by 25 %
between runs, so a ratio within 25 % of its goal may meet it in one run and miss it in the next.

- "Native" is klamm with its C extension, and "pure" is klamm with `KLAMM_PURE_PYTHON=1`.
- A small request writes one record of 100 bytes. Unless the row says otherwise, 32 connections send one request at a
  time. Pipelined requests come from 16 connections with 5 requests in flight each.
- kfake is franz-go's fake cluster. It keeps its data in memory, so it is compared with `klamm start --memory`.
- The floor is a minimal C server, `compat/bench/floor.c`, that shows the lowest possible cost. It appends each batch
  to a file and responds, without any validation.
"""
_SECOND_RUN: Final = """
A second run of the same commit agrees in {agreeing} of the {total} ratios in this table and under [Scaling](#scaling):
the larger value is at most 25 % above the smaller one.
During that run, the machine's speed varied by a factor of {speed_factor:.1f}."""
_DOUBTFUL_SECOND_RUN: Final = """\
For {count} of the ratios that agree, the second run's baseline varied too much, or Kafka's JVM had not warmed up.
Those cells show the second ratio after "doubtful second run", and `--compare` does not count them as confirmed."""
_DIFFERING: Final = """\
A ratio that does not agree is marked as unconfirmed, with the values of both runs. The chart and the absolute results
omit it."""
_DOUBTS: Final = """\
The page omits these unreliable results, and any ratios that use them:
"""
_ABSOLUTE: Final = """\
## Absolute results

These are the results behind the ratios. A virtual machine's speed changes during a run, so compare two rows only if
their machine speed is similar. That column is the speed of a fixed computation between the row's measurements,
relative to the run's median. An empty cell was not measured. A result is omitted if it is listed above, or if the
second run's ratio differs by more than 25 %. "asyncio alone" is a minimal Python server that answers one request.
"""
_PROFILES: Final = """\
Separate profiles of commit ae556da8 show where the time goes in the benchmarks that miss their goal. Unless a row
names another source, the percentages are shares of the broker's CPU time with native code. To get them, run
`perf record -e cpu-clock -p PID` on the broker during a benchmark, and then `perf report --sort dso`.
Each `perf` profile covers 4 s on an idle machine, after 8 s of warm-up.
The startup and memory rows below are from commit aa7f61ce.

| Benchmark | Where the time goes |
| --- | --- |
| small requests | The kernel takes 63 %, for the same system calls as the floor's. Python takes 20 % and the C \
extension 5 %. With 1,000 connections, the kernel takes 53 % and Python 30 %. |
| large batches | For batches of 16 KB, the kernel takes 63 %, Python 17 % and the C extension 12 %. For 1 MB, \
the kernel takes 75 %, above all to allocate pages and copy data. |
| real clients | When a client only produces, the kernel takes 35 to 54 % and Python 24 to 39 %, depending on the \
client. A request needs one file write for each partition. When librdkafka produces, fetches and commits a record, \
Python takes 60 %: about 4,500 bytecodes, with no hot spot. |
| fetch | The kernel takes 84 %, including 27 % to copy from the mapped file to the socket and 17 % to allocate \
pages. Kafka uses `sendfile`. A prototype with it was no faster in klamm. |
| rebalance | With 1,000 members, Python takes 69 % and the kernel 24 %. Python's share is spread over \
connection handling, dispatch, the coordinator and codecs. |
| startup and `Cluster()` | According to `python -X importtime`, imports take 61 % of the time from `klamm start` \
to a group's first record: 35 % for about 320 klamm modules and 26 % for the rest. Each module takes less than 2 %. \
The first `Cluster()` has to import the server too. |
| memory | Of an idle broker's resident memory in `/proc/PID/smaps`, 57 % is anonymous memory such as Python's heap. \
The interpreter's binary takes 17 %, and OpenSSL, which asyncio imports, takes 10 %. |
| pure Python | Python validates every record, and needs 1,600 to 2,100 bytecodes for a small Produce request. |
"""
_CLIENTS: Final = """\
## Real clients

The table shows the broker's CPU time for one send. A client sends a JSON record of about 300 bytes to a fixed
partition, flushes if the library would otherwise linger, and waits for the acknowledgement. With 12 partitions, it
sends one record to each. Clients use their default settings unless the row says otherwise. The second column shows
the requests as a proxy recorded them.
"""
_METHOD: Final = """\
## Method

All servers share the cores with each other and with the load generator. They take turns in the order A B C and then
C B A, so that a temporary slowdown affects all of them. Small requests with and without TLS share their rounds. Each
absolute result is the mean of its middle rounds, which are all rounds but the best and the worst quarter. So the
quotient of two results can differ a little from their ratio. On two cores, differences below 25 % are not significant.

[benchmarks.json](benchmarks.json) has every round of the published run, and only the ratios of a second run. The
`ratio` field of its `rows` is klamm's median divided by Kafka's. If a server's result is not reliable enough for this
page, the row names that server in an `omitted` field. The row's `ratio` still uses that result.

Before each load benchmark that includes Kafka, every server runs a warm-up round. Kafka repeats that round for at
least 10 s, until its speed has stopped rising and its JIT compiler is nearly idle. If the compiler is active in the
counted rounds, all servers repeat the benchmark, at most twice. Kafka's result is omitted if the compiler is still
active then, or if Kafka has not warmed up within three minutes.

A baseline is too noisy if its middle rounds differ by more than 25 %. Beyond 12 rounds, this limit grows with the
square root of their number, to 40 % for 30 rounds. A benchmark gets more rounds while Kafka or another baseline is too
noisy, or while one of its ratios has a standard error above 4.5 %. It stops at 2.5 times its minimum number of rounds,
and a ratio with a higher standard error is then still published.

A run is not published if it began or ended on a busy machine, if it had uncommitted changes, or if Kafka was faster
with TLS than without.

| Topic | Details |
| --- | --- |
| settings | There is no fsync, replication, TLS or authorizer unless the row says otherwise. Kafka has its default \
heap size. |
| CPU time | This is the total for all of the server's threads, as counted by the scheduler in nanoseconds. The \
JVM's compiler threads are not counted. |
| rows that name no client | `compat/bench/loadgen` sends the same batch repeatedly, with `acks=all` and no producer \
id. The rate and CPU time of small requests exclude connection setup. A turn lasts 0.4 s, or 1 s with 1,000 \
connections. |
| ACLs | Kafka's standard authorizer is enabled, with one ACL for the benchmark's topics and 1,000 for other topics. |
| transactions | Ten producers each send one record to every partition. Both servers have \
`add.partitions.to.txn.retry.backoff.ms=1`, because Kafka's result would otherwise mostly measure the default 20 ms \
backoff. |
| exactly-once loop | 1,000 records circulate in a topic with 10 partitions. Each transaction of the Java client reads \
up to 100 of them, writes them back, and commits their offsets. The producer has `retry.backoff.ms=1`. |
| groups | Members send their next request immediately, so the result measures the coordinator. The rebalance rows use \
a classic group. |
| startup | Kafka's times include starting the JVM, but not `kafka-storage format`. All files are in the page cache. \
The first records use the requests of an idempotent producer and a classic consumer, retried every 5 ms. |
| three replicas | The cluster has three combined nodes, and `min.insync.replicas=2`. The requests go to one \
partition. |
| fewer rounds | The minimum number of rounds is five for startup, three for idle memory and the HTTP services, and \
one for memory after the load. Scaling has three rounds for 10,000, and at least eight for the other sizes. |
"""
_COMMANDS: Final = """\
## Running the benchmarks

You need a checkout, Linux, Java 17, Maven, Go and a C compiler. The benchmarks measure the checkout, not an installed
klamm.

```bash
make .venv/.dev-installed && . .venv/bin/activate         # installs the dependencies and builds the C extension
make bench                                                # a short run; writes .cache/bench.json and a plot
python -m compat.bench --only java --sides klamm,pure     # some benchmarks and servers; --help lists them
python -m compat.bench --only tiny --short                # rough results in less time
python -m compat.bench --only tiny --before ../klamm-old  # compares with another checkout
python -m compat.bench --only log                         # recovery, and startup with many partitions
python -m compat.bench --cluster                          # three nodes, with failovers
python -m compat.bench --published --json run.json        # all benchmarks of this page; takes up to an hour
python -m compat.bench.page --compare run.json            # fails if the run does not confirm a ratio of this page
```

To repeat a row, use the `--only` value from this table. For three replicas, use `--cluster --only replicated-tiny`.
In `--sides`, the "native" column is called `klamm`.

| Rows | `--only` |
| --- | --- |
| transactions: rate, CPU for librdkafka, exactly-once loop | `transactions`, `librdkafka-txn`, `exactly-once` |
| real clients: without and with ACLs | `clients`, `acls` |
| small requests: 32 connections, 1,000 connections, pipelined | `tiny`, `many-connections`, `tiny-pipelined` |
| TLS | `tls` |
| MB/s | `produce-16k`, `produce-1m`, `fetch` |
| latency | `e2e` |
| rebalance | `rebalance`, `rebalance-1000` |
| startup: a broker, `Cluster()`, with HTTP services | `startup`, `cluster`, `services` |
| memory: idle, after the load | `rest`, `memory` |
| another client's quota and fault rule | `other-rules` |
| scaling | `growth` |

To update this page and the README, make two `--published` runs of one commit. Without `--confirm`, no ratio is checked.
Afterwards, check the hand-written sentence below the README's table.

```bash
python -m compat.bench.page --store run.json --confirm second.json
```
"""


def _cell(row: Mapping[str, Any], side: str) -> str:
    if side not in row:
        return ""
    unit = {"1/s": "/s", "us": " µs", "us/req": " µs"}.get(row["unit"], f" {row['unit']}")
    return report.short(row[side]["trimmed_mean"]) + unit


def _cells(result: Result, rows: Rows, key: str, sides: Iterable[str]) -> Iterator[str]:
    for side in sides:
        yield _cell(rows[key], side) or ("omitted" if side in result["samples"][key] else "")


def _machine_speed(result: Result, key: str) -> str:
    speeds = result["machine_speeds"]
    return f"{100 * speeds[key] / statistics.median(speeds.values()):.0f} %"


def _table(headings: Sequence[str], rows: Iterable[Sequence[str]]) -> Iterator[str]:
    """Without the columns that are empty."""
    rows = list(rows)
    shown = [column for column in range(len(headings)) if any(row[column] for row in rows)]
    for cells in (headings, ["---"] * len(headings), *rows):
        yield f"| {' | '.join(cells[column] for column in shown)} |"
    yield ""


def _with_second_ratio(result: Result, goal: goals.Goal, column: str, text: str) -> str:
    """Return the `text` of a ratio, or both runs' values if the second run does not confirm it."""
    for one in result.get("second_run", ()):
        if (one["label"], one["column"]) == (goal.label, column) and not one["is_confirmed"]:
            if publishing.agree(one["first"], one["second"]):
                return f"{text}; doubtful second run: {one['second']:{goals.number_format(one['first'])}}"
            return f"unconfirmed: {publishing.format_ratios(one)}"
    return text


def _factor(speeds: Collection[float]) -> float:
    return max(speeds) / min(speeds)


def _goals(result: Result) -> Iterator[str]:
    if warning := result.get("warning"):
        yield f"**Do not publish this run: {warning}.**\n"
    yield _GOALS.format(
        **result,
        idle="a" if warning else "an otherwise idle",
        speed_factor=_factor(result["machine_speeds"].values()),
        rounds_max=int(result["rounds"] * ROUNDS_FACTOR_MAX),
    )
    samples, columns = publishing.without_doubts(result), {"native": "klamm", "pure": "pure"}
    yield from goals.table("klamm to Kafka", goals.GOALS, samples, columns, partial(_with_second_ratio, result))
    if second_run := result.get("second_run"):
        agreeing = [one for one in second_run if publishing.agree(one["first"], one["second"])]
        speed_factor = _factor(result["second_machine_speeds"])
        yield _SECOND_RUN.format(agreeing=len(agreeing), total=len(second_run), speed_factor=speed_factor)
        if count := sum(not one["is_confirmed"] for one in agreeing):
            yield _DOUBTFUL_SECOND_RUN.format(count=count)
        if len(agreeing) < len(second_run):
            yield _DIFFERING
    yield "\n![How many times better or worse native klamm is than Kafka](benchmarks.svg)\n"
    labels = {goal.base or goal.metric: goal.label for goal in goals.GOALS}
    labels |= {
        f"growth_{kind}_{size}_ms": f"{label.partition(':')[0]}, {size:,}"
        for kind, label in GROWTH.items()
        for size in GROWTH_SIZES
    }
    labels |= _FIGURES | {key: label for key, label, _ in _client_rows(result)}
    refused = [
        f"- {labels[metric]}: {_HEADINGS[side]} {reason}."
        for (metric, side), reason in publishing.doubts(result).items()
        if metric in labels
    ]
    if refused:
        yield from (_DOUBTS, *refused, "")


def _added_by_services(result: Result, figure: str) -> list[float]:
    """Return the cost in each round. Noise can make a difference negative, which counts as no cost."""
    with_all, without = (result["samples"][f"services_{name}_{figure}"]["klamm"] for name in ("http", "none"))
    return [max(0, one - other) for one, other in zip(with_all, without, strict=True)]


def _absolute(result: Result, rows: Rows) -> Iterator[str]:
    yield _ABSOLUTE
    cells = [
        [label, *_cells(result, rows, key, _HEADINGS), _machine_speed(result, key)]
        for key, label in _FIGURES.items()
        if key in rows
    ]
    yield from _table(["", *_HEADINGS.values(), "machine speed"], cells)
    if "services_http_start_s" in rows:
        start_s, memory_mb = (_added_by_services(result, name) for name in ("start_s", "anonymous_mb"))
        yield (
            f"All HTTP services together add {1000 * min(start_s):.0f} to {1000 * max(start_s):.0f} ms to startup, "
            f"depending on the round, and {statistics.median(memory_mb):.0f} MB of memory.\n"
        )
    yield _PROFILES


def _client_rows(result: Result) -> Iterator[tuple[str, str, str]]:
    """Yield the metric, label and form of requests of each measured client."""
    for sender in SENDERS:
        form = report.form(result["sent"][sender.key]) if sender.key in result["sent"] else ""
        plain, with_acls = f"{sender.key}_cpu_us", f"{sender.key}_acls_cpu_us"
        for row in (plain, sender.label, form), (with_acls, f"{sender.label}, with ACLs", ""):
            if row[0] in result["samples"]:
                yield row


def _clients(result: Result, rows: Rows) -> Iterator[str]:
    sides = "klamm", "kafka", "pure", "kfake"
    if cells := [
        [label, form, *_cells(result, rows, key, sides), _machine_speed(result, key)]
        for key, label, form in _client_rows(result)
    ]:
        yield _CLIENTS
        yield from _table(["client", "Produce requests", *(_HEADINGS[side] for side in sides), "machine speed"], cells)


def _growth(result: Result, rows: Rows) -> Iterator[str]:
    samples = publishing.without_doubts(result)
    factors = {}
    for goal in goals.GROWTH_GOALS:
        if factor := goal.value(samples, "klamm"):
            text = f"{goals.cell(goal, factor, with_rounds=False)} times"
            factors[goal.metric] = f" ({_with_second_ratio(result, goal, 'native', text)})"
    if not any(goal.metric in rows for goal in goals.GROWTH_GOALS):
        return
    yield "## Scaling\n"
    yield (
        "The table shows klamm's total CPU time as the number of connections, partitions or members grows. The goal "
        f"is that\nten times as many cost at most {goals.GROWTH_FACTOR_MAX} times as much. The factor for 1,000 comes "
        "from the ratios within the rounds,\nso it can differ a little from the quotient of the two times.\n"
        f"[The limits of one node]({_DECISION}) explains when to switch to Kafka.\n"
    )
    keys = {label: [f"growth_{kind}_{size}_ms" for size in GROWTH_SIZES] for kind, label in GROWTH.items()}
    cells = [
        [label, *((_cell(rows[key], "klamm") or "omitted") + factors.get(key, "") for key in row)]
        for label, row in keys.items()
        if set(row) <= rows.keys()
    ]
    yield from _table(["", *(f"{size:,}" for size in GROWTH_SIZES)], cells)


def _lines(result: Result, rows: Rows) -> Iterator[str]:
    yield "# Benchmarks\n"
    yield "<!-- Generated by `python -m tools.docs` from compat/bench/ and benchmarks.json; do not edit. -->\n"
    yield from _goals(result)
    yield from _absolute(result, rows)
    yield from _clients(result, rows)
    yield from _growth(result, rows)
    yield from (_METHOD, _COMMANDS, steps_page.SECTION)


def _readme(rows: Rows) -> str:
    """Return the README with the headline results that may be published."""
    shown = [key for key in _HEADLINES if {"klamm", "kafka"} <= rows.get(key, {}).keys()]
    table = "".join(
        f"| {_FIGURES[key]} | {_cell(rows[key], 'klamm')} | {_cell(rows[key], 'kafka')} |\n" for key in shown
    )
    return _README_ROWS.sub(lambda found: found[1] + table, _README.read_text(encoding="utf-8"))


def files(result: Result) -> dict[Path, str]:
    """Return the content of each generated file. A run with a warning does not change the README."""
    samples = publishing.trusted(result)
    rows = {row["metric"]: row for row in report.rows(samples)}
    bars = [
        {**rows[goal.metric], "label": goal.label, "goal_ratio": goal.value(samples, "klamm")}
        for goal in goals.GOALS
        if goal.side == "kafka" and goal.metric in rows
    ]
    page = {DOCS / "benchmarks.md": "\n".join(_lines(result, rows)), DOCS / "benchmarks.svg": plot.svg(bars)}
    return page if result.get("warning") else page | {_README: _readme(rows)}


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
        help="list the page's ratios that differ by more than 25 %% in FILE, or whose baseline is cold or noisy there; "
        "write nothing",
    )
    parser.add_argument(
        "--confirm",
        type=_run_in,
        metavar="FILE",
        help="with --store: a second run of the same commit; the page marks the ratios that --compare lists",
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
