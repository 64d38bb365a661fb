"""Tests restarting a cluster from existing data: in the other directory layout, from a copy, or after a node lost its
disk.
"""

import asyncio
import json
import shutil
import time

import pytest
from confluent_kafka import Producer

from compat.harness.waiting import eventually
from klamm.client import offsets
from klamm.client.blocking import Client
from klamm.launch.directories import ClusterDirectory
from klamm.launch.node import NodeInProcess
from klamm.launch.plan import plan_cluster
from klamm.launch.ports import Ports
from klamm.launch.spec import ClusterSpec
from klamm.server import start_watch
from klamm.testing import Cluster, ClusterError
from tests.cli.commands import started
from tests.launch.test_directories import assert_refused, contents

DYNAMIC = {"kraft.version": 1}


def fill(directory, **more):
    with Cluster(data_dir=directory, **{"brokers": 3, **more}) as cluster:
        cluster.create_topic("t")
        producer = Producer(cluster.client_config)
        producer.produce("t", b"value")
        assert producer.flush(30) == 0
    return directory


def records(bootstrap_servers):
    with Client(bootstrap_servers.split(","), time) as client:
        return client.run(offsets.list_offsets([("t", 0)], offsets.LATEST))["t", 0].offset


@pytest.fixture(scope="module")
def filled(tmp_path_factory):
    return fill(tmp_path_factory.mktemp("static"))


@pytest.fixture(params=["node-1/data", "node-1"])
def static(request, filled, tmp_path):
    """A cluster with static voters in each layout. The second is the one that `Cluster` once wrote."""
    if request.param == "node-1/data":
        return shutil.copytree(filled, tmp_path / "d")
    for data in filled.glob("*/data"):
        shutil.copytree(data, tmp_path / "d" / data.parent.name)
    return tmp_path / "d"


@pytest.mark.posix("it stops klamm with SIGTERM")
@pytest.mark.parametrize("static", ["node-1"], indirect=True)
def test_the_command_opens_the_earlier_layout_of_the_class(static, tmp_path):
    with started(tmp_path, "--brokers", "3", "--data-dir", "d") as (process, ready):
        assert records(ready["bootstrap_servers"]) == 1
        process.terminate()
        assert process.wait(30) == 0
    assert sorted(path.parent.name for path in static.rglob("meta.properties")) == ["node-1", "node-2", "node-3"]


def test_a_copy_without_its_first_node_runs_beside_the_original(static, tmp_path):
    copy = shutil.copytree(static, tmp_path / "copy")
    shutil.rmtree(copy / "node-1")
    with Cluster(brokers=3, data_dir=static) as original, Cluster(brokers=3, data_dir=copy) as other:
        assert records(original.bootstrap_servers) == 1
        original.reset(allow=["earlier-data"])
        assert records(other.bootstrap_servers) == 1
    assert (copy / "node-1/data").exists() == (copy / "node-2/data").exists()


def test_changes_of_static_voters_that_would_lose_data_are_refused(static):
    assert_refused(static, "includes node 3", 2)
    assert_refused(static, "roles cannot change", 3, 1)
    assert_refused(static, r"most controllers .* have no data \(node 4, 5, 6, 7\)", 7)
    for name in ("node-1", "node-2"):
        shutil.rmtree(static / name)
    assert_refused(static, r"most controllers .* have no data \(node 1, 2\)", 3)


def test_the_class_refuses_the_directory_of_a_single_node(tmp_path):
    before = contents(fill(tmp_path, brokers=1))
    with pytest.raises(ClusterError, match="has the data of a single node"):
        Cluster(brokers=3, data_dir=tmp_path).start()
    assert contents(tmp_path) == before


def test_a_copy_with_dynamic_voters_waits_for_the_original_to_stop(tmp_path):
    copy = shutil.copytree(fill(tmp_path / "a", brokers=2, controllers=1, features=DYNAMIC), tmp_path / "b")
    with Cluster(brokers=2, controllers=1, data_dir=tmp_path / "a"):
        assert_refused(copy, "must keep port .* a copy of this cluster", 2, 1)
    assert_refused(copy, "includes node 2", 1, 1)
    with Cluster(brokers=2, controllers=1, data_dir=copy) as cluster:
        assert records(cluster.bootstrap_servers) == 1


def test_nodes_that_lose_their_disks_in_turn_become_voters_again(tmp_path):
    # With snapshots, the voters are read from one of them and the rest of the log.
    config = {"metadata.log.max.record.bytes.between.snapshots": 1000, "controller.quorum.fetch.timeout.ms": 300}
    fill(tmp_path, features=DYNAMIC, config=config)
    for node_id in (2, 3):
        before = ClusterDirectory(str(tmp_path)).voters
        shutil.rmtree(tmp_path / f"node-{node_id}")
        with Cluster(brokers=3, data_dir=tmp_path, config=config) as cluster:
            assert records(cluster.bootstrap_servers) == 1
        after = ClusterDirectory(str(tmp_path)).voters
        assert [new.node_id for old, new in zip(before.voters, after.voters, strict=True) if old != new] == [node_id]


def test_feature_levels_of_a_later_start_cause_a_warning(tmp_path, caplog):
    for release in ("4.1", "4.1", "4.2"):
        assert "only apply to a new cluster" not in caplog.text
        Cluster(data_dir=tmp_path, release_version=release).start().stop()
    assert "metadata.version is 27, not" in caplog.text


async def test_a_follower_that_starts_alone_says_what_it_waits_for(filled, tmp_path, caplog, monkeypatch, request):
    monkeypatch.setattr(start_watch, "FIRST_MS", 10)
    copy = shutil.copytree(filled, tmp_path / "d")
    ports = Ports(is_for_test=True)  # otherwise a parallel test could get one before the node listens
    request.addfinalizer(ports.release)
    plan = plan_cluster(ClusterSpec(3, data_dir=str(copy), port=0), {}, ports)
    leader = json.loads((copy / "node-1/data/__cluster_metadata-0/quorum-state").read_text())["leaderId"]
    with plan.open_directory():
        starting = asyncio.ensure_future(NodeInProcess(plan.nodes[leader % 3]).start())
        text = "a majority of the controllers 1, 2, 3 must be running"
        await eventually(lambda: text in caplog.text, lambda: starting)
        starting.cancel()
        await asyncio.wait([starting])


async def test_a_copy_does_not_contact_the_brokers_of_the_original(filled, tmp_path):
    """Until a broker has registered again, the copied metadata has the address of its original."""
    original = shutil.copytree(filled, tmp_path / "original")
    with Cluster(brokers=3, data_dir=original) as running:
        running.outage()  # so that no file changes during the copy
        shutil.copytree(original, tmp_path / "copy")
        running.end_outage()
        plan = plan_cluster(ClusterSpec(brokers=3, port=0, data_dir=str(tmp_path / "copy")), {})
        ports = {int(address.rpartition(":")[2]) for address in running.bootstrap_servers.split(",")}
        with plan.open_directory():
            nodes = [NodeInProcess(each) for each in plan.nodes[:2]]
            try:
                await asyncio.gather(*(node.start() for node in nodes))
                broker = nodes[0].node.broker
                assert broker.metadata.image.cluster.brokers[3].listeners["PLAINTEXT"].port in ports
                assert broker.brokers.endpoint(3) is None
                assert broker.brokers.endpoint(1).port == nodes[0].serving.port
            finally:
                await asyncio.gather(*(node.kill() for node in nodes))
