"""Steady work over Kafka's protocol leaves no reference cycles: every API, and every kind of connection."""

import socket
import ssl
import struct
import subprocess
import sys
from contextlib import ExitStack, suppress
from functools import partial

import pytest

from compat.harness.access import Access, connect
from compat.harness.targets import KlammTarget
from compat.kit.differential import recording
from compat.kit.differential.cases import SPECIAL
from klamm.kproto import apis
from klamm.kproto.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from klamm.kproto.messages.describe_quorum import DescribeQuorumRequest, DescribeQuorumResponse
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse
from klamm.server.network.api_table import ROWS, find_row
from klamm.server.network.routes import find_route
from klamm.system.addresses import split_address
from klamm.testing.wire import WireClient
from tests.garbage import ROOT, Probed, probed
from tests.kit.short_cases import SHORT_CASES
from tests.server.network.sample_messages import sample

pytestmark = pytest.mark.posix("the cycles inside its event loop have not been examined")

START = ["start", "--memory", "--port", "0", "--topic", "t", "--control", "0", "--log-level", "error"]


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with probed(tmp_path_factory.mktemp("node"), *START) as process:
        yield process


def _controller_of(servers):
    request = sample(DescribeQuorumRequest, 2)
    request.topics[0].topic_name = "__cluster_metadata"
    with WireClient(servers) as client:
        (listener,) = client.ask(request, 2, DescribeQuorumResponse).nodes[0].listeners
    return f"{listener.host}:{listener.port}"


def _named(struct_, version):
    """Put the name of an existing topic into each string, so that the request gets past the first checks."""
    for field in struct_.__schema__.fields:
        if field.exists_in(version) and field.array and field.struct is not None:
            for each in getattr(struct_, field.name):
                _named(each, version)
        elif field.exists_in(version) and not field.array and field.type == "string":
            setattr(struct_, field.name, "t")
    return struct_


def _send_raw(address, data):
    """Send bytes on a new connection, and read until the other side closes it."""
    with socket.create_connection(split_address(address), 60) as client, suppress(ConnectionError):
        client.sendall(data)
        client.shutdown(socket.SHUT_WR)
        while client.recv(65536):
            pass


def _ask(open_connection, route):
    for version in route.api.low, route.api.high:
        for request in route.request(), sample(route.request, version), _named(sample(route.request, version), version):
            if route.api.key == apis.PRODUCE:
                request.acks = 1
            with open_connection() as client, suppress(ConnectionError):
                client.ask(request, version, route.response)


@pytest.mark.parametrize("key", ROWS, ids=lambda key: apis.APIS[key].name)
def test_an_api(node, key):
    servers = node.ready["bootstrap_servers"]
    addresses = {apis.BROKER: servers, apis.CONTROLLER: _controller_of(servers)}

    def work():
        for listener, address in addresses.items():
            if find_row(key, listener) is not None:
                _ask(partial(WireClient, address), find_route(key, listener))
                _send_raw(address, struct.pack(">ihhihb", 11, key, apis.APIS[key].high, 1, -1, -1))

    node.check(work)


def _come_and_go(address, access):
    for leaves_early in False, True:
        with connect(address, 60, "test", access) as client:
            client.ask(MetadataRequest(topics=None), 12, MetadataResponse)
            if leaves_early:
                client.send(MetadataRequest(topics=None), 12)
    for data in b"", b"\0\0", b"\x16\x03\x01\0\x05hello", b"GET / HTTP/1.1\r\n\r\n":
        _send_raw(address, data)


def test_tls_logins_and_denied_requests(tmp_path):
    with probed(tmp_path, *START, "--secure", "tls,plain,acl", "--secure-dir", str(tmp_path / "secure")) as node:
        address, tls = node.ready["bootstrap_servers"], ssl.create_default_context(cafile=tmp_path / "secure/ca.pem")
        denied = Access(tls, "PLAIN", "bob", "bob-secret")

        def work():
            _come_and_go(address, Access(tls, "PLAIN", "admin", "admin-secret"))
            _send_raw(node.ready["control"].removeprefix("https://"), b"GET / HTTP/1.1\r\n\r\n")
            for key in apis.PRODUCE, apis.FETCH, apis.JOIN_GROUP, apis.CREATE_TOPICS, apis.DESCRIBE_ACLS:
                _ask(partial(connect, address, 60, "test", denied), find_route(key, apis.BROKER))
            for refused in denied._replace(password="wrong"), denied._replace(tls=ssl.create_default_context()):
                with pytest.raises((PermissionError, ssl.SSLError)):
                    connect(address, 60, "test", refused)
            with WireClient(address, tls=tls) as client:
                client.ask(ApiVersionsRequest(), 0, ApiVersionsResponse)

        node.check(work)


def test_the_proxy(node, tmp_path):
    to = node.ready["bootstrap_servers"]
    with probed(tmp_path, "proxy", "--listen", "127.0.0.1:0", "--to", to, "--show", "none") as proxy:
        proxy.check(partial(_come_and_go, proxy.ready["bootstrap_servers"], Access()))


@pytest.mark.parametrize(
    "secure", [None, pytest.param("tls,plain", marks=pytest.mark.soak("a slower variant of a case that CI runs"))]
)
def test_three_brokers(secure):
    """Replication, the quorum, remote coordinators and moving leaders. All nodes share this interpreter."""
    code = f"""
import gc
from klamm.testing import Cluster
from tests.garbage import collect
gc.disable()
with Cluster(brokers=3, secure={secure!r}, process=False) as cluster:
    cluster.create_topic("t", 3, replication_factor=3)
    for _ in range(2):
        collect()
        cluster.create_topic("new", 3, replication_factor=3)
        for topic, outcome in ("t", "committed"), ("new", "aborted"):
            cluster.produce(topic, records=[dict(value="v", partition=each) for each in range(3)], transaction=outcome)
        cluster.seek("g", "t", to="latest")
        for node in 1, 2, 3:
            cluster.move("t", 0, to=node)
        cluster.delete_topic("new")
        cluster.records("t")
    print(collect())
"""
    done = subprocess.run([sys.executable, "-c", code], cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.stdout.strip() == "{}", done.stdout + done.stderr


@pytest.mark.soak("repeats all differential cases")
@pytest.mark.timeout(1200)
def test_the_differential_cases(monkeypatch):
    """These cases take each API through its successes and its errors."""

    def spawn(target, command, log):
        command = [sys.executable, "-m", "tests.garbage", *command[3:]]
        process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True, cwd=ROOT
        )
        target.probed = Probed(pipes.enter_context(process), {})
        return process

    monkeypatch.setattr(KlammTarget, "_spawn", spawn)
    found = {}
    with ExitStack() as pipes, recording.brokers("klamm") as klamm:
        for name in [*SHORT_CASES, *(name for name, kind in SPECIAL.items() if kind == "guarded")]:
            klamm.for_case(name).probed.cycles()
            recording.replay(klamm, name)
            cycles = klamm.for_case(name).probed.cycles()
            if cycles and "type datetime" not in cycles:  # importing `datetime` leaves its unused Python classes
                found[name] = cycles
    assert not found, "\n".join(f"{name}: {cycles}" for name, cycles in found.items())


def test_a_cycle_is_found():
    """The other tests can fail: the probe reports a cycle through an object, an exception or a generator."""
    code = """
import gc
from tests.garbage import collect
gc.collect(); gc.disable()
class Holder: pass
def catch():
    try: raise KeyError
    except KeyError as error: kept = error
def wait():
    me = yield
    yield
catch(); holder = Holder(); holder.me = holder; waiting = wait(); next(waiting); waiting.send(waiting)
del holder, waiting
print(sorted(collect()))
"""
    printed = subprocess.run([sys.executable, "-c", code], cwd=ROOT, capture_output=True, text=True, check=True).stdout
    assert all(name in printed for name in ("Holder", "kept in catch", "generator wait"))
