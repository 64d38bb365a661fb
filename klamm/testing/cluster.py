"""`Cluster`: the nodes of a `ClusterSpec` for a test, on a thread of this process or as child processes.

Topics are created and deleted with Kafka's requests, in the same way for both.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import threading
import time
import weakref
from collections.abc import Callable, Coroutine, Mapping, Sequence
from types import MappingProxyType, TracebackType
from typing import TYPE_CHECKING, Any, Final, Self, TypeVar

from klamm.launch.node import NodeInProcess
from klamm.launch.plan import nodes_in, plan_cluster
from klamm.launch.ports import Ports
from klamm.launch.runner import NodeEnded, NodeRunner, Runner, error_text
from klamm.launch.spec import ClusterSpec, setting_texts
from klamm.metadata.features import KRAFT_VERSION
from klamm.server.config.profiles import DEFAULT_HOST, TEST
from klamm.server.network.event_loop import new_event_loop
from klamm.system.descriptors import OPEN_MAX, raise_descriptor_limit

if TYPE_CHECKING:
    from klamm.client.blocking import Client

_T = TypeVar("_T")
_TIMEOUT_S: Final = 30.0
_SETTLE_PARTITION_S: Final = 0.05
"""Added for each partition that a broker has to create, for busy machines."""
_POLL_S: Final = 0.002
_QUICK: Final[Mapping[str, str]] = {
    # Kafka's timeouts of seconds are for networks; these nodes share a machine.
    "controller.quorum.election.timeout.ms": "60",
    "controller.quorum.election.backoff.max.ms": "60",
    "controller.quorum.fetch.timeout.ms": "500",
    "broker.heartbeat.interval.ms": "100",
    "broker.session.timeout.ms": "1000",
    "replica.lag.time.max.ms": "1000",
}
"""Defaults for several nodes, so that a stopped node is detected quickly."""


class ClusterError(RuntimeError):
    """The cluster could not be started, or is not running."""


class _Background:
    """Runs a cluster in an event loop on a daemon thread. The methods are for the threads of the test."""

    runner: Runner

    def __init__(self, spec: ClusterSpec, *, as_processes: bool) -> None:
        """Return when all nodes serve. Raises ClusterError."""
        self._spec, self._as_processes = spec, as_processes
        self._loop, self._stopping = new_event_loop(), asyncio.Event()
        self._is_settled = threading.Event()
        self._error: BaseException | None = None
        self._thread = threading.Thread(target=self._run, name="klamm-cluster", daemon=True)
        self._thread.start()
        try:
            if not self._is_settled.wait(_TIMEOUT_S):
                raise ClusterError(f"the cluster did not start within {_TIMEOUT_S:.0f} s")
        except BaseException:
            self.stop()
            raise
        if self._error is not None:
            self._thread.join()
            raise _not_started("the cluster", self._error) from self._error

    def stop(self) -> None:
        with contextlib.suppress(RuntimeError):  # the loop has ended with an error
            self._loop.call_soon_threadsafe(self._stopping.set)
        self._thread.join()
        if self._error is not None:
            raise self._error

    def call(self, work: Coroutine[Any, Any, None]) -> None:
        asyncio.run_coroutine_threadsafe(work, self._loop).result()

    def _run(self) -> None:
        try:
            with asyncio.Runner(loop_factory=lambda: self._loop) as runner, contextlib.ExitStack() as resources:
                runner.run(self._serve(resources))
        except BaseException as error:
            self._error = error
        finally:
            self._is_settled.set()

    async def _serve(self, resources: contextlib.ExitStack) -> None:
        spec, ports = self._spec, Ports(is_holding=True)
        resources.callback(ports.release)
        if spec.secure is not None:
            spec = spec._replace(secure_dir=self._temporary_directory(resources))
        new_node: Callable[..., NodeRunner] = NodeInProcess
        if self._as_processes:
            from klamm.launch.child import NodeProcess

            new_node = NodeProcess
            if spec.memory:  # a restarted process must find its data
                spec = spec._replace(memory=False, data_dir=self._temporary_directory(resources))
        elif not spec.memory:
            raise_descriptor_limit(OPEN_MAX)
        # The variables that `klamm start` reads are meant for other brokers.
        environ = {name: value for name, value in os.environ.items() if not re.match("KAFKA_|CLUSTER_ID$", name)}
        plan = plan_cluster(spec, environ, ports)
        runner = self.runner = Runner(plan, map(new_node, plan.nodes))
        try:
            if await runner.start_unless(self._stopping):
                self._is_settled.set()
                await self._stopping.wait()
                # Data that is lost anyway needs no new leaders.
                if not self._spec.memory or len(runner.nodes) == 1:
                    with contextlib.suppress(TimeoutError):
                        await asyncio.wait_for(runner.stop(), _TIMEOUT_S)
        finally:
            await runner.kill()

    def _temporary_directory(self, resources: contextlib.ExitStack) -> str:
        import shutil
        import tempfile

        path = tempfile.mkdtemp(prefix="klamm-")
        resources.callback(weakref.finalize(self, shutil.rmtree, path, ignore_errors=True))  # or when Python exits
        return path


class ClusterNode:
    """One node of a running cluster. It keeps its ports and its data when it is restarted."""

    def __init__(self, background: _Background, node: NodeRunner) -> None:
        self.node_id = node.serving.node_id
        self.roles = tuple(node.plan.roles)
        """`broker`, `controller`, or both."""
        self._background, self._node = background, node

    @property
    def bootstrap_servers(self) -> str:
        """The address of this node: "host:port"."""
        return self._node.serving.address

    @property
    def urls(self) -> Mapping[str, str]:
        """The URLs of its HTTP services, by name: "registry", "rest", "metrics", "console"."""
        return self._node.serving.urls

    @property
    def pid(self) -> int:
        """The id of its process."""
        return self._node.serving.pid

    @property
    def is_running(self) -> bool:
        return self._node.is_ready

    def _connect(self) -> Client:
        """A client with all rights. Raises ClusterError if another cluster has the node's address."""
        from klamm.client.blocking import Client
        from klamm.server.security.node_secret import node_login, secret_from

        plan = self._node.plan
        login = node_login(secret_from(plan.environ)) if plan.address_for_nodes else None
        with contextlib.ExitStack() as on_error:
            client = on_error.enter_context(
                Client([plan.address_for_nodes or self.bootstrap_servers], time, login=login)
            )
            if (other := client.metadata().cluster_id) != self._node.serving.cluster_id:
                raise ClusterError(f"{self.bootstrap_servers} belongs to another cluster, {other}; it was not changed")
            on_error.pop_all()
        return client

    def start(self) -> None:
        """Start it after `stop` or `kill`, and wait until it serves. Raises ClusterError if it is running."""
        self._check(is_running=False)
        try:
            self._background.call(asyncio.wait_for(self._node.start(), _TIMEOUT_S))
        except Exception as error:
            self._background.call(self._node.kill())
            raise _not_started(f"node {self.node_id}", error) from error

    def stop(self) -> None:
        """Stop it cleanly, like SIGTERM: others become leaders. Raises ClusterError if it is not running."""
        self._check(is_running=True)
        try:
            self._background.call(asyncio.wait_for(self._node.stop(), _TIMEOUT_S))
        except TimeoutError:
            self._background.call(self._node.kill())

    def kill(self) -> None:
        """End it at once, like SIGKILL, without notice to others. Raises ClusterError if it is not running."""
        self._check(is_running=True)
        self._background.call(self._node.kill())

    def restart(self) -> None:
        """`stop` and `start`."""
        self.stop()
        self.start()

    def _check(self, *, is_running: bool) -> None:
        if self.is_running is not is_running:
            state = "already running" if self.is_running else "not running: call start() first"
            raise ClusterError(f"node {self.node_id} is {state}")


class Cluster:
    """Brokers that are ready when the `with` block begins, and completely removed when it ends.

    The arguments are those of `klamm start`. `config`: Kafka's settings; they override the profile. `brokers`: their
    number; the ids are 1, 2, ..., and 101, 102, ... for separate `controllers`. `process=True` runs each node as a
    child process. `data_dir`: a directory for the data; by default it is in memory, and for child processes in a
    temporary directory. `port`: the first broker's. `secure`: what clients need, such as "tls,scram"; see
    `client_config`. `registry`, `rest`, `metrics`, `console`, `http`: True for a service on a free port, or its port.
    `faults`: rules such as "api=Produce,nth=2,do=error,error=NOT_ENOUGH_REPLICAS".

    Raises ValueError for invalid arguments, and ClusterError if a node does not start.
    """

    def __init__(
        self,
        *,
        config: Mapping[str, str | int | bool] | None = None,
        data_dir: str | os.PathLike[str] | None = None,
        process: bool = False,
        port: int = 0,
        brokers: int = 1,
        controllers: int = 0,
        secure: str | None = None,
        profile: str = TEST,
        registry: int | bool = False,
        rest: int | bool = False,
        metrics: int | bool = False,
        console: int | bool = False,
        http: int | bool = False,
        release_version: str | None = None,
        features: Mapping[str, int] | None = None,
        faults: Sequence[str] = (),
    ) -> None:
        services = {"registry": registry, "rest": rest, "metrics": metrics, "console": console, "http": http}
        ports: dict[str, Any] = {name: 0 if given is True else given for name, given in services.items()}
        self._spec = ClusterSpec(
            brokers=None if brokers == 1 and not controllers else brokers,
            controllers=controllers,
            profile=profile,
            settings=setting_texts(config or {}),
            data_dir=os.fspath(data_dir) if data_dir else None,
            memory=not data_dir,
            port=port,
            secure=secure,
            release_version=release_version,
            features=features or {},
            faults=faults,
            **ports,
        )
        try:
            self._spec.check()
        except ValueError as error:
            # The names of the arguments, not of the flags.
            raise ValueError(re.sub(r"--([a-z-]+)", lambda flag: flag[1].replace("-", "_"), str(error))) from None
        self._as_processes = process
        self._background: _Background | None = None
        self._nodes: dict[int, ClusterNode] = {}

    def _completed_spec(self) -> ClusterSpec:
        spec = self._spec
        if spec.brokers is None and spec.data_dir and nodes_in(spec.data_dir):  # as of `klamm start --brokers 1`
            spec = spec._replace(brokers=1)
        if spec.brokers is not None:
            # Static voters can have other ports at each start, so copies of a directory can run side by side.
            return spec._replace(settings={**_QUICK, **spec.settings}, features={KRAFT_VERSION: 0, **spec.features})
        if self._as_processes and spec.data_dir and not spec.port and spec.secure is None:
            # Port 0 of the listener, as with `klamm start --port 0`, is the port of the last start if that is free.
            spec = spec._replace(settings={"listeners": f"PLAINTEXT://{DEFAULT_HOST}:0", **spec.settings})
        return spec

    def _running(self) -> _Background:
        if self._background is None:
            raise ClusterError("the cluster is not running: use it in a `with` block, or call start() first")
        return self._background

    @property
    def nodes(self) -> Mapping[int, ClusterNode]:
        """The nodes by id. Each can be stopped, killed and started."""
        self._running()
        return MappingProxyType(self._nodes)

    @property
    def _brokers(self) -> list[ClusterNode]:
        return [node for node in self.nodes.values() if "broker" in node.roles]

    @property
    def bootstrap_servers(self) -> str:
        """For the `bootstrap_servers` of clients: "host:port", separated by commas."""
        return ",".join(node.bootstrap_servers for node in self._brokers)

    @property
    def registry_url(self) -> str:
        """The Schema Registry of the first broker that runs. Like the other URLs, ClusterError without the service."""
        return self._url("registry")

    @property
    def rest_url(self) -> str:
        return self._url("rest")

    @property
    def metrics_url(self) -> str:
        return self._url("metrics")

    @property
    def console_url(self) -> str:
        return self._url("console")

    def _url(self, service: str) -> str:
        urls = min(self._brokers, key=lambda node: not node.is_running).urls
        if service not in urls:
            raise ClusterError(f"the service {service} is off: use Cluster({service}=True)")
        return urls[service]

    @property
    def client_config(self) -> dict[str, str]:
        """The settings of a client with all rights, by the names of librdkafka: `Producer(cluster.client_config)`."""
        if (preset := self._running().runner.preset) is None:
            return {"bootstrap.servers": self.bootstrap_servers}
        from klamm.presets.snippets import librdkafka

        return librdkafka(preset, self.bootstrap_servers)

    @property
    def client_properties(self) -> str:
        """The same as a properties file, for Java clients and Kafka's tools."""
        if (preset := self._running().runner.preset) is None:
            return f"bootstrap.servers={self.bootstrap_servers}\n"
        from klamm.presets.snippets import properties

        return properties(preset, self.bootstrap_servers)

    def start(self) -> Self:
        """Start all nodes and wait until they serve. Does nothing if the cluster is running."""
        if self._background is None:
            background = self._background = _Background(self._completed_spec(), as_processes=self._as_processes)
            self._nodes = {node.serving.node_id: ClusterNode(background, node) for node in background.runner.nodes}
        return self

    def stop(self) -> None:
        """Stop all nodes. Only a given `data_dir` remains. Can be called again."""
        background, self._background = self._background, None
        if background is not None:
            background.stop()

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.stop()

    async def __aenter__(self) -> Self:
        return await _in_background(self.start)

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await _in_background(self.stop)

    def create_topic(
        self,
        name: str,
        partitions: int = 1,
        *,
        replication_factor: int | None = None,
        config: Mapping[str, str] | None = None,
    ) -> None:
        """Create a topic, and wait until every broker knows it and every leader accepts records.

        The default replication factor is `default.replication.factor`: the number of brokers, at most three. Raises
        KafkaError.
        """
        from klamm.client import offsets, topics

        def is_applied(client: Client, node_id: int) -> bool:
            rows = [row for topic in client.run(topics.list_topics()) if topic.name == name for row in topic.partitions]
            if not rows or any(row.leader_id < 0 for row in rows):
                return False
            led = [(name, row.index) for row in rows if row.leader_id == node_id]  # a broker creates them gradually
            return len(client.run(offsets.list_offsets(led, offsets.EARLIEST, is_partial=True))) == len(led)

        replicas = -1 if replication_factor is None else replication_factor
        settings = setting_texts(config or {}).items()
        with self._client() as client:
            client.run(topics.create_topic(name, partitions=partitions, replication_factor=replicas, config=settings))
        self._await_everywhere(is_applied, partitions)

    def topics(self) -> list[str]:
        """The names of all topics except internal ones, also that of the Schema Registry; sorted."""
        from klamm.client.topics import list_topics

        with self._client() as client:
            names = [topic.name for topic in client.run(list_topics()) if not topic.is_internal]
        return [name for name in names if name != "_schemas" or "registry" not in self._brokers[0].urls]

    def leader(self, topic: str, partition: int = 0) -> int:
        """The node id of a partition's leader, or -1 without one. Raises KafkaError (UNKNOWN_TOPIC_OR_PARTITION)."""
        from klamm.client.routing import NoSuchPartition
        from klamm.client.topics import list_topics

        with self._client() as client:
            (described,) = client.run(list_topics([topic]))
        for row in described.partitions:
            if row.index == partition:
                return row.leader_id
        raise NoSuchPartition(topic, partition)

    def reset(self) -> None:
        """Delete all topics and groups, for the next test. Clients can stay connected."""
        from klamm.client.topics import delete_topics, list_topics

        with self._client() as client:
            deleted = client.run(list_topics())
            client.run(delete_topics([topic.name for topic in deleted], if_exists=True))
        # By id: clients and services can create a topic of the same name at once.
        ids = {topic.topic_id for topic in deleted}
        self._await_everywhere(lambda client, _: ids.isdisjoint(topic.topic_id for topic in client.run(list_topics())))

    def _client(self) -> Client:
        for node in self._brokers:
            if node.is_running:
                return node._connect()
        raise ClusterError("no broker of the cluster is running: start one with cluster.nodes[id].start()")

    def _await_everywhere(self, condition: Callable[[Client, int], bool], partitions: int = 0) -> None:
        """Wait until `condition(client, node_id)` is true for every running broker."""
        for node in self._brokers:
            deadline = time.monotonic() + _TIMEOUT_S + _SETTLE_PARTITION_S * partitions
            while node.is_running:
                with node._connect() as client:
                    if condition(client, node.node_id):
                        break
                if time.monotonic() > deadline:
                    raise ClusterError(f"node {node.node_id} did not apply the change in time")
                time.sleep(_POLL_S)


async def _in_background(function: Callable[[], _T]) -> _T:
    """Call a function on a thread with asyncio, and directly with any other event loop, such as that of trio."""
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        pass
    else:
        return await asyncio.to_thread(function)
    return function()


def _not_started(what: str, error: BaseException) -> ClusterError:
    if isinstance(error, TimeoutError):
        return ClusterError(f"{what} did not start within {_TIMEOUT_S:.0f} s: most of the controllers must be running")
    output = f"\n{error.output}" if isinstance(error, NodeEnded) else ""
    return ClusterError(f"{what} did not start: {error_text(error)}{output}")
