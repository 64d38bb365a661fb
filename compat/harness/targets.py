"""The targets that the compat tests run against: klamm, and real Kafka from its jars.

Both have the same interface. A target is one child process with one listener on 127.0.0.1 and its own data directory.
It keeps its port and data across `stop`, `kill` and `restart`.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import tempfile
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from pathlib import Path
from types import TracebackType
from typing import IO, Protocol, Self

from compat.harness import kafka_jars
from compat.harness.ports import free_port
from klamm.engine.installation import Installation
from klamm.engine.installation import log4j_settings as log4j_settings
from klamm.engine.machine import Machine, Process
from klamm.engine.process import JVM_OPTIONS, KafkaProcess, ServerProcess
from klamm.engine.process import START_TIMEOUT_S as START_TIMEOUT_S
from klamm.engine.process import STOP_TIMEOUT_S as STOP_TIMEOUT_S
from klamm.engine.process import answers_api_versions as answers_api_versions

PYTHON = os.environ.get("KLAMM_PYTHON") or sys.executable
"""The Python interpreter with which tests start klamm."""

CLUSTER_ID = KafkaProcess.cluster_id
"""The cluster id of all nodes that are formatted here, so that klamm and Kafka nodes can form one cluster."""
# Settings for a single node. It cannot hold three replicas of the internal topics, and tests should not wait three
# seconds for more members to join a group. klamm's test profile has the same values.
KAFKA_DEFAULTS: Mapping[str, str] = {
    "process.roles": "broker,controller",
    "node.id": "1",
    "num.partitions": "1",
    "offsets.topic.replication.factor": "1",
    "transaction.state.log.replication.factor": "1",
    "transaction.state.log.min.isr": "1",
    "share.coordinator.state.topic.replication.factor": "1",
    "share.coordinator.state.topic.min.isr": "1",
    "group.initial.rebalance.delay.ms": "0",
    "controller.quorum.election.timeout.ms": "500",
    # A killed broker can register again only after its previous session has expired.
    "broker.session.timeout.ms": "1500",
    "broker.heartbeat.interval.ms": "300",
}


class Target(Protocol):
    """A broker under test."""

    @property
    def name(self) -> str:
        """The server's name in messages, such as "klamm" or "kafka"."""

    @property
    def bootstrap(self) -> str:
        """The client listener as HOST:PORT. It is known before the broker starts."""

    @property
    def data_dir(self) -> Path:
        """The log directory."""

    @property
    def log_file(self) -> Path:
        """The file with the broker's standard output and standard error, across restarts."""

    @property
    def pid(self) -> int:
        """The process id. Raises RuntimeError if the broker is not running."""

    def start(self) -> None:
        """Start the process and wait until it responds."""

    def stop(self) -> None:
        """Send SIGTERM and wait for the process to exit. Raises an error if it does not exit cleanly."""

    def kill(self) -> None:
        """Send SIGKILL and wait for the process to exit."""

    def restart(self, kill: bool = False) -> None:
        """Stop (or kill) and start again, on the same port and data directory."""

    def __enter__(self) -> Self: ...

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None,
                 trace: TracebackType | None) -> None: ...  # fmt: skip


class Startable(ABC):
    """A base class that gives a broker `restart` and makes it a context manager.

    When the `with` block exits, the broker's files are deleted, unless the block raised an exception.
    """

    @abstractmethod
    def start(self) -> None: ...

    @abstractmethod
    def stop(self) -> None: ...

    @abstractmethod
    def kill(self) -> None: ...

    @abstractmethod
    def remove(self) -> None:
        """Delete the files that the target has created."""

    def restart(self, kill: bool = False) -> None:
        if kill:
            self.kill()
        else:
            self.stop()
        self.start()

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None,
                 trace: TracebackType | None) -> None:  # fmt: skip
        if error is None:
            self.stop()
            self.remove()
        else:
            self.kill()


class ProcessTarget(ServerProcess, Startable):
    """A broker under test that runs as one child process."""

    host = "127.0.0.1"
    node_id = int(KAFKA_DEFAULTS["node.id"])

    def __init__(self, directory: Path | None = None) -> None:
        self._own_directory = directory is None
        super().__init__(directory or Path(tempfile.mkdtemp(prefix=f"compat-{self.name}-")))
        self.data_dir = self.directory / "data"
        self.port = free_port()
        self.users_port = 0
        """The port of the extra listener for the test users in `compat.kit.users`, or 0 if there is none."""

    @property
    def bootstrap(self) -> str:
        return f"{self.host}:{self.port}"

    def remove(self) -> None:
        """Kill the process if it is running, and delete its directory if the target created it."""
        self.kill()
        if self._own_directory:
            shutil.rmtree(self.directory, ignore_errors=True)


class KlammTarget(ProcessTarget):
    """Runs `python -m klamm start` with the default profile."""

    name = "klamm"
    tree = kafka_jars.ROOT
    """The working directory of the klamm process. `python -m klamm` imports from there, so no install is needed."""
    environment: Mapping[str, str] | None = None

    def __init__(self, overrides: Mapping[str, str] | None = None, python: str = PYTHON,
                 directory: Path | None = None) -> None:  # fmt: skip
        super().__init__(directory)
        self.overrides = dict(overrides or {})
        self.python = python
        self._ready_file = self.directory / "ready.json"

    def _command(self) -> Sequence[str]:
        self._ready_file.unlink(missing_ok=True)
        return [
            self.python, "-m", "klamm", "start", "--port", str(self.port), "--data-dir", str(self.data_dir),
            "--ready-file", str(self._ready_file),
            *(argument for name, value in self.overrides.items() for argument in ("--override", f"{name}={value}")),
        ]  # fmt: skip

    def _spawn(self, command: Sequence[str], log: IO[bytes]) -> Process:
        return subprocess.Popen(
            command, cwd=self.tree, env=self.environment, stdin=subprocess.DEVNULL, stdout=log, stderr=subprocess.STDOUT
        )

    def _is_ready(self) -> bool:
        try:
            told = json.loads(self._ready_file.read_text())
        except (FileNotFoundError, json.JSONDecodeError):
            return False
        if told["bootstrap_servers"] != self.bootstrap:
            raise RuntimeError(f"asked for {self.bootstrap}, klamm serves {told['bootstrap_servers']}")
        return answers_api_versions(self.port)


class KafkaTarget(ProcessTarget, KafkaProcess):
    """Runs Apache Kafka as a combined broker and controller, formatted by `kafka-storage`."""

    jars = kafka_jars.KAFKA

    def __init__(self, overrides: Mapping[str, str] | None = None, heap: str = "512m",
                 jvm_options: Sequence[str] = JVM_OPTIONS,
                 directory: Path | None = None, *, is_formatted: bool = False) -> None:  # fmt: skip
        """Configure the node without starting it.

        `heap` is the JVM's -Xmx. Benchmarks pass `jvm_options=()` to get the JVM's default compiler and garbage
        collector. With `is_formatted`, the existing data directory is used as it is.
        """
        super().__init__(directory)
        self.controller_port = free_port()
        controller = f"127.0.0.1:{self.controller_port}"
        self.properties = {
            **KAFKA_DEFAULTS,
            "listeners": f"PLAINTEXT://{self.bootstrap},CONTROLLER://{controller}",
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.bootstrap.servers": controller,
            "log.dirs": str(self.data_dir),
            **(overrides or {}),
        }
        self._heap = heap
        self._jvm_options = tuple(jvm_options)
        self._is_formatted = is_formatted

    @property
    def machine(self) -> Machine:
        jars = tuple(kafka_jars.jars(self.jars))
        return Machine(Installation(self.jars.removeprefix("kafka-"), jars, kafka_jars.program("java")))

    def _is_ready(self) -> bool:
        return answers_api_versions(self.port)
