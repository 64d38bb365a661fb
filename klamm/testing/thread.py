"""A cluster in this process: all nodes share an event loop on one thread.

A restarted node has the same ports and the same disk, in memory or in a directory.
"""

from __future__ import annotations

import asyncio
import logging
import os
import threading
from collections.abc import Coroutine, Mapping
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from klamm.client.wire_client import WireClient
from klamm.launch.ports import HeldPorts
from klamm.testing.runner import ClusterError

if TYPE_CHECKING:
    from klamm.log.disk.disk import Disk
    from klamm.server.config.local_cluster import LocalNode
    from klamm.server.node import Node
    from klamm.testing.security import Security

_logger = logging.getLogger(__name__)

_TIMEOUT_S: Final = 30.0
_HOST: Final = "127.0.0.1"

_QUICK: Final[Mapping[str, str]] = {
    # Kafka's timeouts of seconds are for networks; these nodes share an event loop.
    "controller.quorum.election.timeout.ms": "60",
    "controller.quorum.election.backoff.max.ms": "60",
    "controller.quorum.fetch.timeout.ms": "500",
    "broker.heartbeat.interval.ms": "100",
    "broker.session.timeout.ms": "1000",
    "replica.lag.time.max.ms": "1000",
}
"""Defaults for several brokers, so that a stopped node is detected quickly."""


class _NodeSetup(NamedTuple):
    """What a node keeps when it is restarted."""

    settings: Mapping[str, str]
    disk: Disk


class ThreadRunner:
    """Runs the nodes on a daemon thread. Without a data directory, data is in memory."""

    def __init__(
        self, config: dict[str, str], data_dir: str | None, port: int, brokers: int, security: Security | None = None
    ) -> None:
        self._config, self._data_dir, self._port, self._brokers = config, data_dir, port, brokers
        self._security = security
        self._internal: dict[int, str] = {}
        """The addresses for nodes, if clients have others."""
        self._secret = ""
        self._thread: threading.Thread | None = None
        self._loop: asyncio.AbstractEventLoop | None = None
        self._end: asyncio.Event | None = None
        self._ready = threading.Event()
        self._error: BaseException | None = None
        self._ports = HeldPorts(_HOST)
        self._setups: dict[int, _NodeSetup] = {}
        self._nodes: dict[int, Node] = {}
        self._cluster_id = ""

    # -- from the test's thread --

    def start(self) -> dict[int, str]:
        if self._data_dir:
            from klamm.system.descriptors import OPEN_MAX, raise_descriptor_limit

            raise_descriptor_limit(OPEN_MAX)
        self._ready.clear()
        self._error = None
        self._thread = threading.Thread(target=self._run, name="klamm-cluster", daemon=True)
        self._thread.start()
        if not self._ready.wait(_TIMEOUT_S):
            raise ClusterError(f"the cluster did not start within {_TIMEOUT_S:.0f} s")
        if self._error is not None:
            self._thread.join()
            raise ClusterError(f"the cluster did not start: {self._error}") from self._error
        return {node_id: node.bootstrap_servers for node_id, node in sorted(self._nodes.items())}

    def stop(self) -> None:
        loop, end, thread = self._loop, self._end, self._thread
        if loop is None or end is None or thread is None:
            return
        loop.call_soon_threadsafe(end.set)
        thread.join()
        self._loop = self._end = self._thread = None
        if self._error is not None:
            raise self._error

    @property
    def cluster_id(self) -> str:
        """The id of the running cluster."""
        return next(node.broker.cluster_id for node in self._nodes.values())

    def connect(self, node_id: int) -> WireClient | None:
        if node_id not in self._internal:
            return None
        from klamm.server.security.node_secret import node_login

        client = WireClient(self._internal[node_id])
        client.authenticate(node_login(self._secret))
        return client

    def is_running(self, node_id: int) -> bool:
        return node_id in self._nodes

    def start_node(self, node_id: int) -> None:
        """Start a stopped node and wait until it serves."""
        self._do(self._start_node(node_id))

    def stop_node(self, node_id: int) -> None:
        """Stop a node cleanly: others become leaders before its connections close."""
        self._do(self._nodes.pop(node_id).stop())

    def kill_node(self, node_id: int) -> None:
        """End a node like SIGKILL: no notice to others, no further writes."""
        self._do(self._nodes.pop(node_id).halt())

    def _do(self, work: Coroutine[Any, Any, None]) -> None:
        loop = self._loop
        assert loop is not None
        asyncio.run_coroutine_threadsafe(work, loop).result(_TIMEOUT_S)

    # -- on the cluster's thread --

    def _run(self) -> None:
        from klamm.server.network.event_loop import new_event_loop

        try:
            with asyncio.Runner(loop_factory=new_event_loop) as runner:
                runner.run(self._serve())
        except BaseException as error:
            self._error = error
        finally:
            self._ports.release()
            self._ready.set()

    async def _serve(self) -> None:
        self._loop, self._end = asyncio.get_running_loop(), asyncio.Event()
        self._setups = self._single() if self._brokers == 1 else self._several()
        try:
            await asyncio.gather(*map(self._start_node, self._setups))
            if self._security is not None:
                await self._security.start(next(iter(self._nodes.values())), self._data_dir)
        except BaseException:
            await asyncio.gather(*(node.halt() for node in self._nodes.values()))
            raise
        self._ready.set()
        await self._end.wait()
        if self._security is not None:
            await self._security.stop()
        nodes, self._nodes = list(self._nodes.values()), {}
        if self._brokers > 1 and self._data_dir is None:
            # The data is in memory and lost anyway: no leadership to hand over.
            await asyncio.gather(*(node.halt() for node in nodes))
            return
        await asyncio.gather(*(node.leave() for node in nodes))
        await asyncio.gather(*(node.stop() for node in nodes))

    async def _start_node(self, node_id: int) -> None:
        from klamm.server.config.broker_config import BrokerConfig
        from klamm.server.config.profiles import TEST
        from klamm.server.node import Node

        setup = self._setups[node_id]
        environ = {"CLUSTER_ID": self._cluster_id} if self._cluster_id else {}
        config = BrokerConfig.load(profile=TEST, environ=environ, overrides=setup.settings, exists=setup.disk.exists)
        node = Node(config, disk=setup.disk, network=self._ports)
        await node.start()
        self._nodes[node_id] = node
        node.failed.add_done_callback(lambda failed: self._node_failed(node_id, node, failed))

    def _node_failed(self, node_id: int, node: Node, failed: asyncio.Future[str]) -> None:
        if failed.cancelled() or self._nodes.get(node_id) is not node:
            return
        _logger.critical("node %d failed: %s", node_id, failed.result())
        del self._nodes[node_id]
        self._halting = asyncio.ensure_future(node.halt())

    # -- setup --

    def _single(self) -> dict[int, _NodeSetup]:
        port = self._ports.hold(self._port)
        settings = {"listeners": f"PLAINTEXT://{_HOST}:{port}"}
        node_id = int(self._config.get("node.id", 1))
        settings |= self._config
        if self._security is not None:
            from klamm.server.config.local_cluster import LocalNode

            settings = self._protected(LocalNode(node_id, _HOST, self._ports.hold(), 0), port)
        settings["log.dirs"] = self._log_directory("")
        return {node_id: _NodeSetup(settings, self._new_disk())}

    def _protected(self, node: LocalNode, port: int) -> dict[str, str]:
        """The settings with a listener on `port` for clients, besides those of `node`."""
        assert self._security is not None
        self._internal[node.node_id] = node.address
        return self._security.settings(port, node, self._node_secret(), self._config)

    def _node_secret(self) -> str:
        from klamm.runtime.entropy import SystemEntropy
        from klamm.server.security.node_secret import new_secret

        self._secret = self._secret or new_secret(SystemEntropy())
        return self._secret

    def _several(self) -> dict[int, _NodeSetup]:
        """Nodes that are brokers and controllers. Static voters in the settings avoid formatting beforehand."""
        from klamm.server.config.local_cluster import LocalNode, node_ids, refuse_reserved, settings_of
        from klamm.server.security.node_secret import for_quorum

        refuse_reserved(self._config)
        nodes, ports = [], {}
        for number, (node_id, _, _) in enumerate(node_ids(self._brokers)):
            port = self._ports.hold(self._port + number if self._port else 0)
            ports[node_id] = port
            if self._security is not None:
                port = self._ports.hold()
            nodes.append(LocalNode(node_id, _HOST, port, self._ports.hold()))
        setups = {}
        for node in nodes:
            settings = settings_of(node, nodes, {**_QUICK, **self._config}, static_voters=True)
            if self._security is not None:
                settings |= self._protected(node, ports[node.node_id])
            else:
                settings |= for_quorum(self._node_secret(), settings)
            settings["log.dirs"] = self._log_directory(f"node-{node.node_id}")
            setups[node.node_id] = _NodeSetup(settings, self._new_disk())
        self._cluster_id = _cluster_id(next(iter(setups.values())))
        return setups

    def _log_directory(self, name: str) -> str:
        from klamm.log.disk.memory_disk import MEMORY_DIRECTORY
        from klamm.server.config.values import Paths

        return Paths.of(os.path.join(self._data_dir, name)) if self._data_dir else MEMORY_DIRECTORY

    def _new_disk(self) -> Disk:
        from klamm.log.disk.disk import RealDisk
        from klamm.log.disk.memory_disk import MemoryDisk

        return RealDisk() if self._data_dir else MemoryDisk()


def _cluster_id(setup: _NodeSetup) -> str:
    """The cluster id in a node's directory, or a new one."""
    from klamm.kproto.uuids import uuid_text
    from klamm.log.dirs import meta_properties
    from klamm.runtime.entropy import SystemEntropy

    known = meta_properties.read(setup.disk, f"{setup.settings['log.dirs']}/{meta_properties.FILE}")
    return uuid_text(SystemEntropy().uuid()) if known is None else known.cluster_id
