"""Times `klamm consume --filter` and `klamm copy` beside kcat, against one klamm broker. It needs kcat and jq.

    python -m compat.bench.copying [--records 100000 1000000]

kcat has no filter, so its output goes through grep or jq. Its copy is a pipe, which keeps neither headers nor binary
keys. A time is the median of three alternating rounds, after one that warms the caches.
"""

from __future__ import annotations

import argparse
import json
import shlex
import statistics
import subprocess
import sys
import time
from contextlib import suppress
from typing import Final

import psutil
from confluent_kafka import Producer

from klamm.testing import Cluster

_ROUNDS: Final = 3
_READ: Final = "{kcat} -C -t source -e -X fetch.wait.max.ms=10"
_TASKS: Final = {
    "filter by a word": ("{klamm} consume source -e --filter needle", f"{_READ} | grep -i needle"),
    "filter by a field": ("{klamm} consume source -e --filter value.id=7", f"{_READ} | jq -c 'select(.id == 7)'"),
    "copy": ("{klamm} copy source target --partitioner librdkafka", f"{_READ} -K : | {{kcat}} -P -t target -K :"),
}


def _fill(cluster: Cluster, count: int) -> None:
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "queue.buffering.max.messages": count})
    for number in range(count):
        value = {"id": number, "item": "needle" if number == 7 else "hay", "note": "x" * 60}
        producer.produce("source", json.dumps(value), f"customer-{number}")
    producer.flush()


def _measure(command: str) -> tuple[float, float, bytes]:
    """Return a command's seconds, the peak MB of all its processes, and its output."""
    began_s = time.monotonic()
    peak = 0
    with subprocess.Popen(["bash", "-o", "pipefail", "-c", command], stdout=subprocess.PIPE) as process:
        shell = psutil.Process(process.pid)
        while process.poll() is None:
            with suppress(psutil.Error):
                peak = max(peak, sum(each.memory_info().rss for each in (shell, *shell.children())))
            time.sleep(0.02)
        output, _ = process.communicate()
    if process.returncode:
        raise SystemExit(f"`{command}` has failed")
    return time.monotonic() - began_s, peak / 1e6, output


def _target_count(klamm: str) -> int:
    lines = subprocess.check_output([*shlex.split(klamm), "consume", "target", "-e", "-o", "-1", "-f", "%o\\n"])
    return sum(int(offset) + 1 for offset in lines.split())


def _compare(cluster: Cluster, count: int) -> None:
    programs = {
        "klamm": shlex.join([sys.executable, "-m", "klamm", "-b", cluster.bootstrap_servers]),
        "kcat": f"kcat -q -b {cluster.bootstrap_servers}",
    }
    copied = 0
    for task, commands in _TASKS.items():
        rounds: dict[str, list[tuple[float, float]]] = {side: [] for side in programs}
        for _ in range(1 + _ROUNDS):
            for side, command in zip(programs, commands, strict=True):
                seconds, megabytes, output = _measure(command.format_map(programs))
                rounds[side].append((seconds, megabytes))
                if task == "copy":
                    copied += count
                    assert _target_count(programs["klamm"]) == copied
                else:
                    assert output.count(b"needle") == 1
        for side, results in rounds.items():
            seconds, megabytes = map(statistics.median, zip(*results[1:], strict=True))
            print(f"{count:,} records, {task}, {side}: {seconds:.2f} s, {megabytes:.0f} MB", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--records", type=int, nargs="+", default=[100_000, 1_000_000])
    for count in parser.parse_args().records:
        with Cluster(topics=["source:3", "target:3"], process=True) as cluster:
            _fill(cluster, count)
            _compare(cluster, count)


if __name__ == "__main__":
    main()
