"""Tests the comparison of a response's broker addresses with those in Metadata."""

from typing import Any
from unittest import mock

import pytest

from compat.harness.external import ExternalTarget
from compat.harness.fitting import fit
from compat.kit.guard import addresses
from compat.kit.guard.addresses import differing_addresses
from compat.kit.guard.client import Client, Server
from klamm.kproto import errors
from klamm.kproto.catalog import message_class
from klamm.testing import Cluster

BROKERS = {1: ("127.0.0.1", 9092)}
BEHIND = {"host": "127.0.0.1", "port": 19092}


@pytest.mark.parametrize(
    ("api", "version", "values", "differs"),
    [
        ("FindCoordinator", 2, {"node_id": 1, **BEHIND}, True),
        ("FindCoordinator", 4, {"coordinators": [{"node_id": 1, **BEHIND}]}, True),
        ("DescribeCluster", 1, {"brokers": [{"broker_id": 1, **BEHIND}]}, True),
        ("Produce", 10, {"node_endpoints": [{"node_id": 1, **BEHIND}]}, True),
        ("Fetch", 16, {"node_endpoints": [{"node_id": 1, **BEHIND}]}, True),
        ("ShareFetch", 1, {"node_endpoints": [{"node_id": 1, **BEHIND}]}, True),
        ("FindCoordinator", 2, {"node_id": 1, "host": "localhost", "port": 9092}, False),
        ("FindCoordinator", 2, {"node_id": 2, **BEHIND}, False),
        ("DescribeCluster", 1, {"endpoint_type": 2, "brokers": [{"broker_id": 1, **BEHIND}]}, False),
        ("DescribeQuorum", 2, {"nodes": [{"node_id": 1, "listeners": [BEHIND]}]}, False),
    ],
)
def test_only_another_address_of_a_known_broker_differs(
    api: str, version: int, values: dict[str, Any], differs: bool
) -> None:
    response = fit(message_class(f"{api}Response"), version, **values)
    expected = [(api, version, 1, "127.0.0.1:19092", "127.0.0.1:9092")] if differs else []
    assert differing_addresses(response, version, BROKERS) == expected


def test_a_bootstrap_name_replaces_the_address_of_a_broker_only_if_it_leads_to_no_other(monkeypatch):
    names = {"all": {"one", "two"}, "first": {"one"}}
    monkeypatch.setattr(addresses, "_resolved", lambda host: names.get(host, {host}))
    for name, expected in (("all", ["one:9092", "two:9092"]), ("first", ["first:9092", "two:9092"])):
        server = Server(f"{name}:9092", None)
        server.brokers = {1: ("one", 9092), 2: ("two", 9092)}
        assert [server.address(node) for node in (1, 2)] == expected


def test_a_cluster_that_creates_topics_only_on_its_controller_can_be_verified():
    with Cluster(brokers=2) as cluster, ExternalTarget(cluster.bootstrap_servers.split(",")[0]) as target:
        server = target.server
        server.unverified = set(server.brokers)  # as behind a load balancer
        with mock.patch.object(Client, "call", refusing_unless_controller(server)):
            target.probe_topics()
        assert (target.topics.failure, server.unverified) == ("", set())


def refusing_unless_controller(server):
    real_call = Client.call

    def call(client, api, *arguments, **fields):
        if api == "CreateTopics" and server.controller in server.unverified:
            return fit(message_class("CreateTopicsResponse"), 7, topics=[{"error_code": errors.NOT_CONTROLLER}])
        return real_call(client, api, *arguments, **fields)

    return call
