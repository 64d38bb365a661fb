"""Tests that the driver's consumer survives what a broker's clean stop can do to kafkajs."""

import pytest

from compat.clients import scenario
from compat.clients.kafkajs.client import opened
from klamm.testing import Cluster

pytestmark = pytest.mark.needs("node", "npm")


def crash(cluster):
    lookup = cluster.fault("close", api="FindCoordinator", times=1)
    cluster.fault("error", api="Heartbeat", error="NOT_COORDINATOR", times=1)
    cluster.wait(fault=lookup, timeout=60)


@pytest.mark.parametrize(
    ("api", "times"), [("Metadata", 1), ("ApiVersions", 7)], ids=["lost connection", "retries used up"]
)
def test_the_consumer_continues_after_it_has_found_no_coordinator(monkeypatch, api, times):
    monkeypatch.setenv("KLAMM_COMPAT_RETRIES", "5")
    with Cluster(topics=["orders"]) as cluster, opened() as client:
        consumer = client.consumer(cluster.bootstrap_servers, group="billing")
        consumer.subscribe("orders")
        outage = cluster.fault("close", api=api, times=times)
        crash(cluster)
        cluster.wait(fault=outage, hits=times, timeout=60)
        cluster.produce("orders", "tea")
        assert [fetched.record.value for fetched in scenario.read(consumer, 1)] == [b"tea"]
        consumer.close()


def test_a_consumer_that_is_closed_while_it_rejoins_leaves_its_group():
    with Cluster(topics=["orders"]) as cluster, opened() as client:
        consumer = client.consumer(cluster.bootstrap_servers, group="billing")
        consumer.subscribe("orders")
        join = cluster.fault("delay", api="JoinGroup", times=1, ms=2000)
        crash(cluster)
        cluster.wait(fault=join, timeout=60)
        consumer.close()
        assert len(cluster.requests("LeaveGroup")) == 2  # the crashed client's and its replacement's
