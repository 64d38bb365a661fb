"""A broker joins a cluster whose metadata log begins with a snapshot. The simulated disk enforces file modes."""

from __future__ import annotations

import asyncio
from unittest import mock

from tests.sim import nodes
from tests.sim.checks.history import History
from tests.sim.clients import admin as sim_admin
from tests.sim.clients.client import Client
from tests.sim.faults.restarts import until
from tests.sim.machines.cluster import BROKER, COMBINED, SimCluster


def run_after_a_snapshot(scenario):
    """Call `scenario(leader, joining)` when the leader has deleted the first records of its metadata log."""
    cluster = SimCluster(1, {1: COMBINED, 2: BROKER}, {**nodes.SNAPSHOTS, "metadata.max.retention.bytes": "1"})
    leader, joining = cluster.machines.values()

    async def whole():
        async with asyncio.timeout(300):
            leader.start()
            await until(lambda: leader.is_serving)
            client = Client(cluster, History(), "c")
            while not leader.node.log_dirs.metadata_log.log_start_offset:
                await sim_admin.create_topic(client, f"t{leader.node.metadata.current_offset}", 5, 1, {})
            await scenario(leader, joining)

    try:
        cluster.loop.run_until_complete(whole())
    finally:
        cluster.loop.close()
    assert not cluster.failures and not cluster.loop.errors


def test_a_new_broker_fetches_the_read_only_snapshot():
    async def scenario(leader, joining):
        joining.start()
        await until(lambda: joining.is_serving)
        assert set(joining.node.metadata.image.topics.by_name) == set(leader.node.metadata.image.topics.by_name)

    run_after_a_snapshot(scenario)


def test_an_unreadable_snapshot_is_retried_slowly_and_logged_once(caplog):
    async def scenario(leader, joining):
        with mock.patch.object(leader.disk, "read_part", side_effect=PermissionError("denied")) as read:
            joining.start()
            await asyncio.sleep(10)
        assert 2 <= read.call_count <= 20
        await until(lambda: joining.is_serving)

    run_after_a_snapshot(scenario)
    assert caplog.text.count("cannot read the metadata log for another replica: denied") == 1
