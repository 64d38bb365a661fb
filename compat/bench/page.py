"""Generates docs/internals/benchmarks.md and its plot from benchmarks.json, whose parts come from separate runs.

python -m compat.bench.page --measure table busy     # renew these parts first; needs a quiet machine
"""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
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
    "start_fresh_s": "start until the first response",
    "start_acknowledged_s": "start until the first acknowledged record",
    "start_group_s": "start until the first record of a new group",
    "rest_resident_mb": "resident memory at rest",
    "group_resident_mb": "resident memory after the first record of a group",
    "loaded_resident_mb": "resident memory after the load",
    "tiny_per_s": "requests with one record, 32 connections",
    "tiny_cpu_us": "broker CPU for each",
    "tiny_pipelined_per_s": "requests with one record, 16 connections with 5 under way",
    "tiny_pipelined_cpu_us": "broker CPU for each",
    "many_connections_per_s": "requests with one record, 1,000 connections",
    "produce_16k_mb_s": "produce, batches of 16 KB",
    "produce_1m_mb_s": "produce, batches of 1 MB",
    "fetch_mb_s": "fetch, one connection",
    "rebalance_p50_ms": "rebalance of 100 members",
    "rebalance_1000_p50_ms": "rebalance of 1,000 members",
    "cluster_first_ms": "the first `Cluster()` of a test process, with its imports",
    "cluster_ready_ms": "the second one, with the garbage collection after these imports",
}
"""Metric of the part "table" -> its label on the page."""
_OTHERS: Final = {
    ("apps", "e2e_p50_us"): "from producer to consumer, median at 500 records/s",
    ("apps", "txn_10_per_s"): "transactions with 10 partitions",
    ("apps", "share_10_per_s"): "share group with 10 members",
    ("tls", "tiny_per_s"): "over TLS: requests with one record, 32 connections",
    ("tls", "produce_16k_mb_s"): "over TLS: produce, batches of 16 KB",
    ("log", "partitions_5000_start_s"): "start with 5,000 partitions",
    ("log", "recovery_2000_s"): "start after SIGKILL with 2 GB to check",
    ("cluster", "replicated_librdkafka_mb_s"): "three nodes: produce with acks=all",
    ("cluster", "leader_killed_ms"): "three nodes: no writes after SIGKILL of a leader",
}
_HEADINGS: Final = {
    "klamm": "klamm", "kafka": "Kafka", "pure": "klamm, pure", "klamm-memory": "klamm in memory", "kfake": "kfake",
    "floor": "floor", "asyncio": "asyncio alone",
}  # fmt: skip
_DECISION: Final = "decisions/0007-how-far-one-node-goes.md"
_NOISE: Final = 1.25
"""Runs on one machine differ by this factor."""

_GOALS: Final = """\
Each figure is klamm's divided by that of Apache Kafka {kafka} in the same run, unless the row names something else.
"Native" is klamm as it is installed, with its C code; "pure" is `KLAMM_PURE_PYTHON=1`. "Busy" is beside two processes
that compute all the time. A figure in **bold** misses its goal. [The method](#method) has the machine and the commit.
"""
_COLD: Final = (
    "\nOn the {machine} machine Kafka's JVM was still compiling during {subjects}. These ratios favour klamm."
)
_COLD_PRODUCE: Final = """
Kafka was not warm for the rates of Produce: with batches of 16 KB it reached {plain} here, but {tls} over TLS in
another run. Its rates of small requests and of batches are too low, so these ratios overstate klamm's lead."""
_PROFILES: Final = """\
Profiles show where the time goes in the rows that are near their goal or miss it:

| row | profile |
| --- | --- |
| CPU of a small request | The system calls are those of the floor. Besides them it takes 17,000 instructions: \
a fifth in klamm's C code, and the rest in uvloop and in three short calls of Python. |
| fetch | Four fifths of the CPU time are the kernel's, mostly for copying from the mapped file to the socket. \
Kafka uses `sendfile`. |
| rebalance | A member takes 4,200 bytecodes: 1,850 in the coordinator, 1,250 in connections and 1,100 in codecs. No \
function stands out. |
| start, memory and `Cluster()` | Python imports about 280 modules of klamm, of which none takes more than about 1 %. \
Creating classes and loading bytecode take a third of the time. |
| pure | Python checks each record, and needs 1,600 to 2,100 bytecodes for a small Produce request. |
"""
_CLIENTS: Final = """\
## What clients send

Each client has its default settings, except those in its name. It sends a JSON record of about 300 bytes to a given
partition and waits for the acknowledgement, with a flush if the library would linger; with 12 partitions, it sends one
record to each. The figures are the broker's CPU time for one such step. A proxy has recorded the form of the requests.
"""
_METHOD: Final = """\
## Method

All servers of a run share the cores with each other and with the load. They take turns in each row, A B C and then
C B A, so that a slow moment of the machine meets all of them. A figure is the median of its rounds, and
[benchmarks.json](benchmarks.json) has all {rows} rows, each with its best and worst round. On two cores, differences
below 25 % mean nothing.

| | |
| --- | --- |
| settings | No fsync, one replica, no TLS and no ACLs, unless the row says otherwise. Kafka has its default heap. |
| CPU time | Of all threads of the server, as the scheduler counts it in ns. Kafka's JVM is warmed up first, until \
its compiler threads rest or for 90 s, and their time is left out. |
| loads without a client's name | `compat/bench/loadgen` sends the same batch again and again, with acks=all and \
without a producer id. A small request has one record of 100 bytes; its rate and CPU time are measured \
once the connections are set up. |
| the floor | `compat/bench/floor.c` reads each request, appends its batch to a file and responds. It checks nothing. |
| kfake | The fake cluster of franz-go keeps its data in memory, so its goals are for `klamm start --memory`. |
| ACLs | Kafka's standard authorizer with one ACL for the topics of the load, and 1,000 for others. |
| transactions | Ten producers send one record of 100 bytes to each partition. Both servers have \
`add.partitions.to.txn.retry.backoff.ms=1`: with the default of 20 ms, Kafka's figure mostly measures that pause. |
| groups | Members send their next request at once, so the time is the coordinator's. A rebalance is that of a classic \
group. In consumer, share and streams groups both servers are set to wait 1 s between two assignments. |
| starts | Kafka's times include the start of a JVM, but not `kafka-storage format`. The files are in the page cache. \
Starts have at most three rounds, and memory has one. \
The first records are sent with the requests of an idempotent producer and a classic consumer, repeated after 5 ms. |
| three nodes | Combined nodes with three replicas, `min.insync.replicas=2`, sessions of 2 s and a fetch timeout of \
1 s in the quorum. The rows for 100 to 10,000 partitions are one round, with one server at a time. |

Each part of the figures is from one run:
"""
_COMMANDS: Final = """
The commands need Linux, Java 17, Maven, Go and a C compiler:

```
make bench                                                # a short look; writes .cache/bench.json and a plot
python -m compat.bench --only java --sides klamm,pure     # some rows and sides; --help lists them
python -m compat.bench --only tiny --before ../klamm-old  # beside another checkout
python -m compat.bench.page --measure table busy          # renew these parts, and this page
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
            yield _COLD.format(machine=machine, subjects=", ".join(cold))
    rows = _rows(data, "table")
    plain, tls = (_rows(data, part).get("produce_16k_mb_s", {}) for part in ("table", "tls"))
    if "kafka" in plain and "kafka" in tls and plain["kafka"]["median"] < tls["kafka"]["median"]:
        yield _COLD_PRODUCE.format(plain=_cell(plain, "kafka"), tls=_cell(tls, "kafka"))
    yield "\nThe figures behind these ratios, on the quiet machine:\n"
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
            (f"{sender.key}_acls_cpu_us", "the same, with ACLs", ""),
        )
        if key in rows
    ]
    if cells:
        yield _CLIENTS
        yield from _table(["client", "its Produce requests", *(_HEADINGS[side] for side in sides)], cells)


def _growth(data: Data) -> Iterator[str]:
    if not (rows := _rows(data, "growth")):
        return
    yield "## Ten times as many\n"
    yield (
        "klamm's CPU time for the same work with each connection, partition or member. The goal is at most "
        f"{goals.GROWTH_FACTOR_MAX} times\nthat of the size before. [Decision 7]({_DECISION}) has the sizes from which "
        "to use Kafka.\n"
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
    yield "## Other loads\n"
    cells = [
        [row["label"], _cell(row, "klamm"), _cell(row, "kafka"), _verdict(row), row["part"]]
        for row in _other_rows(data)
    ]
    yield from _table(["", "klamm", "Kafka", "klamm is", "part"], cells)
    yield "![The same figures as bars](benchmarks.svg)\n"
    medians = {key: row["klamm"]["median"] for key, row in _rows(data, "services").items()}
    if "services_http_start_s" in medians:
        yield (
            f"All HTTP services together add "
            f"{1000 * (medians['services_http_start_s'] - medians['services_none_start_s']):.0f} ms to the start and "
            f"{medians['services_http_anonymous_mb'] - medians['services_none_anonymous_mb']:.0f} MB of memory.\n"
        )


def _parts(data: Data) -> Iterator[list[str]]:
    for name, run in data["parts"].items():
        machine = "{system}, {cores} cores, Python {python}".format(**run["machine"])
        yield [name, run["date"], run["commit"], machine, str(run["rounds"])]


def _lines(data: Data) -> Iterator[str]:
    yield "# Benchmarks\n"
    yield "Generated by `python -m compat.bench.page`; do not edit.\n"
    for section in (_goals, _clients, _growth, _others):
        yield from section(data)
    yield _METHOD.format(rows=len(data["rows"]))
    yield from list(_table(["part", "date", "commit", "machine", "rounds"], _parts(data)))[:-1]
    yield _COMMANDS
    yield from steps_page.lines(json.loads((DOCS / "benchmarks-steps.json").read_text(encoding="utf-8")))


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
