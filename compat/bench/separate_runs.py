"""The sections of the benchmark page that do not come from benchmarks.json. Each names the klamm that it measured."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from textwrap import fill
from typing import Final, TypedDict

from compat.harness.kafka_jars import ROOT

RESTARTS: Final = ROOT / "docs" / "internals" / "restarts.json"

_RESTART_METHOD: Final = """\
```bash
python -m compat.bench.restarts --before ../klamm-0.3 --scale 1 10
```

The benchmark writes a history to one broker with the default profile, lets it idle, and kills it with SIGKILL. It then
measures the CPU time of the broker and its child processes, from the restart until a group has its offsets, a
transaction has committed, and a read has returned records. The files are in the page cache. klamm's figures are the
median of three restarts on copies of the same files. Kafka and the earlier klamm restart once, and only at the
first scale. The cost depends on how much was written since the last compaction or snapshot, so a longer history can
restart faster. This is a separate run, whose times are not comparable with those above.

Offsets are committed 20 at a time. Each transaction writes one record, and the batches come from an idempotent
producer. Topics are created and deleted 100 at a time. Committing offsets takes more CPU time than in 0.3.0, because
the figure includes their compaction. A restart begins with a new process on every side. Kafka's writes are left out,
because its JVM is not warm."""
_CONTAINERS: Final = """\
## Testcontainers

`python -m compat.bench.in_containers` measured `klamm testcontainers` during the development of 0.3.0, on an idle
machine with 2 cores. A whole suite gains less than a container's startup, because its tests take most of its time.

| What is timed | `--image` | `--release` | klamm | Kafka | Ratio |
| --- | --- | --- | ---: | ---: | ---: |
| starting a container with Python's module | `confluentinc/cp-kafka:8.0.0` | 4.4 | 0.15 s | 5.1 s | 0.03 |
| [basica](https://github.com/nicolabovolato/basica): \
10 tests in Node | `confluentinc/cp-kafka:7.6.1` | 3.9 | 16 s | 29 s | 0.60 |
| [hexkit](https://github.com/ghga-de/hexkit): \
16 tests in Python | `confluentinc/cp-kafka:7.8.0` | 3.9 | 19 s | 30 s | 0.66 |
| [testcontainers-samples](https://github.com/sivaprasadreddy/testcontainers-samples): \
one Spring Boot test with PostgreSQL | `confluentinc/cp-kafka:7.5.0` | 3.9 | 35 s | 40 s | 0.84 |

After a round that warmed the caches, the sides took turns for five rounds in the first row, and for three in the
others. A figure is the mean of the middle rounds, and a ratio is the same mean of the rounds' ratios, so it can
differ from the quotient of two figures.

Kafka ran in podman, in an image built from its jars. The suites got Kafka 3.9 because they ask for ZooKeeper. Pulling
an image and starting Ryuk are not included. A suite's time includes the startup of `klamm testcontainers`, but the
first row does not."""
_RECORD_PATH: Final = """\
## Compaction, controls and commands

`python -m compat.bench.record_path` measured the CPU time of work that handles each record or partition, on an idle
machine with 2 cores. It ran klamm with its C extension, during the development of 0.5.0. A ratio above 1 means that
klamm needs more CPU time than the peer.

| Work | Peer | klamm | The peer | Ratio |
| --- | --- | ---: | ---: | ---: |
| compaction of 1,000,000 records | Kafka | 1.94 s | 2.12 s | 0.91 |
| compaction of 400,000 records with zstd | Kafka | 1.58 s | 1.30 s | 1.22 |
| librdkafka follows 1,000 mostly idle partitions | Kafka | 1.39 s | 1.90 s | 0.73 |
| `cluster.produce`, 100,000 records | confluent-kafka | 2.63 s | 1.48 s | 1.78 |
| `cluster.records`, 100,000 records | confluent-kafka | 0.36 s | 0.35 s | 1.02 |
| `cluster.records(where=...)`, 100,000 records | confluent-kafka | 1.15 s | 1.13 s | 1.02 |
| `consume`, 200,000 records | kcat | 1.15 s | 0.58 s | 1.98 |
| filter by a word, 200,000 records | kcat | 1.19 s | 0.55 s | 2.18 |
| filter by a field, 200,000 records | kcat | 2.98 s | 1.84 s | 1.62 |
| `copy`, 200,000 records | kcat | 3.04 s | 0.85 s | 3.58 |

Each record has a key and about 100 bytes of JSON. A figure is the median of three alternating rounds, after a warm-up
round. Kafka gets two more warm-up rounds, and its JIT compiler is not counted.

- **Beside Kafka,** only the broker's time counts. Compaction gets keys that are drawn from half as many as there are
  records, in batches of up to 2,000. The consumer receives 300 records, one at a time.
- **Beside confluent-kafka,** the time is that of the test's process and of the broker, which is klamm on both sides.
- **Beside kcat,** only the commands' time counts, including their startup. kcat filters through grep or jq. Its copy is
  a pipe of two kcats, which keeps no headers."""
_OFFLOADING: Final = """\
## Threads and processes

These figures, from two cores, explain two design choices:

- In klamm 0.1.0, [compacting](storage.md#cleaner-settings) in a thread cut one client's produce rate from 20,000 to
  2,400 requests per second, and raised its 99th percentile latency from 0.1 ms to 5 ms. Compacting in a child process
  affected neither.
- During the development of 0.2.0,
  [passing a request](decisions/0007-how-far-one-node-goes.md#why-a-broker-uses-one-core) to another process and back
  cost 12 to 15 µs of CPU time, and passing it to a thread cost 26 µs. In batches of 16, the cost fell below 2 µs per
  request.
"""


class Restarts(TypedDict):
    """A run of `python -m compat.bench.restarts`."""

    date: str
    version: str
    before_version: str | None
    kafka: str
    cores: int | None
    busy_cores: float
    """The cores that other processes used before or after the run, whichever is more."""
    idle_s: float
    seconds: dict[str, dict[str, float]]
    """History -> measurement -> CPU time. The first history is the empty one."""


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
    before = f"klamm {run['before_version']}"
    restart_columns = {
        "klamm restart": "klamm",
        "kafka restart": f"Kafka {run['kafka']}",
        "before restart": before,
        "upgrade": f"klamm on the files of {run['before_version']}",
    }
    write_columns = {"klamm write": "klamm", "before write": before, "klamm idle": "klamm while idle"}
    written = dict(list(run["seconds"].items())[1:])
    restarts = _table("CPU time of a restart, by history", restart_columns, run["seconds"])
    writes = _table("CPU time to write the history", write_columns, written)
    return "\n".join([fill(conditions, 120), *restarts, *writes])


def sections() -> list[str]:
    restarts = restart_tables(json.loads(RESTARTS.read_text(encoding="utf-8")))
    return ["## Restarting an old directory", restarts, _RESTART_METHOD, _CONTAINERS, _RECORD_PATH, _OFFLOADING]
