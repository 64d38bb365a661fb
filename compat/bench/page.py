"""Generates docs/internals/benchmarks.md and its plot from benchmarks.json, whose parts come from separate runs.

python -m compat.bench.page --measure table busy     # renew these parts first; needs a quiet machine
"""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from textwrap import fill
from typing import Any, Final

from compat.bench import goals, plot, report, steps_page
from compat.bench.metrics import GROWTH, GROWTH_SIZES, SENDERS
from compat.bench.run import COLD_SHARE
from compat.harness.kafka_jars import ROOT
from klamm.kproto.release import KAFKA_VERSION

Data = Mapping[str, Any]
"""benchmarks.json: `parts`, the circumstances of each run by its name, and `rows`, each with its `part`."""

DOCS: Final = ROOT / "docs" / "internals"
_TWO: Final = "--sides klamm,kafka --rounds 3"
PARTS: Final = {
    "table": "",
    "busy": "--only goals --busy",
    "acls": "--only acls",
    "growth": "--only growth --sides klamm",
    "apps": f"--only apps {_TWO}",
    "tls": f"--only tiny,produce-16k,fetch --protection tls {_TWO}",
    "services": "--only http --rounds 3",
    "broker": f"--only broker {_TWO}",
    "log": f"--only log {_TWO}",
    "cluster": "--cluster --rounds 3",
}
"""With their options for `python -m compat.bench`."""
_FIGURES: Final = {
    "start_fresh_s": "startup to the first response",
    "start_acknowledged_s": "startup to the first acknowledged record",
    "start_group_s": "startup to the first record of a new group",
    "rest_resident_mb": "resident memory when idle",
    "group_resident_mb": "resident memory after a consumer group has read its first record",
    "loaded_resident_mb": "resident memory after the load",
    "tiny_per_s": "requests with one record, 32 connections",
    "tiny_cpu_us": "broker CPU per request in that benchmark",
    "tiny_pipelined_per_s": "requests with one record, 16 connections with 5 in flight each",
    "tiny_pipelined_cpu_us": "broker CPU per request in that benchmark",
    "many_connections_per_s": "requests with one record, 1,000 connections",
    "produce_16k_mb_s": "produce, batches of 16 KB",
    "produce_1m_mb_s": "produce, batches of 1 MB",
    "fetch_mb_s": "fetch, one connection",
    "rebalance_p50_ms": "rebalance of 100 members",
    "rebalance_1000_p50_ms": "rebalance of 1,000 members",
    "cluster_first_ms": "the first `Cluster()` of a test process, with its imports",
    "cluster_ready_ms": "the second `Cluster()`, including garbage collection after those imports",
}
"""Metric of the part "table" -> its label on the page."""
_OTHERS: Final = {
    ("apps", "e2e_p50_us"): "median end-to-end latency at 500 records/s",
    ("apps", "txn_10_per_s"): "transactions with 10 partitions",
    ("apps", "share_10_per_s"): "share group with 10 members",
    ("tls", "tiny_per_s"): "over TLS: requests with one record, 32 connections",
    ("tls", "produce_16k_mb_s"): "over TLS: produce, batches of 16 KB",
    ("log", "partitions_5000_start_s"): "startup with 5,000 partitions",
    ("log", "recovery_2000_s"): "startup after SIGKILL with 2 GB to recover",
    ("cluster", "replicated_librdkafka_mb_s"): "three nodes: produce with acks=all",
    ("cluster", "leader_killed_ms"): "three nodes: write outage after killing a leader",
}
_HEADINGS: Final = {
    "klamm": "klamm", "kafka": "Kafka", "pure": "klamm, pure", "klamm-memory": "klamm in memory", "kfake": "kfake",
    "floor": "floor", "asyncio": "asyncio alone",
}  # fmt: skip
_DECISION: Final = "decisions/0007-how-far-one-node-goes.md"
_NOISE: Final = 1.25
"""Runs on one machine differ by this factor."""

_GOALS: Final = """\
This page compares klamm's speed and memory use with Apache Kafka {kafka}. [Method](#method) describes the machine and
the workloads.

## Ratios and goals

Each number is klamm's result divided by Kafka's in the same run, unless the row names another baseline. A **bold**
number misses its goal. "Native" is klamm with its C extension, and "pure" is klamm with `KLAMM_PURE_PYTHON=1`. In the
"busy" columns, two CPU-bound processes ran at the same time.
"""
_COLD: Final = (
    "On the {machine} machine, Kafka's JIT compiler was still active during {subjects}. These ratios favour klamm."
)
_COLD_PRODUCE: Final = """
Kafka had not fully warmed up for the Produce benchmarks. With 16 KB batches it reached {plain} here, but {tls}
over TLS in another run. The ratios for small requests and for batches therefore overstate klamm's lead."""
_PROFILES: Final = """\
Profiling shows where the time goes in the benchmarks that miss or barely meet their goal:

| Benchmark | Where the time goes |
| --- | --- |
| CPU per small request | klamm makes the same system calls as the floor. It also executes 17,000 instructions: \
a fifth in its C extension, and the rest in uvloop and three short Python calls. |
| fetch | The kernel uses four fifths of the CPU time, mostly to copy from the mapped file to the socket. \
Kafka uses `sendfile`. |
| rebalance | Each member costs 4,200 bytecodes: 1,850 in the coordinator, 1,250 in connection handling and 1,100 in \
codecs. No single function dominates. |
| startup, memory and `Cluster()` | Python imports about 280 klamm modules, and none of them takes more than about 1 % \
of the time. Creating classes and loading bytecode take a third. |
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

All servers in a run share the cores with each other and with the load generator. They take turns in the order A B C
and then C B A, so that a temporary slowdown affects all of them. Each result is the median of several rounds.
[benchmarks.json](benchmarks.json) has all {rows} results, with their best and worst rounds. On two cores, differences
below 25 % are not significant.

| Topic | Details |
| --- | --- |
| settings | There is no fsync, replication, TLS or authorizer unless the row says otherwise. Kafka has its default \
heap size. |
| CPU time | This is the total for all of the server's threads, as counted by the scheduler in nanoseconds. Kafka's \
JVM is warmed up until its compiler threads are idle, for at most 90 s. Their CPU time is not counted. |
| rows that name no client | `compat/bench/loadgen` sends the same batch repeatedly, with `acks=all` and no producer \
id. A small request has one 100-byte record. Its rate and CPU time exclude connection setup. |
| floor | The floor is a minimal C server, `compat/bench/floor.c`, that shows the lowest possible cost. It reads each \
request, appends the batch to a file and responds, without any validation. |
| kfake | kfake is franz-go's fake cluster. It keeps its data in memory, so it is compared with \
`klamm start --memory`. |
| ACLs | Kafka's standard authorizer is enabled, with one ACL for the benchmark's topics and 1,000 for other topics. |
| transactions | Ten producers each send one 100-byte record to every partition. Both servers have \
`add.partitions.to.txn.retry.backoff.ms=1`, because Kafka's result would otherwise mostly measure the default 20 ms \
backoff. |
| groups | Members send their next request immediately, so the result measures the coordinator. The rebalance rows use \
a classic group. For other group types, both servers are configured to wait 1 s between assignments. |
| startup | Kafka's times include starting the JVM, but not `kafka-storage format`. All files are in the page cache. \
Startup is measured in at most three rounds, and memory in one. The first records use the requests of an idempotent \
producer and a classic consumer, retried every 5 ms. |
| three nodes | The cluster has combined nodes, three replicas, `min.insync.replicas=2`, a 2 s broker session timeout \
and a 1 s quorum fetch timeout. The results for 100 to 10,000 partitions are from one round, with one server running \
at a time. |

The results come from these runs, called parts:
"""
_COMMANDS: Final = """
To run the benchmarks, you need Linux, Java 17, Maven, Go and a C compiler:

```bash
make bench                                                # a short run; writes .cache/bench.json and a plot
python -m compat.bench --only java --sides klamm,pure     # some benchmarks and servers; --help lists them
python -m compat.bench --only tiny --before ../klamm-old  # compares with another checkout
python -m compat.bench.page --measure table busy          # reruns these parts and updates this page
```
"""


def renewed(data: Data, part: str, result: Mapping[str, Any], *, is_whole: bool = True) -> Data:
    """`data` with the result of a run as `part`. If it is not whole, the part keeps its other rows."""
    run = {key: result[key] for key in ("date", "commit", "machine", "load_before", "rounds", "seconds")}
    rows = [
        {"part": part} | {key: cell for key, cell in row.items() if not key.startswith("before")}
        for row in result["rows"]
    ]
    metrics = {row["metric"] for row in rows}
    if not is_whole:
        run = dict(data["parts"][part])
    for key in ("sent", "compiler_shares"):
        if result.get(key):
            run[key] = run.get(key, {}) | result[key]
    kept = [row for row in data["rows"] if row["part"] != part or not (is_whole or row["metric"] in metrics)]
    parts = {**data["parts"], part: run}
    return {
        "kafka": KAFKA_VERSION,
        "parts": {name: parts[name] for name in PARTS if name in parts},
        "rows": sorted(kept + rows, key=lambda row: list(PARTS).index(row["part"])),
    }


def data_file(data: Data) -> str:
    """JSON with a line for each part and row."""
    parts = ",\n".join(f"{json.dumps(name)}: {json.dumps(run)}" for name, run in data["parts"].items())
    rounded = json.loads(json.dumps(data["rows"]), parse_float=lambda text: float(f"{float(text):.4g}"))
    rows = ",\n".join(map(json.dumps, rounded))
    return f'{{"kafka": "{data["kafka"]}", "parts": {{\n{parts}\n}}, "rows": [\n{rows}\n]}}\n'


def _rows(data: Data, part: str) -> dict[str, dict[str, Any]]:
    return {row["metric"]: row for row in data["rows"] if row["part"] == part}


def _cell(row: Mapping[str, Any], side: str) -> str:
    if side not in row:
        return ""
    unit = {"1/s": "/s", "us": " µs", "us/req": " µs"}.get(row["unit"], f" {row['unit']}")
    return report.short(row[side]["median"]) + unit


def _table(headings: Sequence[str], rows: Iterable[Sequence[str]]) -> Iterator[str]:
    """Without the columns that are empty."""
    rows = list(rows)
    shown = [column for column in range(len(headings)) if any(row[column] for row in rows)]
    for cells in (headings, ["---"] * len(headings), *rows):
        yield f"| {' | '.join(cells[column] for column in shown)} |"
    yield ""


def _goals(data: Data) -> Iterator[str]:
    quiet, busy = (goals.medians(_rows(data, part).values()) for part in ("table", "busy"))
    columns = {
        "native": (quiet, "klamm"), "pure": (quiet, "pure"),
        "native, busy": (busy, "klamm"), "pure, busy": (busy, "pure"),
    }  # fmt: skip
    yield _GOALS.format(kafka=data["kafka"])
    yield from goals.table("klamm to Kafka", goals.GOALS, columns)
    for part, machine in (("table", "quiet"), ("busy", "busy")):
        shares = data["parts"].get(part, {}).get("compiler_shares", {})
        if cold := [f"`{subject}`" for subject, share in shares.items() if share > COLD_SHARE]:
            yield "\n" + fill(_COLD.format(machine=machine, subjects=", ".join(cold)), 120, break_on_hyphens=False)
    rows = _rows(data, "table")
    plain, tls = (_rows(data, part).get("produce_16k_mb_s", {}) for part in ("table", "tls"))
    if "kafka" in plain and "kafka" in tls and plain["kafka"]["median"] < tls["kafka"]["median"]:
        yield _COLD_PRODUCE.format(plain=_cell(plain, "kafka"), tls=_cell(tls, "kafka"))
    yield "\n## Absolute results\n\nThese are the results behind the ratios, from the quiet machine:\n"
    cells = [[label, *(_cell(rows[key], side) for side in _HEADINGS)] for key, label in _FIGURES.items() if key in rows]
    yield from _table(["", *_HEADINGS.values()], cells)
    yield _PROFILES


def _clients(data: Data) -> Iterator[str]:
    rows, sent = _rows(data, "table") | _rows(data, "acls"), data["parts"]["table"].get("sent", {})
    sides = "klamm", "kafka", "pure", "kfake"
    cells = [
        [label, form, *(_cell(rows[key], side) for side in sides)]
        for sender in SENDERS
        for key, label, form in (
            (f"{sender.key}_cpu_us", sender.label, report.form(sent[sender.key]) if sender.key in sent else ""),
            (f"{sender.key}_acls_cpu_us", f"{sender.label}, with ACLs", ""),
        )
        if key in rows
    ]
    if cells:
        yield _CLIENTS
        yield from _table(["client", "Produce requests", *(_HEADINGS[side] for side in sides)], cells)


def _growth(data: Data) -> Iterator[str]:
    if not (rows := _rows(data, "growth")):
        return
    yield "## Scaling\n"
    yield (
        "The table shows klamm's total CPU time as the number of connections, partitions or members grows. The goal "
        f"is that\nten times as many cost at most {goals.GROWTH_FACTOR_MAX} times as much.\n"
        f"[The limits of one node]({_DECISION}) explains when to switch to Kafka.\n"
    )
    medians = goals.medians(rows.values())
    factors = {
        goal.metric: f" ({goals.cell(goal, factor)} times)"
        for goal in goals.GROWTH_GOALS
        if (factor := goal.value(medians, "klamm"))
    }
    keys = {label: [f"growth_{kind}_{size}_ms" for size in GROWTH_SIZES] for kind, label in GROWTH.items()}
    cells = [
        [label, *(_cell(rows.get(key, {}), "klamm") + factors.get(key, "") for key in row)]
        for label, row in keys.items()
    ]
    yield from _table(["", *(f"{size:,}" for size in GROWTH_SIZES)], cells)


def _other_rows(data: Data) -> list[dict[str, Any]]:
    rows = {(row["part"], row["metric"]): row for row in data["rows"] if row["ratio"]}
    return [rows[key] | {"label": label} for key, label in _OTHERS.items() if key in rows]


def _verdict(row: Mapping[str, Any]) -> str:
    advantage = plot.advantage(row)
    assert advantage is not None
    factor = max(advantage[0], 1 / advantage[0])
    if factor < _NOISE:
        return "about equal"
    return f"{factor:.2g} times better" if advantage[0] > 1 else f"**{factor:.2g} times worse**"


def _others(data: Data) -> Iterator[str]:
    yield "## Other workloads\n"
    cells = [
        [row["label"], _cell(row, "klamm"), _cell(row, "kafka"), _verdict(row), row["part"]]
        for row in _other_rows(data)
    ]
    yield from _table(["", "klamm", "Kafka", "klamm is", "part"], cells)
    yield "![The same results as a bar chart](benchmarks.svg)\n"
    medians = {key: row["klamm"]["median"] for key, row in _rows(data, "services").items()}
    if "services_http_start_s" in medians:
        yield (
            f"All HTTP services together add "
            f"{1000 * (medians['services_http_start_s'] - medians['services_none_start_s']):.0f} ms to startup and "
            f"{medians['services_http_anonymous_mb'] - medians['services_none_anonymous_mb']:.0f} MB of memory.\n"
        )


def _parts(data: Data) -> Iterator[list[str]]:
    for name, run in data["parts"].items():
        machine = "{system}, {cores} cores, Python {python}".format(**run["machine"])
        yield [name, run["date"], run["commit"], machine, str(run["rounds"])]


def _lines(data: Data) -> Iterator[str]:
    yield "# Benchmarks\n"
    yield "<!-- Generated by `python -m tools.docs` from compat/bench/ and benchmarks.json; do not edit. -->\n"
    for section in (_goals, _clients, _growth, _others):
        yield from section(data)
    yield _METHOD.format(rows=len(data["rows"]))
    yield from list(_table(["part", "date", "commit", "machine", "rounds"], _parts(data)))[:-1]
    yield _COMMANDS
    yield steps_page.SECTION


def files(data: Data) -> dict[str, str]:
    """Name in docs/internals/ -> content."""
    return {"benchmarks.md": "\n".join(_lines(data)), "benchmarks.svg": plot.svg(_other_rows(data))}


def _stored() -> Data:
    data: Data = json.loads((DOCS / "benchmarks.json").read_text(encoding="utf-8"))
    return data


def _measure(part: str, further: list[str], is_whole: bool) -> bool:
    """Run a part and store its figures, also if some rows fail. Returns whether none has."""
    from compat.bench.__main__ import bench, commit, lines, parse

    if not is_whole and (stored := _stored()["parts"].get(part, {}).get("commit")) != commit(ROOT):
        sys.exit(f"--only needs the commit of the part {part}, {stored}; without it, the whole part is measured")
    result = bench(parse([*PARTS[part].split(), *further]))
    print("\n".join(lines(result)), flush=True)
    text = data_file(renewed(_stored(), part, result, is_whole=is_whole))
    (DOCS / "benchmarks.json").write_text(text, encoding="utf-8")
    return not result["failed"]


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m compat.bench.page", description=__doc__.partition("\n")[0])
    parser.add_argument("--measure", nargs="*", choices=PARTS, help="renew these parts first; without a name, all")
    parser.add_argument("--only", metavar="NAMES", help="with one part: only these of its subjects, on its commit")
    parser.add_argument("--rounds", metavar="N", help="with --measure: in place of the rounds of the parts")
    parser.add_argument("--before", metavar="DIR", help="with --measure: another checkout, whose figures are printed")
    options = parser.parse_args()
    parts = list(PARTS) if options.measure == [] else options.measure or []
    further = [f"--{name}={value}" for name in ("only", "rounds", "before") if (value := getattr(options, name))]
    if further and not parts:
        parser.error(f"{further[0].partition('=')[0]} requires --measure")
    if options.only and (len(parts) > 1 or options.rounds):
        parser.error("--only requires a single part, with its own rounds")
    succeeded = [_measure(part, further, not options.only) for part in parts]
    for name, text in files(_stored()).items():
        (DOCS / name).write_text(text, encoding="utf-8")
    return 0 if all(succeeded) else 1


if __name__ == "__main__":
    sys.exit(main())
