"""Runs a container's klamm node on its own thread, and keeps its report."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import threading
from collections.abc import Callable, Mapping
from typing import Final
from weakref import WeakKeyDictionary

from klamm.control.errors import ClusterError
from klamm.launch.plan import ClusterPlan, plan_cluster
from klamm.launch.runner import NO_LIMIT_S
from klamm.launch.spec import ClusterSpec
from klamm.runtime.io_thread import owner_thread
from klamm.system.addresses import CURRENT
from klamm.system.port_map import PortMap
from klamm.testcontainers.errors import Refused
from klamm.testing.cluster_thread import ClusterThread

_FINDINGS: Final = ("causes", "observations", "errors", "other_errors", "warnings")
"""The parts of a report that make it worth printing."""
_REPORT_TIMEOUT_S: Final = 2
_WRITERS: Final = WeakKeyDictionary[threading.Thread, Callable[[bytes], None]]()
"""The function that writes to a container's log, by the thread of its node."""


class ContainerLogs(logging.Handler):
    """Writes each record of a node to the log of its container, and prints the errors of other threads."""

    def emit(self, record: logging.LogRecord) -> None:
        if (write := _WRITERS.get(owner_thread())) is not None:
            write(f"{self.format(record)}\n".encode(errors="replace"))
        elif record.levelno >= logging.ERROR and logging.lastResort is not None:
            logging.lastResort.handle(record)


class Node:
    """A single node. It may form a cluster with the nodes of other containers."""

    cluster: ClusterThread

    def __init__(self, spec: ClusterSpec, environ: Mapping[str, str]) -> None:
        self.spec, self.environ = spec, environ
        self.is_ready = self.has_served = False
        self.report = ""
        """The text of the node's latest report, if that had findings."""
        self._starting: asyncio.Future[ClusterThread] | None = None
        self._has_thread = threading.Event()
        self._resumed: threading.Event | None = None

    async def start(self, ports: PortMap, write: Callable[[bytes], None]) -> None:
        """Start the node, and wait until it serves. `write` gets its log. Raises Refused."""
        loop = asyncio.get_running_loop()

        def write_from_thread(data: bytes) -> None:
            loop.call_soon_threadsafe(write, data)

        def plan() -> ClusterPlan:
            CURRENT.port_map, _WRITERS[threading.current_thread()] = ports, write_from_thread
            return plan_cluster(self.spec, self.environ)

        def on_begin(cluster: ClusterThread) -> None:
            self.cluster = cluster
            self._has_thread.set()

        def start() -> ClusterThread:  # the test has its own time limit
            return ClusterThread(self.spec, as_processes=False, on_begin=on_begin, timeout_s=NO_LIMIT_S, plan=plan)

        self._starting = asyncio.ensure_future(asyncio.to_thread(start))
        await self.await_ready()

    async def await_ready(self) -> None:
        """Wait until a node that is starting serves. Raises Refused."""
        assert self._starting is not None
        try:
            await asyncio.shield(self._starting)
        except ClusterError as error:
            raise Refused(str(error)) from None
        self.is_ready = True

    async def pause(self) -> None:
        """Freeze the node, as SIGSTOP freezes a process."""
        if not self.is_ready:
            raise Refused("a broker cannot be paused while it starts")
        await self._take_report()  # the container may be removed without ever being resumed
        self._resumed, frozen = threading.Event(), threading.Event()
        self.cluster.block_until(self._resumed, frozen.set)
        await asyncio.to_thread(frozen.wait)

    def resume(self) -> None:
        if self._resumed is not None:
            self._resumed.set()
            self._resumed = None

    async def stop(self, *, is_clean: bool) -> None:
        """Stop the node, or cancel its startup."""
        if self._starting is None:
            return
        await asyncio.to_thread(self._has_thread.wait)
        if self.is_ready and self._resumed is None:
            await self._take_report()
        self.is_ready = False
        if not is_clean:
            self.cluster.begin_kill()
        self.resume()
        with contextlib.suppress(Exception):  # `start` has already reported a failed startup
            await asyncio.to_thread(self.cluster.stop)
        await asyncio.gather(self._starting, return_exceptions=True)

    async def _take_report(self) -> None:
        try:
            report = await asyncio.to_thread(self.cluster.control, "report", {"timeout": _REPORT_TIMEOUT_S})
        except ClusterError as error:
            self.has_served = True  # it is unknown, so do not claim the opposite
            self.report = f"klamm could not build the report: {error}"
        else:
            self.has_served = bool(report["text"])
            self.report = report["text"] if any(map(report.get, _FINDINGS)) else ""
