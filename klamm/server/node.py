"""Starts and stops a node, which is a broker, a controller or both. Clock, network, disk and entropy are injected here.

At startup a node first decides whether it can start: it locks and reads its directories, and checks its settings and
ports. Until then it works on a `StagedDisk`, so a refusal changes no file. Then it joins the metadata quorum, recovers
the logs, registers, and starts its services. It shuts down in reverse order. Each subsystem is a `Service` listed in
`Node._new_services`.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from typing import TYPE_CHECKING

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.log.dirs.log_dirs import LogDirs
from klamm.log.disk.disk import RealDisk
from klamm.log.disk.staged_disk import StagedDisk
from klamm.metadata.features import leaving_ids, unsupported_level
from klamm.metadata.image.image import BROKER_RESOURCE, EMPTY, MetadataDelta, MetadataImage
from klamm.metadata.node_metadata import MetadataNode
from klamm.metadata.storage_format import HANDED_OVER, FormatOptions, StorageError, metadata_directory, open_storage
from klamm.runtime.clock import Clock, StoppedClock, SystemClock
from klamm.runtime.entropy import Entropy, SystemEntropy
from klamm.runtime.io_thread import InlineIo, IoThread, NewIo, new_thread_io
from klamm.runtime.network import Network, TcpNetwork
from klamm.runtime.reply import Reply
from klamm.runtime.runtime import Runtime
from klamm.runtime.steps import run_to_completion
from klamm.runtime.tasks import spawn
from klamm.server.broker_assembly import new_broker
from klamm.server.broker_services import (
    CleanerService,
    ClientListeners,
    ReplicaService,
    ShareService,
    coordinator_services,
)
from klamm.server.config.config_rules import ServerConfigRules
from klamm.server.config.node_settings import controller_endpoints, is_standalone, metadata_settings, needs_machine_name
from klamm.server.config.settings import Settings
from klamm.server.config.sources.client_listener import advertised_host
from klamm.server.log_directories import LogDirectories
from klamm.server.lost_data import LostData
from klamm.server.network.broker_channels import RestartedBrokers
from klamm.server.network.node_listeners import NodeListeners
from klamm.server.periodic_work import PeriodicWork
from klamm.server.quotas.service import ClientQuotaService
from klamm.server.security.acl_indexing import AclIndexing
from klamm.server.security.outgoing import channels_to_brokers, channels_to_controllers
from klamm.server.start_watch import StartupWatch, no_leader
from klamm.system.addresses import address_text
from klamm.system.descriptors import importing

if TYPE_CHECKING:
    from klamm.log.cleaner.child import CleanerChild
    from klamm.log.dirs.loading import LogLoader, Progress
    from klamm.log.dirs.scan import DirectoryScan
    from klamm.log.disk.disk import Disk
    from klamm.log.log_config import LogConfig
    from klamm.server.broker import Broker
    from klamm.server.config.broker_config import BrokerConfig
    from klamm.server.controller_registrar import ControllerRegistrar
    from klamm.server.replication.partition import Partition
    from klamm.server.service import Service

log = logging.getLogger(__name__)

FLUSHER_THREADS = 8
"""The maximum number of concurrent fsyncs, which equals Kafka's default `num.io.threads`.

Running them concurrently lets the file system batch their commits.
"""


class Node:
    """A broker, a controller, or both. Call `start` and `stop` once each, on the same event loop."""

    def __init__(
        self,
        config: BrokerConfig,
        *,
        disk: Disk,
        clock: Clock | None = None,
        kafka_clock: Clock | None = None,
        network: Network | None = None,
        entropy: Entropy | None = None,
        new_io: NewIo | None = None,
        optional_services: Callable[[Broker, Network], list[Service]] | None = None,
        feature_levels: Mapping[str, int] | None = None,
        initial_voters: str = "",
        can_pause: bool = False,
    ) -> None:
        """Create a node without starting it. The docstring of `Runtime` explains why there are two clocks.

        If `new_io` is None, disk I/O runs on threads, or on the event loop for an in-memory disk. `optional_services`
        returns the enabled extra services, such as the Schema Registry, and is used only on brokers. `feature_levels`
        and `initial_voters` apply only if the directories are new. `can_pause` lets controls pause and isolate it.
        """
        self.config = config
        self.node_id = config.node_id
        self.bootstrap_servers = ""
        """The address for clients, set during startup.

        A controller-only node uses its controller listener's address.
        """
        self._disk = disk
        self._clock, self._kafka_clock = clock, kafka_clock
        self._network = network or network_of(config)
        self._entropy = entropy or SystemEntropy()
        self._new_io, self._can_pause = new_io, can_pause
        self._optional_services = optional_services
        self._feature_levels, self._initial_voters = feature_levels or {}, initial_voters
        self._listeners: NodeListeners | None = None
        self._is_broker, self._is_controller = config.is_broker, config.is_controller
        self._has_metadata = self._has_left = False
        self._lost: LostData
        """A broker's checks for lost data. They exist only during startup."""
        self._services: list[Service] = []
        self._started: list[Service] = []
        self._registrar: ControllerRegistrar | None = None
        self.failed: asyncio.Future[str]
        """A future that resolves with the reason when the node cannot continue.

        If that happens after the node has started, the code that runs the node must call `halt`.
        """
        self.handed_over: asyncio.Future[None]
        """A future that resolves when `klamm cluster hand-over` has removed the node from its cluster.

        The code that runs the node should then call `stop`.
        """
        self._leaving: asyncio.Task[None] | None = None
        self._starting: asyncio.Task[None] | None = None
        self._is_interrupted = False

    @property
    def broker_epoch(self) -> int:
        """The epoch of the broker's registration, or -1 until it has registered."""
        lifecycle = self.broker.lifecycle if self._has_metadata else None
        return -1 if lifecycle is None else lifecycle.broker_epoch

    async def start(self, progress: Progress | None = None, on_registered: Callable[[], None] = lambda: None) -> None:
        """Start the node, and return once it serves clients. Raises LogDirError, StorageError, OSError or KafkaError.

        StorageError is also raised if the node fails while it waits for the rest of the cluster. `progress(done,
        total)` is called with the number of loaded logs, and may be called on any thread. `on_registered` is called
        once the controller has registered the broker.
        """
        self._on_registered = on_registered
        loop = asyncio.get_running_loop()
        self.failed, self.handed_over = loop.create_future(), loop.create_future()
        self._progress = progress
        clock = self._clock or SystemClock(loop)
        self.runtime = Runtime(clock, self._kafka_clock, self._new_io or new_thread_io, can_pause=self._can_pause)
        self.clock = self.runtime.clock
        started_ms = self.clock.monotonic_ms()
        for warning in self.config.warnings:
            log.warning("%s", warning)
        self._create_log_dirs()
        watch = StartupWatch(self.clock, self._delay_reason)
        self._starting = asyncio.current_task()
        has_decided = False
        try:
            scan = await self._decide()
            has_decided = True
            await self._start_on(scan)
        except BaseException as error:
            task, self._starting = self._starting, None
            await self._stop_services()
            await self._close_listeners()
            if self._has_metadata:
                self._leave_cluster()
                self.metadata.close()
            if has_decided:
                self.log_dirs.close()
            else:  # after a failed commit too, because the files then differ from what the node has read
                self._log_dropped_repairs()
                self._leave_unchanged()
            if self._is_interrupted and isinstance(error, asyncio.CancelledError):
                assert task is not None
                if task.uncancel() == 0:  # otherwise the caller has cancelled startup too
                    raise StorageError(self.failed.result()) from None
            if isinstance(error, KafkaError) and (cause := self._cause_of(error)):
                raise StorageError(cause) from None
            raise
        finally:
            watch.end()
        self._starting = None
        self._check_leaving(self.metadata.image)
        took_ms = self.clock.monotonic_ms() - started_ms
        log.info("started node %d on %s in %.0f ms", self.node_id, self.bootstrap_servers, took_ms)

    def _cause_of(self, error: KafkaError) -> str:
        """Return the failure behind an error in startup, or "". For example, a full disk causes NOT_CONTROLLER."""
        if self.failed.done():
            return self.failed.result()
        if error.code != errors.KAFKA_STORAGE_ERROR:
            return ""
        offline = [directory for directory in self.log_dirs.directories if directory.failure is not None]
        return "; ".join(f"log directory {each.path} is offline: {each.reason}" for each in offline)

    @contextlib.contextmanager
    def inspect(self) -> Iterator[MetadataImage]:
        """Lock the directories for `check`, and yield the metadata at the end of the recovered log. Nothing is changed.

        Use this instead of `start`. It needs no event loop, and raises the same errors.
        """
        self.runtime = Runtime(StoppedClock(), new_io=lambda _name, _threads: InlineIo())
        self._create_log_dirs()
        try:
            self._open()
            yield self.metadata.latest_image()
        except Exception:
            self._log_dropped_repairs()
            raise
        finally:
            self._leave_unchanged()

    def check(self, newest: MetadataImage | None) -> None:
        """Raise the error with which `start` would refuse the node's directories or settings, but not its ports.

        Call this inside `inspect`. `newest` is the newest metadata in the logs of all nodes, which must be stopped. It
        is None if the cluster has voters whose logs are unknown.
        """
        if newest is not None:
            self.metadata.assume(newest)
        scan = self._check(has_all_metadata=newest is not None or self.metadata.is_alone)
        if scan is not None and (duplicates := self._duplicates_loader(scan)) is not None:
            run_to_completion(duplicates.run(InlineIo()))
            self.log_dirs.check_duplicates(duplicates)

    def _delay_reason(self) -> str:
        """Return why startup is taking long, or "" if that is unknown."""
        if not self._has_metadata or self.metadata.is_alone:
            return ""
        raft = self.metadata.log.raft
        # A leader id alone proves nothing: quorum-state keeps the last run's leader even if it is gone.
        has_leader = self.metadata.controller_id >= 0 and (
            raft.leader_high_watermark > 0 or raft.leader_id == self.node_id
        )
        return "" if has_leader else no_leader(self.config, raft.history.voters.ids)

    def _disk_io(self, name: str, threads: int) -> IoThread:
        return InlineIo() if self._disk.is_memory and self._new_io is None else self.runtime.new_io(name, threads)

    # --- deciding whether to start

    def _create_log_dirs(self) -> None:
        self._staged = StagedDisk(self._disk)
        self.log_dirs = LogDirs(
            self.config.log_dirs,
            disk=self._staged,
            runtime=self.runtime,
            entropy=self._entropy,
            writer=self._disk_io("klamm-writer", 1),
            flusher=self._disk_io("klamm-flusher", FLUSHER_THREADS),
            default_config=Settings(self.config, self.node_id).log_config(EMPTY, ""),
            recovery_threads_per_directory=self.config.int("num.recovery.threads.per.data.dir"),
            metadata_path=self.config.metadata_log_dir,
        )
        self.log_dirs.set_producer_id_expiration(self.config.int("producer.id.expiration.ms"))

    async def _decide(self) -> DirectoryScan | None:
        """Run every check that needs no other node, and only then change the directories.

        Returns the result of `_check`. A new reason to refuse startup belongs before the commit.
        """
        listeners = self._open()
        scan = self._check(has_all_metadata=self.metadata.is_alone)  # a sole voter's own log is complete
        if scan is not None:
            await self._accept(scan)
        await listeners.check_ports()
        for service in self._services:
            await service.check_address()
        if self._is_controller:
            ports = await self._open_for_controllers(with_fixed_ports=False)
            machine = await listeners.machine_name() if needs_machine_name(self.config) else ""
            self.metadata.announce(controller_endpoints(self.config, ports, machine))
        self.log_dirs.commit(self._staged, metadata_directory(self.log_dirs, self.config.metadata_log_dir))
        return scan

    def _log_dropped_repairs(self) -> None:
        """Correct the log of a refused startup, in which recovery may have reported a truncation."""
        if self._staged.has_truncated and not self._staged.is_committed:
            log.warning("node %d does not start, so its repairs were not applied: no file was changed", self.node_id)

    def _leave_unchanged(self) -> None:
        self.log_dirs.release()
        self._staged.discard()

    def _format_options(self) -> FormatOptions:
        config = self.config
        options = FormatOptions(
            config.node_id,
            config.cluster_id,
            is_standalone=is_standalone(config),
            metadata_dir=config.metadata_log_dir,
            is_only_voter=config.quorum_voters.keys() == {config.node_id},
            has_static_voters=bool(config.quorum_voters),
            is_adding_later=self._is_broker,
        )
        if not (config.scram_users or self._feature_levels or self._initial_voters):
            return options
        from klamm.server.formatting import with_first_state

        return with_first_state(options, config, self._disk, self._entropy, self._feature_levels, self._initial_voters)

    def _open(self) -> NodeListeners:
        """Lock the directories, read the metadata log, and create the node's parts without starting them."""
        config, log_dirs = self.config, self.log_dirs
        storage = open_storage(log_dirs, self._format_options())
        channels = self._to_controllers = channels_to_controllers(config, self._network, self.runtime)
        self.metadata = MetadataNode(
            storage,
            metadata_settings(config),
            log_dirs,
            ServerConfigRules(config),
            self._entropy,
            channels,
        )
        self.metadata.on_failure(self._fail)
        to_brokers = channels_to_brokers(config, self._network, self.runtime) if self._is_broker else channels
        self.broker = new_broker(config, self.metadata, channels, to_brokers, log_dirs, self._entropy)
        if self._is_broker:
            self.broker.replicas.on_leadership(self._on_leadership)
        self.metadata.add_publisher(self._on_image)
        self.metadata.replay()
        read_done = self.broker.replicas.read_done if self._is_broker else _nothing
        self._listeners = self.broker.listeners = NodeListeners(
            self.broker, self.runtime.watched(self._network), read_done
        )
        self._services = self._new_services(self._listeners)
        if self._is_broker:
            self._lost = LostData(self.broker)
        return self._listeners

    def _check(self, *, has_all_metadata: bool) -> DirectoryScan | None:
        """Check the listeners' settings and the directories. Return the scan of the partitions, if one was possible.

        Without the complete metadata, a broker can check its listeners and partitions only after it has caught up.
        """
        assert self._listeners is not None
        self._listeners.check_controller_security(has_all_metadata=has_all_metadata)
        if not self._is_broker:
            return None
        if not self.metadata.is_alone:
            self._lost.accept_if_new()
        if not has_all_metadata:
            self.log_dirs.check_names()
            return None
        if (reason := unsupported_level(self.metadata.image.features)) is not None:
            raise StorageError(f"{reason}. Use the release that has written the data, or another directory")
        self._listeners.check_broker_security()
        return self._check_partitions()

    def _check_partitions(self) -> DirectoryScan:
        """Compare the partition directories with the complete metadata."""
        image, node_id = self.metadata.image, self.node_id

        def belongs(topic: str, index: int, topic_id: bytes | None) -> bytes | None:
            # A log without a topic id is matched by name. Kafka would treat it as a stray log, but klamm may
            # acknowledge the first records before the id is written to disk.
            known = image.topics.by_name.get(topic) if topic_id is None else image.topics.by_id.get(topic_id)
            registration = None if known is None or known.name != topic else known.partitions.get(index)
            if registration is None or node_id not in registration.replicas:
                return None
            return registration.directory(node_id)

        scan = self.log_dirs.scan_directories(belongs)
        self._lost.check(scan)
        return scan

    def _duplicates_loader(self, scan: DirectoryScan) -> LogLoader | None:
        return self.log_dirs.duplicates_loader(scan, partial(self.broker.settings.log_config, self.metadata.image))

    async def _accept(self, scan: DirectoryScan) -> None:
        """Check the partitions that are in several directories. If they pass, format the added directories."""
        if (duplicates := self._duplicates_loader(scan)) is not None:
            await self._run_loader(duplicates)
            self.log_dirs.check_duplicates(duplicates)
        self.log_dirs.format(self.broker.cluster_id, self.node_id)

    # --- starting

    async def _start_on(self, scan: DirectoryScan | None) -> None:
        if scan is not None:
            await self._load(scan, self.metadata.image)
        await self.metadata.start()
        self._has_metadata = True
        if self._is_controller:
            await self._open_for_controllers(with_fixed_ports=True)
            if not self.metadata.is_alone:
                from klamm.server.controller_registrar import ControllerRegistrar

                self._registrar = ControllerRegistrar(self.metadata, self.broker.controller, self.clock)
        if self._is_broker and scan is None:  # it needs the other nodes' metadata for its checks
            await self.metadata.caught_up()
            assert self._listeners is not None
            self._listeners.check_broker_security()
            image, scan = self.metadata.image, self._check_partitions()
            await self._accept(scan)
            await self._load(scan, image)
        if self._is_broker:
            await self._register()
        await self._start_services()
        if self._is_broker:
            self._lost.finish()
            del self._lost

    def _new_services(self, listeners: NodeListeners) -> list[Service]:
        """Create this node's services, in startup order."""
        broker = self.broker
        if broker.lifecycle is None:
            return [LogDirectories(broker, self._fail), ClientQuotaService(broker), PeriodicWork(broker)]
        return [
            LogDirectories(broker, self._fail),
            ReplicaService(broker),
            *coordinator_services(broker),
            ShareService(broker),
            ClientQuotaService(broker),
            AclIndexing(broker),
            RestartedBrokers(broker.channels),
            ClientListeners(broker, listeners),
            CleanerService(
                broker,
                lambda name: self._disk_io(name, 1),
                _new_cleaner_child if isinstance(self._disk, RealDisk) else None,
            ),
            PeriodicWork(broker),
            *self._new_optional_services(),
        ]

    def _new_optional_services(self) -> list[Service]:
        if self._optional_services is None:
            return []
        return self._optional_services(self.broker, self.runtime.watched(self._network))

    async def _start_services(self) -> None:
        lifecycle = self.broker.lifecycle
        for service in self._services:
            self._started.append(service)
            await service.start(self.metadata.image)
        if lifecycle is not None:
            await lifecycle.unfence()
        for service in self._services:
            await service.open()

    async def _register(self) -> None:
        lifecycle = self.broker.lifecycle
        assert self._listeners is not None and lifecycle is not None
        addresses = await self._listeners.bind_for_clients()
        rack = self.config.get("broker.rack")
        await lifecycle.register(addresses, None if rack is None else str(rack))
        self._on_registered()
        # Until the broker has read its own registration, the metadata may describe it as it was before a crash.
        await self.metadata.reached(lifecycle.broker_epoch)
        await self._lost.report(lifecycle)
        self._lost.settle()
        self.bootstrap_servers = address_text(addresses[0].host, addresses[0].port)

    async def _load(self, scan: DirectoryScan, image: MetadataImage) -> None:
        """Open all partition logs. `image` is the metadata that the scan was made with."""
        log_dirs = self.log_dirs
        configs: dict[str, LogConfig] = {}

        def config_of(topic: str) -> LogConfig:
            if topic not in configs:
                configs[topic] = self.broker.settings.log_config(image, topic)
            return configs[topic]

        loading = log_dirs.begin_load(scan, config_of, self._progress)
        await self._run_loader(loading)
        log_dirs.finish_load(loading)
        self.broker.replicas.loaded_image = image

    async def _run_loader(self, loading: LogLoader) -> None:
        """Open logs off the event loop, so that a long recovery can be interrupted."""
        io = self._disk_io("klamm-recovery", loading.threads)
        try:
            if isinstance(loaded := self.runtime.steps.begin(loading.run(io)), Reply):
                await loaded
        finally:
            loading.stop()  # in case startup was cancelled
            io.close()

    # --- events for the services

    def _on_image(self, delta: MetadataDelta, image: MetadataImage) -> None:
        for service in self._started:
            service.on_image(delta, image)
        if self._starting is None:
            self._check_leaving(image)

    def _check_leaving(self, image: MetadataImage) -> None:
        if self._leaving is None and leaving_ids(image.config(BROKER_RESOURCE, "")):
            self._leaving = spawn(self._await_hand_over(), "wait for the end of the hand-over", self._stop_leaving)

    def _stop_leaving(self, error: Exception) -> None:
        """Clear the failed task that waited for this node's removal, so that the next metadata change restarts it."""
        self._leaving = None

    async def _await_hand_over(self) -> None:
        with importing():
            from klamm.server.decommission import await_removal

        if not await await_removal(self.broker, self._to_controllers):
            self._leaving = None
            return
        self._has_left = True
        self._leave_cluster()
        directory = metadata_directory(self.log_dirs, self.config.metadata_log_dir)
        with contextlib.suppress(OSError):  # without this file, the next startup rejoins the cluster as an empty node
            directory.disk.write_atomic(f"{directory.path}/{HANDED_OVER}", b"")
        log.info("node %d has handed everything over, and has left the cluster", self.node_id)
        self.handed_over.set_result(None)

    def _on_leadership(self, partition: Partition, leads: bool) -> None:
        for service in self._services:
            service.on_leadership(partition, leads)

    def _fail(self, reason: str) -> None:
        if self.failed.done():
            return  # the same error may recur until the node has stopped
        log.critical("fatal error, stopping this node: %s", reason)
        self.failed.set_result(reason)
        # Defer this, because the caller may be the startup task itself, which then fails with the error anyway.
        asyncio.get_running_loop().call_soon(self._interrupt_start)

    def _interrupt_start(self) -> None:
        """Cancel startup after a failure.

        Startup could otherwise wait forever, for example for records from a log whose directory has failed.
        """
        if self._starting is not None:
            self._is_interrupted = True
            self._starting.cancel()

    async def _open_for_controllers(self, *, with_fixed_ports: bool) -> dict[str, int]:
        assert self._listeners is not None
        ports = await self._listeners.open_for_controllers(with_fixed_ports=with_fixed_ports)
        if not self._is_broker and not self.bootstrap_servers:
            for endpoint in self.config.listeners.controller:
                if endpoint.name in ports:
                    self.bootstrap_servers = address_text(advertised_host(endpoint.host), ports[endpoint.name])
                    break
        return ports

    # --- stopping

    async def leave(self, *, moves_leaders: bool = True) -> None:
        """Transfer partition leadership to other brokers. This is the first part of `stop`.

        To stop several nodes together, call `leave` on all of them before stopping any. Leaving needs the active
        controller, which may be the first node to stop. With `moves_leaders=False`, neither this call nor `stop`
        changes any leader or leader epoch.
        """
        self.runtime.end_disturbance()  # leaving needs the controller
        lifecycle = self.broker.lifecycle
        if lifecycle is None or self._has_left:
            return
        self._has_left = True
        if not moves_leaders or not self.config.bool("controlled.shutdown.enable"):
            return  # its partitions stay leaderless until its session expires
        try:
            await lifecycle.controlled_shutdown()
        except KafkaError as error:
            log.warning("controlled shutdown failed, stopping anyway: %s", error)

    async def stop(self, *, awaits_successor: bool = True) -> str:
        """Stop cleanly: close connections, write and sync all data, and mark the logs as clean.

        Return why that has failed, or "". A directory that was already offline does not count as a failure.

        If this node leads the quorum, it waits for another voter to take over. Pass `awaits_successor=False` to skip
        that wait when the other voters are stopping too, because none of them can then become the leader.
        """
        online = [directory for directory in self.log_dirs.directories if directory.failure is None]
        await self.leave()
        await self._stop_services()
        self._leave_cluster()
        if awaits_successor:
            await self.metadata.resign()
        await self._close_listeners()
        self.metadata.close()
        unclean = self.log_dirs.close(self.broker_epoch)
        log.info("stopped node %d", self.node_id)
        if self.failed.done():
            return self.failed.result()
        return "; ".join(f"log directory {each.path}: {unclean[each]}" for each in online if each in unclean)

    async def halt(self) -> None:
        """Stop immediately without writing anything, as Kafka does when it loses its metadata.

        The next startup recovers the logs.
        """
        self.runtime.abort_pause()
        await self._stop_services()
        self._leave_cluster()
        await self._close_listeners()
        self.metadata.abandon()
        self.log_dirs.release()

    async def _stop_services(self) -> None:
        if self._leaving is not None:
            self._leaving.cancel()
        for service in reversed(self._services):
            await service.stop()

    def _leave_cluster(self) -> None:
        """Stop sending requests to the controller."""
        if self._registrar is not None:
            self._registrar.close()
        if self.broker.lifecycle is not None:
            self.broker.lifecycle.close()
        self.broker.controller.close()

    async def _close_listeners(self) -> None:
        if self._listeners is not None:
            await self._listeners.close()
            self.broker.clear_log_levels()  # no client can set one any more
        self.runtime.close()  # no batch validation may complete after the logs are closed


def _new_cleaner_child() -> CleanerChild:
    from klamm.log.cleaner.child import CleanerChild  # imported when there is something to clean

    return CleanerChild()


def network_of(config: BrokerConfig) -> TcpNetwork:
    network = TcpNetwork()
    if config.is_set("socket.listen.backlog.size"):
        network.backlog = config.int("socket.listen.backlog.size")
    return network


def _nothing() -> None:
    pass
