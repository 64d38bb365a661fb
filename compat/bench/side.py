"""Defines `Side`, which is one of the compared servers with the means to put load on it.

A benchmark (`Subject`) does the same work on each side.
"""

from __future__ import annotations

import itertools
import json
import os
import subprocess
import threading
from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from compat.bench.brokers import Floor, Klamm, Make
from compat.bench.measure import compiler_cpu_s, cpu_s
from compat.clients.drive.build import go_program
from compat.harness.targets import ProcessTarget
from compat.harness.waiting import wait_until

RUN_TIMEOUT_S = 120
_REQUEST_TIMEOUT_S = 60.0


class Side:
    """A server. `state` is for what a subject prepares and uses again in each round."""

    replicas = 1
    """Of the topics that are created."""

    def __init__(self, target: ProcessTarget, loadgen: Path, tls_port: int | None = None, make: Make = Klamm) -> None:
        """`tls_port`: where the load generator connects with TLS. `make` returns another server of the same kind."""
        self.target, self._tls_port, self.make = target, tls_port, make
        self.name = target.name
        self.bootstrap = target.bootstrap
        self.state: dict[str, Any] = {}
        self._loadgen = loadgen
        self._numbers = itertools.count(1)
        self._admin: AdminClient | None = None

    @property
    def has_tls(self) -> bool:
        """Whether the load generator connects with TLS."""
        return self._tls_port is not None

    @property
    def admin(self) -> AdminClient:
        if self._admin is None:
            self._admin = AdminClient({"bootstrap.servers": self.bootstrap, "log_level": 0})
        return self._admin

    def beside(self, target: ProcessTarget) -> Side:
        """A side for another running broker of the same kind."""
        return Side(target, self._loadgen, make=self.make)

    def cpu_s(self) -> float:
        """CPU seconds of the broker so far, without those of a JVM's compilers, which rest in the long run."""
        return cpu_s(self.target.pid) - self.compiler_cpu_s()

    def compiler_cpu_s(self) -> float:
        return compiler_cpu_s(self.target.pid) if self.name == "kafka" else 0.0

    def log_tail(self) -> str:
        """The end of what the broker has logged, for the report of a failure."""
        return self.target.log_tail()

    def create(self, partitions: int = 1, **config: str) -> str:
        """A new topic that is served; its name."""
        topic = f"bench-{next(self._numbers)}"
        if isinstance(self.target, Floor):
            return topic
        self.create_named(topic, partitions, **config)
        # The load generator waits until every partition answers.
        self.load("create", "-topic", topic, "-partitions", partitions, seconds=1)
        return topic

    def create_named(self, topic: str, partitions: int, **config: str) -> None:
        """A new topic, which may not be served yet."""
        wanted = NewTopic(topic, num_partitions=partitions, replication_factor=self.replicas, config=config)
        self._wait(self.admin.create_topics([wanted])[topic], f"creating {topic}")

    def delete(self, topic: str) -> None:
        if isinstance(self.target, Floor):
            os.truncate(self.target.data_dir, 0)
        else:
            self._wait(self.admin.delete_topics([topic])[topic], f"deleting {topic}")

    def await_deleted(self, topic: str) -> None:
        """Wait until the files of a deleted topic are gone, so that this work is not in the next turn."""
        wait_until(lambda: not any(self.target.data_dir.glob(f"{topic}-*")), timeout_s=_REQUEST_TIMEOUT_S)

    def _wait(self, done: Future[None], what: str) -> None:
        try:
            done.result(_REQUEST_TIMEOUT_S)
        except Exception as error:
            raise RuntimeError(f"{self.name}: {what}: {error!r}\n{self.log_tail()}") from error

    def command(self, mode: str, *options: object, seconds: float) -> list[str]:
        """The command line of the load generator (compat/bench/loadgen/README.md)."""
        address = ["-bootstrap", self.bootstrap]
        if self._tls_port is not None:
            address = ["-bootstrap", f"127.0.0.1:{self._tls_port}", "-tls"]
        return [str(self._loadgen), mode, *address, "-time", f"{seconds}s", *map(str, options)]

    @contextmanager
    def held(self, mode: str, *options: object) -> Iterator[None]:
        """Connections or members that the load generator keeps until the end of the context."""
        command = self.command(mode, *options, "-keep", seconds=1)
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as load:
            assert load.stdin is not None and load.stdout is not None
            if not load.stdout.readline():
                raise RuntimeError(f"{self.name}: {' '.join(command[1:])} failed")
            yield
            load.stdin.close()
            load.wait(RUN_TIMEOUT_S)

    def load(self, mode: str, *options: object, seconds: float) -> dict[str, Any]:
        """Run the load generator to its end; what it reports, and `cpu_s`, the broker's CPU seconds meanwhile.

        After a `-warmup`, it prints an empty line where the measured time begins, and one where it ends.
        """
        command, marks, output = self.command(mode, *options, seconds=seconds), [self.cpu_s()], ""
        with subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        ) as process:
            assert process.stdout is not None
            timer = threading.Timer(RUN_TIMEOUT_S, process.kill)
            timer.start()
            try:
                for line in process.stdout:
                    output += line
                    if not line.strip():
                        marks.append(self.cpu_s())
            finally:
                timer.cancel()
        if process.returncode != 0:
            raise RuntimeError(f"{self.name}: {' '.join(command[1:])}: {output.strip()}")
        report: dict[str, Any] = json.loads(output)
        marks.append(self.cpu_s())
        report["cpu_s"] = marks[2] - marks[1] if len(marks) > 2 else marks[1] - marks[0]
        return report


def loadgen() -> Path:
    """The load generator, built on first use."""
    return go_program(Path(__file__).resolve().parent / "loadgen")
