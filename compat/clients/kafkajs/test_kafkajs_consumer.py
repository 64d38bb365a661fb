"""Tests that the driver's consumer survives what a broker's clean stop can do to kafkajs."""

import pytest

from compat.clients import scenario
from compat.clients.kafkajs.client import opened
from klamm.testing import Cluster

pytestmark = pytest.mark.needs("node", "npm")


def test_the_consumer_continues_after_it_has_found_no_coordinator():
    with Cluster(topics=["orders"]) as cluster, opened() as client:
        consumer = client.consumer(cluster.bootstrap_servers, group="billing")
        consumer.subscribe("orders")
        lookup = cluster.fault("close", api="FindCoordinator", times=1)
        cluster.fault("error", api="Heartbeat", error="NOT_COORDINATOR", times=1)
        cluster.wait(fault=lookup, timeout=60)
        cluster.produce("orders", "tea")
        assert [fetched.record.value for fetched in scenario.read(consumer, 1)] == [b"tea"]
        consumer.close()
