"""Generates docs/benchmarks.md and its plot from docs/benchmarks.json, which has all rows of one run.

python -m compat.bench.page --measure     # run all benchmarks first; needs a quiet machine
"""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Iterator, Mapping
from typing import Any, Final

from compat.bench import plot, report, steps_page
from compat.harness.kafka_jars import ROOT
from klamm.kproto.release import KAFKA_VERSION

DOCS: Final = ROOT / "docs"
ROUNDS: Final = 3
_PROTECTED: Final = "--only tiny,produce-16k,fetch,rate"
PARTS: Final = {
    "broker": "",
    "log": "--log",
    "services": "--only services,watched",
    "tls": f"--protection tls {_PROTECTED}",
    "acls": f"--protection acls {_PROTECTED}",
    "cluster": "--cluster",
}
"""The parts of a run, with their options for `python -m compat.bench`."""
SUMMARY: Final = {
    ("broker", "start_fresh_s"): "start until the first response",
    ("broker", "rest_resident_mb"): "resident memory at rest",
    ("broker", "loaded_resident_mb"): "resident memory after the load",
    ("broker", "e2e_p50_us"): "from producer to consumer, median at 500 records/s",
    ("broker", "tiny_per_s"): "requests with one record, 32 connections",
    ("broker", "many_connections_per_s"): "requests with one record, 1,000 connections",
    ("broker", "produce_16k_mb_s"): "produce, batches of 16 KB",
    ("broker", "produce_1m_mb_s"): "produce, batches of 1 MB",
    ("tls", "produce_16k_mb_s"): "produce over TLS, batches of 16 KB",
    ("broker", "fetch_mb_s"): "fetch, one connection",
    ("broker", "txn_10_per_s"): "transactions with 10 partitions",
    ("broker", "rebalance_p50_ms"): "rebalance of 100 members",
    ("broker", "share_10_per_s"): "share group with 10 members",
    ("log", "partitions_5000_start_s"): "start with 5,000 partitions",
    ("cluster", "replicated_librdkafka_mb_s"): "three nodes: produce with acks=all",
    ("cluster", "leader_killed_ms"): "three nodes: no writes after SIGKILL of a leader",
}
"""(Part, metric) -> its label on the page."""
_NOISE: Final = 1.25
"""Runs on one machine differ by this factor."""

_METHOD: Final = """\
## Method

Both servers run side by side and share the cores with the load generator, `compat/bench/loadgen`. They take turns in
each metric, A B and then B A, so that a slow moment of the machine meets both. Kafka's JVM is warmed up first. A figure
is the median of {rounds} rounds. On two cores, differences below 25 % mean nothing.

| | |
| --- | --- |
| settings | No fsync, one replica, no TLS and no ACLs, unless the row says otherwise. Kafka has its default heap. |
| transactions | Ten producers send one record of 100 bytes to each partition. Both servers have \
`add.partitions.to.txn.retry.backoff.ms=1`: with the default of 20 ms, Kafka's figure mostly measures that pause. |
| groups | Members send their next request at once, so the time is the coordinator's. In consumer, share and streams \
groups both servers are set to wait 1 s between two assignments, which is most of the time for joins. |
| starts | Kafka's times include the start of a JVM. The data is in the page cache. |
| three nodes | Combined nodes with three replicas, `min.insync.replicas=2`, sessions of 2 s and a fetch timeout of \
1 s in the quorum. The rows for 100 to 10,000 partitions are one round, with one server at a time. |

A node serves its requests on one core. That is why klamm loses where Kafka spreads many small requests over several
threads.

The commands need Java 17, Maven and Go:

```
make bench                                              # a short look; writes .cache/bench.json and a plot
python -m compat.bench --only rebalance,produce-sizes   # some metrics; --help lists them
python -m compat.bench.page --measure                   # all of them, and this page
```
"""


def measure() -> dict[str, Any]:
    """Run all parts. Raises RuntimeError if a metric fails."""
    from compat.bench.__main__ import bench, parse

    run: dict[str, Any] = {"kafka": KAFKA_VERSION, "rounds": ROUNDS, "rows": []}
    for part, options in PARTS.items():
        result = bench(parse(["--rounds", str(ROUNDS), *options.split()]))
        if result["failed"]:
            raise RuntimeError(f"failed in part {part}: {result['failed']}")
        run |= {"date": result["began"].split()[0], "machine": result["machine"]}
        run["rows"] += [{"part": part, **row} for row in result["rows"]]
    return run


def data_file(run: Mapping[str, Any]) -> str:
    """JSON with a line for each row."""
    head = json.dumps({key: value for key, value in run.items() if key != "rows"})
    rows = json.loads(json.dumps(run["rows"]), parse_float=lambda text: float(f"{float(text):.4g}"))
    return head[:-1] + ', "rows": [\n' + ",\n".join(map(json.dumps, rows)) + "\n]}\n"


def summary(run: Mapping[str, Any]) -> list[dict[str, Any]]:
    rows = {(row["part"], row["metric"]): row for row in run["rows"]}
    return [rows[key] | {"label": label} for key, label in SUMMARY.items()]


def _line(row: Mapping[str, Any]) -> str:
    advantage = plot.advantage(row)
    assert advantage is not None
    factor = max(advantage[0], 1 / advantage[0])
    verdict = f"{factor:.2g} times better" if advantage[0] > 1 else f"**{factor:.2g} times worse**"
    ours, theirs = (f"{report.short(row[side]['median'])} {row['unit']}" for side in ("klamm", "kafka"))
    cells = row["label"], ours, theirs, "about equal" if factor < _NOISE else verdict
    return f"| {' | '.join(cells)} |".replace(" 1/s", "/s").replace(" us ", " µs ")


def _lines(run: Mapping[str, Any]) -> Iterator[str]:
    machine = run["machine"]
    yield "# Benchmarks\n"
    yield "Generated by `python -m compat.bench.page`; do not edit.\n"
    yield (
        f"klamm beside Apache Kafka {run['kafka']}, from one run on {run['date']}: Linux, {machine['cores']} cores, "
        f"Python {machine['python']}.\n[benchmarks.json](benchmarks.json) has all {len(run['rows'])} rows of the run, "
        "each with its best and worst round.\n"
    )
    yield "| | klamm | Kafka | klamm is |\n| --- | --- | --- | --- |"
    yield from map(_line, summary(run))
    yield "\n![The same figures as bars](benchmarks.svg)\n"
    medians = {row["metric"]: row["klamm"]["median"] for row in run["rows"] if row["part"] in ("broker", "services")}
    yield (
        f"In a test, the first `Cluster()` of a process is ready after {medians['cluster_first_ms']:.0f} ms, imports "
        f"included, and each further one after {medians['cluster_ready_ms']:.0f} ms.\nAll HTTP services together add "
        f"{1000 * (medians['services_http_start_s'] - medians['services_none_start_s']):.0f} ms to the start and "
        f"{medians['services_http_anonymous_mb'] - medians['services_none_anonymous_mb']:.0f} MB of memory.\n"
    )
    yield _METHOD.format(rounds=run["rounds"])
    yield from steps_page.lines(json.loads((DOCS / "benchmarks-steps.json").read_text(encoding="utf-8")))


def files(run: Mapping[str, Any]) -> dict[str, str]:
    """Name in docs/ -> content."""
    return {"benchmarks.md": "\n".join(_lines(run)), "benchmarks.svg": plot.svg(summary(run))}


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m compat.bench.page", description=__doc__.partition("\n")[0])
    parser.add_argument("--measure", action="store_true", help="run all benchmarks first")
    data = DOCS / "benchmarks.json"
    if parser.parse_args().measure:
        data.write_text(data_file(measure()), encoding="utf-8")
    for name, text in files(json.loads(data.read_text(encoding="utf-8"))).items():
        (DOCS / name).write_text(text, encoding="utf-8")
    return 0


if __name__ == "__main__":
    sys.exit(main())
