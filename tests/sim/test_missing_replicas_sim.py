"""Simulates whole clusters that restart with missing directories or changed voters."""

from __future__ import annotations

import asyncio
import itertools
import random
from collections.abc import Callable, Coroutine
from typing import Any

import pytest

from klamm.kproto.records import Record, batches, build_batch
from klamm.log.disk import checkpoint
from klamm.metadata.controller import leadership
from klamm.runtime.entropy import SeededEntropy
from klamm.server.formatting import format_directories
from tests.sim import nodes
from tests.sim.checks.history import History
from tests.sim.clients import admin as sim_admin
from tests.sim.clients.client import Client
from tests.sim.faults.restarts import Voters, end, until
from tests.sim.machines.cluster import CLUSTER_ID, DATA, MORE_DATA, Machine, SimCluster

PARTITION = f"{DATA}/t-0"
NO_ELR = {"eligible.leader.replicas.version": 0}


class ThreeNodes:
    """Three nodes with a record in t-0, which all have."""

    def __init__(self, levels: dict[str, int] | None = None, has_dynamic_voters: bool = False, **settings: str) -> None:
        self.cluster = SimCluster(1, nodes.LAYOUTS["3"], settings, has_dynamic_voters=has_dynamic_voters)
        self.history, self.all = History(), list(self.cluster.machines.values())
        for machine in self.all if levels else ():
            entropy = SeededEntropy(machine.node_id)
            format_directories(
                machine.config, machine.disk, cluster_id=CLUSTER_ID, feature_levels=levels, entropy=entropy
            )

    def run(self, scenario: Callable[[], Coroutine[Any, Any, None]]) -> None:
        async def whole() -> None:
            async with asyncio.timeout(120):
                self.start()
                await sim_admin.create_topic(Client(self.cluster, self.history, "c"), "t", 1, 3, {})
                await until(lambda: self.ends() == [0, 0, 0])
                self.append(*(machine for machine in self.all if list(machine.node.broker.replicas)))
                await until(lambda: self.ends() == [1, 1, 1])
                await scenario()

        try:
            self.cluster.loop.run_until_complete(whole())
        finally:
            self.cluster.loop.close()
        assert not self.cluster.failures and not self.cluster.loop.errors

    def start(self) -> None:
        for machine in self.all:
            machine.start()

    def append(self, machine: Machine) -> None:
        (leader,) = machine.node.broker.replicas
        now_ms = self.cluster.time_ms
        leader.append(memoryview(bytearray(build_batch([Record(0, now_ms, b"k", b"v")]))), now_ms)

    async def write_alone(self) -> tuple[Machine, list[Machine]]:
        """Stop the followers, and write a second record. Return the leader and the followers."""
        (last,) = (machine for machine in self.all if list(machine.node.broker.replicas))
        behind = [machine for machine in self.all if machine is not last]
        await end(behind, is_clean=True)
        self.append(last)
        return last, behind

    def last_leader(self) -> Machine:
        """Return the machine for which the leaderless t-0 waits."""
        image = max((m.node.metadata.image for m in self.all if m.is_serving), key=lambda image: image.offset)
        partition = image.topics.by_name["t"].partitions[0]
        (node_id,) = partition.last_known_elr or partition.isr
        return self.cluster.machines[node_id]

    async def start_twice(self) -> list[Machine]:
        """Start all nodes, and then again those that refuse to start. Return these."""
        for machine in self.all:
            machine.may_refuse = True
        self.start()
        await asyncio.sleep(8)
        refusing = [machine for machine in self.all if machine.has_refused]
        for machine in self.all:
            machine.may_refuse = False
        self.start()
        await until(lambda: all(machine.is_serving for machine in self.all))
        await asyncio.sleep(2)
        return refusing

    def ends(self) -> list[int | None]:
        """The high watermarks of t-0."""
        logs = [m.node.log_dirs.get("t", 0) if m.is_serving else None for m in self.all]
        return [None if log is None else log.high_watermark for log in logs]

    async def settled(self) -> list[int | None]:
        """The end offsets when all replicas are in sync, and in a known directory."""

        def is_in_sync(machine: Machine) -> bool:
            if not machine.is_serving:
                return False
            partition = machine.node.metadata.image.topics.by_name["t"].partitions[0]
            home = machine.node.log_dirs.directory_id_of("t", 0)
            return len(partition.isr) == 3 and partition.directory(machine.node_id) == home

        await asyncio.sleep(4)  # until then, the metadata may be that of before a kill
        await until(lambda: all(map(is_in_sync, self.all)))
        return [machine.node.log_dirs.get("t", 0).log_end_offset for machine in self.all]


@pytest.mark.parametrize("lost", [*itertools.combinations(range(3), 1), *itertools.combinations(range(3), 2)], ids=str)
@pytest.mark.parametrize(("is_clean", "levels"), [(True, None), (False, None), (True, NO_ELR)], ids=str)
def test_one_replica_keeps_the_records(lost: tuple[int, ...], is_clean: bool, levels: Any) -> None:
    three = ThreeNodes(levels, **{"min.insync.replicas": "1"})

    async def scenario() -> None:
        await end(three.all, is_clean=is_clean)
        for index in lost:
            three.all[index].disk.remove_tree(PARTITION)
        for machine in await three.start_twice():
            assert not is_clean  # only after a crash is it unknown where the missing log ended
            await end([machine], is_clean=True)
            machine.disk.write_atomic(f"{DATA}/klamm.accept-loss", b"")
            machine.start()
        assert await three.settled() == [1, 1, 1]

    three.run(scenario)


@pytest.mark.posix("its paths have no drive letter")
@pytest.mark.parametrize("is_restored", [True, False])
@pytest.mark.parametrize("levels", [None, NO_ELR], ids=str)
def test_a_partition_that_no_replica_has_waits_for_the_user(is_restored: bool, levels: Any) -> None:
    three = ThreeNodes(levels)

    async def scenario() -> None:
        await end(three.all, is_clean=True)
        for machine in three.all:
            machine.disk.rename(PARTITION, "/away")
            machine.may_refuse = True
        three.start()
        await until(lambda: any(machine.has_refused for machine in three.all))
        for machine in three.all:
            machine.may_refuse = False
        await end(three.all, is_clean=False)
        three.start()
        await until(lambda: all(machine.is_serving for machine in three.all))
        await asyncio.sleep(2)
        assert not any(machine.disk.exists(PARTITION) for machine in three.all)
        one = three.last_leader()
        await end([one], is_clean=True)
        if is_restored:
            one.disk.rename("/away", PARTITION)
        else:
            one.disk.write_atomic(f"{DATA}/klamm.accept-loss", b"")
        one.start()
        assert await three.settled() == [int(is_restored)] * 3

    three.run(scenario)


@pytest.mark.posix("its paths have no drive letter")
@pytest.mark.parametrize("others", ["are behind", "never had it", "are restored first"])
@pytest.mark.parametrize("levels", [None, NO_ELR], ids=str)
def test_an_out_of_sync_replica_does_not_erase_a_restored_one(others: str, levels: Any) -> None:
    three = ThreeNodes(levels, **{"min.insync.replicas": "1"})

    async def scenario() -> None:
        last, behind = await three.write_alone()
        (leader,) = last.node.broker.replicas
        leader.log.increment_log_start_offset(1)
        await end([last], is_clean=True)
        for machine in [last] if others == "are behind" else three.all:
            machine.disk.rename(PARTITION, "/away")
        for machine in behind if others == "never had it" else ():
            for name in (checkpoint.HIGH_WATERMARK, checkpoint.RECOVERY_POINT):
                machine.disk.remove(f"{DATA}/{name}")
        assert await three.start_twice() == [last]
        for machine in [*behind, last] if others == "are restored first" else [last]:
            await end([machine], is_clean=True)
            if machine.disk.exists(PARTITION):  # an empty replacement
                machine.disk.remove_tree(PARTITION)
            machine.disk.rename("/away", PARTITION)
            machine.start()
            await asyncio.sleep(5)
        assert await three.settled() == [2, 2, 2]
        assert last.node.log_dirs.get("t", 0).log_start_offset == 1

    three.run(scenario)


@pytest.mark.posix("its paths have no drive letter")
def test_a_kafka_controller_does_not_elect_an_abandoned_replica(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(leadership, "ABANDONED_DIR", None)  # Kafka's controller stores this id like any other
    three = ThreeNodes(NO_ELR, **{"min.insync.replicas": "1"})

    async def scenario() -> None:
        last, behind = await three.write_alone()
        await end([last], is_clean=True)
        last.disk.remove_tree(PARTITION)
        await three.start_twice()
        await end([last], is_clean=True)
        last.disk.write_atomic(f"{DATA}/klamm.accept-loss", b"")
        last.start()
        await asyncio.sleep(8)
        assert [machine.node.log_dirs.get("t", 0).log_end_offset for machine in behind] == [1, 1]

    three.run(scenario)


def _kept_offsets(machine: Machine) -> list[int]:
    """Return the offsets of the batches in the machine's stray directories."""
    disk = machine.disk
    strays = [f"{DATA}/{name}" for name in disk.list_directory(DATA) if name.endswith("-stray")]
    files = [disk.read(f"{stray}/{name}") for stray in strays for name in sorted(disk.list_directory(stray))]
    return [batch.base_offset for file in files for batch in batches(file)]


@pytest.mark.posix("its paths have no drive letter")
@pytest.mark.parametrize(
    ("restored", "is_clean", "others_end"),
    [(DATA, True, 0), (DATA, True, 1), (DATA, False, 1), (PARTITION, True, 1), (PARTITION, False, 0)],
)
def test_records_that_are_restored_too_late_are_set_aside(restored: str, is_clean: bool, others_end: int) -> None:
    """A node without any data counts as a new machine, so the cluster goes on without its records."""
    three = ThreeNodes(**{"min.insync.replicas": "1"})

    async def scenario() -> None:
        last, behind = await three.write_alone()
        await end([last], is_clean=is_clean)
        last.disk.rename(DATA, "/away")
        last.disk.votes.clear()
        for machine in () if others_end else behind:
            machine.disk.remove_tree(PARTITION)
            for name in (checkpoint.HIGH_WATERMARK, checkpoint.RECOVERY_POINT):
                machine.disk.remove(f"{DATA}/{name}")
        three.start()
        assert await three.settled() == [others_end] * 3
        await end([last], is_clean=True)
        last.disk.remove_tree(restored)
        last.disk.rename(restored.replace(DATA, "/away"), restored)
        last.disk.votes.clear()
        for _ in range(2):  # no later startup takes the kept records for the replica
            last.start()
            assert await three.settled() == [others_end] * 3
            assert _kept_offsets(last) == [0, 1][others_end:]
            await end([last], is_clean=True)

    three.run(scenario)


@pytest.mark.posix("its paths have no drive letter")
def test_an_ordinary_failover_sets_nothing_aside() -> None:
    three = ThreeNodes()

    async def scenario() -> None:
        await asyncio.sleep(6)  # for a checkpoint of the high watermark
        (first,) = (machine for machine in three.all if list(machine.node.broker.replicas))
        three.append(first)
        first.kill()
        await until(lambda: any(list(machine.node.broker.replicas) for machine in three.all if machine is not first))
        first.start()
        assert await three.settled() == [1, 1, 1]
        assert not _kept_offsets(first)

    three.run(scenario)


@pytest.mark.posix("its paths have no drive letter")
@pytest.mark.parametrize("starts_without_it", [True, False])
def test_a_partition_is_moved_out_of_a_removed_log_directory(starts_without_it: bool) -> None:
    three = ThreeNodes(**{"log.dirs": f"{MORE_DATA},{DATA}", "metadata.log.dir": DATA, "min.insync.replicas": "1"})

    async def scenario() -> None:
        last, _ = await three.write_alone()
        await end([last], is_clean=True)
        last.configure({"log.dirs": DATA})
        if starts_without_it:
            assert await three.start_twice() == [last]
            await end([last], is_clean=True)
        last.disk.rename(f"{MORE_DATA}/t-0", PARTITION)
        three.start()
        assert await three.settled() == [2, 2, 2]

    three.run(scenario)


def test_a_log_directory_is_left_out_on_all_nodes() -> None:
    three = ThreeNodes(**{"log.dirs": f"{MORE_DATA},{DATA}", "metadata.log.dir": DATA})

    async def scenario() -> None:
        await end(three.all, is_clean=True)
        for machine in three.all:
            machine.configure({"log.dirs": DATA})
            machine.may_refuse = True
        three.start()
        await until(lambda: any(machine.has_refused for machine in three.all))
        await end(three.all, is_clean=False)
        for machine in three.all:
            machine.configure({})
        three.start()
        assert await three.settled() == [1, 1, 1]

    three.run(scenario)


@pytest.mark.posix("a path in memory would get a drive")
def test_the_directory_of_the_metadata_log_is_left_out_on_all_nodes() -> None:
    three = ThreeNodes(**{"metadata.log.dir": MORE_DATA})

    async def scenario() -> None:
        await end(three.all, is_clean=True)
        for machine in three.all:
            machine.configure({"metadata.log.dir": DATA})
            machine.may_refuse = True
        three.start()
        await until(lambda: all(machine.has_refused for machine in three.all))
        for machine in three.all[1:]:
            machine.configure({})
        three.all[0].disk.write_atomic(f"{DATA}/klamm.accept-loss", b"")
        three.start()
        assert await three.settled() == [1, 1, 1]

    three.run(scenario)


def test_the_metadata_log_of_one_node_is_fetched_again() -> None:
    three = ThreeNodes()

    async def scenario() -> None:
        await end(three.all, is_clean=True)
        three.all[0].disk.remove_tree(f"{DATA}/__cluster_metadata-0")
        three.start()
        assert await three.settled() == [1, 1, 1]

    three.run(scenario)


@pytest.mark.posix("a path in memory would get a drive")
def test_new_metadata_on_all_nodes_sets_nothing_aside() -> None:
    three = ThreeNodes()

    async def scenario() -> None:
        await end(three.all, is_clean=True)
        for machine in three.all:
            machine.disk.remove_tree(f"{DATA}/__cluster_metadata-0")
            machine.disk.votes.clear()
            machine.may_refuse = True
        three.start()
        await asyncio.sleep(10)
        assert any(machine.has_refused for machine in three.all)
        assert all(machine.disk.exists(PARTITION) and not machine.is_serving for machine in three.all)

    three.run(scenario)


@pytest.mark.parametrize("is_clean", [True, False])
@pytest.mark.posix("a path in memory would get a drive")
def test_the_only_voter_that_once_was_not_keeps_its_partitions(is_clean: bool) -> None:
    three = ThreeNodes(has_dynamic_voters=True)

    async def scenario() -> None:
        (voter,) = await Voters(three.cluster, three.history, random.Random(1)).change_to(1)
        await end([voter], is_clean=is_clean)
        voter.start()
        assert await three.settled() == [1, 1, 1]
        assert not [name for name in voter.disk.list_directory(DATA) if name.endswith(("-stray", "-delete"))]

    three.run(scenario)
