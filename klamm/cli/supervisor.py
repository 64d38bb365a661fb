"""`klamm start --brokers`: supervises the node processes, restarts them if requested, and reports each change.

Each line of a node's output is prefixed with the node's name.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import sys
import threading
import time
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final

from klamm.cli.client_access import OPEN, ClientSecurity
from klamm.cli.ready_file import write_ready
from klamm.cli.rolling_restart import Health, RollingRestart, check_health
from klamm.launch.child import NodeProcess
from klamm.launch.directories import STATE_FILE
from klamm.launch.logs import LogStream
from klamm.launch.plan import ClusterPlan
from klamm.launch.runner import NodeExited, Runner
from klamm.log.disk.staged_disk import naming_file
from klamm.runtime.tasks import spawn
from klamm.server.security.node_secret import node_login, secret_from
from klamm.system import processes
from klamm.system.addresses import parse_address
from klamm.system.plain_text import plain_lines

RESTART_DELAY_S: Final = 0.5
RESTART_DELAY_MAX_S: Final = 30.0
SHORT_RUN_S: Final = 10.0
"""The minimum duration of a healthy run. If a node dies sooner, the delay before its next restart doubles."""
_FINISH_START_S: Final = 2.0
"""How long a stop waits for a startup that is nearly complete. That usually takes a tenth of a second."""


class Supervisor:
    """Runs each node of a cluster in its own process. Create it in the event loop, and call `run` once.

    `on_change(ready, is_first)` receives the ready file's content when all nodes are first serving, and again whenever
    a node dies or comes back.
    """

    def __init__(
        self,
        plan: ClusterPlan,
        on_change: Callable[[Mapping[str, Any], bool], None],
        log_format: str = "text",
        log_level: str = "info",
    ) -> None:
        self.nodes = [NodeProcess(node, self._write, log_format, log_level) for node in plan.nodes]
        self.runner = Runner(plan, self.nodes)
        self._restarting: dict[NodeProcess, asyncio.Future[bool]] = {}
        """Maps the node that a rolling restart has stopped to a future.

        The future's result is whether the node started again.
        """
        self._left_down: set[NodeProcess] = set()
        """The nodes that were handed over, or that died without --restart."""
        self._exit_check: asyncio.Task[None] | None = None
        self._on_change, self._is_json = on_change, log_format == "json"
        self._output, self._output_lock = LogStream(sys.stderr, is_json=self._is_json), threading.Lock()
        self._stopping = asyncio.Event()
        self._is_interrupted = self._has_served = False
        self._status = 0
        self._rolling: RollingRestart | None = None
        if not plan.spec.memory:
            self._rolling = RollingRestart(self.nodes, self._restart, self._check_health, self._log, self._notify)

    async def run(self) -> int:
        """Start all nodes and wait until all have exited. Returns the exit status, which is 0 after a clean stop."""
        processes.on_stop(self.stop, self._interrupt)
        processes.on_user_signal(partial(self.on_command, b"restart"))
        watching = None
        try:
            if await self._start_unless_stopped():
                self._notify(is_first=True)
                watching = spawn(self._keep_all_running(), "supervise the nodes")
                watching.add_done_callback(lambda _: self._on_all_ended())
                await self._stopping.wait()
        except NodeExited as error:
            self._report_failure(str(error))
        finally:
            self._stopping.set()
            if self._rolling is not None:
                self._rolling.close()
            if self._exit_check is not None:
                self._exit_check.cancel()
            await self.runner.stop()
        if watching is not None:
            await watching
        elif not self._status:  # stopped during startup
            for node in self.runner.nodes:
                self._report_failure(node.ended.result() if node.ended.done() else "")
        return self._status

    async def _start_unless_stopped(self) -> bool:
        """Start the nodes, and return False if a stop is requested first."""
        cancelled = asyncio.Event()
        cancelling = spawn(self._cancel_start_after_stop(cancelled), "cancel the startup")
        try:
            return await self.runner.start_unless(cancelled) and not self._stopping.is_set()
        finally:
            cancelling.cancel()

    async def _cancel_start_after_stop(self, cancelled: asyncio.Event) -> None:
        """Wait for a stop, and then let the nodes get ready if they nearly are.

        Only a node that is ready can leave together with the others. If one exits before, the others may wait in vain
        for a quorum, and its registration holds up the next startup until its session has expired.
        """
        await self._stopping.wait()
        if any(node.has_registered for node in self.nodes):
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_FINISH_START_S):
                    for node in self.nodes:
                        await node.ready_event.wait()
        cancelled.set()

    def stop(self) -> None:
        self._stopping.set()

    def on_command(self, line: bytes) -> None:
        """Handle a line that the parent process wrote to stdin. Only `restart` has an effect."""
        if line != b"restart" or self._stopping.is_set():
            return
        if self._rolling is None:
            self._log("no rolling restart with --memory: the nodes would lose their data")
        elif not self._has_served:
            self._log("no rolling restart: the cluster is still starting")
        else:
            self._rolling.start()

    def _interrupt(self) -> None:
        if self._is_interrupted:
            self._log("killing all nodes")
            for node in self.nodes:
                if node.process is not None:
                    node.process.kill()
        self._is_interrupted = True
        self.stop()

    def _report_failure(self, failure: str) -> None:
        if failure:
            self._log(failure)
            self._status = 1

    def _on_all_ended(self) -> None:
        if not self._stopping.is_set():
            self._report_failure("" if any(node.is_handed_over for node in self.nodes) else "all nodes have ended")
            self.stop()

    async def _keep_all_running(self) -> None:
        await asyncio.gather(*map(self._keep_running, self.nodes))

    async def _keep_running(self, node: NodeProcess) -> None:
        """Wait for a running node to exit, and restart it if requested. Returns at a hand-over or shutdown."""
        short_runs, started = 0, time.monotonic()
        while True:
            failure = await asyncio.shield(node.ended)
            if self._stopping.is_set():
                self._report_failure(failure)
                break
            if node.is_handed_over:
                self._report_failure(failure)
                self._notify()
                self._leave_down(node)
                break
            if self.runner.controlled is not None and node.plan.node_id in self.runner.controlled.down:
                self._notify()
                if not await self.runner.is_back(node, self._stopping):
                    break
                self._notify()
                continue
            is_back = self._restarting.pop(node, None)
            is_short = time.monotonic() - started < SHORT_RUN_S and is_back is None
            short_runs = short_runs + 1 if is_short else 0
            if is_back is not None:
                self._notify()
            elif not await self._await_restart(node, min(RESTART_DELAY_S * 2.0**short_runs, RESTART_DELAY_MAX_S)):
                break
            started = time.monotonic()
            with contextlib.suppress(NodeExited):
                if not node.is_ready and (self.runner.plan.spec.restart or is_back is not None):
                    await self.runner.start_node(node)
            if node.is_ready:
                self._log(f"{node.name} is ready again")
                self._notify()
            if is_back is not None and not is_back.cancelled():
                is_back.set_result(node.is_ready)

    async def _restart(self, node: NodeProcess) -> bool:
        if not node.is_ready:
            return False
        is_back: asyncio.Future[bool] = asyncio.get_running_loop().create_future()
        self._restarting[node] = is_back
        await node.stop()
        return await is_back

    async def _await_restart(self, node: NodeProcess, delay_s: float) -> bool:
        """Report that a node died, and wait until a control has started it. Return False if the cluster stops first.

        With --restart, stop waiting after `delay_s`, unless a control is starting the node.
        """
        is_restarted = self.runner.plan.spec.restart
        then = f"; restarting in {delay_s:g} s" if is_restarted else ""
        self._log(f"{node.name} ended with {processes.status_text(node.status)}{then}")
        self._notify()
        if not is_restarted:
            self._leave_down(node)
        waits = [spawn(event.wait(), "wait for a dead node") for event in (self._stopping, node.ready_event)]
        await asyncio.wait(waits, timeout=delay_s if is_restarted else None, return_when=asyncio.FIRST_COMPLETED)
        for wait in waits:
            wait.cancel()
        self._left_down.discard(node)
        await self._wait_while_starting(node)
        return not self._stopping.is_set()

    def _leave_down(self, node: NodeProcess) -> None:
        self._left_down.add(node)
        if self._left_down.issuperset(self.nodes):
            self._exit_check = spawn(self._exit_unless_a_node_starts(), "exit when all nodes have ended")

    async def _exit_unless_a_node_starts(self) -> None:
        await self._wait_while_starting(*self.nodes)
        if all(each in self._left_down and not each.is_ready for each in self.nodes):
            self._on_all_ended()

    async def _wait_while_starting(self, *nodes: NodeProcess) -> None:
        if self.runner.controlled is not None:
            await self.runner.controlled.wait_while_starting(*nodes)

    async def _check_health(self) -> Health:
        brokers = [node for node in self.runner.nodes if node.plan.is_broker]
        addresses = [parse_address(node.plan.address_for_nodes or node.serving.address) for node in brokers]
        plan = brokers[0].plan
        access = ClientSecurity(login=node_login(secret_from(plan.environ))) if plan.address_for_nodes else OPEN
        return await check_health([address for address in addresses if address is not None], access)

    def _notify(self, *, is_first: bool = False) -> None:
        self._has_served = True
        if self._stopping.is_set():
            return
        ready = self.runner.ready()
        if self._rolling is not None:
            ready["restart"] = self._rolling.state
        try:
            if (directory := self.runner.plan.nodes[0].cluster_dir) is not None:
                with naming_file(path := os.path.join(directory, STATE_FILE)):
                    write_ready(path, {"pid": os.getpid(), **ready})
            self._on_change(ready, is_first)
        except OSError as error:
            if is_first:
                raise
            self._log(f"the nodes keep running, but their new state cannot be written: {error}")  # as on a full disk

    def _write(self, name: str | None, text: str) -> None:
        """Print a line of a node's output, or of the supervisor's if `name` is None."""
        if not self._is_json:
            line = plain_lines(f"klamm: {text}" if name is None else f"{name} | {text}")
        elif name is not None and text.startswith('{"'):
            line = f'{{"node": "{name}", {text[1:]}'
        else:
            line = json.dumps({"node": name, "message": text})
        with self._output_lock:
            self._output.write(f"{line}\n")

    def _log(self, text: str) -> None:
        self._write(None, text)
