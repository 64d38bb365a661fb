"""Tests that `localhost` reaches a cluster over IPv4 and IPv6, with the same permissions and advertised addresses."""

import socket
import ssl
import time

import pytest

from compat.harness.ports import free_port
from klamm.client import acls, topics
from klamm.client.blocking import Client
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse
from klamm.testing import Cluster
from klamm.testing.wire import WireClient
from tests.proxy.conftest import Running
from tests.system.ipv6 import needs_ipv6
from tests.web import fetch

pytestmark = needs_ipv6


def by_ipv6(address):
    return address.replace("127.0.0.1", "[::1]")


def advertised(address, tls=None):
    with WireClient(address, tls=tls) as client:
        response = client.ask(MetadataRequest(topics=[]), 12, MetadataResponse)
    return ",".join(sorted(f"{broker.host}:{broker.port}" for broker in response.brokers))


def test_brokers_and_services_with_tls_and_after_a_restart():
    with Cluster(secure="tls", http=True) as cluster:
        cluster.nodes[1].restart()
        tls = ssl.create_default_context(cafile=cluster.client_config["ssl.ca.location"])
        assert advertised(by_ipv6(cluster.bootstrap_servers), tls) == cluster.bootstrap_servers
        for url in (f"{cluster.registry_url}/subjects", cluster.console_url, cluster.metrics_url):
            assert fetch(by_ipv6(url), tls, {"user-agent": "Mozilla/5.0"})[0] == 200


def test_the_port_of_a_stopped_node_stays_reserved_on_both():
    with Cluster() as cluster, socket.socket(socket.AF_INET6) as other:
        cluster.nodes[1].stop()
        with pytest.raises(OSError):
            other.bind(("::1", int(cluster.bootstrap_servers.rpartition(":")[2])))


def test_acls_for_127_0_0_1_apply():
    config = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
    with Cluster(rest=True, config={**config, "allow.everyone.if.no.acl.found": True}) as cluster:
        rules = [("allowed", "127.0.0.1", "ALLOW"), ("denied", "*", "ALLOW"), ("denied", "127.0.0.1", "DENY")]
        for name in ("allowed", "denied"):
            cluster.create_topic(name)
        with Client([by_ipv6(cluster.bootstrap_servers)], time) as client:
            rows = [acls.Acl("TOPIC", name, "LITERAL", "User:*", host, "ALL", kind) for name, host, kind in rules]
            client.run(acls.create_acls(rows))
            assert [topic.name for topic in client.run(topics.list_topics())] == ["allowed"]
        urls = [f"{by_ipv6(cluster.rest_url)}/topics/{name}/records" for name in ("allowed", "denied")]
        assert [fetch(url, None)[0] for url in urls] == [200, 403]


@pytest.mark.parametrize("order", [1, -1])
def test_a_listener_of_its_own_on_ipv6_keeps_its_address(order, caplog):
    port = free_port()
    listeners = ",".join([f"PLAINTEXT://127.0.0.1:{port}", f"SIX://[::1]:{port}"][::order])
    protocols = "PLAINTEXT:PLAINTEXT,SIX:PLAINTEXT,CONTROLLER:PLAINTEXT"
    with Cluster(config={"listeners": listeners, "listener.security.protocol.map": protocols}):
        assert [advertised(f"{host}:{port}") for host in ("127.0.0.1", "[::1]")] == [f"127.0.0.1:{port}", f"::1:{port}"]
    assert "another program" not in caplog.text


def test_the_proxy(klamm_cluster):
    proxy = Running(klamm_cluster.bootstrap_servers)
    try:
        assert advertised(by_ipv6(proxy.address)) == proxy.address
    finally:
        proxy.stop()
