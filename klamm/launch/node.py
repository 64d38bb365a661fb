"""The `NodeRunner` interface, and its implementation for a node in this process.

This is the only place that builds a `Node` from its plan.
"""

from __future__ import annotations

import asyncio
import errno
import logging
import os
from collections.abc import Callable, Coroutine, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Final, Protocol

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.log.disk.disk import Disk, RealDisk
from klamm.metadata.features import KRAFT_VERSION
from klamm.runtime.clock import Clock, SystemClock
from klamm.runtime.tasks import spawn
from klamm.server.config.sources.environment import is_bitnami_outside_container
from klamm.system.addresses import split_address
from klamm.system.collector import many_imports
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.control.node_context import NodeContext
    from klamm.launch.plan import NodePlan
    from klamm.log.dirs.loading import Progress
    from klamm.runtime.network import Network
    from klamm.server.broker import Broker
    from klamm.server.config.broker_config import BrokerConfig
    from klamm.server.http_services import HttpService
    from klamm.server.network.request_log import BrokerRecorder
    from klamm.server.node import Node
    from klamm.server.service import Service

log = logging.getLogger(__name__)

_POLL_S: Final = 0.05


class NodeInfo(NamedTuple):
    """What a node reports once it is serving. `urls` has the URL of each HTTP service, by name."""

    node_id: int
    pid: int
    address: str
    roles: Sequence[str]
    cluster_id: str
    urls: Mapping[str, str]

    @property
    def is_broker(self) -> bool:
        return "broker" in self.roles

    @property
    def is_controller(self) -> bool:
        return "controller" in self.roles

    @property
    def port(self) -> int:
        _, port = split_address(self.address)
        return port


class NodeRunner(Protocol):
    """Runs one node, and can restart it. `leave`, `stop` and `kill` do nothing if the node is not running."""

    plan: NodePlan
    is_ready: bool
    serving: NodeInfo
    """The node's id, address and URLs from its latest startup."""
    ended: asyncio.Future[str]
    """Resolves when the current run ends: with the reason for a failure, or with "" after a normal stop."""

    async def start(self) -> None:
        """Start the node, and wait until it serves."""

    async def call(self, function: Callable[..., Any], arguments: Sequence[Any]) -> Any:
        """Run a control's function inside the node, and return its result. See `klamm.control`."""

    async def leave(self) -> None:
        """Prepare the node for a stop of the whole cluster.

        A node with a data directory gives up its leaderships. An in-memory node keeps them, because a new leader would
        have a higher leader epoch. The next cluster at this address starts at epoch 0 again, and a running librdkafka
        client ignores a leader whose epoch is lower than one that it has seen.
        """

    async def stop(self) -> None:
        """Stop the node cleanly: other nodes take over its leaderships before its connections close."""

    async def kill(self) -> None:
        """Stop the node immediately, without notifying other nodes and without further writes."""


class NodeInProcess:
    """The `NodeRunner` for a node in this process. Create it in the event loop that will run the node.

    A restarted node keeps its disk, even an in-memory one. The callback `progress(done, total)` is called while logs
    are loaded. `clock` replaces the node's real-time clock, but not its `kafka_clock`, in which Kafka's state ages.
    """

    node: Node
    serving: NodeInfo

    def __init__(self, plan: NodePlan, progress: Progress | None = None, clock: Clock | None = None) -> None:
        self.plan, self._progress, self._clock = plan, progress, clock
        self.disk: Disk = _memory_disk() if plan.in_memory else RealDisk()
        self.is_ready = False
        self.on_registered: Callable[[], None] = lambda: None
        """Called during startup, once the controller has registered the broker."""
        self.ended: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        self._ending: asyncio.Future[str | None] | None = None
        self._services: Mapping[str, HttpService] = {}
        self._context: NodeContext | None = None
        self.request_recorder: BrokerRecorder | None = None
        """The broker's request log, if the plan asks for one. It is kept across restarts."""

    async def start(self) -> None:
        """Start the node, and wait until it serves. Raises one of `runner.START_ERRORS`."""
        if self.ended.done():
            self.ended = asyncio.get_running_loop().create_future()
        self._ending, self._stops_with_others = None, False
        config = self.plan.config()
        # With a fixed port, or without a directory in which to remember one, there is no port to reuse.
        if self.plan.in_memory or all(endpoint.port for endpoint in config.listeners.advertised_broker[:1]):
            await self._start(config)
        else:
            await self._start_on_kept_port(config)

    async def _start_on_kept_port(self, config: BrokerConfig) -> None:
        """Start on the port that the last run with this data directory used.

        If that port is taken, use any free port.
        """
        from klamm.launch import ports

        kept = ports.KeptPort(config.log_dirs[0])
        if kept.port and ports.is_free(config.listeners.broker[0].host, kept.port):
            try:
                await self._start(self.plan._replace(port=kept.port).config())
            except OSError as error:
                if error.errno != errno.EADDRINUSE:  # another process can take the port while the node loads its logs
                    raise
        if not self.is_ready:
            await self._start(config)
        kept.keep(self.serving.port)

    async def _start(self, config: BrokerConfig) -> None:
        with many_imports():  # imported here, because a supervisor process does not need the server
            from klamm.server.node import Node, network_of

        plan, services, network = self.plan, None, network_of(config)
        network.held_ports = plan.held_ports
        if plan.services:
            from klamm.launch.services import HttpServices

            services = HttpServices(config, plan)

        def new_services(broker: Broker, network: Network) -> list[Service]:
            broker.replaced_key_stores = plan.replaced_key_stores
            if config.is_broker:
                broker.replicas.avoid_ports(plan.foreign_ports)
            if plan.logs_requests:
                from klamm.server.network.request_log import BrokerRecorder

                broker.keep_group_events()
                self.request_recorder = self.request_recorder or BrokerRecorder(plan.last_connection)
                self.request_recorder.attach(broker)
            if plan.holds_clients:
                from klamm.server.network.injected_fault import hold_clients

                hold_clients(broker)
            if plan.awaits_rules:
                from klamm.server.network.injected_fault import AWAITING_RULES, hold_clients

                hold_clients(broker, AWAITING_RULES)
            return [] if services is None else services.new(broker, network)

        node = self.node = Node(
            config,
            disk=self.disk,
            clock=self._clock,
            kafka_clock=SystemClock(asyncio.get_running_loop()),
            network=network,
            optional_services=new_services,
            feature_levels=plan.feature_levels,
            initial_voters=plan.initial_voters,
            can_pause=plan.can_pause,
        )
        await node.start(self._progress, self.on_registered)
        try:
            await self._complete(node)
        except BaseException:
            await node.halt()
            raise
        urls = {} if services is None else services.urls()
        cluster_id = node.metadata.storage.cluster_id
        self.serving = NodeInfo(
            node.node_id, os.getpid(), node.bootstrap_servers, sorted(config.roles), cluster_id, urls
        )
        self._services = {} if services is None else services.running
        self.is_ready = True
        node.failed.add_done_callback(lambda _: self._end(node, is_clean=False))
        node.handed_over.add_done_callback(lambda _: self._end(node, is_clean=True))

    async def _complete(self, node: Node) -> None:
        """Finish the startup of a running node: create users, rejoin the quorum, install fault rules, check
        features.
        """
        plan = self.plan
        if plan.has_scram_users and plan.node_id == 1 and node.config.is_broker:
            from klamm.presets.passwords import PUBLISHED, passwords_from
            from klamm.presets.users import create_users, set_passwords

            if (passwords := passwords_from(plan.environ)) is not PUBLISHED:
                await set_passwords(node.broker, passwords)
            else:
                await create_users(node.broker, None if plan.in_memory else plan.cluster_dir or node.config.log_dirs[0])
        # One of several controllers starts without waiting for the quorum, so its metadata can be outdated.
        has_current_metadata = node.config.is_broker or node.metadata.is_alone
        if node.config.scram_users and has_current_metadata and is_bitnami_outside_container(plan.environ):
            from klamm.presets.users import replace_bitnami_password

            without_preset = plan._replace(has_scram_users=False).config() if plan.has_scram_users else node.config
            await replace_bitnami_password(node.broker, without_preset.scram_users)
        if plan.replaces_voter:
            # The cluster is only ready once it could survive losing another disk.
            log.warning("node %d has lost its data: it replaces its former voter in the quorum", node.node_id)
            while not node.metadata.log.raft.is_voter and not node.failed.done():
                await asyncio.sleep(_POLL_S)
        if plan.faults:
            from klamm.faults.rules import broker_rules
            from klamm.server.network.injected_fault import set_rules

            set_rules(node.broker, broker_rules(plan.faults))
        stored = node.metadata.image.features
        for name, level in plan.feature_levels.items():
            if stored and name != KRAFT_VERSION and stored.get(name, 0) != level:
                message = "%s is %d, not %d: feature levels only apply to a new cluster. kafka-features changes them"
                log.warning(message, name, stored.get(name, 0), level)

    async def call(self, function: Callable[..., Any], arguments: Sequence[Any]) -> Any:
        if self.is_ready:
            if self._context is None:
                from klamm.control.node_context import NodeContext

                self._context = NodeContext(self.node.broker, self._services)
            return await result_unless_ended(self._context.execute(function, arguments).future(), self)
        raise not_running(self)

    async def leave(self) -> None:
        if self.is_ready:
            self._stops_with_others = True
            await self.node.leave(moves_leaders=not self.plan.in_memory)

    async def stop(self) -> None:
        await self._await_end(is_clean=True)

    async def kill(self) -> None:
        await self._await_end(is_clean=False)

    async def _await_end(self, *, is_clean: bool) -> None:
        if self.is_ready:
            self._end(self.node, is_clean=is_clean)
        if self._ending is not None:
            await asyncio.shield(self._ending)

    def _end(self, node: Node, *, is_clean: bool) -> None:
        """Begin to stop or halt the node. A second call does nothing, for example if the node fails while it stops."""
        if node is self.node and self.is_ready:
            self.is_ready = False
            if self._context is not None:
                self._context.close()
                self._context = None
            failure = node.failed.result() if node.failed.done() else ""
            ending: Coroutine[Any, Any, str | None]
            if is_clean and not failure:
                ending = node.stop(awaits_successor=not self._stops_with_others)
            else:
                ending = node.halt()
            self._ending = spawn(ending, f"stop node {node.node_id}")
            self._ending.add_done_callback(partial(self._on_ended, failure))

    def _on_ended(self, failure: str, ending: asyncio.Future[str | None]) -> None:
        if not failure and not ending.cancelled():
            error = ending.exception()
            if reason := ending.result() if error is None else repr(error):
                failure = f"node {self.serving.node_id} did not stop cleanly: {reason}"
        self.ended.set_result(failure)


def _memory_disk() -> Disk:
    from klamm.log.disk.memory_disk import MemoryDisk

    return MemoryDisk()


def not_running(node: NodeRunner) -> KafkaError:
    return KafkaError(errors.BROKER_NOT_AVAILABLE, f"node {node.serving.node_id} is not running")


async def result_unless_ended(result: asyncio.Future[Any], node: NodeRunner) -> Any:
    """Return the result of a call into `node`. Raises KafkaError BROKER_NOT_AVAILABLE if the node stops first."""
    ended, fail = node.ended, partial(_fail_unless_done, result, node)
    ended.add_done_callback(fail)
    try:
        return await result
    finally:
        ended.remove_done_callback(fail)
        del result, fail  # they hold the error, whose traceback holds this frame


def _fail_unless_done(result: asyncio.Future[Any], node: NodeRunner, _ended: object) -> None:
    if not result.done():
        result.set_exception(not_running(node))
