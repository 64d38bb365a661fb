"""`python -m compat.bench.waits OTHER_PYTHON [ROW...]` compares what a developer waits for with another klamm.

OTHER_PYTHON is the interpreter of an environment with the other klamm. The sides take turns, each in new processes, and
a figure is the median of its turns. The rows are `topic`, `start`, `interrupt` and `commands`. It needs Linux or macOS.
"""

from __future__ import annotations

import json
import resource
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Final

from compat.harness.targets import answers_api_versions
from compat.harness.waiting import wait_until

Figures = dict[str, float]
"""Times in seconds, by name."""

_TURNS: Final = 5
_INTERRUPTS: Final = 15
"""How many moments of a start get a Ctrl-C. As many come at a broker's first response, when others are not ready."""
_SETTLED_S: Final = 2
_PORTS: Final = 10
_LOG: Final = "klamm.log"
_COMPILE: Final = "import compileall, klamm; compileall.compile_dir(klamm.__path__[0], quiet=1)"
_NEW_TOPICS: Final = """
import json, time
from klamm.testing import Cluster

with Cluster(brokers=3) as cluster:
    def first_record(name):
        began = time.perf_counter()
        cluster.create_topic(name, replication_factor=3)
        cluster.produce(name, "tea")
        return time.perf_counter() - began

    times = [first_record(f"t{number}") for number in range(16)][6:]  # from then on, each broker follows the others
    cpu_s = time.process_time()
    time.sleep(3)
    idle_s = (time.process_time() - cpu_s) / 3
print(json.dumps({"a new topic and its first record": sum(times) / len(times), "CPU in an idle second": idle_s}))
"""


def _klamm(python: str, *words: str) -> list[str]:
    # With -I, the other side does not import the klamm in the working directory.
    return [python, "-I", "-m", "klamm", *words]


def _new_topic(python: str) -> Figures:
    figures: Figures = json.loads(subprocess.check_output([python, "-I", "-c", _NEW_TOPICS]))
    return figures


@contextmanager
def _started(python: str, folder: str, *options: str) -> Iterator[subprocess.Popen[bytes]]:
    command = _klamm(python, "start", "--ready-file", "-", *options)
    with (
        Path(folder, _LOG).open("wb") as log,
        subprocess.Popen(command, cwd=folder, stdout=subprocess.PIPE, stderr=log) as process,
    ):
        try:
            yield process
        finally:
            process.send_signal(signal.SIGINT)


def _address_of(process: subprocess.Popen[bytes], folder: str) -> str:
    assert process.stdout is not None
    ready_line = process.stdout.readline()
    if not ready_line:
        sys.exit(f"{process.args!r} ended before it was ready:\n{Path(folder, _LOG).read_text()}")
    return str(json.loads(ready_line)["bootstrap_servers"])


def _first_record_s(python: str, folder: str, port: int) -> float:
    began = time.perf_counter()
    with _started(python, folder, "--brokers", "3", "--port", str(port)) as process:
        command = _klamm(python, "produce", "orders", "-b", _address_of(process, folder))
        subprocess.run(command, input=b"tea", stdout=subprocess.DEVNULL, check=True)
        return time.perf_counter() - began


def _start(python: str) -> Figures:
    with TemporaryDirectory() as folder:
        return {"start --brokers 3, to the first record": _first_record_s(python, folder, 0)}


def _interrupted(python: str, delay_s: float, *, after_response: bool) -> tuple[float, float]:
    """Press Ctrl-C `delay_s` after a start has begun, or after a broker's first response.

    Returns the times of the stop and of the next start.
    """
    with TemporaryDirectory() as folder:
        port = _first_of_free_ports()
        with _started(python, folder, "--brokers", "3", "--port", str(port)):
            if after_response:
                wait_until(lambda: answers_api_versions(port), "the first broker's response", pause_s=0.001)
            time.sleep(delay_s)
            began = time.perf_counter()
        return time.perf_counter() - began, _first_record_s(python, folder, port)


def _first_of_free_ports() -> int:
    """Return the first of enough free ports for three nodes. They lie below those that the system gives to clients."""
    for first in range(20_000, 30_000, _PORTS):
        with suppress(OSError):
            for port in range(first, first + _PORTS):
                socket.create_server(("127.0.0.1", port)).close()
            return first
    sys.exit("there are no free ports from 20000 to 30000")


def _interrupt(python: str) -> Figures:
    (start_s,) = _start(python).values()
    steps = range(1, _INTERRUPTS + 1)
    trials = [_interrupted(python, start_s * step / _INTERRUPTS, after_response=False) for step in steps]
    trials += [_interrupted(python, 0, after_response=True) for _ in steps]
    later_stop_s, later_start_s = _interrupted(python, _SETTLED_S, after_response=True)
    return {
        "Ctrl-C during that start, slowest": max(stop_s for stop_s, _ in trials),
        "Ctrl-C after it": later_stop_s,
        "the next start, slowest": max(next_s for _, next_s in trials),
        "the next start after a later Ctrl-C": later_start_s,
    }


def _cpu_s(command: list[str]) -> float:
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    subprocess.run(command, input=b"tea", stdout=subprocess.DEVNULL, check=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def _commands(python: str) -> Figures:
    figures = {}
    with TemporaryDirectory() as folder, _started(python, folder, "--memory", "--port", "0", "--topic", "t") as process:
        address = _address_of(process, folder)
        for words in "topics list", "produce t", "consume t --from-beginning -n 1":
            command = _klamm(python, *words.split(), "-b", address)
            figures[f"CPU of {words}"] = median(_cpu_s(command) for _ in range(5))
    return figures


_ROWS: Final[dict[str, tuple[Callable[[str], Figures], int]]] = {
    "topic": (_new_topic, _TURNS),
    "start": (_start, 2 * _TURNS),
    "interrupt": (_interrupt, 1),
    "commands": (_commands, _TURNS),
}
"""Each row's measurement, and its number of turns."""


def main() -> None:
    if len(sys.argv) < 2 or set(sys.argv[2:]) - _ROWS.keys():
        sys.exit(__doc__)
    signal.signal(signal.SIGINT, signal.default_int_handler)  # a background job's children would ignore an early Ctrl-C
    for python in sys.executable, sys.argv[1]:
        subprocess.run([python, "-I", "-c", _COMPILE], check=True)
    for row in sys.argv[2:] or _ROWS:
        measure, turn_count = _ROWS[row]
        turns = [(measure(sys.executable), measure(sys.argv[1])) for _ in range(turn_count)]
        for name in turns[0][0]:
            own_s, other_s = median(own[name] for own, _ in turns), median(other[name] for _, other in turns)
            print(
                f"{name}: {1000 * own_s:.0f} ms against {1000 * other_s:.0f} ms; ratio {own_s / other_s:.2f}",
                flush=True,
            )


if __name__ == "__main__":
    main()
