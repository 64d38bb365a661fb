"""Runs one Kafka node and its fault proxy, as a `NodeRunner`."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import re
import socket
from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any, Final, TypeVar

from klamm.engine.fault_proxy import FaultProxy
from klamm.engine.installation import log4j_settings
from klamm.engine.node_context import KafkaNodeContext
from klamm.engine.process import JVM_OPTIONS, START_TIMEOUT_S, KafkaProcess, answers_api_versions
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.launch.node import NodeInfo
from klamm.launch.runner import NodeExited
from klamm.runtime.tasks import spawn
from klamm.server.config.sources.profiles import DEFAULT_HOST

if TYPE_CHECKING:
    from klamm.control.engine_interface import ReportRow
    from klamm.engine.machine import Machine
    from klamm.engine.node_context import KafkaClusterState
    from klamm.engine.plan import KafkaPlan
    from klamm.kproto.message_summary import TopicNames
    from klamm.runtime.clock import Clock

log = logging.getLogger(__name__)

R = TypeVar("R")

_POLL_S: Final = 0.02
_WATCH_S: Final = 0.5
_WARNING: Final = re.compile(
    r"^\[(\d{4}-\d\d-\d\d \d\d:\d\d:\d\d,\d{3})\] (?:WARN|ERROR|FATAL) (.*)((?:\n[\w.$]+: .*)?)", re.M
)
"""Matches a warning or error in Kafka's log, with the first line of its exception."""
_WARNINGS_BYTES: Final = 200_000


async def in_thread(function: Callable[[], R]) -> R:
    """Run a function on a thread.

    After a cancellation, this still waits for the function, so that the function cannot start a process after the
    cluster has stopped.
    """
    running = asyncio.ensure_future(asyncio.to_thread(function))
    try:
        return await asyncio.shield(running)
    finally:
        await asyncio.gather(running, return_exceptions=True)


class _Process(KafkaProcess):
    def __init__(self, planned: KafkaPlan, machine: Machine) -> None:
        super().__init__(planned.directory)
        self._planned, self._machine = planned, machine
        self.name = f"node {planned.local.node_id} of Kafka {machine.installation.release}"
        self.properties, self.cluster_id = dict(planned.plan.overrides), planned.cluster_id
        self.log4j = log4j_settings("SYSTEM_OUT", "warn", machine.installation.release)
        self._jvm_options = (*JVM_OPTIONS, "-Duser.timezone=UTC")
        self._is_formatted = planned.format_arguments is None
        if url := self.properties.get("sasl.oauthbearer.jwks.endpoint.url"):
            self.allow_key_set(url)

    @property
    def machine(self) -> Machine:
        return self._machine

    def _format_arguments(self) -> Sequence[str]:
        return self._planned.format_arguments or ()

    def _is_ready(self) -> bool:
        local, port = self._planned.local, self._planned.client_port
        if not all(answers_api_versions(each, 1.0) for each in (local.port, local.controller_port) if each):
            return False
        if port:
            try:  # only connect: the listener may use TLS
                socket.create_connection((DEFAULT_HOST, port), 1.0).close()
            except OSError:
                return False
        return True


class KafkaNode:
    """One Kafka node. The caller must set `machine` before starting it.

    `fault_proxy` is the proxy in front of the broker, or None for a controller. The proxy accepts clients once
    `is_open` is set.
    """

    machine: Machine
    controlled: KafkaClusterState
    start_timeout_s = START_TIMEOUT_S

    def __init__(self, planned: KafkaPlan, clock: Clock, names: TopicNames) -> None:
        self.planned, self.plan, self.is_ready, self.is_open = planned, planned.plan, False, False
        local, port = planned.local, planned.proxy_port
        self.fault_proxy = FaultProxy(local.node_id, port, planned.client_port, clock, names) if port else None
        self.request_recorder = self.fault_proxy and self.fault_proxy.recorder
        address = f"{DEFAULT_HOST}:{port}" if port else local.address
        self.serving = NodeInfo(local.node_id, 0, address, local.roles, planned.cluster_id, {})
        self.ended: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        self._process: _Process | None = None
        self._watching: asyncio.Task[None] | None = None

    async def start(self) -> None:
        """Start the JVM, and wait until it serves. Raises NodeExited if it exits first."""
        process = self._process = self._process or _Process(self.planned, self.machine)
        process.start_timeout_s = self.start_timeout_s
        if self.ended.done():
            self.ended = asyncio.get_running_loop().create_future()
        try:
            await in_thread(process.launch)
            while not await in_thread(process.check_start):
                await asyncio.sleep(_POLL_S)
        except RuntimeError as error:
            raise NodeExited(str(error)) from None
        self.serving, self.is_ready = self.serving._replace(pid=process.pid), True
        self._watching = spawn(self._watch(process), f"end {process.name}")
        if self.is_open:
            await self.open()

    async def open(self) -> None:
        """Start the proxy, so that clients can connect."""
        self.is_open = True
        if self.fault_proxy is not None:
            self.fault_proxy.is_serving = True
            await self.fault_proxy.proxy.start()

    async def _watch(self, process: _Process) -> None:
        try:
            while not await asyncio.to_thread(lambda: process.has_died):
                await asyncio.sleep(_WATCH_S)
            log.error("%s has exited unexpectedly; see %s", process.name, process.log_file)
        except Exception:
            log.exception("cannot watch %s any longer: killing it", process.name)
        self._watching = None
        await self.kill()

    async def call(self, function: Callable[..., Any], arguments: Sequence[Any]) -> Any:
        if not self.is_ready:
            raise KafkaError(errors.BROKER_NOT_AVAILABLE, f"node {self.serving.node_id} is not running")
        return await KafkaNodeContext(self).execute(function, arguments)

    async def leave(self) -> None:
        """Do nothing: Kafka moves its leaderships only during its shutdown."""

    async def stop(self) -> None:
        if (process := self._process) is not None and process.is_running:
            self._end_watch()
            await in_thread(process.ask_to_stop)
            while process.is_running and not await in_thread(lambda: process.has_died):
                await asyncio.sleep(_POLL_S)
        await self.kill()

    async def kill(self) -> None:
        self._end_watch()
        if self._process is not None:
            with contextlib.suppress(RuntimeError):  # its container is gone
                await in_thread(self._process.kill)
        if self.fault_proxy is not None:
            await self.fault_proxy.proxy.stop()
        if not self.ended.done():
            self.ended.set_result("")

    def _end_watch(self) -> None:
        self.is_ready = False
        if self.fault_proxy is not None:
            self.fault_proxy.is_serving = False
        if self._watching is not None:
            self._watching.cancel()

    def warnings(self) -> list[ReportRow]:
        """Return the latest warnings in the node's log file. The node need not be running."""
        node_id, text = self.serving.node_id, self._process.log_tail(_WARNINGS_BYTES) if self._process else ""
        return [
            {
                "id": (node_id, match.start(), match[1]),
                "time": round(datetime.fromisoformat(match[1]).replace(tzinfo=UTC).timestamp() * 1000),
                "text": f"Kafka node {node_id}: {' '.join((match[2] + match[3]).split())[:500]}",
            }
            for match in _WARNING.finditer(text)
        ]
