"""A connection has one number, which `requests` shows and fault rules match."""

import os
import signal
import socket
from contextlib import ExitStack

import pytest

from compat.harness.waiting import wait_until
from klamm.kproto.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from klamm.testing import Cluster
from klamm.testing.wire import WireClient

CONFIG = {"listeners": "A://127.0.0.1:0,B://127.0.0.1:0", "listener.security.protocol.map": "A:PLAINTEXT,B:PLAINTEXT"}


def ports_of(context):
    return [each.port for each in context.broker.metadata.image.cluster.brokers[1].listeners.values()]


def ask(client):
    client.ask(ApiVersionsRequest(), 0, ApiVersionsResponse)


def check_rule_for_one_of_several_connections(cluster, address):
    """Return the rule, which has two hits."""
    host, port = address.rsplit(":", 1)
    socket.create_connection((host, int(port))).close()  # a probe, which sends no request
    with WireClient(address) as before, WireClient(address) as chosen, WireClient(address) as after:
        for client in (before, after, chosen):
            ask(client)
        number = cluster.requests("ApiVersions")[-1]["connection"]
        rule = cluster.fault("count", api="ApiVersions", connection=number)
        for client in (before, chosen, chosen, after):
            ask(client)
        assert rule.hits == 2
    return rule


@pytest.mark.parametrize("process", [False, True])
def test_a_rule_matches_only_the_connection_that_the_log_shows_also_after_a_restart(process):
    with Cluster(process=process) as cluster:
        first = check_rule_for_one_of_several_connections(cluster, cluster.bootstrap_servers)
        cluster.nodes[1].restart()
        check_rule_for_one_of_several_connections(cluster, cluster.bootstrap_servers)
        assert first.hits == 2
        assert len({each["connection"] for each in cluster.requests("ApiVersions")}) == 6


def test_the_connections_of_two_listeners_have_different_numbers():
    with Cluster(config=CONFIG) as cluster:
        for port in cluster._host.run_in_node(ports_of) * 3:
            with WireClient(f"127.0.0.1:{port}") as client:
                ask(client)
        assert len({each["connection"] for each in cluster.requests("ApiVersions")}) == 6


def listening_ports(context):
    return [listener._listening.port for listener in context.broker.listeners.all]


def ids_by_listener(context):
    return [{each.id for each in listener.connections} for listener in context.broker.listeners.all]


def test_the_connections_of_a_controller_have_other_ids_than_those_of_clients():
    """When a connection closes, the node drops the fault state of its id."""
    with Cluster() as cluster, ExitStack() as connections:
        for port in cluster._host.run_in_node(listening_ports) * 10:
            ask(connections.enter_context(WireClient(f"127.0.0.1:{port}")))
        of_controller, of_broker = cluster._host.run_in_node(ids_by_listener)
    assert len(of_controller | of_broker) == len(of_controller) + len(of_broker) >= 20


@pytest.mark.posix("it sends SIGKILL")
def test_a_rule_does_not_match_the_connections_after_a_crash():
    with Cluster(process=True) as cluster:
        first = check_rule_for_one_of_several_connections(cluster, cluster.bootstrap_servers)
        os.kill(cluster.nodes[1].pid, signal.SIGKILL)
        wait_until(lambda: not cluster.nodes[1].is_running)
        cluster.nodes[1].start()
        check_rule_for_one_of_several_connections(cluster, cluster.bootstrap_servers)
        assert first.hits == 2


def test_an_open_range_matches_the_numbers_after_several_restarts():
    with Cluster(process=True) as cluster:
        for _ in range(3):
            cluster.nodes[1].restart()
        rule = cluster.fault("count", api="ApiVersions", connection="1+")
        with WireClient(cluster.bootstrap_servers) as client:
            ask(client)
        assert rule.hits == 1


def test_a_connection_keeps_its_number_and_its_rule_across_restores():
    with Cluster() as cluster, WireClient(cluster.bootstrap_servers) as kept:
        ask(kept)
        rule = cluster.fault("count", api="ApiVersions", connection=cluster.requests()[-1]["connection"])
        snapshot = cluster.snapshot()
        for _ in range(2):
            with WireClient(cluster.bootstrap_servers) as other:
                ask(other)
            cluster.restore(snapshot)
            ask(kept)
        assert rule.hits == 2
        assert len({each["connection"] for each in cluster.requests("ApiVersions")}) == 3


def check_unused_rule_names_the_connections(cluster):
    with WireClient(cluster.bootstrap_servers) as client:
        ask(client)
        number = cluster.requests("ApiVersions")[-1]["connection"]
        unused = pytest.raises(AssertionError, match=rf"saw instead: .*ApiVersions .* on connection {number}\b")
        with unused, cluster.fault("count", api="ApiVersions", connection=number + 1000):
            ask(client)


def test_an_unused_rule_for_a_connection_names_the_connections():
    with Cluster() as cluster:
        check_unused_rule_names_the_connections(cluster)
