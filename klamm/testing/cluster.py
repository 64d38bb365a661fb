"""`Cluster`: a Kafka cluster for a test, running on a thread of this process or in child processes."""

from __future__ import annotations

import contextlib
import os
import sys
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from types import MappingProxyType, TracebackType
from typing import TYPE_CHECKING, Any, Final, Self, TypeVar

from klamm import testing
from klamm.control.declarations import Controls, Declaration, Duration, Settings
from klamm.control.errors import ClusterError as ClusterError
from klamm.control.errors import ControlError as ControlError
from klamm.control.errors import ControlTimeoutError as ControlTimeoutError
from klamm.launch.spec import ClusterSpec, group_list, setting_texts, topic_list
from klamm.metadata.controller.topic_names import SCHEMAS_TOPIC
from klamm.server.config.sources.profiles import TEST
from klamm.system import real_time
from klamm.system.calls import SYSTEM
from klamm.system.humanize import noun_for
from klamm.testing import fake_files, forks
from klamm.testing.cluster_thread import ClusterThread
from klamm.testing.imports import when_imported
from klamm.testing.nodes import ClusterNode as ClusterNode
from klamm.testing.nodes import real_files, refuse_on_kafka
from klamm.testing.options import as_integer, as_number, check_inline_seed, kafka_of, start_timeout_s
from klamm.testing.threads import in_background, on_cancel, patched_by_greenlets

if TYPE_CHECKING:
    from klamm.client.blocking import Client
    from klamm.presets.preset import Preset
    from klamm.testing.aio import AsyncControls
    from klamm.testing.applications.application import Application
    from klamm.testing.applications.supervisor import Supervisor
    from klamm.testing.cluster_process import ClusterProcess

R = TypeVar("R")

_SHARED_DESCRIPTORS_MIN: Final = 1024
"""The minimum limit on open files for running a cluster in the test's process.

With a lower limit, the cluster runs in a child process, so that it cannot use up the test's file descriptors.
"""


class InvalidArgumentError(ClusterError, ValueError):
    """An argument of `Cluster` is invalid. Tests may catch it as either of its base classes."""


class Cluster(Controls["testing.Fault"]):
    """A Kafka cluster for a test. It is ready when the `with` block begins, and is removed when the block ends.

    Numbers can also be given as strings, for example from an environment variable.

    Args:
        config: Kafka settings for all nodes. They override the profile.
        data_dir: A directory for the data, which is kept afterwards. By default the data is in memory, or in a
            temporary directory with `process=True`.
        process: True runs each node as a child process, and False runs all nodes in this process. By default they
            run in this process if possible, and otherwise together in one child process, for example under gevent.
        port: The first broker's port. By default, free ports are chosen.
        brokers: The number of brokers. Their ids are 1, 2, and so on.
        controllers: The number of separate controllers, with the ids 101, 102, and so on. By default, the brokers
            are also the controllers.
        secure: The security that clients need, such as "tls,scram". `client_config` has the matching settings.
        profile: The set of default settings. "test" is tuned for fast tests, and "kafka" has Kafka's defaults.
        registry: Start a Schema Registry: True for a free port, or a port number.
        rest: Start the REST API: True for a free port, or a port number.
        metrics: Serve Prometheus metrics: True for a free port, or a port number.
        console: Serve the web console: True for a free port, or a port number.
        http: Serve all four HTTP services on one port: True for a free port, or a port number.
        http_origins: The origins whose web pages may use the HTTP services, such as "http://localhost:3000".
        http_hosts: Additional host names under which browsers reach the HTTP services.
        allow: The kinds of findings that stop neither the startup nor a test, as a failure names them.
        release_version: The Kafka release whose feature levels a new cluster gets, such as "4.1". The oldest is 4.0.
        features: Single feature levels for a new cluster, such as `{"group.version": 0}`.
        api_versions: Offer only the API versions of a Kafka release, or limit single APIs as in "Fetch=11".
        faults: Fault rules that apply from startup, such as `{"do": "lose_response", "api": "Produce", "nth": 2}` or
            "do=lose_response,api=Produce,nth=2".
        control: Open a control port for other processes: True for a free port, a port number, or "host:port".
        topics: The topics to create at startup and after each reset, as in `["orders:6"]`, `{"orders": 6}` or
            `{"prices": {"partitions": 2, "config": {"cleanup.policy": "compact"}, "records": ["tea"]}}`.
        groups: The groups to create at startup and after each reset, as in `["workers:share"]` or
            `{"workers": {"type": "share", "config": {"share.auto.offset.reset": "earliest"}}}`. An unused group
            expires as in Kafka, but its settings stay.
        seed: The topics, groups, schemas and records to create at startup and after each reset: a file, or its
            content as a dict.
        engine: "klamm", or Apache Kafka as "kafka" or "kafka-4.1". The default is pytest's `--klamm-engine`.
        provider: Where Apache Kafka comes from: "containers", "jars" or "auto".
        kafka_home: The directory of a Kafka installation to run instead.
        start_timeout: How long the cluster or one of its nodes may take to start. The default is two minutes.
            A longer time also extends the 30 s that a clean stop may take.

    Raises:
        ValueError: An argument is invalid. The error is also a `ClusterError`.
        ClusterError: A node did not start. This is raised by `start` or the `with` statement.

    Example:
        ```python
        with Cluster(brokers=3, topics={"orders": 6}) as cluster:
            run_my_producer(cluster.bootstrap_servers)
            cluster.wait(topic="orders", records=10)
        ```
    """

    _has_marked_rules = False
    """Whether the rules in `faults` belong to the test or fixture that starts the cluster."""
    _has_block_failed = False
    _host: ClusterThread | ClusterProcess | None = None
    _supervisor: Supervisor | None = None

    _owner = 0
    """The id of the process that started the cluster."""

    def __init__(
        self,
        *,
        config: Settings | None = None,
        data_dir: str | os.PathLike[str] | None = None,
        process: bool | None = None,
        port: int | str = 0,
        brokers: int | str = 1,
        controllers: int | str = 0,
        secure: str | None = None,
        profile: str = TEST,
        registry: int | bool = False,
        rest: int | bool = False,
        metrics: int | bool = False,
        console: int | bool = False,
        http: int | bool = False,
        http_origins: Sequence[str] = (),
        http_hosts: Sequence[str] = (),
        allow: Sequence[str] = (),
        release_version: str | None = None,
        features: Mapping[str, int] | None = None,
        api_versions: str | None = None,
        faults: Sequence[str | Mapping[str, Any]] = (),
        control: int | str | bool = False,
        topics: Sequence[str | Mapping[str, Any]] | Mapping[str, int | Mapping[str, Any]] = (),
        groups: Sequence[str | Mapping[str, Any]] | Mapping[str, str | Mapping[str, Any]] = (),
        seed: str | os.PathLike[str] | Mapping[str, Any] | None = None,
        engine: str | None = None,
        provider: str | None = None,
        kafka_home: str | os.PathLike[str] | None = None,
        start_timeout: Duration | None = None,
    ) -> None:
        fake_files.prepare()
        services = {"registry": registry, "rest": rest, "metrics": metrics, "console": console, "http": http}
        ports: dict[str, Any] = {name: as_number(given) for name, given in services.items()}
        self._spec = ClusterSpec(
            brokers=as_number(brokers),
            controllers=as_number(controllers),
            profile=profile,
            settings=setting_texts(config or {}),
            data_dir=os.fspath(data_dir) if data_dir else None,
            memory=not data_dir,
            port=as_number(port),
            secure=secure,
            http_origins=http_origins,
            http_hosts=http_hosts,
            allow=allow,
            release_version=release_version,
            features=features or {},
            api_versions=api_versions,
            faults=faults,
            control=control,
            topics=topic_list(topics) if isinstance(topics, Mapping) else topics,
            groups=group_list(groups) if isinstance(groups, Mapping) else groups,
            seed=os.fspath(seed) if isinstance(seed, os.PathLike) else seed,
            **ports,
        ).for_tests()
        try:
            self._kafka = kafka_of(engine, provider, kafka_home)
            self._spec.check_as_arguments()
            check_inline_seed(self._spec)
            testing.hook.fails_on_warnings()  # refuse an invalid value now, and not with the first warning
            self._start_timeout_s = start_timeout_s(start_timeout)
        except (ValueError, OSError, ControlError) as error:
            raise InvalidArgumentError(str(error)) from None
        self._spec = self._spec._replace(features=dict(self._spec.features))  # a plain dict, so that it can be pickled
        self._process = process
        self._nodes: dict[int, ClusterNode] = {}
        self._rules_in_blocks: set[int] = set()
        """The ids of the fault rules whose `with` block has not ended yet."""

    def __repr__(self) -> str:
        state = "not running" if self._host is None else f"at {self.bootstrap_servers}"
        brokers = self._spec.brokers or 1
        noun = noun_for(brokers, "broker")
        return f"<Cluster of {brokers} {self.engine} {noun}, {state}>"

    def _needs_child_process(self) -> bool:
        """Return whether the cluster must run in a child process.

        Raises ClusterError if it must, but the user has passed `process=False`.
        """
        if self._kafka is not None:  # the child stops Kafka even if this process is killed
            return True
        patched = patched_by_greenlets()
        if self._process is None:
            is_crowded = SYSTEM.highest_descriptor_limit() < _SHARED_DESCRIPTORS_MIN
            # cryptography caches the first `datetime` class it sees, and freezegun's fake would break later tests.
            if self._spec.secure and getattr(sys.modules.get("freezegun.api"), "freeze_factories", None):
                return True
            return testing.hook.prefers_child or bool(patched) or fake_files.is_in_use() or is_crowded
        if self._process:
            return bool(patched) or fake_files.is_in_use()
        if not patched.isdisjoint({"threading", "thread"}):
            raise ClusterError(
                "a cluster needs real threads, which gevent or eventlet has replaced: omit process=False"
            )
        if fake_files.is_in_use() and (self._spec.data_dir or self._spec.secure):
            raise ClusterError("data_dir and secure need real files, which pyfakefs has replaced: omit process=False")
        return False

    def _running(self) -> ClusterThread | ClusterProcess:
        if self._host is None:
            raise ClusterError("the cluster is not running: use it in a `with` block, or call start() first")
        return self._host

    @property
    def aio(self) -> AsyncControls:
        """The controls as coroutines, so that an async test's clients keep running: `await cluster.aio.wait(...)`."""
        from klamm.testing.aio import AsyncControls

        return AsyncControls(self)

    @property
    def engine(self) -> str:
        """What runs the cluster: "klamm" or "kafka"."""
        return "klamm" if self._kafka is None else "kafka"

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
        """The value for a client's `bootstrap.servers`: the "host:port" of each broker, separated by commas."""
        return ",".join(node.bootstrap_servers for node in self._brokers)

    @property
    def registry_url(self) -> str:
        """The URL of the Schema Registry on the first running broker.

        Raises ClusterError unless `registry` was enabled.
        """
        return self._url("registry")

    @property
    def rest_url(self) -> str:
        """The URL of the REST API on the first running broker. Raises ClusterError unless `rest` was enabled."""
        return self._url("rest")

    @property
    def metrics_url(self) -> str:
        """The URL of the first running broker's Prometheus metrics.

        Raises ClusterError unless `metrics` was enabled.
        """
        return self._url("metrics")

    @property
    def console_url(self) -> str:
        """The URL of the web console on the first running broker. Raises ClusterError unless `console` was enabled."""
        return self._url("console")

    @property
    def control_url(self) -> str:
        """The URL of the control port, for other processes. Raises ClusterError unless `control` was enabled."""
        if not (url := self._running().control_url):
            raise ClusterError("the control port is off: use Cluster(control=True)")
        return url

    def _available_urls(self) -> Mapping[str, str]:
        return min(self._brokers, key=lambda node: not node._node.is_available).urls

    def _url(self, service: str) -> str:
        urls = self._available_urls()
        if service not in urls:
            raise ClusterError(f"the service {service} is off: use Cluster({service}=True)")
        return urls[service]

    @property
    def client_config(self) -> dict[str, Any]:
        """The librdkafka settings of a super user client, as in `confluent_kafka.Producer(cluster.client_config)`."""
        if (preset := self._running().preset) is None:
            return {"bootstrap.servers": self.bootstrap_servers}
        from klamm.testing.client_settings import confluent_kafka

        return confluent_kafka(preset, self.bootstrap_servers)

    @property
    def kafka_python_config(self) -> dict[str, Any]:
        """The arguments of a kafka-python super user client, as in `KafkaProducer(**cluster.kafka_python_config)`."""
        from klamm.testing.client_settings import kafka_python

        return self._python_config(kafka_python)

    @property
    def aiokafka_config(self) -> dict[str, Any]:
        """The arguments of an aiokafka super user client, as in `AIOKafkaProducer(**cluster.aiokafka_config)`."""
        from klamm.testing.client_settings import aiokafka

        return self._python_config(aiokafka)

    def _python_config(self, security: Callable[[Preset], dict[str, Any]]) -> dict[str, Any]:
        preset = self._running().preset
        return {"bootstrap_servers": self.bootstrap_servers} | ({} if preset is None else security(preset))

    @property
    def client_properties(self) -> str:
        """The content of a properties file for a super user client, for Java clients and Kafka's tools."""
        if (preset := self._running().preset) is None:
            return f"bootstrap.servers={self.bootstrap_servers}\n"
        from klamm.presets.snippets import properties

        return properties(preset, self.bootstrap_servers)

    def start(self) -> Self:
        """Start all nodes and wait until they serve. Does nothing if the cluster is running."""
        if self._host is None:
            if self._kafka is not None:
                from klamm.engine.choice import not_offered

                if reason := not_offered(self._spec):
                    refuse_on_kafka(reason)
            fake_files.prepare()
            when_imported(fake_files.PATCHER_MODULE, fake_files.prepare)
            when_imported("time_machine", real_time.bypass_python)
            runner_class: type[ClusterThread | ClusterProcess] = ClusterThread
            if self._needs_child_process():
                from klamm.testing.cluster_process import ClusterProcess

                runner_class = ClusterProcess
            with fake_files.paused():
                host = runner_class(
                    self._spec, as_processes=bool(self._process), kafka=self._kafka, timeout_s=self._start_timeout_s
                )
            self._host = host
            self._owner = os.getpid()
            forks.RUNNING[host] = self._owner
            self._nodes = {node_id: ClusterNode(host, node) for node_id, node in host.nodes().items()}
            for watcher in testing.hook.watchers:
                watcher.started(self)
        return self

    def stop(self) -> None:
        """Stop all applications and nodes, and remove all data except a `data_dir` that you have given.

        Calling it again does nothing, and so does calling it in a forked child.
        """
        __tracebackhide__ = True
        supervisor, self._supervisor = self._supervisor, None
        if self._host is None or os.getpid() != self._owner:
            self._host = None
            return
        has_failed = True
        try:
            if supervisor is not None:
                from klamm.control.disruptions.recovery import release_all
                from klamm.testing import calls

                with contextlib.suppress(ClusterError):  # the applications must be stopped anyway
                    calls.send_unlisted(self, release_all)  # one that flushes would wait for a paused broker
                supervisor.close()
            has_failed = self._has_block_failed
        finally:
            self._stop_nodes(has_failed=has_failed)

    def _stop_nodes(self, *, has_failed: bool) -> None:
        """End all scopes, and stop the nodes. If the test `has_failed`, no warning may hide its error."""
        __tracebackhide__ = True
        from klamm.control.scope_controls import end_with_cluster
        from klamm.testing import calls
        from klamm.testing.doubts import enforce, show

        findings = []
        try:
            for watcher in testing.hook.watchers:
                watcher.stopping(self)
            with contextlib.suppress(ClusterError):  # the cluster's process has exited
                findings = calls.send_unlisted(self, end_with_cluster).findings
        finally:
            host, self._host = self._host, None
            if host is not None:
                forks.RUNNING.pop(host, None)
                with real_files(host):
                    host.stop()
        if not has_failed:
            enforce(findings)
        for finding in findings if has_failed else ():
            show(*finding)

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        __tracebackhide__ = True
        self._has_block_failed = error is not None
        try:
            self.stop()
        except Exception as crash:
            if error is not None and error is not crash:  # a crash has its own context, which would hide `error`
                crash.add_note(f"Also, the cluster's block has raised {type(error).__name__}: {error}")
            raise

    async def __aenter__(self) -> Self:
        def start() -> None:
            was_running = self._host is not None
            self.start()
            if not was_running:
                on_cancel(self.stop)  # `__aexit__` will not run, so nothing else would stop it

        await in_background(start)
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._has_block_failed = error is not None
        await in_background(self.stop, is_cleanup=True)

    def run(
        self,
        application: Callable[..., object] | str | Sequence[str | os.PathLike[str]],
        /,
        *arguments: object,
        stop: Callable[[], object] | None = None,
        env: Mapping[str, object] | None = None,
        cwd: str | os.PathLike[str] | None = None,
        stop_timeout: Duration = 10,
        stop_status: int | None = None,
        stop_warnings: bool = True,
    ) -> Application:
        """Start the application under test. If it crashes, the test's current or next wait raises its error.

        Args:
            application: A function, which runs on a thread; an async function, which runs as a task; or a command, as
                a list of words or as a string. A command gets the cluster's address in `KAFKA_BOOTSTRAP_SERVERS`, and
                in place of `{bootstrap_servers}` in its words and variables.
            *arguments: The arguments of the function, or further words of the command.
            stop: A function that makes the application's function return. For an async application, it is called in
                that application's event loop, and may be async too. By default, a function is stopped with
                KeyboardInterrupt, and an async function is cancelled.
            env: Environment variables of the command, in addition to those of the test.
            cwd: The working directory of the command.
            stop_timeout: How long the application may take to stop, for example at the end of its `with` block.
            stop_status: The status with which the application exits when it is stopped. Any other status fails the
                test. A function that returns has status 0.
            stop_warnings: Whether to warn if the application may have failed. A clear failure always fails the test.

        Raises:
            ApplicationError: The command cannot be started.

        Example:
            ```python
            with cluster.run(billing.main, cluster.client_config):
                cluster.produce("orders", "tea")
                cluster.expect("invoices", [{"value": "paid"}])
            ```
        """
        __tracebackhide__ = True
        from klamm.control.arguments import duration_ms
        from klamm.testing import calls
        from klamm.testing.applications.supervisor import Supervisor, command_words

        stop_timeout_s = duration_ms("stop_timeout", stop_timeout) / 1000
        if stop_status is not None:
            stop_status = as_integer("stop_status", stop_status)
        supervisor = self._supervisor = self._supervisor or Supervisor(
            partial(calls.send, self), has_group_events=self._kafka is None
        )
        self._running()
        if callable(application):
            if env is not None or cwd is not None:
                raise TypeError("env and cwd need a command: a function shares them with the test")
            started = supervisor.run_function(application, arguments, stop)
        elif stop is not None:
            raise TypeError("stop needs a function as the application: a command is stopped with SIGTERM")
        else:
            command = [*command_words(application), *arguments]
            started = supervisor.run_command(
                command, env or {}, None if cwd is None else os.fspath(cwd), self._addresses
            )
        started._stop_timeout_s = stop_timeout_s
        started._stop_status = stop_status
        started._has_stop_warnings = stop_warnings
        for watcher in testing.hook.watchers:
            watcher.launched(started)
        return started

    def until(self, condition: Callable[[], R | None], *, timeout: Duration | None = None) -> R:
        """Wait until a function returns a true value, and return that. Use it for the application's own state.

        Args:
            condition: A function without arguments, which is called repeatedly. Its exceptions end the wait.
            timeout: How long to wait. The default is 10 seconds.

        Raises:
            ControlTimeoutError: The condition has stayed false. If an application crashes, its error is raised at once.

        Example:
            ```python
            invoice = cluster.until(lambda: database.find_invoice(7))
            ```
        """
        __tracebackhide__ = True
        from klamm.testing.conditions import until

        result: R = until(self, condition, timeout)
        return result

    def _addresses(self) -> tuple[str, str | None]:
        """Return the bootstrap servers and the registry's URL. A failure, such as `relocate`, can change both."""
        return self.bootstrap_servers, self._available_urls().get("registry")

    def topics(self) -> list[str]:
        """Return the sorted names of all topics, except internal topics and the Schema Registry's `_schemas`."""
        from klamm.client.topics import list_topics
        from klamm.testing import calls

        calls.await_metadata(self)
        with self._client() as client:
            names = [topic.name for topic in client.run(list_topics()) if not topic.is_internal]
        return [name for name in names if name != SCHEMAS_TOPIC or "registry" not in self._brokers[0].urls]

    def leader(self, topic: str, partition: int = 0) -> int:
        """Return the node id of a partition's leader, or -1 if it has none.

        Like clients, it returns a killed leader until the cluster has noticed that and elected another one.

        Raises KafkaError (UNKNOWN_TOPIC_OR_PARTITION) if the partition does not exist.
        """
        from klamm.client.routing import NoSuchPartition
        from klamm.client.topics import list_topics
        from klamm.testing import calls

        calls.await_metadata(self)
        with self._client() as client:
            (described,) = client.run(list_topics([topic]))
        for row in described.partitions:
            if row.index == partition:
                return row.leader_id
        raise NoSuchPartition(topic, partition)

    def _call_declared(self, declaration: Declaration, arguments: dict[str, Any]) -> Any:
        __tracebackhide__ = True
        from klamm.testing import calls  # startup does not need it

        return calls.call_declared(self, declaration, arguments)

    def control(self, name: str, /, **arguments: Any) -> Any:
        """Run a control by its name, as in `cluster.control("compact", topic="prices")`. Raises ControlError."""
        __tracebackhide__ = True
        from klamm.control.dispatch import declaration_of
        from klamm.testing import calls

        return calls.call_watched(self, declaration_of(name), arguments)

    def _client(self) -> Client:
        for node in self._brokers:
            if node._node.is_available:
                return node._connect()
        if any(node.is_running for node in self._brokers):
            raise ClusterError(
                "all running brokers are paused or isolated, or have not caught up since: call recover()"
            )
        raise ClusterError("no broker of the cluster is running: start one with cluster.nodes[id].start()")
