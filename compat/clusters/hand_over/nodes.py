"""Manages the node processes on each side of a hand-over, whether `klamm start` or the hand-over command
started them.
"""

from __future__ import annotations

import json
import os
import random
import secrets
import signal
import subprocess
import sys
from abc import ABC, abstractmethod
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from compat.harness import kafka_jars
from compat.harness.targets import answers_api_versions
from compat.harness.waiting import wait_until, wait_until_ready
from klamm.engine.installation import Installation
from klamm.handover import new_nodes
from klamm.handover.options import KAFKA, KLAMM, HandOverOptions, NewNode
from klamm.launch.ports import is_free
from klamm.server.security.node_secret import for_quorum
from klamm.system import detached

PATIENCE_S: Final = 240.0
HOST: Final = "127.0.0.1"
COMMAND: Final = (sys.executable, "-m", "klamm")
_PORTS: Final = 20
"""For each side: brokers first, then controllers, and registries from the middle on."""


def free_ports() -> int:
    """The first of some consecutive ones. They are below those of outgoing connections, which could take them."""
    while True:
        first = random.randrange(10_000, 30_000, _PORTS)
        if all(is_free(HOST, port) for port in range(first, first + _PORTS)):
            return first


class Side(ABC):
    """Nodes are numbered from 0. Their addresses are known before they exist, so that clients can have all."""

    engine: str

    def __init__(self, count: int, folder: Path) -> None:
        self.count, self.folder, self.port = count, folder, free_ports()
        self.registry_port = self.port + _PORTS // 2
        self.bootstrap = ",".join(f"{HOST}:{self.port + index}" for index in range(count))
        self.registries = [f"http://{HOST}:{self.registry_port + index}" for index in range(count)]

    @abstractmethod
    def is_running(self) -> bool:
        """Whether any node runs."""

    @abstractmethod
    def kill(self, index: int) -> None:
        """SIGKILL."""

    @abstractmethod
    def revive(self) -> None:
        """Start the nodes that do not run."""

    @abstractmethod
    def signal_all(self, number: int) -> None: ...

    def stop(self, number: int = signal.SIGTERM) -> None:
        self.signal_all(number)
        wait_until(lambda: not self.is_running(), f"the end of the nodes in {self.folder}", timeout_s=PATIENCE_S)

    def await_brokers(self) -> None:
        ports = range(self.port, self.port + self.count)
        wait_until(
            lambda: not self.is_running() or all(map(answers_api_versions, ports)), timeout_s=PATIENCE_S, pause_s=0.2
        )
        if not self.is_running():
            raise RuntimeError(f"the nodes in {self.folder} have ended")


class FirstNodes(Side):
    """`klamm start`, as users run it."""

    engine = KLAMM

    def __init__(self, count: int, folder: Path, settings: Mapping[str, str]) -> None:
        super().__init__(count, folder)
        self._ready = folder / "ready.json"
        self._command = [*COMMAND, "start", "--port", str(self.port), "--registry", str(self.registry_port)]
        self._command += ["--data-dir", str(folder / "data"), "--ready-file", str(self._ready)]
        self.config = folder / "server.properties"
        self._command += ["--config", str(self.config)]
        # Controllers need a super user to form a quorum, and clients must not be one.
        self._settings = {**settings, **for_quorum(secrets.token_hex(16), settings)}
        self._command += ["--brokers", str(count), "--restart"] if count > 1 else []
        self._process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        self.folder.mkdir(parents=True)
        self.config.write_text("".join(f"{name}={value}\n" for name, value in self._settings.items()))
        self.revive()
        assert self._process is not None
        wait_until_ready(self._process, self._ready, timeout_s=PATIENCE_S)

    def is_running(self) -> bool:
        return self._process is not None and self._process.poll() is None

    def kill(self, index: int) -> None:
        assert self._process is not None
        if self.count == 1:
            self.stop(signal.SIGKILL)
        elif self.is_running():
            with suppress(ProcessLookupError, FileNotFoundError, IndexError, TypeError):  # it has left
                os.kill(json.loads(self._ready.read_text())["nodes"][index]["pid"], signal.SIGKILL)

    def revive(self) -> None:
        if self._process is None or (self.count == 1 and not self.is_running()):
            with open(self.folder / "node.log", "ab") as log:
                self._process = subprocess.Popen(self._command, stdout=log, stderr=log, start_new_session=True)

    def signal_all(self, number: int) -> None:
        if self._process is not None and self.is_running():
            os.killpg(self._process.pid, number)


class NewNodes(Side):
    """Those of `--start`."""

    def __init__(self, engine: str, count: int, folder: Path) -> None:
        super().__init__(count, folder)
        self.engine = engine
        self.options = ["--to", engine, "--dir", str(folder), "--start", "--brokers", str(count)]
        self.options += ["--port", str(self.port)]
        if engine == KAFKA:
            home = kafka_jars.jars(kafka_jars.KAFKA)[0].parent
            self._options = HandOverOptions(engine, folder, is_local=True, installation=Installation.at(str(home)))
            self.options += ["--kafka-home", str(home)]
            self.registries = []
        else:
            self._options = HandOverOptions(engine, folder, is_local=True, registry_port=self.registry_port)
            self.options += ["--registry", str(self.registry_port)]
        self.cluster_id = ""

    def nodes(self) -> list[NewNode]:
        return new_nodes.read(self._options, None)

    def pids(self) -> dict[int, int]:
        """Of the nodes that run, by number."""
        folders = [node.config.parent for node in self.nodes()]
        running = {index: path / "pid" for index, path in enumerate(folders) if detached.is_running(path / "node.log")}
        return {index: int(text) for index, path in running.items() if path.exists() and (text := path.read_text())}

    def is_running(self) -> bool:
        return bool(self.pids())

    def kill(self, index: int) -> None:
        if pid := self.pids().get(index):
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
            wait_until(lambda: index not in self.pids(), f"the end of process {pid}", timeout_s=PATIENCE_S)

    def revive(self) -> None:
        for node in self.nodes():
            new_nodes.ensure_running(node, self._options, self.cluster_id)

    def signal_all(self, number: int) -> None:
        for pid in self.pids().values():
            with suppress(ProcessLookupError):
                os.kill(pid, number)
