"""One version of klamm under measurement, with the processes that it runs."""

from __future__ import annotations

import json
import resource
import subprocess
import tempfile
import time
import uuid
from collections.abc import Callable
from contextlib import ExitStack
from functools import cached_property
from pathlib import Path
from typing import Any, Final, NamedTuple

from compat.bench import measure
from compat.bench.everyday.orders import SCHEMAS, orders
from klamm.client import topics
from klamm.client.blocking import Client

FOLDER: Final = Path(__file__).parent


class Broker(NamedTuple):
    """A running `klamm start`."""

    bootstrap: str
    registry_url: str
    pid: int

    def new_topic(self) -> str:
        name = f"orders-{uuid.uuid4().hex[:12]}"
        with Client([self.bootstrap], time) as client:
            client.run(topics.create_topic(name, partitions=1))
        return name

    def cpu_with_caller_s(self, work: Callable[[], object]) -> float:
        """Return the CPU time of this process and the broker, because that of a `Cluster` includes its broker too."""
        began_s = time.process_time() + measure.cpu_s(self.pid)
        work()
        return time.process_time() + measure.cpu_s(self.pid) - began_s


class Installation:
    """The checkout `tree`, whose environment has `python`. Its processes start on first use, and end with `stack`."""

    def __init__(self, tree: Path, python: Path, stack: ExitStack) -> None:
        self.tree, self.python, self.stack = tree, python, stack
        self.klamm = python.with_name("klamm")
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))

    def _spawn(self, *command: str | Path) -> subprocess.Popen[str]:
        """Start a process that exits when its input is closed."""
        process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, cwd=self.folder)
        return self.stack.enter_context(process)

    def start(self, *options: str) -> Broker:
        common = "--port", "0", "--data-dir", uuid.uuid4().hex, "--ready-file", "-", "--log-level", "error"
        process = self._spawn(self.klamm, "start", *common, "--stop-on-stdin-close", *options)
        assert process.stdout is not None
        ready = json.loads(process.stdout.readline())
        return Broker(ready["bootstrap_servers"], ready.get("registry", ""), process.pid)

    @cached_property
    def broker(self) -> Broker:
        return self.start("--registry", "0")

    @cached_property
    def _test(self) -> subprocess.Popen[str]:
        return self._spawn(self.python, "-P", FOLDER / "in_test.py")

    def in_test(self, step: str, count: int, kind: str = "") -> float:
        """Return the CPU time of a step of `in_test.py` with `count` orders, whose schema has the type `kind`."""
        assert self._test.stdout is not None
        print(json.dumps([step, orders(count), kind, SCHEMAS.get(kind)]), file=self._test.stdin, flush=True)
        return float(self._test.stdout.readline())

    def shell(self, command: str) -> tuple[float, list[Any]]:
        """Run a command. Return its CPU time, and its lines of output."""
        began_s = _ended_children_cpu_s()
        shell = ["bash", "-o", "pipefail", "-c", command]
        output = subprocess.run(shell, check=True, stdout=subprocess.PIPE, cwd=self.folder).stdout
        return _ended_children_cpu_s() - began_s, output.splitlines()


def _ended_children_cpu_s() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime
