"""Starts and stops the nodes of a plan together, whether they run in this process or as child processes."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import os
import sys
from collections.abc import Callable, Coroutine, Iterable, Sequence
from importlib import import_module
from typing import TYPE_CHECKING, Any, Final

from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.launch.node import NodeInProcess, NodeRunner
from klamm.launch.spec import DEFAULT_DATA_DIR
from klamm.log.dirs.meta_properties import InvalidMetaProperties
from klamm.log.disk.log_dir import LogDirError
from klamm.metadata.storage_format import StorageError
from klamm.server.config.sources.profiles import DEFAULT_HOST
from klamm.system.collector import collect_periodically, collector_paused
from klamm.system.privacy import ignore_in_git, ignoring_new

if TYPE_CHECKING:
    from klamm.control.call import ControlledCluster
    from klamm.control.controlled_nodes import NodePlans
    from klamm.http.message import Request, Response
    from klamm.launch.plan import ClusterPlan
    from klamm.launch.ports import Ports

_LEAVE_TIMEOUT_S: Final = 10.0
SHORT_LEAVE_TIMEOUT_S: Final = 1.0
"""The limit for leaving if another node may be gone. The controller would wait for that node's session to expire."""
NO_LIMIT_S: Final = 7 * 24 * 3600.0
"""The timeout of a step whose caller has its own limit. It is finite, because Kafka's requests need a number."""


class NodeExited(Exception):
    """A node exited before the cluster was ready. `output` has the last lines of its log."""

    def __init__(self, message: str, output: str = "") -> None:
        super().__init__(message)
        self.output = output


START_ERRORS: Final = (
    ValueError, LogDirError, StorageError, InvalidMetaProperties, ProtocolError, KafkaError, OSError, NodeExited
)  # fmt: skip
"""The exceptions that planning or startup raises for a user's mistake. `error_text` formats them."""


def error_text(error: BaseException) -> str:
    """Format an error for the terminal. Further lines are indented, so that a name cannot forge a message."""
    from klamm.system.plain_text import plain_message

    if isinstance(error, OSError):
        return plain_message(f"{error.strerror or error}{f': {error.filename}' if error.filename else ''}")
    return plain_message(str(error.message or error) if isinstance(error, KafkaError) else str(error))


class Runner:
    """Starts and stops all nodes of a cluster. Call `stop` or `kill` even if `start` has failed or was cancelled."""

    def __init__(self, plan: ClusterPlan, nodes: Iterable[NodeRunner], *, has_controls: bool = False) -> None:
        """Create the runner. If `has_controls` is set, the controls are set up even if the spec has no control port."""
        self._has_controls = has_controls or plan.spec.control is not False
        self.control_url = ""
        self.controlled: ControlledCluster | None = None
        """The cluster as controls see it. Set by `start` if the cluster has controls, a seed or shared fault rules."""
        self.timeout_s = 120.0
        """The time limit for creating the initial topics. It is long, because other brokers may still be starting."""
        self.stand_in_pid = 0
        """If set, `ready` reports this process id instead of the nodes' own."""
        self.plan, self.nodes = plan, list(nodes)
        self.ports: Ports | None = None
        """The reserved ports of a test's cluster."""
        self.on_relocated: Callable[[], None] = lambda: None
        """Called when a node serves at another address."""
        self.preset = plan.preset
        """The security settings for clients. `start` adds the URL of the OAuth token issuer."""
        self._resources, self._port = contextlib.AsyncExitStack(), contextlib.AsyncExitStack()

    async def start(self) -> None:
        """Start all nodes, and wait until they serve. Raises one of `START_ERRORS`."""
        with ignoring_new(directories := self.plan.data_directories):
            await self._open_and_start()
        for path in directories:
            if os.path.basename(path) == DEFAULT_DATA_DIR:  # klamm has created it, even if not in this startup
                ignore_in_git(path)
        if self._has_controls or self.plan.seed is not None or (self.plan.spec.faults and len(self.nodes) > 1):
            await self._take_control()

    async def _open_and_start(self) -> None:
        if self.preset is not None and self.preset.mechanism == "OAUTHBEARER":
            from pathlib import Path

            from klamm.presets.users import start_issuer

            folder, host = Path(self.plan.spec.secure_dir).absolute(), self.plan.spec.host or DEFAULT_HOST
            issuer = await start_issuer(folder, host, self.preset.passwords)
            self._resources.push_async_callback(issuer.close)
            self.preset, issuer.on_refusal = self.preset._replace(token_url=issuer.url), self._issuer_refused
        self._resources.enter_context(self.plan.open_directory())
        has_console = self.plan.spec.console is not False or self.plan.spec.http is not False
        for node in self.nodes:
            if self._has_controls or has_console:
                node.plan = node.plan._replace(logs_requests=True)
            if self._has_controls:
                node.plan = node.plan._replace(can_pause=True)
        starts = [asyncio.ensure_future(node.start()) for node in self.nodes]
        try:
            while pending := [start for start in starts if not start.done()]:
                await _first_of(*pending, *(node.ended for node in self.nodes))
                for start in starts:
                    if start.done():
                        start.result()
                for node, start in zip(self.nodes, starts, strict=True):
                    if start.done() and node.ended.done():  # the other nodes might wait for it forever
                        raise NodeExited(node.ended.result() or f"node-{node.plan.node_id} was stopped")
        finally:
            for start in starts:
                start.cancel()
            await asyncio.gather(*starts, return_exceptions=True)

    async def _take_control(self) -> None:
        from klamm.launch.control_setup import open_port, take_control

        try:
            self.controlled = await take_control(
                self.plan, self.nodes, has_controls=self._has_controls, timeout_s=self.timeout_s
            )
        except Exception:
            for node in self.nodes:  # a node's own failure, such as a full disk, is the real cause
                if not node.is_ready and (failure := await asyncio.shield(node.ended)):
                    raise NodeExited(failure) from None
            raise
        self.controlled.addresses, self.controlled.plans = self.ready, self._plans
        if self.plan.spec.control is not False:
            self.control_url = await open_port(self.plan, self.nodes, self.controlled, self._port)

    def _plans(self) -> NodePlans:
        from klamm.launch.plan_changes import RunnerPlans

        return RunnerPlans(self.nodes, self.preset, self.ports, self.on_relocated)

    def _issuer_refused(self, request: Request, response: Response) -> None:
        if self.controlled is not None:
            from klamm.control.tracking.failure_log import issuer_refused

            issuer_refused(self.controlled, request, response)

    async def open_private_port(self) -> str:
        """Open a control port on loopback that is protected by a secret in its URL, and return the URL."""
        from klamm.launch.control_setup import open_port

        assert self.controlled is not None
        return await open_port(self.plan, self.nodes, self.controlled, self._port, is_private=True)

    async def start_node(self, node: NodeRunner) -> None:
        """Restart a node, and reapply the state that controls have set in it, such as fault rules."""
        await (node.start() if self.controlled is None else self.controlled.start_node(node))

    async def is_back(self, node: NodeRunner, stopping: asyncio.Event) -> bool:
        """Return whether a node that has stopped is running again.

        If a control stopped the node, this first waits until another control starts the node, or until `stopping` is
        set.
        """
        back = None if self.controlled is None else self.controlled.down.get(node.serving.node_id)
        if back is not None:
            stopped = asyncio.ensure_future(stopping.wait())
            await _first_of(back, stopped)
            stopped.cancel()
        return back is not None and not stopping.is_set()

    async def stop(self) -> None:
        """Stop all nodes cleanly.

        Brokers stop before separate controllers, because a broker needs a controller to move its leaderships.
        """
        await self._end_controls()
        async with self._resources:
            if self.controlled is not None:
                await self.controlled.release_disturbed()
            brokers = [node for node in self.nodes if node.plan.is_broker]
            are_all_running = all(node.is_ready for node in self.nodes)
            await leave(self._leaving_together(), _LEAVE_TIMEOUT_S if are_all_running else SHORT_LEAVE_TIMEOUT_S)
            await asyncio.gather(*(node.stop() for node in brokers))
            await asyncio.gather(*(node.stop() for node in self.nodes))

    def _leaving_together(self) -> list[NodeRunner]:
        """Return the nodes that must be told, before any of them stops, that the whole cluster is stopping."""
        running = [node for node in self.nodes if node.is_ready]
        if self.plan.spec.memory:
            # A single node may belong to a cluster that continues without it, and then needs new leaders.
            return [node for node in running if self.plan.spec.brokers is not None or _is_only_voter(node)]
        # Brokers give up their leaderships while all nodes are still running. Otherwise the last one might wait in vain
        # for a quorum.
        return running if len(self.nodes) > 1 else []

    async def kill(self) -> None:
        await self._end_controls()
        async with self._resources:
            await asyncio.gather(*(node.kill() for node in self.nodes))

    async def _end_controls(self) -> None:
        await self._port.aclose()
        if self.controlled is not None and self.controlled.cancel_starts is not None:
            await self.controlled.cancel_starts()

    def ready(self) -> dict[str, Any]:
        """Return the content of the ready file."""
        brokers = [node.serving for node in self.nodes if node.plan.is_broker]
        rows = [
            {
                "id": node.serving.node_id,
                "pid": (self.stand_in_pid or node.serving.pid) if node.is_ready else None,
                "address": node.serving.address,
                "roles": node.serving.roles,
            }
            for node in self.nodes
        ]
        return {
            "bootstrap_servers": ",".join(broker.address for broker in brokers),
            "cluster_id": brokers[0].cluster_id,
            "nodes": rows,
            **{name: ",".join(broker.urls[name] for broker in brokers) for name in brokers[0].urls},
            **({"control": self.control_url} if self.control_url else {}),
        }

    async def start_unless(self, stopping: asyncio.Event) -> bool:
        """Call `start`, but cancel it and return False if `stopping` is set first.

        Startup must be cancellable because recovery after a crash can take a long time.
        """
        starting, stopped = asyncio.ensure_future(self.start()), asyncio.ensure_future(stopping.wait())
        try:
            await _first_of(starting, stopped)
        finally:
            starting.cancel()
            stopped.cancel()
        await asyncio.wait([starting])
        if not starting.cancelled():
            starting.result()
        return not starting.cancelled()


async def leave(nodes: Sequence[NodeRunner], timeout_s: float) -> None:
    """Prepare nodes for a stop of the whole cluster. After `timeout_s`, they keep their remaining leaderships.

    If one of them dies meanwhile, the others get only the short timeout.
    """
    leaving = asyncio.gather(*(node.leave() for node in nodes))
    try:
        waited: list[asyncio.Future[Any]] = [leaving, *(node.ended for node in nodes)]
        done, _ = await asyncio.wait(waited, timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED)
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(leaving, SHORT_LEAVE_TIMEOUT_S if done else 0)
    finally:
        leaving.cancel()


async def serve(runner: Runner, stopping: asyncio.Event, on_ready: Callable[[], None]) -> int:
    """Run this process's only node until `stopping` is set or the node fails. Return the exit status."""
    (node,) = runner.nodes
    gc.set_threshold(50_000, 4, 500)  # keeps a collection of the middle generation at a few ms
    with collector_paused():
        import_module("klamm.server.node")
        gc.freeze()  # modules are never freed, so the next collection can skip them
    sys.setswitchinterval(0.001)  # after each system call, the event loop can wait this long for the GIL
    try:
        if await runner.start_unless(stopping):
            # The objects allocated so far live until exit, so exclude them from garbage collection.
            gc.collect()
            gc.freeze()
            gc.set_threshold(15_000, 1, 4000)  # keeps collections short while a large value or schema is converted
            collect_periodically(asyncio.get_running_loop().call_later)
            on_ready()
            stopped = asyncio.ensure_future(stopping.wait())
            while True:
                await _first_of(stopped, node.ended)
                if not await runner.is_back(node, stopping):
                    break
    finally:
        await runner.stop()
    if node.ended.done() and (failure := node.ended.result()):  # it is pending if the node has not started
        raise NodeExited(failure)
    return 0


def run_main(main: Coroutine[Any, Any, int]) -> int:
    """Run a process's main coroutine, and return its exit status. Print any of `START_ERRORS` and return 1."""
    from klamm.server.network.event_loop import new_event_loop
    from klamm.system.descriptors import raise_descriptor_limit

    raise_descriptor_limit()
    try:
        with asyncio.Runner(loop_factory=new_event_loop) as runner:
            return runner.run(main)
    except START_ERRORS as error:
        print(f"klamm: {error_text(error)}", file=sys.stderr)
        return 1


def _is_only_voter(node: NodeRunner) -> bool:
    return isinstance(node, NodeInProcess) and node.node.metadata.is_alone


async def _first_of(*futures: asyncio.Future[Any]) -> None:
    await asyncio.wait(futures, return_when=asyncio.FIRST_COMPLETED)
