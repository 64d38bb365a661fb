"""Runs the simulations with macOS's two kinds of sync, and counts the full syncs for which a user waits."""

from __future__ import annotations

import asyncio
import logging
from collections import Counter

import pytest

from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest
from klamm.kproto.messages.init_producer_id import InitProducerIdRequest
from klamm.kproto.records import Record, build_batch
from klamm.log.disk.log_dir import CLEAN_SHUTDOWN
from tests.disk.faulty_disk import FaultyDisk
from tests.sim import nodes
from tests.sim.bugs.log import MAC_BUGS
from tests.sim.checks.history import History
from tests.sim.clients import admin
from tests.sim.clients.client import Client
from tests.sim.faults.restarts import until
from tests.sim.log import Failed, run_seed
from tests.sim.machines.cluster import COMBINED, DATA, SimCluster

pytestmark = pytest.mark.posix("a path in memory would get a drive")

FIRST_SEEDS = {
    "skip-the-last-full-sync": 4,
    "skip-the-full-sync-after-renames": 41,
    "rename-before-the-full-sync": 5,
    "one-full-sync-for-all-devices": 63,
}
"""A seed that finds each bug. After a change of the scenarios, the search continues from there."""


@pytest.fixture(autouse=True)
def _quiet(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(logging.getLogger("klamm"), "propagate", False)


@pytest.mark.parametrize(("is_busy", "seeds"), [(False, 50), (True, 15)])
def test_logs_survive_power_cuts(is_busy: bool, seeds: int) -> None:
    counts = sum((run_seed(seed, is_busy, is_mac=True) for seed in range(1, 1 + seeds)), Counter())
    wanted = ("cuts within an operation", "cuts after a clean stop", "cuts planned during a stop", "topic ids synced")
    assert [what for what in wanted if not counts[what]] == []


@pytest.mark.parametrize("seed", [100_001, 100_002])
def test_nodes_survive_power_cuts(seed: int) -> None:
    world = nodes.run(seed, is_mac=True)
    assert any("power cut" in line for line in world.cluster.log)


@pytest.mark.parametrize("bug", MAC_BUGS)
def test_a_missing_full_sync_is_found(bug: str) -> None:
    with MAC_BUGS[bug](), pytest.raises(Failed) as found:
        for seed in range(FIRST_SEEDS[bug], FIRST_SEEDS[bug] + 300):
            run_seed(seed, is_mac=True)
    print(found.value)
    run_seed(seed, is_mac=True)  # the seed fails only because of the bug


def test_the_full_syncs_of_a_first_record_and_a_stop(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = SimCluster(1, {1: COMBINED}, {"offsets.topic.num.partitions": "50"})
    machine = cluster.machines[1]
    machine.disk.imitate_macos()
    machine.disk.delay_ms = 10
    full_syncs = []

    def flush_cache(device: int) -> None:
        full_syncs.append(device)
        FaultyDisk._flush_cache(machine.disk, device)

    monkeypatch.setattr(machine.disk, "_flush_cache", flush_cache)

    async def create_and_write(client: Client, topic: str, partitions: int) -> None:
        await admin.create_topic(client, topic, partitions, 1, {})
        await until(lambda: machine.node.log_dirs.get(topic, partitions - 1))
        for replica in machine.node.broker.replicas:
            if replica.log.topic == topic:
                batch = build_batch([Record(0, cluster.time_ms, b"k", b"v")])
                replica.append(memoryview(bytearray(batch)), cluster.time_ms)

    async def take_count() -> int:
        await until(lambda: not any(log.jobs.running for log in machine.node.log_dirs.logs.values()))
        count = len(full_syncs)
        full_syncs.clear()
        return count

    async def scenario() -> tuple[int, int]:
        machine.start()
        await until(lambda: machine.is_serving)
        client = Client(cluster, History(), "c")
        await create_and_write(client, "t", 1)
        # Reading syncs nothing, but a producer's id and a group's coordinator need metadata records and partitions.
        await client.ask(client.any_broker(), InitProducerIdRequest(transactional_id=None), 4)
        await client.ask(client.any_broker(), FindCoordinatorRequest(key="g"), 3)
        await until(lambda: len(machine.node.log_dirs.logs) == 51)
        first_record = await take_count()
        await create_and_write(client, "wide", 50)
        await take_count()
        await machine.stop()
        return first_record, len(full_syncs)

    try:
        first_record, stop = cluster.loop.run_until_complete(asyncio.wait_for(scenario(), 120))
    finally:
        cluster.loop.close()
    assert not cluster.failures and not cluster.loop.errors
    assert 0 < first_record <= 30
    assert 0 < stop <= 15
    machine.disk.power_cut()
    assert machine.disk.exists(f"{DATA}/{CLEAN_SHUTDOWN}")
    assert all(machine.disk.size(f"{DATA}/wide-{index}/{0:020}.log") for index in range(50))
