"""Scenarios for faults that the mixed workload has found. A seed would lose its history with any change to klamm."""

import asyncio
import errno
import itertools
from functools import partial
from unittest import mock

import pytest

from klamm.coordinators.groups.share_groups import ShareGroups
from klamm.kproto import records
from klamm.kproto.errors import KAFKA_STORAGE_ERROR, KafkaError
from klamm.log.dirs import future_log
from klamm.log.disk.log_dir import FileInUse
from klamm.metadata.image.image import TOPIC_RESOURCE
from klamm.runtime.entropy import SeededEntropy
from klamm.runtime.reply import Reply
from klamm.server.node import Node
from klamm.server.shares import share_records
from tests.sim.clients.client import RetriableFailure
from tests.sim.faults.restarts import until
from tests.sim.machines.cluster import DATA, MORE_DATA
from tests.sim.mixed.faults import DISK_CHANGES
from tests.sim.mixed.model.partition import DAY_MS
from tests.sim.mixed.operations import offsets, placement, settings, shares
from tests.sim.mixed.operations.table import all_partitions
from tests.sim.mixed.worker import OFFSETS, SHARE_STATE, request
from tests.sim.mixed.world import MixedWorld
from tests.sim.world import LAYOUTS

SETTINGS = {
    "min.insync.replicas": "2",
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "auto.leader.rebalance.enable": "false",
    "controlled.shutdown.enable": "true",
    "replica.lag.time.max.ms": "10000",
    "log.retention.check.interval.ms": "10000",
}
COMPACTED = {"cleanup.policy": "compact"}


class Scenario(MixedWorld):
    """By default a controller and the brokers 2, 3 and 4, which run `steps` instead of random operations."""

    def __init__(self, steps, layout="1+3"):
        super().__init__(1, LAYOUTS[layout], SETTINGS)
        self.choices.topics = []
        self.choices.broker_keys = []
        self.watch.in_sync.ignored.add("t")
        self.is_calm = True
        self.machines = self.cluster.machines
        self.control = self.judge.control
        self._disturb = partial(steps, self)
        self._judge = self.settle

    async def create(self, replication_factor=3, **config):
        await self.control("create_topic", topic="t", replication_factor=replication_factor, config=config)
        return self.partition("t")

    def partition(self, topic):
        return next(each for each in all_partitions(self) if each.topic == topic)

    async def values(self):
        return [record.value for record in await self.control("records", topic="t")]


def scenario(steps):
    def test():
        Scenario(steps).run()

    return test


async def restart_during(world, change):
    """Restart broker 4, and run `change` between the recovery of its logs and its registration."""
    register = Node._register

    async def register_later(node):
        await world.cluster.loop.harness.spawn(change())
        await register(node)

    await world.machines[4].stop()
    with mock.patch.object(Node, "_register", register_later):
        await world.control("node", id=4, do="start")
    await world.settle()
    return world.machines[4].node.log_dirs.get("t", 0)


@scenario
async def test_a_topic_is_created_again_while_a_broker_registers(world):
    async def create_again():
        await world.control("delete_topic", topic="t")
        await world.create()

    await world.create()
    await world.control("produce", topic="t", value="old")
    log = await restart_during(world, create_again)
    assert (log.topic_id, log.log_end_offset) == (world.partition("t").topic_id, 0)


@scenario
async def test_a_setting_changes_while_a_broker_registers(world):
    await world.create()
    log = await restart_during(world, partial(settings.alter, world.judge, TOPIC_RESOURCE, "t", COMPACTED))
    assert not log.config.is_delete


@pytest.mark.parametrize("second", [[2, 3, 4], [3], [3, 2]], ids=str)
def test_a_reassignment_replaces_an_unfinished_one(second):
    async def steps(world):
        partition = await world.create()
        await placement.alter_reassignment(world.judge, partition, [2, 3])
        await world.machines[4].stop()
        await placement.alter_reassignment(world.judge, partition, [3, 4])
        await placement.alter_reassignment(world.judge, partition, second)
        world.machines[4].start()
        await world.settle()
        assert list(world.state(partition).replicas) == second

    Scenario(steps).run()


@scenario
async def test_a_leader_move_keeps_the_targets_of_a_reassignment(world):
    partition = await world.create()
    await placement.alter_reassignment(world.judge, partition, [2, 3])
    await world.machines[4].stop()
    await placement.alter_reassignment(world.judge, partition, [3, 4])
    moving = asyncio.ensure_future(world.control("move", topic="t", to=3))
    await asyncio.sleep(1)
    world.machines[4].start()
    await moving
    assert world.state(partition).replicas == (3, 4)


@scenario
async def test_the_produce_control_writes_once_although_the_leader_changes(world):
    await world.create()
    await world.control("move", topic="t", to=2)  # the broker that runs controls
    await world.control("produce", topic="t", value="first")
    world.cluster.network.cut.add(("n4", "n2"))
    producing = asyncio.ensure_future(world.control("produce", topic="t", value="second"))
    await until(lambda: world.machines[3].node.log_dirs.get("t", 0).log_end_offset == 2)
    await world.control("move", topic="t", to=3)
    world.cluster.network.cut.clear()
    await producing
    assert await world.values() == [b"first", b"second"]


@scenario
async def test_only_the_default_timeout_of_produce_grows_with_the_records(world):
    await world.create(**{"min.insync.replicas": "3"})
    await world.control("move", topic="t", to=2)
    world.cluster.network.cut.add(("n4", "n2"))  # no write is acknowledged
    for timeout, seconds in (None, 11), (1, 1):
        with pytest.raises(RetriableFailure, match=f"timed out after {seconds} s"):
            await world.control("produce", topic="t", values=[b""] * 20_000, timeout=timeout)
    world.cluster.network.cut.clear()


@scenario
async def test_a_new_topic_has_no_offsets_although_the_coordinator_missed_the_deletion(world):
    await world.insist(world.judge, partial(offsets.commit, world.judge, "g", await world.create()))
    await world.control("move", group="g", to=4)
    world.machines[4].freeze()
    await world.judge.ask(2, request("DeleteTopics", topics=[{"name": "t"}], timeout_ms=1000))
    await until(lambda: world.state(world.partition(OFFSETS)).leader != 4)
    world.machines[4].thaw()
    await world.create()
    await world.settle()
    message = request("OffsetFetch", 7, group_id="g", topics=[{"name": "t", "partition_indexes": [0]}])
    response = await world.insist(world.judge, partial(world.judge.ask_coordinator, OFFSETS, "g", message))
    assert response.topics[0].partitions[0].committed_offset == -1


@scenario
async def test_deleting_records_leaves_the_policy_of_a_compacted_topic_alone(world):
    partition = await world.create(**COMPACTED)
    await world.control("produce", topic="t", records=[{"key": each, "value": each} for each in "ab"])
    await world.control("delete_records", topic="t", before=1)
    assert world.image.config(TOPIC_RESOURCE, "t") == COMPACTED
    assert world.model.cleanups[partition.topic_id].retention_ms == float("inf")
    assert await world.values() == [b"b"]


@scenario
async def test_compaction_keeps_tombstones_and_markers_for_a_stopped_replica(world):
    async def compact_for_days():
        for _ in range(3):
            await world.control("produce", topic="t", key="other", value="kept")
            await world.control("compact", topic="t")
            world.model.advanced_ms += 2 * DAY_MS  # tells the replay check that producers may expire
            await world.control("advance", by="2d")

    await world.create(**COMPACTED)
    await world.control("produce", topic="t", key="a", value="deleted")
    opened = await world.control("produce", topic="t", key="b", value="aborted", transaction="open")
    await world.machines[4].stop()
    await world.control("end_transaction", transactional_id=opened["transactional_id"], commit=False)
    await world.control("produce", topic="t", key="a")
    await compact_for_days()
    world.machines[4].start()
    await world.settle()
    await world.control("move", topic="t", to=4)
    assert (await world.values())[-2:] == [None, b"kept"]
    await compact_for_days()
    assert await world.values() == [b"kept"]


def test_a_crash_after_a_topic_is_created_again_is_no_data_loss():
    async def steps(world):
        machine = world.machines[1]
        await world.create(1, **{"file.delete.delay.ms": 0})
        await world.control("produce", topic="t", value="old")
        await asyncio.sleep(2.1)  # the next checkpoint is almost two seconds away
        await world.control("delete_topic", topic="t")
        await asyncio.sleep(0.3)
        with mock.patch.object(machine.node.broker.replicas, "publish", lambda *_: machine.kill()):
            row = {"name": "t", "num_partitions": 1, "replication_factor": 1, "assignments": [], "configs": []}
            creating = world.judge.ask(1, request("CreateTopics", topics=[row]))
            await asyncio.gather(creating, return_exceptions=True)
        await world.control("node", id=1, do="start")
        assert await world.values() == []

    Scenario(steps, "1").run()


@scenario
async def test_idle_followers_learn_what_the_leaders_retention_has_deleted(world):
    partition = await world.create()
    await world.control("produce", topic="t", value="old")
    await asyncio.sleep(2)  # the followers' sessions now skip the partition
    leader = world.machines[world.state(partition).leader]
    leader.owner.call(leader.node.log_dirs.check_retention, world.cluster.time_ms + 8 * 86_400_000)
    await until(lambda: leader.node.log_dirs.get("t", 0).log_start_offset == 1)
    await world.settle()
    assert [each.node.log_dirs.get("t", 0).log_start_offset for each in world.cluster.brokers] == [1, 1, 1]


@scenario
async def test_a_partition_moves_to_a_broker_that_was_stopped(world):
    partition = await world.create(2)
    await placement.alter_reassignment(world.judge, partition, [2, 3])
    await world.settle()
    await world.control("produce", topic="t", value="kept")
    await world.machines[4].stop()
    await placement.alter_reassignment(world.judge, partition, [4])
    world.machines[4].start()
    await world.settle()
    assert world.state(partition).replicas == (4,)
    assert await world.values() == [b"kept"]


def test_deleting_share_offsets_includes_what_an_interrupted_deletion_has_left():
    async def steps(world):
        def ask(api, **fields):
            return world.judge.ask_coordinator(OFFSETS, "g", request(api, **fields))

        async def alter(index):
            topics = [{"topic_name": "t", "partitions": [{"partition_index": index, "start_offset": 5}]}]
            await world.insist(world.judge, partial(ask, "AlterShareGroupOffsets", group_id="g", topics=topics))

        delete = partial(ask, "DeleteShareGroupOffsets", group_id="g", topics=[{"topic_name": "t"}])
        await world.control("create_topic", topic="t", partitions=2)
        await alter(0)
        with mock.patch.object(ShareGroups, "_delete_state", lambda *_: Reply()):
            await asyncio.gather(delete(), return_exceptions=True)
        await alter(1)
        await delete()
        groups = [{"group_id": "g", "topics": [{"topic_name": "t", "partitions": [0, 1]}]}]
        response = await ask("DescribeShareGroupOffsets", groups=groups)
        assert [row.start_offset for row in response.groups[0].topics[0].partitions] == [-1, -1]

    Scenario(steps, "1").run()


async def prune_share_state_during_a_move(world, changes_before_cut):
    """Cut the power that many disk changes after the pruning. Return whether the move was still running then."""
    machine = world.machines[1]

    async def ask(api, **fields):
        message = request(api, **fields)
        return await world.insist(world.judge, partial(world.judge.ask_coordinator, OFFSETS, "g", message))

    async def alter(offset):
        topics = [{"topic_name": "t", "partitions": [{"partition_index": 0, "start_offset": offset}]}]
        await ask("AlterShareGroupOffsets", group_id="g", topics=topics)

    def count(operation, _path):
        is_pruned = logs.get(SHARE_STATE, 0).log_start_offset > 0
        is_change = world.cluster.current_machine is machine and operation in DISK_CHANGES
        if is_pruned and is_change and next(changes) == 0:
            world.storage.damaged.add(1)
            machine.disk._entropy = SeededEntropy(changes_before_cut)  # each cut loses other writes
            machine.crash_inside_call(is_power_cut=True)

    await world.create(1)
    await alter(5)
    await machine.stop()  # this offset is synced now
    machine.start()
    await world.settle()
    logs = machine.node.log_dirs
    target = next(each for each in logs.directories if each is not logs.get(SHARE_STATE, 0).log_dir)
    changes = itertools.count(-changes_before_cut)
    with mock.patch.object(future_log, "take_place", side_effect=FileInUse(KAFKA_STORAGE_ERROR)):
        dirs = [{"path": target.path, "topics": [{"name": SHARE_STATE, "partitions": [0]}]}]
        await world.judge.ask(1, request("AlterReplicaLogDirs", dirs=dirs))
        copy = logs.futures[SHARE_STATE, 0]
        await until(lambda: copy.synced_offset > 0)
        await alter(6)
        await alter(7)
        machine.disk.before_operation = count
        await until(lambda: not machine.is_running or copy.log_start_offset > 0)
        assert not machine.is_running or copy.log_start_offset > copy.synced_offset
        if machine.is_running:
            machine.owner.call(logs.checkpoint_log_start_offsets)
            await asyncio.sleep(0.1)
    await until(lambda: not machine.is_running or not logs.futures)
    machine.disk.before_operation = None
    was_cut = not machine.is_running
    machine.start()
    await world.settle()
    groups = [{"group_id": "g", "topics": [{"topic_name": "t", "partitions": [0]}]}]
    response = await ask("DescribeShareGroupOffsets", groups=groups)
    assert response.groups[0].topics[0].partitions[0].start_offset in (6, 7)
    return was_cut


def test_share_state_survives_a_power_cut_while_it_is_pruned_and_moved():
    """The copy takes the replica's new log start offset, although it has not synced the later records."""
    cuts = []

    async def steps(world):
        cuts.append(await prune_share_state_during_a_move(world, len(cuts)))

    while all(cuts):
        world = Scenario(steps, "1")
        world.machines[1].configure(
            {
                "log.dirs": f"{DATA},{MORE_DATA}",
                "log.flush.interval.messages": "1000",
                "share.coordinator.state.topic.prune.interval.ms": "3000",
            }
        )
        world.run()
    assert len(cuts) > 10


@pytest.mark.parametrize("batches", [[2], [2, 2]], ids=["ends at the start", "ends beyond it"])
def test_a_former_leader_catches_up_although_its_extra_records_are_below_the_log_start(batches):
    async def steps(world):
        partition = await world.create()
        await world.control("move", topic="t", to=4)
        await world.control("produce", topic="t", value="shared")
        await world.settle()
        log = world.machines[4].node.log_dirs.get("t", 0)
        world.machines[4].freeze()
        for count in batches:
            batch = bytearray(records.build_plain_batch([(b"", b"only on n4")] * count, world.cluster.time_ms, 0, None))
            records.set_offset_and_epoch(batch, log.next_offset, log.epochs.latest_epoch)
            log.append_as_follower(batch)
        world.machines[4].kill()
        await until(lambda: world.state(partition).leader != 4)
        await world.control("produce", topic="t", values=["a", "b", "c", "d"])
        await world.control("delete_records", topic="t", before=3)
        world.machines[4].start()
        await world.settle()
        await world.control("move", topic="t", to=4)
        assert await world.values() == [b"c", b"d"]

    Scenario(steps).run()


@scenario
async def test_a_share_fetch_takes_a_failed_directory_offline(world):
    partition = await world.create()
    await world.control("move", topic="t", to=4)
    await world.insist(world.judge, partial(shares.consume_to_the_end, world.judge, partition))
    await world.control("produce", topic="t", value="second")
    log = world.machines[4].node.log_dirs.get("t", 0)
    with (
        mock.patch.object(share_records, "_segment_end", side_effect=OSError(errno.EIO, "Input/output error")),
        mock.patch.object(log.log_dir, "on_failure"),
        pytest.raises(RetriableFailure, match="KAFKA_STORAGE_ERROR"),
    ):
        await shares.consume(world.judge, partition)
    assert log.log_dir.failure.errno == errno.EIO
    log.log_dir.failure = None


def test_advance_takes_a_failed_directory_offline():
    async def steps(world):
        await world.control("create_topic", topic="t", config=COMPACTED)
        directory = world.machines[1].node.log_dirs.get("t", 0).log_dir
        with (
            mock.patch(
                "klamm.control.disruptions.advance.lag_delays_ms", side_effect=OSError(errno.EIO, "Input/output error")
            ),
            mock.patch.object(type(directory), "fail", return_value=KafkaError(KAFKA_STORAGE_ERROR)) as fail,
        ):
            await asyncio.gather(world.control("advance", by="1h"), return_exceptions=True)
        assert fail.call_args.args[0].errno == errno.EIO

    Scenario(steps, "1").run()
