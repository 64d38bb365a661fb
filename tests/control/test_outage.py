"""An outage of the whole cluster, and its end."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from klamm.launch.node import NodeInProcess
from klamm.testing import Cluster, ClusterError, ControlError
from tests.control.members import member, producer_of


@pytest.mark.parametrize("options", [{}, {"brokers": 3}, {"brokers": 3, "process": True}])
def test_clients_continue_after_an_outage(options):
    quick = {"reconnect.backoff.ms": 10, "reconnect.backoff.max.ms": 20}
    with Cluster(topics=["t"], **options) as cluster, member(cluster, **quick) as reader:
        cluster.produce("t", "before")
        cluster.wait(group="g", lag=0)
        assert cluster.outage()["nodes"] == list(cluster.nodes)
        assert not any(node.is_running for node in cluster.nodes.values())
        with pytest.raises(ControlError, match="no node is running"):
            cluster.outage()
        producer = producer_of(cluster, **quick)
        producer.produce("t", b"during")
        assert cluster.end_outage()["nodes"] == list(cluster.nodes)
        assert cluster.records("t", timeout=0)[0].value == b"before"
        assert producer.flush(30) == 0
        cluster.wait(group="g", lag=0, timeout=30)
        with pytest.raises(ControlError, match="all nodes are already running"):
            cluster.end_outage()
    assert reader.values == [b"before", b"during"]


def test_nodes_start_one_by_one():
    with Cluster(brokers=3, topics={"t": {"records": ["a"]}}) as cluster:
        cluster.outage()
        cluster.nodes[1].start()
        assert not cluster.nodes[1].is_running
        cluster.nodes[2].start()
        assert [node.is_running for node in cluster.nodes.values()] == [True, True, False]
        cluster.nodes[3].start()
        assert [record.value for record in cluster.records("t")] == [b"a"]


def test_a_node_that_waits_for_the_quorum_blocks_neither_end_outage_nor_stop():
    with Cluster(brokers=3) as cluster:
        cluster.outage()
        cluster.nodes[1].start()
        assert cluster.end_outage()["nodes"] == [1, 2, 3]
        cluster.outage()
        cluster.nodes[2].start()


def test_a_start_does_not_depend_on_a_concurrent_start_of_another_node(monkeypatch):
    start, has_begun, may_fail = NodeInProcess.start, threading.Event(), threading.Event()

    async def start_or_fail(node):
        if node.plan.node_id == 1:
            has_begun.set()
            await asyncio.to_thread(may_fail.wait, 15)
            raise OSError("the disk has failed")
        await start(node)

    with Cluster(brokers=2, controllers=1) as cluster, ThreadPoolExecutor() as pool:
        cluster.nodes[1].stop()
        cluster.nodes[2].stop()
        monkeypatch.setattr(NodeInProcess, "start", start_or_fail)
        failing = pool.submit(cluster.nodes[1].start)
        assert has_begun.wait(30)
        cluster.nodes[2].start()
        may_fail.set()
        with pytest.raises(ClusterError, match="node 1 did not start: the disk has failed"):
            failing.result()
        assert cluster.nodes[2].is_running
