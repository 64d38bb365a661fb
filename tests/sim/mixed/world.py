"""The mixed workload, in which any operation can meet any other and any fault.

1. Workers run random operations (`operations/`) during faults (`faults.py`). Each response is checked against
   the model (`model/`). In all phases, the logs are regularly replayed and compared with the live state (`replay.py`).
2. The faults end. Without a further write, replicas must catch up, moves must finish, and all reads must succeed.
3. The reads are repeated with each broker as the leader of its partitions, and sometimes after a restart.
4. Each operation of the seed runs once more. It must succeed or be refused, and all reads are repeated.
"""

import asyncio
import itertools
from collections import Counter, defaultdict
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from unittest import mock

from klamm.client.sasl_login import SaslLogin
from klamm.launch.control_setup import manage_request_log, start_observing
from klamm.metadata.image.image import BROKER_RESOURCE, EMPTY
from klamm.runtime import steps
from klamm.server.node import Node
from klamm.server.topic_listing import INTERNAL_TOPICS
from tests.sim.checks.group_ledger import GroupLedger
from tests.sim.checks.history import Violation
from tests.sim.clients.client import RetriableFailure
from tests.sim.faults.restarts import end, until
from tests.sim.machines.cluster import SimCluster
from tests.sim.machines.controlled import take_control
from tests.sim.mixed.choices import PASSWORD, RESTRICTED_USERS, SASL_PORT, USER, Choices
from tests.sim.mixed.coverage import Coverage
from tests.sim.mixed.faults import MixedFaults, possible_kinds
from tests.sim.mixed.model.cluster import Model, Refused
from tests.sim.mixed.operations.members import continue_member
from tests.sim.mixed.operations.placement import move_leader
from tests.sim.mixed.operations.settings import alter, change_broker_settings
from tests.sim.mixed.operations.table import all_operations, all_partitions, brokers
from tests.sim.mixed.operations.topics import create_topic
from tests.sim.mixed.operations.transactions import abort_all
from tests.sim.mixed.replay import ReplayChecker
from tests.sim.mixed.storage import StorageChecker
from tests.sim.mixed.worker import DENIALS, Worker
from tests.sim.world import SETTLED_MS, STARTED_MS, World

OPERATIONS = all_operations()
_SIZE_THRESHOLDS = (
    "klamm.coordinators.runtime.loading.SKIP_FROM_BYTES",
    "klamm.log.cleaner.log_cleaner.STEP_BYTES",
    "klamm.log.partition.resume_point.SKIPPED_BYTES_MIN",
    "klamm.metadata.snapshots.EARLY_BYTES",
    "klamm.server.restart_preparation.QUIET_BYTES",
)
_WORKERS = 16
_WHOLE_RUN_MS = 1_000_000


class MixedWorld(World):
    def __init__(self, seed, layout=None, more_settings=None, **options):
        choices = self.choices = Choices(seed, OPERATIONS, layout)
        super().__init__(seed, choices.layout, choices.settings | (more_settings or {}), **options)
        self.controlled = take_control(self.cluster, is_in_memory=choices.is_in_memory, logs_requests=True)
        self.coverage = Coverage()
        self.storage = StorageChecker(self)
        self.replays = ReplayChecker(self)
        self.faults = MixedFaults(self)
        self.workers = [Worker(self, f"w{number}") for number in range(_WORKERS)]
        self.logged_in = Worker(self, "login", SaslLogin("PLAIN", USER, PASSWORD), SASL_PORT)
        self.restricted = {
            name: Worker(self, name, SaslLogin("PLAIN", name, PASSWORD), SASL_PORT, refusals=DENIALS)
            for name in RESTRICTED_USERS
        }
        self.judge = Worker(self, "judge")
        self.watch.in_sync.ignored = {*choices.topics, *INTERNAL_TOPICS}
        self.image = EMPTY
        """The newest metadata that any node has applied."""
        self.is_calm = False
        """Whether the faults and the random operations have ended, and the cluster has recovered."""
        self.has_open_transactions = True
        self.snapshots = {}
        """The model at the time of each snapshot."""
        self.unregistered = set()
        self.fencings = Counter()
        """How often each broker has been fenced."""
        self.busy = set()
        """The keys of the sessions that a worker is using."""
        self.new_number = itertools.count(1).__next__
        self._topic_ids = defaultdict(set)
        self._first_disk = self.cluster.machines[1].disk
        self.begin_with(Model())

    def begin_with(self, model):
        """Use this model, with new clients."""
        self.model = model
        self.sessions = {}
        """The producers and group members, which last for several operations."""
        self.owners = GroupLedger()
        self.left_members = set()

    def _new_cluster(self, settings):
        # As in Kafka, compaction relies on a file system that keeps the order of renames.
        cluster = SimCluster(
            self.seed, self.layout, settings, has_dynamic_voters=self.choices.has_dynamic_voters, has_ordered_disks=True
        )
        if "security" in self.choices.families:
            for machine in cluster.brokers:
                machine.add_listener(f"LOGIN://{machine.name}:{SASL_PORT}")
        return cluster

    def run(self):
        usual_on_image = Node._on_image

        def on_image(node, delta, image):
            self._on_image(image)
            usual_on_image(node, delta, image)

        with ExitStack() as stack:
            stack.enter_context(mock.patch.object(Node, "_on_image", on_image))
            stack.enter_context(self.cluster.default_io())
            stack.enter_context(self.storage.watching())
            if self.choices.is_slow:
                stack.enter_context(mock.patch.multiple(steps, MS_PER_TURN=0, LANE_STEPS=1))
            if (size := self.choices.early_work_bytes) is not None:
                for name in _SIZE_THRESHOLDS:
                    stack.enter_context(mock.patch(name, size))
                stack.enter_context(
                    mock.patch("klamm.coordinators.shares.share_coordinator.QUIET_RECORDS", size // 100)
                )
                stack.enter_context(mock.patch("klamm.server.fetching.large_fetch.LARGE", 1))
            super().run()

    def _check(self):
        super()._check()
        self.replays.check_regularly()

    # -- the metadata --

    def _on_image(self, image):
        self._notice_restore()
        self.model.allow_cleanup(image)
        if image.offset <= self.image.offset:
            return
        before = self.image
        self.image = image
        self.fencings.update(set(before.cluster.unfenced) - set(image.cluster.unfenced))
        for partition in all_partitions(self):
            self._topic_ids[partition.topic].add(partition.topic_id)
            state = self.state(partition)
            if state != before.topics.partition(partition.topic_id, partition.index):
                leader = f"leader {state.leader} epoch {state.leader_epoch}"
                self.cluster.note(partition, leader, "replicas", state.replicas, "ISR", state.isr, "ELR", state.elr)

    def _notice_restore(self):
        if self.cluster.machines[1].disk is not self._first_disk:
            self._first_disk = self.cluster.machines[1].disk
            self.image = EMPTY
            self.watch.forget()

    def image_of(self, node_id):
        machine = self.cluster.machines[node_id]
        return machine.node.metadata.image if machine.is_serving else EMPTY

    def is_current(self, node_id):
        """Return whether a node has applied all committed metadata."""
        return self.image_of(node_id).offset >= max(self.image.offset, self.watch.committed - 1)

    def state(self, partition):
        """Return a partition's leader and replicas, or None if it has been deleted."""
        return self.image.topics.partition(partition.topic_id, partition.index)

    def is_predecessor_known(self, partition):
        """Return whether a serving broker still takes a deleted topic for the partition's topic."""
        brokers = [each.node_id for each in self.cluster.machines.values() if each.is_broker and each.is_serving]
        topics = [self.image_of(node_id).topics.by_name.get(partition.topic) for node_id in brokers]
        return any(topic is not None and topic.topic_id != partition.topic_id for topic in topics)

    def was_recreated(self, topic):
        return len(self._topic_ids[topic]) > 1

    # -- operations --

    @contextmanager
    def using(self, key):
        self.busy.add(key)
        try:
            yield
        finally:
            self.busy.remove(key)

    async def _work(self, until_ms):
        """Begin operations at a steady rate, so that those which a fault blocks do not hold up the others."""
        tasks = {}

        def idle_workers():
            return [worker for worker in self.workers if worker not in tasks or tasks[worker].done()]

        async def drain():
            await until(lambda: idle_workers() == self.workers)

        while self.cluster.loop.now_ms < until_ms:
            await asyncio.sleep(self.random.expovariate(1000 / self.choices.pause_ms))
            (operation,) = self.random.choices(self.choices.operations, self.choices.weights)
            targets = operation.targets(self)
            if not targets or not idle_workers():
                continue
            if operation.is_alone:
                await drain()
            worker = idle_workers()[0]
            tasks[worker] = self._spawn(worker.client, self._try(worker, operation, self.random.choice(targets)))
            if operation.is_alone:
                await drain()
        await drain()

    async def _try(self, worker, operation, target):
        with suppress(RetriableFailure):
            await self._perform(worker, operation, target)

    async def _perform(self, worker, operation, target):
        if target not in operation.targets(self):
            return
        name = operation.run.__name__
        subject = name if target is None else f"{name} {target}"
        if not operation.is_read:
            worker.note("begins", subject)
        self.history.counts["operations"] += 1
        try:
            await operation.run(worker, target)
        except Refused as refusal:
            worker.note(subject, "is refused:", refusal)
        except RetriableFailure as failure:
            worker.note(subject, "fails:", failure)
            raise
        else:
            if not operation.is_read:
                worker.note("ends", subject)

    async def insist(self, worker, attempt):
        """Repeat `attempt()` after retriable failures. It must succeed soon after the faults have ended."""
        deadline_ms = self.cluster.loop.now_ms + SETTLED_MS
        while True:
            try:
                return await attempt()
            except RetriableFailure as failure:
                if self.cluster.loop.now_ms > deadline_ms:
                    raise Violation(f"still after {SETTLED_MS // 1000} s: {failure}") from None
            await worker.client.rest(200)

    # -- the phases --

    async def _run(self):
        await self._within(STARTED_MS, "the cluster has not started", self.guarded(self._start()))
        await self._within(_WHOLE_RUN_MS, "an operation has not returned", self.guarded(self._disturb()))
        await self._within(_WHOLE_RUN_MS, "an operation has not returned", self.guarded(self._judge()))

    async def _start(self):
        choices = self.choices
        storage = "in memory" if choices.is_in_memory else "on disk"
        self.cluster.note("seed", self.seed, dict(self.layout), storage, "synced", self.is_synced, choices.families)
        await asyncio.gather(*(node.start() for node in self.controlled.nodes.values()))
        await start_observing(self.controlled)
        manage_request_log(self.controlled)
        self.controlled.holds_restarted = True
        for name in choices.topics:
            await self.insist(self.judge, partial(create_topic, self.judge, name))
        if self.random.random() < 0.5:
            for node_id in brokers(self):
                await self.insist(self.judge, partial(change_broker_settings, self.judge, node_id))

    async def _disturb(self):
        now_ms = self.cluster.loop.now_ms
        duration_ms = self.choices.duration_ms
        kinds = self.choices.fault_kinds(possible_kinds(self))
        plan = self._plan([worker.name for worker in self.workers[:3]], kinds, duration_ms)
        faults = asyncio.ensure_future(self.faults.run([each._replace(at_ms=now_ms + each.at_ms) for each in plan]))
        until_ms = now_ms + duration_ms - self.random.choice((0, 0, 1500))  # so that a fault can be the last event
        work = asyncio.ensure_future(self.guarded(self._work(until_ms)))
        removal = asyncio.ensure_future(self.guarded(self.faults.remove_partitions(duration_ms)))
        await asyncio.sleep(duration_ms / 1000)
        if not removal.done():
            await removal
        faults.cancel()
        await self.faults.heal()
        self._supervisor = asyncio.ensure_future(self.guarded(self._restart_stopped()))
        await work
        if self.controlled.disturbed:  # an operation has failed before it could undo that
            await self.insist(self.judge, partial(self.judge.control, "recover"))

    async def _restart_stopped(self):
        """Start the nodes that a failed control has left stopped, and restart the brokers that were unregistered."""
        while not self.is_calm:
            for machine in self.cluster.machines.values():
                is_unregistered = machine.broker_epoch >= 0 and machine.node_id not in self.image.cluster.brokers
                if is_unregistered and machine.node_id in self.unregistered:
                    machine.kill()
                machine.start()
            await asyncio.sleep(1)

    async def _judge(self):
        await self.settle()
        self.is_calm = True
        self.faults.is_losing_data = False
        await self._read_everything()
        await self.insist(self.judge, partial(abort_all, self.judge))
        self.has_open_transactions = False
        if self.random.random() < 0.3:
            await end(self.cluster.machines.values(), is_clean=self.random.random() < 0.5)
            for machine in self.cluster.machines.values():
                machine.start()
            await self.settle()
        for node_id in brokers(self):
            await self._lead_with(node_id)
            await self._read_everything()
            await self._continue_members()
        self.has_open_transactions = True
        for operation in self.choices.operations:
            if not operation.is_read and (targets := operation.targets(self)):
                target = self.random.choice(targets)
                await self.insist(self.judge, partial(self._perform, self.judge, operation, target))
                await self.settle()
        await self._read_everything()
        self.watch.compare_metadata()
        self.replays.check()

    async def _remove_limits(self):
        """Remove fault rules and throttles, which may delay work for any length of time."""
        if "rules" in self.choices.families:
            await self.insist(self.judge, partial(self.judge.control, "clear"))
        for node_id in brokers(self):
            if settings := self.image.config(BROKER_RESOURCE, str(node_id)):
                changes = dict.fromkeys(settings)
                await self.insist(self.judge, partial(alter, self.judge, BROKER_RESOURCE, str(node_id), changes))

    async def settle(self):
        async def check():
            await self._remove_limits()
            if reason := self.storage.unfinished_work():
                raise RetriableFailure(reason)

        await self.insist(self.judge, check)

    async def _lead_with(self, node_id):
        async def lead(partition):
            state = self.state(partition)
            if state is not None and node_id in state.replicas and state.leader != node_id:
                await move_leader(self.judge, partition, node_id)

        await asyncio.gather(*(self.insist(self.judge, partial(lead, each)) for each in all_partitions(self)))

    async def _continue_members(self):
        """Let the members go on, because no read API shows all that a new coordinator has rebuilt."""
        for operation in self.choices.operations:
            if operation.run is continue_member:
                for slot in self.random.choices(operation.targets(self), k=20):
                    await self._try(self.judge, operation, slot)

    async def _read_everything(self):
        """Run the reads of the seed's families, and those of all data that the other families write."""
        for operation in OPERATIONS:
            is_relevant = operation in self.choices.operations or operation.family in ("topics", "offsets")
            if operation.is_read and is_relevant:
                for target in operation.targets(self):
                    await self.insist(self.judge, partial(self._perform, self.judge, operation, target))
