"""Tests that a cluster's stop does not wait for a node that is already gone."""

import asyncio

import pytest

from klamm.launch import runner as runner_module
from klamm.launch.child import NodeProcess
from klamm.launch.plan import plan_cluster
from klamm.launch.runner import Runner
from klamm.launch.spec import ClusterSpec

HOUR_S = 3600


@pytest.fixture
async def cluster(request, tmp_path):
    """A running cluster of child processes with the given numbers of brokers and controllers, and its log."""
    brokers, controllers = request.param
    spec = ClusterSpec(
        brokers=brokers,
        controllers=controllers,
        data_dir=str(tmp_path),
        port=0,
        topics=[f"orders:6:{brokers}"],
        settings={"broker.session.timeout.ms": str(HOUR_S * 1000)},
    )
    plan, log = plan_cluster(spec, {}), []
    runner = Runner(plan, [NodeProcess(node, lambda _, line: log.append(line)) for node in plan.nodes])
    try:
        await runner.start()
        yield runner, log
    finally:
        await runner.kill()


@pytest.mark.parametrize("cluster", [(3, 0), (2, 1)], indirect=True, ids=["combined", "separate"])
async def test_a_stop_does_not_wait_for_the_session_of_a_dead_broker(cluster, monkeypatch):
    runner, _ = cluster
    monkeypatch.setattr(runner_module, "_LEAVE_TIMEOUT_S", HOUR_S)
    dead = next(node for node in runner.nodes if node.plan.is_broker)
    await dead.kill()
    await asyncio.wait_for(runner.stop(), 60)
    assert {node.status for node in runner.nodes if node is not dead} == {0}


@pytest.mark.parametrize("cluster", [(1, 1)], indirect=True, ids=["separate"])
async def test_a_broker_whose_parent_has_exited_does_not_wait_for_the_controller(cluster):
    runner, log = cluster
    broker, controller = sorted(runner.nodes, key=lambda node: node.plan.is_controller)
    await controller.stop()
    broker.process._process.stdin.close()
    assert await asyncio.wait_for(broker.ended, 60) == ""
    assert not [line for line in log if "controlled shutdown failed" in line]
