"""Measures the memory of each route for reading and writing records, for a usual topic and one ten times as large.

    python -m compat.bench.route_memory [--records 10000] [--cap 1024] [--only export]

A record has 500 bytes of JSON. Each route gets a newly started broker with its data on disk. A figure is the peak of
the anonymous memory, which leaves out the mapped segment files, and is sampled every 20 ms. For the broker it is the
growth during the route. Both processes run with RLIMIT_DATA set to `--cap` MB. It needs Linux.
"""

from __future__ import annotations

import argparse
import json
import resource
import shlex
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any, Final

import psutil
from confluent_kafka import Producer

_KLAMM: Final = shlex.join([sys.executable, "-m", "klamm"])
_GET: Final = "curl -fsS '{http}"
_EXPORT: Final = _GET + "/api/export?format=jsonl&"
_WRITES: Final = {
    "produce, from a file": "{klamm} produce target < lines",
    "produce, from a pipe": "cat lines | {klamm} produce target",
    "produce --json": "{klamm} produce target --json < records",
    "produce --documents, one line": "{klamm} produce target --documents < array",
    "kafka-console-producer": "{klamm} kafka-console-producer --bootstrap-server {servers} --topic target < lines",
    "copy": "{klamm} copy plain target",
    "REST v3, a stream": _GET + "/v3/clusters/{cluster_id}/topics/target/records' -X POST -T - "
    "-H 'Content-Type: application/json' < requests",
}
_READS: Final = {
    "consume": "{klamm} consume plain -e",
    "consume --json": "{klamm} consume plain -e --json",
    "consume --filter": "{klamm} consume plain -e --filter 'value.id>=0'",
    "consume, zstd": "{klamm} consume zstd -e",
    "consume, 200 partitions": "{klamm} consume wide -e",
    "kafka-console-consumer": "{klamm} kafka-console-consumer --bootstrap-server {servers} --topic plain "
    "--from-beginning --max-messages {count}",
    "log dump": "{klamm} log dump --print-data-log data/plain-*/*.log | grep -F xxxx",
    "REST, records": _GET + "/topics/plain/records'",
    "export": _EXPORT + "topic=plain&start=oldest'",
    "export, newest first": _EXPORT + "topic=plain'",
    "export, zstd": _EXPORT + "topic=zstd&start=oldest'",
    "export, 200 partitions": _EXPORT + "topic=wide&start=oldest'",
    "export, jumping timestamps": _EXPORT + "topic=jumping'",
    "export as CSV": _GET + "/api/export?topic=plain&start=oldest' | tail -n +2",
}
_PARTITIONS: Final = {"plain": 3, "zstd": 3, "wide": 200, "jumping": 3, "target": 3}


def _value(number: int) -> str:
    return json.dumps({"id": number, "text": "x" * 475})


def _limit(cap_mb: int) -> None:
    resource.setrlimit(resource.RLIMIT_DATA, (cap_mb << 20, cap_mb << 20))


@contextmanager
def _broker(folder: Path, cap_mb: int) -> Iterator[tuple[psutil.Process, dict[str, Any]]]:
    """Run a broker on the folder's data. Yield its process and the content of its ready file."""
    ready = folder / "ready.json"
    ready.unlink(missing_ok=True)
    command = shlex.split(
        f"{_KLAMM} start --port 0 --http 0 --data-dir data --ready-file {ready} --stop-on-stdin-close"
    )
    command += [f"--topic={topic}:{count}" for topic, count in _PARTITIONS.items()]
    quiet, limit = subprocess.DEVNULL, partial(_limit, cap_mb)
    with subprocess.Popen(
        command, cwd=folder, stdin=subprocess.PIPE, stdout=quiet, stderr=quiet, preexec_fn=limit
    ) as process:
        while not ready.exists():
            if process.poll() is not None:
                raise SystemExit("the broker does not start")
            time.sleep(0.02)
        yield psutil.Process(process.pid), json.loads(ready.read_text())


def _fill(folder: Path, count: int, servers: str) -> None:
    """Write the input files, and the topics that the routes read."""
    values = [_value(number) for number in range(count)]
    (folder / "lines").write_text("".join(f"{value}\n" for value in values))
    (folder / "records").write_text("".join(f'{{"key": "k", "value": {value}}}\n' for value in values))
    (folder / "requests").write_text("".join(f'{{"value": {{"type": "JSON", "data": {each}}}}}\n' for each in values))
    (folder / "array").write_text(f"[{','.join(values)}]")
    now_ms = int(time.time() * 1000)
    for topic in _PARTITIONS.keys() - {"target"}:
        settings = {"queue.buffering.max.messages": count, "compression.type": "zstd" if topic == "zstd" else "none"}
        producer = Producer({"bootstrap.servers": servers, "linger.ms": 200, "log_level": 0, **settings})
        for number, value in enumerate(values):
            age_ms = count - number + (3_600_000 if topic == "jumping" and number % 100 < 90 else 0)
            producer.produce(topic, value, partition=number % _PARTITIONS[topic], timestamp=now_ms - age_ms)
        assert producer.flush(120) == 0


def _anonymous_mb(process: psutil.Process) -> float:
    with suppress(psutil.Error):
        memory = process.memory_info()
        return float(memory.rss - memory.shared) / 1e6
    return 0.0


def _measure(command: str, folder: Path, broker: psutil.Process, cap_mb: int) -> tuple[float, float, int]:
    """Return the peak MB of the command's largest process, the broker's growth in MB, and the lines of output."""
    before_mb = broker_mb = _anonymous_mb(broker)
    command_mb = 0.0
    shell = ["bash", "-o", "pipefail", "-c", f"{command} | wc -l"]
    with subprocess.Popen(shell, cwd=folder, stdout=subprocess.PIPE, preexec_fn=partial(_limit, cap_mb)) as process:
        children = Path(f"/proc/{process.pid}/task/{process.pid}/children")  # psutil would read every process
        while process.poll() is None:
            with suppress(OSError, psutil.Error):
                command_mb = max(
                    [command_mb, *(_anonymous_mb(psutil.Process(int(each))) for each in children.read_text().split())]
                )
            broker_mb = max(broker_mb, _anonymous_mb(broker))
            time.sleep(0.02)
        output, _ = process.communicate()
    return command_mb, broker_mb - before_mb, -1 if process.returncode else int(output)


def _written(names: dict[str, Any]) -> int:
    last_offsets = subprocess.check_output(f"{names['klamm']} consume target -e -o -1 -f '%o\\n'", shell=True)
    return sum(int(offset) + 1 for offset in last_offsets.split())


def _cell(route: str, folder: Path, count: int, cap_mb: int) -> str:
    with _broker(folder, cap_mb) as (broker, ready):
        servers, http = ready["bootstrap_servers"], ready["rest"].rstrip("/")
        klamm = f"KLAMM_BOOTSTRAP_SERVER={servers} {_KLAMM}"
        names = {"klamm": klamm, "servers": servers, "http": http, "cluster_id": ready["cluster_id"], "count": count}
        before = _written(names) if route in _WRITES else 0
        command_mb, broker_mb, lines = _measure({**_WRITES, **_READS}[route].format_map(names), folder, broker, cap_mb)
        if lines < 0 or (_written(names) - before if route in _WRITES else lines) != count:
            return "failed | failed"
    return f"{command_mb:.0f} | {broker_mb:.0f}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--records", type=int, default=10_000)
    parser.add_argument("--cap", type=int, default=1024, metavar="MB")
    parser.add_argument("--only", nargs="+", default=[""], help="measure only the routes with one of these words")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as top:
        folders = {count: Path(top, str(count)) for count in (args.records, 10 * args.records)}
        for count, folder in folders.items():
            folder.mkdir()
            with _broker(folder, args.cap) as (_, ready):
                _fill(folder, count, ready["bootstrap_servers"])
        print("| Route |", *(f"Command, {count:,} records | Broker |" for count in folders))
        print("| --- |" + " ---: |" * 4)
        for route in (*_WRITES, *_READS):
            if any(word in route for word in args.only):
                print(
                    f"| {route} |",
                    *(f"{_cell(route, folder, count, args.cap)} |" for count, folder in folders.items()),
                    flush=True,
                )


if __name__ == "__main__":
    main()
