"""Runs a container's klamm node on its own thread, and keeps its report."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import logging
import threading
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Final
from weakref import WeakKeyDictionary

from klamm.control.errors import ClusterError, ControlError
from klamm.control.seed import NewTopic, Seed
from klamm.kproto.errors import KafkaError
from klamm.launch.plan import ClusterPlan, plan_cluster
from klamm.launch.runner import NO_LIMIT_S
from klamm.launch.spec import ClusterSpec
from klamm.runtime.io_thread import owner_thread
from klamm.system.addresses import CURRENT
from klamm.system.collector import return_free_memory
from klamm.system.port_map import PortMap
from klamm.testcontainers.errors import Refused
from klamm.testing.cluster_thread import ClusterThread

if TYPE_CHECKING:
    from klamm.control.node_context import NodeContext
    from klamm.metadata.raft.voters import Voter
    from klamm.server.config.broker_config import BrokerConfig

INITIAL_CONTROLLERS: Final = "klamm initial controllers"
"""The key in a node's variables for the voters of a new dynamic quorum."""
_QUORUM_CHECK_S: Final = 0.1
_COLLECTION_DELAY_S: Final = 1.0
_FINDINGS: Final = ("causes", "observations", "errors", "warnings")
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


class _Collector:
    """Frees stopped nodes. They are reference cycles with large buffers, which Python would collect much later."""

    def __init__(self) -> None:
        self._is_scheduled = False

    def schedule(self) -> None:
        """Collect soon, when the container has dropped its node. Nodes that stop together share a collection."""
        if not self._is_scheduled:
            self._is_scheduled = True
            asyncio.get_running_loop().call_later(_COLLECTION_DELAY_S, self._collect)

    def _collect(self) -> None:
        self._is_scheduled = False
        gc.collect()
        return_free_memory()


_COLLECTOR: Final = _Collector()


class _NodeThread(ClusterThread):
    def watch(self, on_end: Callable[[str], None]) -> None:
        """Call `on_end` on this thread if the node stops by itself. It gets the reason for a failure, or ""."""
        assert self._loop is not None
        asyncio.run_coroutine_threadsafe(self._watch(on_end), self._loop)

    async def create_topics(self, topics: list[NewTopic]) -> None:
        """Create topics as the startup does, but for a caller in another event loop. Raises ControlError."""
        from klamm.control.topic_data.seeding import create_seed

        async def create() -> None:
            await create_seed(Seed(topics=topics), self._controlled.new_call(NO_LIMIT_S))

        assert self._loop is not None
        await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(create(), self._loop))

    async def _watch(self, on_end: Callable[[str], None]) -> None:
        (node,) = self._runner.nodes
        while True:
            reason = await asyncio.shield(node.ended)
            if not await self._runner.is_back(node, self._stopping):  # a control may stop it, and start it again
                break
        on_end(reason)


class Node:
    """A single node. It may form a cluster with the nodes of other containers."""

    cluster: ClusterThread
    log_dir: Path

    def __init__(self, spec: ClusterSpec, environ: Mapping[str, str], running_brokers: int | None = None) -> None:
        """With `running_brokers`, the startup leaves out the declared topics that need more brokers than that."""
        self.spec, self.environ = spec, environ
        self._running_brokers = running_brokers
        self.later_topics: list[NewTopic] = []
        """The topics that the startup has left out, because the other brokers may be waiting for this one."""
        self.is_ready = self.has_served = False
        self.report = ""
        """The text of the node's latest report, if that had findings."""
        self._starting: asyncio.Future[_NodeThread] | None = None
        self._has_thread = threading.Event()
        self._resumed: threading.Event | None = None
        self._is_stopping = False

    async def start(
        self,
        ports: PortMap,
        write: Callable[[bytes], None],
        on_end: Callable[[str], None],
        on_config: Callable[[BrokerConfig], None] | None = None,
    ) -> None:
        """Start the node, and wait until it serves. Raises Refused.

        `write` gets its log. If the node later stops by itself, `on_end` gets the reason for the failure, or "".
        `on_config` runs on the node's thread, before the node listens.
        """
        loop = asyncio.get_running_loop()

        def write_from_thread(data: bytes) -> None:
            loop.call_soon_threadsafe(write, data)

        def plan() -> ClusterPlan:
            CURRENT.port_map, _WRITERS[threading.current_thread()] = ports, write_from_thread
            planned = plan_cluster(self.spec, self.environ)
            (node,) = planned.nodes
            config = node.config()
            if on_config is not None:
                on_config(config)
            self.log_dir = Path(config.log_dirs[0]).resolve()
            if planned.seed is not None and self._running_brokers is not None:
                default = config.int("default.replication.factor")
                topics = planned.seed.topics
                self.later_topics = [each for each in topics if _replicas(each, default) > self._running_brokers]
                now = [each for each in topics if each not in self.later_topics]
                planned = planned._replace(seed=planned.seed._replace(topics=now))
            voters = self.environ.get(INITIAL_CONTROLLERS)
            if voters and not config.quorum_voters:
                return planned._replace(nodes=[node._replace(initial_voters=voters)])
            return planned

        def on_begin(cluster: ClusterThread) -> None:
            self.cluster = cluster
            self._has_thread.set()

        def start() -> _NodeThread:  # the test has its own time limit
            return _NodeThread(self.spec, as_processes=False, on_begin=on_begin, timeout_s=NO_LIMIT_S, plan=plan)

        def end(reason: str) -> None:
            if not self._is_stopping:
                self.is_ready = False
                self.has_served = True  # that is unknown now, so do not claim the opposite
                on_end(reason)

        def end_from_thread(reason: str) -> None:
            loop.call_soon_threadsafe(end, reason)

        self._starting = asyncio.ensure_future(asyncio.to_thread(start))
        await self.await_ready()
        self._starting.result().watch(end_from_thread)

    async def await_ready(self) -> None:
        """Wait until a node that is starting serves. Raises Refused."""
        assert self._starting is not None
        try:
            await asyncio.shield(self._starting)
        except ClusterError as error:
            raise Refused(str(error)) from None
        self.is_ready = True

    async def create_later_topics(self) -> None:
        """Create `later_topics` once enough brokers run. Raises Refused."""
        assert self._starting is not None
        try:
            await self._starting.result().create_topics(self.later_topics)
        except ControlError as error:
            raise Refused(error.message) from None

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
        self._is_stopping = True
        await asyncio.to_thread(self._has_thread.wait)
        if self.is_ready and self._resumed is None:
            await self._take_report()
            if is_clean:
                with contextlib.suppress(KafkaError):  # the node has failed
                    await asyncio.to_thread(self.cluster.run_in_node, _leave_lost_quorum)
        self.is_ready = False
        if not is_clean:
            self.cluster.begin_kill()
        self.resume()
        with contextlib.suppress(Exception):  # `start` has already reported a failed startup
            await asyncio.to_thread(self.cluster.stop)
        await asyncio.gather(self._starting, return_exceptions=True)
        _COLLECTOR.schedule()

    async def _take_report(self) -> None:
        (status,) = self.cluster.nodes().values()
        if not status.serving.is_broker:
            return
        try:
            self.has_served = await asyncio.to_thread(self.cluster.run_in_node, _has_served)
        except KafkaError:
            self.has_served = True  # the node has failed, so it is unknown. Do not claim the opposite
        try:
            report = await asyncio.to_thread(self.cluster.run_control, "report", {"timeout": _REPORT_TIMEOUT_S})
        except ClusterError as error:
            self.report = f"klamm could not build the report: {error}"
        else:
            self.report = report["text"] if any(map(report.get, _FINDINGS)) else ""


# -- on the node's thread --


def _replicas(topic: NewTopic, default: int) -> int:
    return topic.replication_factor if topic.replication_factor > 0 else default


def _has_served(context: NodeContext) -> bool:
    recorder = context.broker.listeners.recorder
    return recorder is not None and recorder.has_had_clients


def _leave_lost_quorum(context: NodeContext) -> None:
    """Keep a stopping broker from waiting for approval once a majority of the voters' containers has stopped."""
    broker = context.broker
    voters = broker.metadata.log.raft.history.voters.voters
    running = [voter for voter in voters if voter.node_id == broker.config.node_id or _is_listening(voter)]
    if voters and 2 * len(running) <= len(voters):
        broker.controller.close()
    else:
        asyncio.get_running_loop().call_later(_QUORUM_CHECK_S, _leave_lost_quorum, context)


def _is_listening(voter: Voter) -> bool:
    assert CURRENT.port_map is not None
    for endpoint in voter.endpoints:
        with contextlib.suppress(OSError):
            CURRENT.port_map.address(endpoint.host, endpoint.port)
            return True
    return False
