"""`Cluster`: brokers for a test, on a thread of this process, or one as a child process.

Topics are created and deleted with Kafka's requests, in the same way for both.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Mapping
from functools import partial
from types import MappingProxyType, TracebackType
from typing import TYPE_CHECKING, Final, Self, TypeVar

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.testing.runner import ClusterError as ClusterError
from klamm.testing.runner import Runner
from klamm.testing.topic_state import known_topics, leads
from klamm.testing.wire import WireClient

if TYPE_CHECKING:
    from klamm.testing.security import Security


class ClusterNode:
    """One node of a running cluster. It keeps its port and its data when it is restarted."""

    def __init__(self, runner: Runner, node_id: int, bootstrap_servers: str) -> None:
        self.node_id = node_id
        self.bootstrap_servers = bootstrap_servers
        """The address of this node: "host:port"."""
        self._runner = runner

    @property
    def is_running(self) -> bool:
        return self._runner.is_running(self.node_id)

    def _connect(self) -> WireClient:
        return self._runner.connect(self.node_id) or WireClient(self.bootstrap_servers)

    def start(self) -> None:
        """Start it after `stop` or `kill`, and wait until it serves. Raises ClusterError if it is running."""
        self._check(is_running=False)
        self._runner.start_node(self.node_id)

    def stop(self) -> None:
        """Stop it cleanly, like SIGTERM: others become leaders. Raises ClusterError if it is not running."""
        self._check(is_running=True)
        self._runner.stop_node(self.node_id)

    def kill(self) -> None:
        """End it at once, like SIGKILL, without notice to others. Raises ClusterError if it is not running."""
        self._check(is_running=True)
        self._runner.kill_node(self.node_id)

    def restart(self) -> None:
        """`stop` and `start`."""
        self.stop()
        self.start()

    def _check(self, *, is_running: bool) -> None:
        if self.is_running is not is_running:
            state = "already running" if self.is_running else "not running: call start() first"
            raise ClusterError(f"node {self.node_id} is {state}")


_T = TypeVar("_T")
_SETTLE_TIMEOUT_S: Final = 30.0
_SETTLE_PARTITION_S: Final = 0.05
"""Added for each partition that a broker has to create, for busy machines."""
_POLL_S: Final = 0.002


class Cluster:
    """Brokers that are ready when the `with` block begins, and completely removed when it ends.

    `config`: Kafka's settings; they override klamm's test profile. `data_dir`: a directory for the data. By default a
    cluster in this process keeps everything in memory, and a child process uses a temporary directory. `process=True`
    runs a child process. `brokers`: the number of nodes, with the ids 1, 2, ...; all are brokers and controllers.
    `port`: the first node's. `secure`: what clients need, as in `klamm start --secure`, such as "tls,scram"; see
    `client_config`. Raises ClusterError if a node does not start.
    """

    def __init__(
        self,
        *,
        config: Mapping[str, str] | None = None,
        data_dir: str | None = None,
        process: bool = False,
        port: int = 0,
        brokers: int = 1,
        secure: str | None = None,
    ) -> None:
        if process and brokers > 1:
            raise ValueError("process=True runs one broker only; use `klamm start --brokers` for several processes")
        if process and secure is not None:
            raise ValueError("process=True runs an open broker only; use `klamm start --secure` for a process")
        texts = {name: str(value) for name, value in (config or {}).items()}  # numbers are common
        self._security = None if secure is None else _security(secure)
        self._runner = _runner(texts, data_dir, process, port, brokers, self._security)
        self._nodes: dict[int, ClusterNode] = {}
        self._cluster_id = ""

    @property
    def nodes(self) -> Mapping[int, ClusterNode]:
        """The nodes by id. Each can be stopped, killed and started."""
        if not self._nodes:
            raise ClusterError("the cluster is not running: use it in a `with` block, or call start() first")
        return MappingProxyType(self._nodes)

    @property
    def bootstrap_servers(self) -> str:
        """For the `bootstrap_servers` of clients: "host:port", separated by commas."""
        return ",".join(node.bootstrap_servers for node in self.nodes.values())

    @property
    def client_config(self) -> dict[str, str]:
        """The settings of a client with all rights, by the names of librdkafka: `Producer(cluster.client_config)`."""
        if self._security is None:
            return {"bootstrap.servers": self.bootstrap_servers}
        from klamm.presets.snippets import librdkafka

        return librdkafka(self._security.preset, self.bootstrap_servers)

    @property
    def client_properties(self) -> str:
        """The same as a properties file, for Java clients and Kafka's tools."""
        if self._security is None:
            return f"bootstrap.servers={self.bootstrap_servers}\n"
        from klamm.presets.snippets import properties

        return properties(self._security.preset, self.bootstrap_servers)

    def start(self) -> Self:
        """Start all nodes and wait until they serve."""
        self._nodes = {node_id: ClusterNode(self._runner, node_id, at) for node_id, at in self._runner.start().items()}
        self._cluster_id = self._runner.cluster_id
        return self

    def stop(self) -> None:
        """Stop all nodes. Only a given `data_dir` remains. Can be called again."""
        if self._nodes:
            self._nodes = {}
            self._runner.stop()
        if self._security is not None:
            self._security.close()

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
        from klamm.kproto.messages.create_topics import CreateTopicsRequest, CreateTopicsResponse

        topic = CreateTopicsRequest.CreatableTopic(
            name=name,
            num_partitions=partitions,
            replication_factor=-1 if replication_factor is None else replication_factor,
            assignments=[],
            configs=[
                CreateTopicsRequest.CreatableTopic.CreatableTopicConfig(name=key, value=value)
                for key, value in (config or {}).items()
            ],
        )
        with self._client() as client:
            (result,) = client.ask(CreateTopicsRequest(topics=[topic]), 7, CreateTopicsResponse).topics
        if result.error_code:
            raise KafkaError(result.error_code, result.error_message)
        self._await_everywhere(lambda topics: topics.get(name) is True)
        for node in self._nodes.values():
            self._await(node, partial(leads, node_id=node.node_id, name=name), partitions)

    def topics(self) -> list[str]:
        """The names of all topics except internal ones."""
        with self._client() as client:
            return [topic.name or "" for topic in known_topics(client) if not topic.is_internal]

    def leader(self, topic: str, partition: int = 0) -> int:
        """The node id of a partition's leader, or -1 without one. Raises KafkaError (UNKNOWN_TOPIC_OR_PARTITION)."""
        with self._client() as client:
            for known in known_topics(client):
                for row in known.partitions if known.name == topic else ():
                    if row.partition_index == partition:
                        return row.leader_id
        raise KafkaError(errors.UNKNOWN_TOPIC_OR_PARTITION)

    def reset(self) -> None:
        """Delete all topics and groups, for the next test. Clients can stay connected."""
        from klamm.kproto.messages.delete_topics import DeleteTopicsRequest, DeleteTopicsResponse

        with self._client() as client:
            states = [
                DeleteTopicsRequest.DeleteTopicState(name=topic.name, topic_id=bytes(16))
                for topic in known_topics(client)
            ]
            response = client.ask(DeleteTopicsRequest(topics=states, timeout_ms=30000), 6, DeleteTopicsResponse)
        for result in response.responses:
            if result.error_code not in (errors.NONE, errors.UNKNOWN_TOPIC_OR_PARTITION):
                raise KafkaError(result.error_code, result.error_message)
        self._await_everywhere(lambda topics: not topics)

    def _client(self) -> WireClient:
        """Connect to a running node. Raises ClusterError if another cluster uses its address."""
        from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse

        for node in self.nodes.values():
            if node.is_running:
                client = node._connect()
                found = client.ask(MetadataRequest(topics=[]), 12, MetadataResponse).cluster_id
                if found == self._cluster_id:
                    return client
                client.close()
                raise ClusterError(f"{node.bootstrap_servers} belongs to another cluster, {found}; it was not changed")
        raise ClusterError("no node of the cluster is running: start one with cluster.nodes[id].start()")

    def _await_everywhere(self, condition: Callable[[Mapping[str, bool]], bool]) -> None:
        """Wait until the condition is true on every running broker. It gets topic -> all partitions have leaders.

        A single broker already knows what it has acknowledged.
        """
        if len(self._nodes) == 1:
            return
        for node in self._nodes.values():
            self._await(
                node,
                lambda client: condition(
                    {
                        topic.name or "": all(row.leader_id >= 0 for row in topic.partitions)
                        for topic in known_topics(client)
                    }
                ),
            )

    @staticmethod
    def _await(node: ClusterNode, condition: Callable[[WireClient], bool], partitions: int = 0) -> None:
        """Wait until the condition is true on a broker, or it is not running."""
        deadline = time.monotonic() + _SETTLE_TIMEOUT_S + _SETTLE_PARTITION_S * partitions
        while node.is_running:
            with node._connect() as client:
                if condition(client):
                    return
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


def _security(kinds: str) -> Security:
    from klamm.server.config.values import ConfigError
    from klamm.testing.security import Security

    try:
        return Security(kinds)
    except ConfigError as error:
        raise ValueError(str(error).replace("--secure", "secure")) from None


def _runner(
    config: dict[str, str], data_dir: str | None, process: bool, port: int, brokers: int, security: Security | None
) -> Runner:
    if process:
        from klamm.testing.child import ChildRunner

        return ChildRunner(config, data_dir, port)
    from klamm.testing.thread import ThreadRunner

    return ThreadRunner(config, data_dir, port, brokers, security)
