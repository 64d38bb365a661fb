"""Runs real nodes on simulated machines, which can be started, killed, powered off, frozen and restarted.

Only a machine's disk and its clock skew survive a restart of its node.
"""

from __future__ import annotations

import asyncio
import random
import re
import threading
import traceback
import typing
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any
from unittest import mock

from klamm.kproto.errors import KafkaError
from klamm.log.dirs.scan import has_records
from klamm.log.partition.partition_log import PartitionLog
from klamm.metadata.raft.voters import Voter, VoterEndpoint, VoterSet
from klamm.metadata.storage_format import ACCEPT_LOSS, StorageError
from klamm.runtime.clock import Clock
from klamm.runtime.entropy import SeededEntropy
from klamm.runtime.io_thread import IoThread
from klamm.server.config.broker_config import BrokerConfig
from klamm.server.config.sources.profiles import TEST
from klamm.server.formatting import format_directories
from klamm.server.node import Node
from tests.disk.disk_faults import Operation
from tests.sim.machines.disk import SimDisk, SimIo
from tests.sim.machines.loop import START_MS, Owner, SimClock, SimLoop
from tests.sim.machines.network import SimNetwork

if TYPE_CHECKING:
    from klamm.runtime.network import Network
    from klamm.server.broker import Broker
    from klamm.server.service import Service

BROKER_PORT, CONTROLLER_PORT = 9092, 9093
CLUSTER_ID = "c2ltdWxhdGVkLWtsYW1tMQ"
DATA = "/data"
MORE_DATA = "/more"
"""A second log directory, on a disk of its own, which the metadata log is not on."""

SETTINGS = {
    "log.dirs": DATA,
    "offsets.topic.num.partitions": "2",
    "num.recovery.threads.per.data.dir": "1",
    "auto.create.topics.enable": "false",
    "group.min.session.timeout.ms": "1000",
    "log.index.interval.bytes": "300",
    "log.flush.offset.checkpoint.interval.ms": "3000",
    "replica.high.watermark.checkpoint.interval.ms": "2000",
    "broker.session.timeout.ms": "3000",
    "broker.heartbeat.interval.ms": "500",
    "replica.lag.time.max.ms": "3000",
    "controller.quorum.retry.backoff.ms": "100",
    "log.retention.check.interval.ms": "10000",
}


BROKER, CONTROLLER = "broker", "controller"
COMBINED = f"{BROKER},{CONTROLLER}"

Layout = Mapping[int, str]
"""Node ids and the roles of each node."""


class Machine:
    """One node and what is under it. `node` is the running one, None between two lives."""

    def __init__(self, cluster: SimCluster, node_id: int, roles: str, settings: Mapping[str, str]) -> None:
        self.cluster, self.node_id, self.name = cluster, node_id, f"n{node_id}"
        self.is_broker, self.is_controller = BROKER in roles, CONTROLLER in roles
        draw = cluster.random
        self.disk = SimDisk(
            cluster.seed * 31 + node_id,
            is_ordered=draw.random() < 0.5 or cluster.has_ordered_disks,
            delay_ms=draw.choice((0.2, 2.0, 20.0)),
        )
        self.disk.on_second_vote = lambda votes: cluster.fail(f"I9: {self.name} has voted {votes}")
        self.clock = SimClock(cluster.loop, skew_ms=draw.choice((0, 0, -70_000, 5_000)), speed=draw.uniform(0.99, 1.01))
        self.kafka_clock: Clock | None = None
        """None: `clock` is Kafka's time too, so the simulation moves both."""
        self.host = cluster.network.host(self.name)
        self._settings = settings
        self.port_shift = self._next_port_shift = 0
        """What relocations have added to the ports of the broker's listeners."""
        self.configure({})
        self.directory_id = bytes([node_id]) * 16
        """That of the metadata log, if the voters are dynamic."""
        self.may_refuse = self.has_refused = False
        """Whether a start may be refused with StorageError, and whether the last one was."""
        self.lives = 0
        self.node: Node | None = None
        self.owner: Owner | None = None
        self.is_serving = self.is_stopping = False
        self.is_disk_failed = False
        """Whether MORE_DATA fails; it is repaired or replaced before the next start."""
        self._is_disk_new = False
        """Whether MORE_DATA was replaced, and the node has not served since."""
        self.failure: str | None = None
        self.on_change: Callable[[], None] = lambda: None
        """Called when the node begins to serve, and when it has ended."""

    def configure(self, changes: Mapping[str, str]) -> None:
        """The settings of the next lives, as changes to those of the first."""
        self._changes = changes
        overrides = {**self._settings, **changes}
        overrides["listeners"] = re.sub(r"(?<!CONTROLLER)(://\w+:)(\d+)", self._shifted, overrides["listeners"])
        self.config = BrokerConfig.load(profile=TEST, overrides=overrides, environ={"CLUSTER_ID": CLUSTER_ID})

    def _shifted(self, address: re.Match[str]) -> str:
        return f"{address[1]}{int(address[2]) + self._next_port_shift}"

    def relocate(self) -> None:
        """Give the next lives other ports for clients."""
        self._next_port_shift += 10
        self.configure(self._changes)

    def add_listener(self, listener: str) -> None:
        self.configure({"listeners": f"{self._settings['listeners']},{listener}"})

    @property
    def is_running(self) -> bool:
        return self.owner is not None

    @property
    def broker_epoch(self) -> int:
        """That of the running broker, -1 before it is registered."""
        return -1 if self.node is None else self.node.broker_epoch

    @property
    def is_frozen(self) -> bool:
        return self.owner is not None and self.owner.is_frozen

    def new_io(self, _name: str, _threads: int) -> IoThread:
        assert self.owner is not None
        return SimIo(self.cluster.loop, self.owner, lambda: self.disk.delay_ms)

    def start(self) -> None:
        """Begin a life, if there is none; it serves some time later."""
        if self.owner is not None:
            return
        self.cluster.note("start", self.name)
        self.lives += 1
        self.port_shift = self._next_port_shift
        self.has_refused = False
        self.host.is_up = True
        self.owner = self.host.owner = self.cluster.new_owner(f"{self.name}.{self.lives}")
        self.owner.spawn(self._live())

    async def _live(self) -> None:
        cluster = self.cluster
        node = self.node = Node(
            self.config,
            disk=self.disk,
            clock=self.clock,
            kafka_clock=self.kafka_clock,
            network=cluster.network.of(self.name),
            entropy=SeededEntropy(cluster.seed * 1009 + self.node_id * 101 + self.lives),
            new_io=None if cluster.has_default_io else self.new_io,
            optional_services=cluster.optional_services,
            can_pause=cluster.can_pause,
        )
        try:
            await node.start()
        except Exception as error:
            if (self.may_refuse or self.is_disk_failed) and isinstance(error, StorageError):
                cluster.note("refuses", self.name, error)
                self.has_refused = True
                self.kill()
                return
            if self._is_disk_new and isinstance(error, StorageError) and self._names_only_last_copies(error):
                cluster.note("accepts the loss", self.name, error)
                self.kill()
                cluster.loop.harness.call(self._start_with_loss)
                return
            if not node.failed.done():
                cluster.note("does not start", self.name, repr(error))
                cluster.fail(f"I11: {self.name} does not start: {error!r}", error)
                return
        else:
            self.is_serving = True
            self._is_disk_new = False
            cluster.note("serves", self.name)
            self.on_change()
        self.failure = reason = await node.failed
        cluster.note("gives up", self.name, reason)
        if self.is_serving:
            await node.halt()
        self._end()
        self.disk.process_kill()
        cluster.network.process_ended(self.host)

    def _end(self) -> None:
        assert self.owner is not None
        self.owner.die()
        self.owner = self.node = None
        self.is_serving = self.is_stopping = False
        self.on_change()

    def kill(self) -> None:
        """SIGKILL: what was written stays."""
        if self.owner is not None:
            self.cluster.note("kill", self.name)
            self._end()
            self.disk.process_kill()
            self.cluster.network.process_ended(self.host)

    def cut_power(self) -> None:
        """What was not synced is lost or torn, and nobody is told."""
        if self.owner is not None:
            self.cluster.note("power cut", self.name)
            self._end()
            self.disk.power_cut()
            self.cluster.network.machine_stopped(self.host)

    def crash_inside_call(self, *, is_power_cut: bool) -> None:
        """Crash in the middle of the node's current callback. The rest of that callback cannot use the disk."""
        # The cleanup of an interrupted startup would wait forever for the disk work that the crash has ended.
        self.node.log_dirs.close = lambda *_: None
        if is_power_cut:
            self.cut_power()
        else:
            self.kill()
        self.disk.cut_power_after(0)
        self.cluster.loop.harness.call(self.disk.cut_power_after, -1)

    def fail_disk(self) -> None:
        """MORE_DATA fails from now on, whatever is done there."""
        self.cluster.note("disk fails", self.name)
        self.is_disk_failed = True
        for operation in typing.get_args(Operation):
            self.disk.fail(operation, path=f"{MORE_DATA}*", times=None)

    def is_lost(self, log: PartitionLog) -> bool:
        """Whether a log is on a disk that fails, so that nobody may read it from outside."""
        return log.log_dir.failure is not None or (self.is_disk_failed and log.log_dir.path == MORE_DATA)

    def repair_disk(self, *, is_replaced: bool) -> None:
        """Between two lives. A new disk is empty."""
        self.cluster.note("disk is replaced" if is_replaced else "disk works again", self.name)
        self.is_disk_failed = False
        self.disk.heal()
        if is_replaced and self.disk.exists(MORE_DATA):
            self.disk.remove_tree(MORE_DATA)
            self.disk.fsync_directory("/")
            self._is_disk_new = True

    def _names_only_last_copies(self, refusal: StorageError) -> bool:
        """Whether a refused start names lost partitions, and no machine has a record of any of them.

        This happens if a topic is created just as one broker loses a disk and the other replica's broker is killed.
        The ledgers still require every acknowledged record.
        """
        named = re.match(r"([\w.-]+-\d+(?:, [\w.-]+-\d+)*): not found in ", str(refusal))
        if named is None:
            return False
        present = {
            re.sub(r"\.\w+-(stray|delete|future)$", "", name)
            for machine in self.cluster.machines.values()
            for directory in machine.config.log_dirs
            if machine.disk.exists(directory)
            for name in machine.disk.list_directory(directory)
            if machine.disk.is_directory(f"{directory}/{name}") and has_records(machine.disk, f"{directory}/{name}")
        }
        return present.isdisjoint(named[1].split(", "))

    def _start_with_loss(self) -> None:
        self.disk.write_atomic(f"{DATA}/{ACCEPT_LOSS}", b"")
        self.start()

    def freeze(self) -> None:
        if self.owner is not None:
            self.cluster.note("freeze", self.name)
            self.owner.freeze()

    def thaw(self, timers_first: bool | None = None) -> None:
        if self.owner is not None and self.owner.is_frozen:
            self.cluster.note("thaw", self.name)
            self.owner.thaw(timers_first)

    async def leave(self) -> None:
        """The first part of `stop`, for nodes that stop together."""
        if self.owner is not None and self.node is not None and self.is_serving:
            await asyncio.wait([self.owner.spawn(self.node.leave())], timeout=30)

    async def stop(self) -> None:
        """SIGTERM, and SIGKILL when that takes too long."""
        owner, node = self.owner, self.node
        if owner is None or node is None or not self.is_serving or owner.is_frozen or self.is_stopping:
            return
        self.is_stopping = True
        self.cluster.note("stop", self.name)
        stopping = owner.spawn(node.stop())
        await asyncio.wait([stopping], timeout=30)
        if self.owner is not owner:
            return
        if stopping.done() and (error := stopping.exception()) is not None and not isinstance(error, KafkaError):
            self.cluster.loop.errors.append(f"{self.name} did not stop: {error!r}")
        self.cluster.note("stopped", self.name, stopping.done())
        self._end()
        self.disk.process_kill()
        self.cluster.network.process_ended(self.host)


class SimCluster:
    """The machines of a layout on one loop. `log` is what happened, for people; it follows from the seed."""

    def __init__(
        self,
        seed: int,
        layout: Layout,
        settings: Mapping[str, str] | None = None,
        *,
        has_dynamic_voters: bool = False,
        has_ordered_disks: bool = False,
    ) -> None:
        self.has_ordered_disks = has_ordered_disks
        self.seed = seed
        self.loop = SimLoop(seed)
        self.random = random.Random(seed ^ 0x5EED)
        self.network = SimNetwork(self.loop)
        self.log: list[str] = []
        self.is_traced = False
        self.can_pause = False
        self.has_default_io = False
        """Whether the nodes choose which work runs on threads. See `default_io`."""
        self.optional_services: Callable[[Broker, Network], list[Service]] | None = None
        """Those of each node."""
        self.failures: list[str] = []
        """What must not be; the run ends with the first."""
        self._producer_ids: set[int] = set()
        self.machines = {
            node_id: Machine(
                self, node_id, roles, {**SETTINGS, **_of_node(node_id, layout, has_dynamic_voters), **(settings or {})}
            )
            for node_id, roles in layout.items()
        }
        if has_dynamic_voters:
            self._format_voters()

    def _format_voters(self) -> None:
        voters = VoterSet.of(
            Voter(m.node_id, m.directory_id, (VoterEndpoint("CONTROLLER", m.name, CONTROLLER_PORT),))
            for m in self.controllers
        )
        for machine in self.controllers:
            entropy = SeededEntropy(self.seed * 1013 + machine.node_id)
            format_directories(
                machine.config, machine.disk, cluster_id=CLUSTER_ID, initial_voters=voters, entropy=entropy
            )

    @property
    def current_machine(self) -> Machine | None:
        """The machine whose node runs the current callback."""
        owner = self.loop.current_owner
        return next((machine for machine in self.machines.values() if machine.owner is owner), None)

    @contextmanager
    def default_io(self) -> Iterator[None]:
        """Let nodes in memory do their disk work on the event loop, as real ones do. Fail if a node sleeps there."""

        def new_io(name: str, threads: int) -> IoThread:
            return self.current_machine.new_io(name, threads)

        def wait(event: threading.Event, seconds: float | None = None) -> bool:
            if threading.current_thread() is not own_thread:
                return usual_wait(event, seconds)
            if not SimIo.is_in_job:
                self.fail(f"{self.loop.current_owner.name} sleeps on its event loop for {seconds} s")
            return event.is_set()

        own_thread = threading.current_thread()
        usual_wait = threading.Event.wait
        self.has_default_io = True
        with mock.patch("klamm.server.node.new_thread_io", new_io), mock.patch.object(threading.Event, "wait", wait):
            yield

    def new_owner(self, name: str) -> Owner:
        return Owner(self.loop, name)

    def note(self, *what: Any) -> None:
        self.network.note(*what)
        line = f"@{self.loop.now_ms / 1000:.3f} {' '.join(map(str, what))}"
        self.log.append(line)
        if self.is_traced:
            print(line)

    def fail(self, what: str, error: BaseException | None = None) -> None:
        self.failures.append(what)
        if self.is_traced and error is not None:
            traceback.print_exception(error)

    def new_producer_id(self, producer_id: int) -> None:
        if producer_id in self._producer_ids:
            self.fail(f"producer id {producer_id} was given twice")
        self._producer_ids.add(producer_id)

    @property
    def time_ms(self) -> int:
        return int(START_MS + self.loop.now_ms)

    @property
    def brokers(self) -> list[Machine]:
        return [machine for machine in self.machines.values() if machine.is_broker]

    @property
    def controllers(self) -> list[Machine]:
        return [machine for machine in self.machines.values() if machine.is_controller]

    @property
    def addresses(self) -> list[tuple[str, int]]:
        """Where clients may ask."""
        return [(machine.name, BROKER_PORT + machine.port_shift) for machine in self.brokers]


def _of_node(node_id: int, layout: Layout, has_dynamic_voters: bool) -> dict[str, str]:
    name = f"n{node_id}"
    controllers = [n for n, roles in layout.items() if CONTROLLER in roles]
    brokers = sum(BROKER in roles for roles in layout.values())
    listeners = [f"PLAINTEXT://{name}:{BROKER_PORT}"] * (BROKER in layout[node_id])
    listeners += [f"CONTROLLER://{name}:{CONTROLLER_PORT}"] * (CONTROLLER in layout[node_id])
    settings = {
        "node.id": str(node_id),
        "process.roles": layout[node_id],
        "listeners": ",".join(listeners),
        "controller.listener.names": "CONTROLLER",
        "offsets.topic.replication.factor": str(min(brokers, 3)),
        "default.replication.factor": str(min(brokers, 3)),
        "min.insync.replicas": "2" if brokers >= 3 else "1",
    }
    if len(layout) > 1 and not has_dynamic_voters:
        settings["controller.quorum.voters"] = ",".join(f"{n}@n{n}:{CONTROLLER_PORT}" for n in controllers)
    else:
        settings["controller.quorum.bootstrap.servers"] = ",".join(f"n{n}:{CONTROLLER_PORT}" for n in controllers)
    return settings
