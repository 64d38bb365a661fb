"""A user's tests in a process that gevent has patched."""

import asyncio
import os

import gevent
import gevent.event
import pytest
from clients import use

from klamm.testing import ApplicationError, Cluster, ClusterError


def test_the_fixture(klamm_cluster):
    assert klamm_cluster.nodes[1].pid != os.getpid()
    use(klamm_cluster)  # this client lets no greenlet run
    ticks = []
    ticker = gevent.spawn(ticks.append, "tick")
    klamm_cluster.nodes[1].restart()
    assert ticks and ticker.successful()
    klamm_cluster.run(gevent.sleep, 3600).stop(5)
    assert asyncio.run(asyncio.to_thread(klamm_cluster.topics)) == ["orders"]


def test_functions_that_never_yield(klamm_cluster, monkeypatch):
    from confluent_kafka import Consumer, KafkaException

    def polls(consumer):
        consumer.subscribe(["orders"])
        while True:
            consumer.poll(0.01)

    def spins():
        while True:
            pass

    klamm_cluster.create_topic("orders")
    with klamm_cluster.run(polls, consumer := Consumer({**klamm_cluster.client_config, "group.id": "g"})):
        klamm_cluster.wait(group="g", timeout=60)
    consumer.close()
    event = gevent.event.Event()
    klamm_cluster.run(lambda error: event.wait(), KafkaException).stop(5)  # it stays on a greenlet
    monkeypatch.setattr("klamm.testing.applications.greenlets._HOG_S", 0.1)
    with pytest.raises(ApplicationError, match=r"has not yielded .* run it as a command"):
        klamm_cluster.run(spins).wait()


def test_not_in_this_process():
    with pytest.raises(ClusterError, match="gevent"):
        Cluster(process=False).start()


def test_a_process_for_each_node():
    with Cluster(process=True) as cluster:
        pid = cluster.nodes[1].pid
        cluster.create_topic("t")
        cluster.nodes[1].kill()
        cluster.nodes[1].start()
        assert cluster.nodes[1].pid != pid and cluster.topics() == ["t"]
