"""The kit verifies the addresses that a server advertises, and writes to no other cluster."""

import socket
from contextlib import contextmanager

import pytest

from compat.harness import external
from compat.harness.external import ExternalTarget
from compat.kit.broken_relay import ALL, CLOSE, STRICT, causes, framed, relay, run, with_own_address
from compat.kit.guard import client as guarded_client
from compat.kit.guard.client import Client, Server
from compat.kit.guard.gate import gated
from klamm.kproto import apis
from klamm.kproto.messages.metadata import MetadataResponse
from klamm.testing import Cluster


@pytest.fixture(scope="module")
def klamm():
    with Cluster(config=STRICT, process=True) as cluster:
        yield cluster


def test_an_unreachable_advertised_address_breaks_every_client(tmp_path):
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        advertised = f"127.0.0.1:{unused.getsockname()[1]}"

        def spoil(version, frame):
            return framed(with_own_address(apis.METADATA, version, frame, unused.getsockname()[1]))

        with Cluster(config=STRICT) as cluster, relay(cluster, apis.METADATA, spoil) as address:
            done, report = run(tmp_path, address, "everyday.acks_0")
    assert (done.returncode, causes(report)) == (1, {"address/unreachable": "serious"})
    assert (advertised in report["causes"][0]["summary"], advertised in done.stderr) == (True, True)
    assert {cell["verdict"] for row in report["clients"] for cell in row["uses"].values()} == {"broken"}
    assert report["equal"] > 10


def test_the_kit_does_not_write_to_another_cluster_at_the_advertised_address(klamm, tmp_path):
    def spoil(version, frame):
        start = 4 + apis.APIS[apis.METADATA].response_header_version(version)
        response = MetadataResponse.decode_from(frame, start, version)[0]
        response.cluster_id = "another"
        return framed(frame[:start] + response.encode(version))

    with relay(klamm, apis.METADATA, spoil, rewritten=()) as address:
        _, report = run(tmp_path, address, "everyday.compacted_topic")
    assert "another cluster responds there" in report["causes"][0]["example"]["target"]


@contextmanager
def advertising(cluster, address):
    """Yield the address of a relay whose Metadata has another address for the broker, and no cluster id."""

    def spoil(version, frame):
        start = 4 + apis.APIS[apis.METADATA].response_header_version(version)
        response = MetadataResponse.decode_from(frame, start, version)[0]
        host, port = address.rsplit(":", 1)
        response.cluster_id, response.brokers[0].host, response.brokers[0].port = None, host, int(port)
        return framed(frame[:start] + response.encode(version))

    with relay(cluster, apis.METADATA, spoil) as given:
        yield given


@pytest.mark.parametrize("can_create_topics", [True, False])
def test_no_write_goes_to_an_address_that_the_cluster_id_does_not_rule_out(klamm, tmp_path, can_create_topics):
    seen = set()

    def note(key, version, frame):
        seen.add(key)
        return framed(frame)

    settings = STRICT | {"auto.create.topics.enable": "false"}
    with Cluster(config=settings) as own, relay(klamm, ALL, note) as other, advertising(own, other) as address:
        if not can_create_topics:
            own.fault("error", times=0, api="CreateTopics", error="UNKNOWN_SERVER_ERROR")
        _, report = run(tmp_path, address, "everyday.acks_0 transactions.producers", "--disposable")
    assert seen == {apis.API_VERSIONS, apis.METADATA}
    assert ("address/unreachable" if can_create_topics else "address/unverified") in causes(report)


def test_client_libraries_do_not_reach_another_server_from_a_disposable_one(klamm, monkeypatch):
    monkeypatch.setattr(guarded_client, "FIRST_RESPONSE_TIMEOUT_S", 0)
    with Cluster() as own, advertising(own, klamm.bootstrap_servers) as address:
        target = ExternalTarget(address, is_disposable=True)
        with target, gated(target) as (entrance, _):
            assert (entrance is target, target.server.address(target.node_id)) == (False, address)


def test_an_address_that_stalls_once_is_tried_again(klamm, monkeypatch):
    monkeypatch.setattr(external, "_FIRST_LOOK_S", 0.1)
    stalls = iter([b""])
    stalling = relay(klamm, apis.API_VERSIONS, lambda version, frame: next(stalls, framed(frame)))
    with stalling as advertised, advertising(klamm, advertised) as address, ExternalTarget(address) as target:
        assert target.server.unreachable
        target.probe_topics()
        assert (target.server.unreachable, target.server.address(target.node_id)) == ({}, advertised)


def test_another_name_for_the_given_host_is_tried_too(klamm, monkeypatch):
    """With TLS, the certificate may cover only the given name."""
    connect = guarded_client.connect

    def connect_only_to_localhost(address, *more):
        if not address.startswith("localhost:"):
            raise OSError("the certificate is not valid for this name")
        return connect(address, *more)

    monkeypatch.setattr(guarded_client, "connect", connect_only_to_localhost)
    server = Server(klamm.bootstrap_servers.replace("127.0.0.1", "localhost"), None)
    server.look()
    assert list(server.unreachable.values()) == ["the certificate is not valid for this name"]


def test_a_broker_that_has_moved_contradicts_no_metadata(klamm):
    server = Server(klamm.bootstrap_servers, None)
    server.look()
    with Client(server) as client:
        client.call("DescribeCluster")
        server.brokers = {server.home: ("127.0.0.1", 1)}
        client.call("DescribeCluster")
    assert server.differing_addresses == set()


@pytest.mark.parametrize(
    ("rewritten", "cause", "grade"),
    [((), "address/not-the-given-one", "cosmetic"), ((apis.METADATA,), "address/FindCoordinator", "serious")],
)
def test_an_address_that_bypasses_a_proxy_is_named(klamm, tmp_path, rewritten, cause, grade):
    """The relay closes the connection for every Produce request, so a finding shows which way the request took."""
    with relay(klamm, apis.PRODUCE, lambda version, frame: CLOSE, rewritten) as address:
        _, report = run(tmp_path, address, "everyday.compacted_topic transactions.producers")
    assert (causes(report)[cause], "Produce/closed" in causes(report)) == (grade, bool(rewritten))
    assert klamm.bootstrap_servers in next(row["summary"] for row in report["causes"] if row["id"] == cause)
