"""A small cluster that is handed over between klamm and Kafka using only klamm's commands."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any, Final

from compat.harness.waiting import wait_until, wait_until_ready
from klamm.handover import new_nodes
from klamm.handover.options import KAFKA, HandOverOptions, NewNode

PATIENCE_S: Final = 200.0
_KLAMM: Final = (sys.executable, "-m", "klamm")


class HandOverScenario:
    """`servers` and `nodes` are those of the last hand-over. `access`: the options of an administrator."""

    def __init__(self, folder: Path, options: Sequence[str]) -> None:
        self.folder, self._options = folder, options
        self.servers = ""
        self.nodes: list[NewNode] = []
        self.access: list[str] = []
        self._sides: list[HandOverOptions] = []
        self._first: subprocess.Popen[bytes] | None = None

    def start_first(self) -> None:
        """Run `klamm start`, after a SIGKILL of all its processes if it runs."""
        self._kill_first()
        ready, settings = self.folder / "ready.json", self.folder / "klamm-secure/client.properties"
        ready.unlink(missing_ok=True)
        command = [*_KLAMM, "start", "--port", "0", "--ready-file", str(ready), *self._options]
        with open(self.folder / "klamm.log", "ab") as log:
            self._first = subprocess.Popen(command, cwd=self.folder, stdout=log, stderr=log)
        self.servers = wait_until_ready(self._first, ready, timeout_s=PATIENCE_S)["bootstrap_servers"]
        self.access = ["--command-config", str(settings)] if settings.exists() else []

    def _kill_first(self) -> None:
        if self._first is not None and self._first.poll() is None:
            with suppress(FileNotFoundError):
                for node in json.loads((self.folder / "ready.json").read_text())["nodes"]:
                    with suppress(ProcessLookupError, TypeError):  # it has left
                        os.kill(node["pid"], signal.SIGKILL)
            self._first.kill()
            self._first.wait()

    def attempt(self, *arguments: str, lines: str = "") -> subprocess.CompletedProcess[str]:
        """Run a command of klamm on the cluster, as the administrator unless the arguments name another user."""
        access = [] if "--command-config" in arguments else self.access
        command = [*_KLAMM, *arguments, "-b", self.servers, *access]
        return subprocess.run(command, input=lines, capture_output=True, text=True, timeout=PATIENCE_S, check=False)

    def run(self, *arguments: str, lines: str = "") -> str:
        done = self.attempt(*arguments, lines=lines)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def hand_over(self, engine: str, *options: str) -> str:
        """Returns what the command has printed for people. Old nodes of Kafka are stopped when it waits for that."""
        if not self._sides or self._sides[-1].engine != engine:
            self._sides.append(HandOverOptions(engine, self.folder / f"{len(self._sides) + 1}-{engine}"))
        side = self._sides[-1]
        command = [*_KLAMM, "cluster", "hand-over", "-b", self.servers, *self.access, "--to", engine, *options]
        command += ["--dir", str(side.directory), "--start", "--yes", "--json", "--timeout", str(PATIENCE_S)]
        events: list[dict[str, Any]] = []
        with subprocess.Popen(command, cwd=self.folder, stdout=subprocess.PIPE, text=True) as process:
            try:
                for line in process.stdout or ():
                    events.append(event := json.loads(line))
                    is_waiting = (event["step"], event["event"]) == ("leave", "waiting")
                    if is_waiting and len(self._sides) > 1 and self._sides[-2].engine == KAFKA:
                        _signal(self.nodes, signal.SIGTERM)
                process.wait()
            finally:
                process.kill()
        text = "\n".join(event["text"] for event in events)
        assert process.returncode == 0, text
        self.nodes = new_nodes.read(side, None)
        self.servers = ",".join(node.address for node in self.nodes if node.address)
        return text

    def restart(self) -> None:
        """Stop the nodes of the last hand-over, and start them from their files."""
        for nodes in ([each for each in self.nodes if not each.controller_listener], self.nodes):
            _signal(nodes, signal.SIGTERM)
            for node in nodes:
                wait_until(partial(new_nodes.failure, node), f"the end of node {node.node_id}", timeout_s=PATIENCE_S)
        for node in self.nodes:
            new_nodes.ensure_running(node, self._sides[-1], "")
        wait_until(lambda: self.attempt("cluster", "status").returncode == 0, "health", timeout_s=PATIENCE_S, pause_s=1)

    def kill(self) -> None:
        self._kill_first()
        for options in self._sides:
            _signal(new_nodes.read(options, None), signal.SIGKILL)


def _signal(nodes: list[NewNode], number: int) -> None:
    for node in nodes:
        with suppress(FileNotFoundError, ProcessLookupError):
            if new_nodes.failure(node) is None:
                os.kill(int((node.config.parent / "pid").read_text()), number)


@contextmanager
def hand_over_scenario(folder: Path, *options: str) -> Iterator[HandOverScenario]:
    """It begins with `klamm start` and these options."""
    cluster = HandOverScenario(folder, options)
    try:
        cluster.start_first()
        yield cluster
    finally:
        cluster.kill()
