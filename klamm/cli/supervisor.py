"""Runs nodes as child processes: starts them together, forwards signals, and restarts nodes that die if requested.

Every line that a node writes is printed with the node's name in front. Each node holds one end of a pipe to the
supervisor, so it stops when the supervisor is gone.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import signal
import sys
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final, TextIO

from klamm.cli.node_process import LEAVE, NodeProcess
from klamm.cli.rolling_restart import HealthCheck, RollingRestart
from klamm.launch.directories import ClusterNode

_POLL_S: Final = 0.02
_READ_BYTES: Final = 65536
_LEAVE_TIMEOUT_S: Final = 10.0
SHORT_RUN_S: Final = 10.0
"""If a node dies earlier than this, the delay before its next start grows."""

Command = Callable[[ClusterNode, str, int], Sequence[str]]
"""Node, ready file and file descriptor of the pipe -> command line of its process."""


class Supervisor:
    """Call `run` once. `on_change` gets the contents of the ready file: when all nodes serve for the first time, and
    whenever one has died or is back.
    """

    def __init__(
        self,
        nodes: Iterable[ClusterNode],
        command: Command,
        *,
        restart: bool = False,
        environment: Callable[[ClusterNode], Mapping[str, str]] | None = None,
        on_change: Callable[[Mapping[str, Any]], None] | None = None,
        is_json: bool = False,
        output: TextIO | None = None,
        check_health: HealthCheck | None = None,
    ) -> None:
        """Without `check_health`, rolling restarts are refused."""
        self.nodes = [NodeProcess(node) for node in nodes]
        self._command = command
        self._restart = restart
        self._environment = environment
        self._on_change = on_change
        self._is_json = is_json
        self._output = output or sys.stderr
        self._stopping = asyncio.Event()
        self._interrupts = 0
        self._has_served = False
        self._status = 0
        self._pipe = (-1, -1)
        self._rolling: RollingRestart | None = None
        if check_health is not None:
            self._rolling = RollingRestart(self.nodes, check_health, self._log, self._notify)

    async def run(self) -> int:
        """Start all nodes and wait until all have ended. Returns the exit status: 0 after a clean stop."""
        self._pipe = os.pipe()
        loop = asyncio.get_running_loop()
        for number in (signal.SIGTERM, signal.SIGINT):
            loop.add_signal_handler(number, self._on_signal, number)
        loop.add_signal_handler(signal.SIGUSR1, self._start_rolling_restart)
        try:
            running = [asyncio.ensure_future(self._keep_running(node)) for node in self.nodes]
            serving = asyncio.ensure_future(self._await_all_ready())
            await asyncio.gather(*running)
            serving.cancel()
        finally:
            for number in (signal.SIGTERM, signal.SIGINT, signal.SIGUSR1):
                loop.remove_signal_handler(number)
            if self._rolling is not None:
                self._rolling.close()
            for node in self.nodes:
                node.send(signal.SIGKILL)
                node.clear_ready()
            for end in self._pipe:
                os.close(end)
        if not self._stopping.is_set():
            self._log("all nodes have ended")
            return 1
        return self._status

    def stop(self) -> None:
        """Stop all nodes: brokers before controllers, which move their partitions."""
        if not self._stopping.is_set():
            self._stopping.set()
            self._stop_task = asyncio.ensure_future(self._stop_in_order())

    def _start_rolling_restart(self) -> None:
        if self._rolling is None:
            self._log("no rolling restart with --memory: the nodes would lose their data")
        elif not self._stopping.is_set():
            self._rolling.start()

    async def _stop_in_order(self) -> None:
        for is_controller in (False, True):
            chosen = [node for node in self.nodes if (node.node.node.roles == ("controller",)) is is_controller]
            if not is_controller:
                await self._await_leave([node for node in chosen if "controller" in node.node.node.roles])
            for node in chosen:
                node.send(signal.SIGTERM)
                node.send(signal.SIGCONT)  # a suspended process handles SIGTERM only when it continues
            for node in chosen:
                if node.process is not None:
                    await node.process.wait()

    async def _await_leave(self, nodes: Sequence[NodeProcess]) -> None:
        """Let brokers hand over their partitions while all of them are running.

        They are the controllers, too: when the first ones stop, the last one has no quorum, and waits for it in vain.
        """
        leaving = [node for node in nodes if node.is_ready]
        if len(leaving) < 2:
            return
        for node in leaving:
            node.send(LEAVE)
            node.send(signal.SIGCONT)
        deadline = time.monotonic() + _LEAVE_TIMEOUT_S
        while any(node.is_running and os.path.exists(node.ready_file) for node in leaving):
            if time.monotonic() >= deadline:
                return
            await asyncio.sleep(_POLL_S)

    def _on_signal(self, number: int) -> None:
        if number == signal.SIGINT:
            self._interrupts += 1
            if self._interrupts > 1:
                self._log("killing all nodes")
                for node in self.nodes:
                    node.send(signal.SIGKILL)
                return
        self.stop()

    async def _await_all_ready(self) -> None:
        while not all(node.is_ready for node in self.nodes):
            await asyncio.sleep(_POLL_S)
        self._has_served = True
        self._notify()

    async def _keep_running(self, node: NodeProcess) -> None:
        """Run a node, and start it again if it should be."""
        try:
            while await self._run_once(node):
                pass
        finally:
            node.has_ended = True

    async def _run_once(self, node: NodeProcess) -> bool:
        """Run a node until it ends. Returns whether to start it again."""
        if self._stopping.is_set():
            return False
        status = await self._run_process(node)
        node.clear_ready()
        if self._stopping.is_set():
            if status not in (0, -signal.SIGTERM):  # SIGTERM: it came before the node had its handler
                self._status = 1
                self._log(f"{node.name} ended with {_status_text(status)}")
            return False
        if not self._has_served:
            self._log(f"{node.name} ended with {_status_text(status)} before it was ready")
            self._status = 1
            self.stop()
            return False
        if node.is_restarting:
            node.is_restarting = False
            node.short_runs = 0
            self._notify()
            return True
        plan = f"; restarting in {node.restart_delay_s:g} s" if self._restart else ""
        self._log(f"{node.name} ended with {_status_text(status)}{plan}")
        self._notify()
        if self._restart:
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._stopping.wait(), node.restart_delay_s)
        return self._restart

    async def _run_process(self, node: NodeProcess) -> int:
        node.clear_ready()
        started = time.monotonic()
        process = node.process = await asyncio.create_subprocess_exec(
            *self._command(node.node, node.ready_file, self._pipe[0]),
            stdin=asyncio.subprocess.DEVNULL,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.STDOUT,
            pass_fds=(self._pipe[0],),
            start_new_session=True,  # Ctrl-C goes to the supervisor only, which forwards it
            env=None if self._environment is None else self._environment(node.node),
        )
        if self._stopping.is_set():
            node.send(signal.SIGTERM)
        assert process.stdout is not None
        copying = asyncio.ensure_future(self._copy_lines(node.name, process.stdout))
        watching = asyncio.ensure_future(self._await_ready(node))
        status = await process.wait()
        watching.cancel()
        await copying
        node.short_runs = node.short_runs + 1 if time.monotonic() - started < SHORT_RUN_S else 0
        return status

    async def _await_ready(self, node: NodeProcess) -> None:
        while not os.path.exists(node.ready_file):
            await asyncio.sleep(_POLL_S)
        node.is_ready = True
        if self._has_served:
            self._log(f"{node.name} is ready again")
            self._notify()

    async def _copy_lines(self, name: str, stream: asyncio.StreamReader) -> None:
        rest = b""
        while data := await stream.read(_READ_BYTES):
            *lines, rest = (rest + data).split(b"\n")
            for line in lines:
                self._write(name, line)
            self._output.flush()
        if rest:
            self._write(name, rest)
            self._output.flush()

    def _write(self, name: str, line: bytes) -> None:
        text = line.decode(errors="replace")
        if not self._is_json:
            self._output.write(f"{name} | {text}\n")
        elif text.startswith('{"'):
            self._output.write(f'{{"node": "{name}", {text[1:]}\n')
        else:
            self._output.write(json.dumps({"node": name, "message": text}) + "\n")

    def _log(self, text: str) -> None:
        """Print a line of the supervisor itself."""
        self._output.write((json.dumps({"node": None, "message": text}) if self._is_json else f"klamm: {text}") + "\n")
        self._output.flush()

    def _notify(self) -> None:
        if self._on_change is None or not self._has_served:
            return
        brokers = [node.node.node.address for node in self.nodes if node.node.node.port]
        rows = [
            {
                "id": node.node_id,
                "pid": node.process.pid if node.is_ready and node.process is not None else None,
                "address": node.node.node.address,
                "roles": list(node.node.node.roles),
            }
            for node in self.nodes
        ]
        ready: dict[str, Any] = {"bootstrap_servers": ",".join(brokers), "nodes": rows}
        if self._rolling is not None:
            ready["restart"] = self._rolling.state
        self._on_change(ready)


def _status_text(status: int) -> str:
    if status >= 0:
        return f"status {status}"
    try:
        return signal.Signals(-status).name
    except ValueError:
        return f"signal {-status}"
