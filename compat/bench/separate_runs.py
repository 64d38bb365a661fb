"""The sections of the benchmark page that do not come from benchmarks.json. Figures name the klamm that ran."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from textwrap import fill
from typing import Final, TypedDict

from compat.harness.kafka_jars import ROOT

RESTARTS: Final = ROOT / "docs" / "internals" / "restarts.json"
EVERYDAY: Final = ROOT / "docs" / "internals" / "everyday.json"

_RESTART_METHOD: Final = """\
```bash
python -m compat.bench.restarts --scale 1 3
```

The benchmark writes a history to one broker with the default profile, lets it idle, and kills it with SIGKILL. It then
measures the CPU time of the broker and its child processes, from the restart until a group has its offsets, a
transaction has committed, and a read has returned records. The files are in the page cache. klamm's figures are the
median of three restarts on copies of the same files. Kafka restarts once, and only at the first scale. The cost depends
on how much was written since the last compaction or snapshot, so a longer history can restart faster. This is a
separate run, whose times are not comparable with those above.

Offsets are committed 20 at a time, and the time to write them includes their compaction. Each transaction writes one
record, and the batches come from an idempotent producer. Topics are created and deleted 100 at a time. Each request of
the share group acknowledges one record in each of 20 partitions. A restart begins with a new process on both sides.
Kafka's writes are left out, because its JVM is not warm."""
_EVERYDAY_METHOD: Final = """\
```bash
python -m compat.bench.everyday
```

The times are CPU times, and a ratio above 1 means that klamm needs more than the peer. Each record is an order of about
180 bytes as JSON. klamm and its peer take turns, and a time is the median of the rounds.

- **`cluster.*`** counts the test's process, which contains the broker. So the peer's time includes a klamm broker too.
- **A command** counts only itself, with its startup, and so does its peer.
- **`serializers.*`** converts from and to dicts on both sides, so for Protobuf the peer also uses `json_format`.
  `cluster.records` also serializes each value again, to find out whether it has to keep the original bytes.
- **`waiting.*`** counts one second of waiting, after the first read of the topic.
- **`loop-fault`** counts a broker whose client produces, fetches and commits one record at a time, while a fault rule
  waits for Produce requests to another topic.
- **`spring-reset`** is the elapsed time of a Spring Boot test that resets a shared cluster, produces a record, and
  waits until its listener has it."""
_CONTAINERS: Final = """\
## Testcontainers

`klamm testcontainers` saves most of a Kafka container's startup time. A whole suite gains less, because its tests take
most of its time. These commands compare both on your machine, and need Linux, root, podman, Java 17 and Maven:

```bash
python -m compat.bench.in_containers    # starts a container with Python's module
python -m compat.bench.in_containers --image confluentinc/cp-kafka:7.6.0 --release 3.9 -- pytest ../shop/tests
```

After a round that warms the caches, the sides take turns for five rounds. A figure is the mean of the middle rounds.
Kafka runs in podman, in an image built from its jars; a suite that asks for ZooKeeper needs `--release 3.9`. Pulling an
image and starting Ryuk are not included. A suite's time includes the startup of `klamm testcontainers`."""
_RECORD_PATH: Final = """\
## Compaction, controls and commands

`python -m compat.bench.record_path` measured the CPU time of work that handles each record or partition, on an idle
machine with 2 cores. It ran klamm 0.7.0 with its C extension. A ratio above 1 means that klamm needs more CPU time than
the peer.

| Work | Peer | klamm | The peer | Ratio |
| --- | --- | ---: | ---: | ---: |
| compaction of 1,000,000 records | Kafka | 0.71 s | 0.93 s | 0.76 |
| compaction of 400,000 records with zstd | Kafka | 0.45 s | 0.57 s | 0.80 |
| librdkafka follows 1,000 mostly idle partitions | Kafka | 0.55 s | 0.67 s | 0.82 |
| `cluster.produce`, 100,000 records | confluent-kafka | 1.05 s | 0.56 s | 1.87 |
| `cluster.records`, 100,000 records | confluent-kafka | 0.21 s | 0.15 s | 1.37 |
| `cluster.records(where=...)`, 100,000 records | confluent-kafka | 0.42 s | 0.48 s | 0.87 |
| `consume`, 200,000 records | kcat | 0.39 s | 0.25 s | 1.58 |
| filter by a word, 200,000 records | kcat | 0.40 s | 0.22 s | 1.80 |
| filter by a field, 200,000 records | kcat | 1.11 s | 0.76 s | 1.46 |
| `copy`, 200,000 records | kcat | 1.40 s | 0.36 s | 3.91 |

Each record has a key and about 100 bytes of JSON. A figure is the median of three alternating rounds, after a warm-up
round. Kafka gets two more warm-up rounds, and its JIT compiler is not counted.

- **Beside Kafka,** only the broker's time counts. Compaction gets keys that are drawn from half as many as there are
  records, in batches of up to 2,000. The consumer receives 300 records, one at a time.
- **Beside confluent-kafka,** the time is that of the test's process and of the broker, which is klamm on both sides.
- **Beside kcat,** only the commands' time counts, including their startup. kcat filters through grep or jq. Its copy is
  a pipe of two kcats, which keeps no headers."""
_MEMORY: Final = """\
## Memory of reading and writing

`python -m compat.bench.route_memory` measured the peak of the anonymous memory in MB with klamm 0.7.0, for records of
500 bytes. For the broker, a figure is its growth during the work. A row has the highest figures of its variants.

| Work | 10,000 records | 100,000 records |
| --- | ---: | ---: |
| the command `produce` | 28 | 28 |
| the command `copy` | 23 | 25 |
| the command `consume` | 22 | 23 |
| the command `log dump` | 17 | 17 |
| the broker, for a REST request that reads records | 2 | 2 |
| the broker, for a REST v3 stream that writes them | 39 | refused, as larger than 16 MiB |
| the broker, for an export from the console | 33 | 38 |
"""


class Restarts(TypedDict):
    """A run of `python -m compat.bench.restarts`."""

    date: str
    version: str
    kafka: str
    cores: int | None
    busy_cores: float
    """The cores that other processes used before or after the run, whichever is more."""
    idle_s: float
    seconds: dict[str, dict[str, float]]
    """History -> measurement -> CPU time. The first history is the empty one."""


class EverydayRow(TypedDict):
    """`seconds` has klamm's time and that of its peer, if it has one. `before` has those of the earlier version."""

    name: str
    size: int
    peer: str
    goal: float
    seconds: list[float]
    before: list[float]


class Everyday(TypedDict):
    """A run of `python -m compat.bench.everyday`."""

    date: str
    version: str
    cores: int | None
    busy_cores: float
    rows: list[EverydayRow]


EVERYDAY_HEADER: Final = "| Work | Records | Peer | klamm | The peer | Ratio |"


def everyday_line(row: EverydayRow) -> str:
    own_s, *peer = row["seconds"]
    beside = f"{peer[0]:.3f} s | {own_s / peer[0]:.2f}" if peer else " | "
    return f"| `{row['name']}` | {row['size']:,} | {row['peer']} | {own_s:.3f} s | {beside} |"


def _everyday_sections() -> list[str]:
    run: Everyday = json.loads(EVERYDAY.read_text(encoding="utf-8"))
    conditions = (
        f"klamm {run['version']} was measured on {run['date']}, on {run['cores']} cores. Other processes used "
        f"at most {run['busy_cores']:.2f} of them just before and after the run."
    )
    table = [EVERYDAY_HEADER, "| --- | ---: | --- | ---: | ---: | ---: |", *map(everyday_line, run["rows"])]
    return ["## Schemas, single controls and waits", fill(conditions, 120), "\n".join(table), _EVERYDAY_METHOD]


def _table(title: str, columns: Mapping[str, str], rows: Mapping[str, Mapping[str, float]]) -> Iterator[str]:
    keys = [key for key in columns if any(key in seconds for seconds in rows.values())]
    yield f"\n| {title} | {' | '.join(columns[key] for key in keys)} |"
    yield "| --- |" + " ---: |" * len(keys)
    for history, seconds in rows.items():
        cells = [f"{seconds[key]:.2f} s" if key in seconds else "" for key in keys]
        if any(cells):
            yield f"| {history} | {' | '.join(cells)} |"


def restart_tables(run: Restarts) -> str:
    """Format a run's conditions and results as Markdown."""
    conditions = (
        f"klamm {run['version']} was measured on {run['date']}, on {run['cores']} cores. Other processes used "
        f"at most {run['busy_cores']:.2f} of them just before and after the run. "
        f"Each broker was idle for {run['idle_s']:g} s before it was killed."
    )
    restart_columns = {"klamm restart": "klamm", "kafka restart": f"Kafka {run['kafka']}"}
    write_columns = {"klamm write": "klamm", "klamm idle": "klamm while idle"}
    written = dict(list(run["seconds"].items())[1:])
    restarts = _table("CPU time of a restart, by history", restart_columns, run["seconds"])
    writes = _table("CPU time to write the history", write_columns, written)
    return "\n".join([fill(conditions, 120), *restarts, *writes])


def sections() -> list[str]:
    run: Restarts = json.loads(RESTARTS.read_text(encoding="utf-8"))
    restarts = restart_tables(run)
    return [
        "## Restarting an old directory",
        restarts,
        _RESTART_METHOD,
        _CONTAINERS,
        *_everyday_sections(),
        _RECORD_PATH,
        _MEMORY,
    ]
