"""Tests that a test's changes to its own process do not affect the cluster, and vice versa."""

import asyncio
import gc
import logging
import multiprocessing
import os
import random
import socket
import ssl
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

import freezegun
import pytest

from compat.harness.waiting import wait_until
from klamm import testing
from klamm.launch import ports
from klamm.log.segment.open_segments import OPENED
from klamm.runtime.entropy import SystemEntropy
from klamm.server.network.listener import Listener
from klamm.system import real_time
from klamm.testing import Cluster, ClusterError, cluster_thread
from klamm.testing.wire import WireClient
from tests.testing.clients import use

needs_posix = pytest.mark.skipif(sys.platform == "win32", reason="Windows has no fork and no limit of descriptors")
forks = pytest.mark.filterwarnings("ignore:This process .* is multi-threaded")
SMALL = {"offsets.topic.num.partitions": 1, "group.initial.rebalance.delay.ms": 5}


@pytest.fixture(params=["uvloop", "asyncio"])
def any_loop(request, monkeypatch):
    if request.param == "asyncio":
        monkeypatch.setitem(sys.modules, "uvloop", None)
        monkeypatch.setattr(OPENED, "may_map", OPENED.may_map)


def address_of(node):
    host, port = node.bootstrap_servers.split(":")
    return host, int(port)


def assert_free(port):
    """Without SO_REUSEADDR, so that a socket that is only bound counts too."""
    for family, host in [(socket.AF_INET, "127.0.0.1"), (socket.AF_INET6, "::1")][: 1 + socket.has_dualstack_ipv6()]:
        with socket.socket(family) as probe:
            probe.bind((host, port))


# -- clocks and randomness --


@pytest.mark.parametrize(("date", "is_frozen_first"), [("2001-01-01", True), ("2045-01-01", False)])
def test_a_frozen_clock_is_not_the_brokers(any_loop, date, is_frozen_first):
    began_ms = time.time() * 1000 - 20
    steps = [freezegun.freeze_time(date), cluster := Cluster(config=SMALL)]
    with ExitStack() as stack:
        for step in steps if is_frozen_first else reversed(steps):
            stack.enter_context(step)
        (timestamp,) = use(cluster)
        cluster.reset()
    assert began_ms <= timestamp <= time.time() * 1000 + 20


@pytest.mark.posix("asyncio reads the time when it closes a loop")
def test_no_wait_reads_the_tests_clock(any_loop, monkeypatch):
    def forbidden(*_):
        raise AssertionError("klamm has used the module time")

    with monkeypatch.context() as patch:
        for name in ("monotonic", "monotonic_ns", "perf_counter", "sleep"):
            patch.setattr(time, name, forbidden)
        with Cluster(brokers=3) as cluster:
            cluster.create_topic("t", 3)
            assert cluster.topics() == ["t"]
            cluster.reset()
            assert cluster.topics() == []


def test_certificates_are_for_the_real_date():
    with freezegun.freeze_time("2001-01-01"), Cluster(secure="tls") as cluster:
        tls = ssl.create_default_context(cafile=cluster.client_config["ssl.ca.location"])
        with WireClient(cluster.bootstrap_servers, tls=tls) as client:
            assert client.versions()


def test_the_systems_library_has_the_same_time(monkeypatch):
    monkeypatch.setattr(real_time, "time_ns", None)
    real_time.bypass_python()
    before, now, after = time.time_ns(), real_time.time_ns(), time.time_ns()
    assert before - 20_000_000 <= now <= after + 20_000_000  # a step of the clock of Windows


def test_a_seeded_sequence_stays_as_it_is():
    state = random.getstate()
    with Cluster(brokers=2) as cluster:
        cluster.create_topic("t", 2)
    draws = SystemEntropy().random(), SystemEntropy().randrange(1 << 60)
    assert random.getstate() == state
    assert draws != (SystemEntropy().random(), SystemEntropy().randrange(1 << 60))


# -- fork --


@contextmanager
def forked_child():
    child = multiprocessing.get_context("fork").Process(target=time.sleep, args=(120,))
    child.start()
    try:
        yield
    finally:
        child.kill()
        child.join()


@needs_posix
@forks
def test_a_forked_child_keeps_no_connection_and_no_listener(any_loop):
    with Cluster() as cluster, WireClient(cluster.bootstrap_servers) as client:
        assert client.versions()
        with forked_child():
            cluster.nodes[1].stop()
            wait_until(client.is_closed_by_peer, timeout_s=10)
            with pytest.raises(ConnectionRefusedError):
                socket.create_connection(address_of(cluster.nodes[1]), 10)
            cluster.nodes[1].start()
            for _ in range(14):
                with WireClient(cluster.bootstrap_servers, 10) as other:
                    assert other.versions()


@needs_posix
@forks
def test_a_forked_child_keeps_no_connection_between_nodes(any_loop, monkeypatch):
    listeners, start = [], Listener.start
    monkeypatch.setattr(
        Listener, "start", lambda self, *args, **more: listeners.append(self) or start(self, *args, **more)
    )
    with Cluster(controllers=1) as cluster, forked_child():
        assert any(listener.connection_count for listener in listeners)
        cluster.nodes[1].kill()
        wait_until(lambda: not any(listener.connection_count for listener in listeners), timeout_s=10)


@needs_posix
@forks
def test_the_port_is_free_while_a_forked_child_lives():
    with Cluster() as cluster, forked_child():
        _, port = address_of(cluster.nodes[1])
        cluster.stop()
        assert_free(port)


@needs_posix
@forks
def test_a_forked_child_can_use_the_cluster_but_not_stop_it():
    def work():
        cluster.create_topic("from-the-child")
        with pytest.raises(ClusterError, match="only the process that started"):
            cluster.nodes[1].kill()
        cluster.stop()

    with Cluster() as cluster:
        cluster.create_topic("first")
        child = multiprocessing.get_context("fork").Process(target=work, daemon=True)
        child.start()
        child.join(30)
        assert child.exitcode == 0
        assert cluster.topics() == ["first", "from-the-child"]


@needs_posix
@forks
@pytest.mark.parametrize("has_host", [False, True])
def test_a_forked_child_can_reset_the_cluster(monkeypatch, has_host):
    def work():
        with pytest.raises(ClusterError, match="each item of keep"):
            cluster.reset(keep=["topics"])
        assert "old" in cluster.reset(keep=["users"])["deleted"]["topics"]

    monkeypatch.setattr("klamm.testing.hook.prefers_child", has_host)
    with Cluster(topics=["declared"], secure="plain") as cluster:
        cluster.create_topic("old")
        child = multiprocessing.get_context("fork").Process(target=work, daemon=True)
        child.start()
        child.join(30)
        assert (child.exitcode, cluster.topics()) == (0, ["declared"])


# -- the log --


def test_the_log_reaches_the_test_only_on_request(caplog):
    caplog.set_level("DEBUG")
    with Cluster() as cluster:
        cluster.nodes[1].restart()
        assert caplog.records == []
        with caplog.at_level("INFO", logger="klamm"):
            cluster.nodes[1].restart()
    assert caplog.text.count("started node 1") == 1
    logging.getLogger("klamm.anything").warning("after the last cluster")
    assert "after the last cluster" in caplog.text


# -- descriptors, and what a start leaves --


@pytest.fixture
def soft_limit():
    """Sets it 100 above the descriptors in use. Returns a function that reads it."""
    resource = pytest.importorskip("resource")
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(descriptors()) + 100, hard))
    yield lambda: resource.getrlimit(resource.RLIMIT_NOFILE)[0]
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


def descriptors():
    return [int(name) for name in os.listdir("/dev/fd")]


def test_the_limit_is_raised_while_any_cluster_runs(soft_limit):
    low = soft_limit()
    with Cluster() as first, Cluster() as second, ExitStack() as stack:
        first.stop()
        clients = [stack.enter_context(WireClient(second.bootstrap_servers, 10)) for _ in range(90)]
        assert all(client.versions() for client in clients)
    assert soft_limit() == low


async def never(*_):
    await asyncio.Event().wait()


@pytest.mark.parametrize("failure", ["setting", "port", "timeout"])
@pytest.mark.parametrize(
    "brokers", [1, pytest.param(2, marks=pytest.mark.soak("a slower variant of a case that CI runs"))]
)
def test_a_failed_start_leaves_nothing(failure, brokers, soft_limit, tmp_path, monkeypatch):
    (temporary := tmp_path / "temporary").mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(temporary))
    options = {"secure": "tls,oauth", "brokers": brokers, "http": True, "data_dir": tmp_path / "data"}
    Cluster(data_dir=tmp_path / "first").start().stop()  # Python and uvloop keep a few descriptors for all loops

    def state():
        return set(threading.enumerate()), len(descriptors()), soft_limit(), list(gc.callbacks), os.listdir(temporary)

    with socket.create_server(("127.0.0.1", 0)) as taken:
        if failure == "timeout":
            reached = threading.Event()
            monkeypatch.setattr(Listener, "admit", lambda _: reached.set() or never())
            monkeypatch.setattr(cluster_thread.ClusterThread, "_await_start", lambda _: not reached.wait(30))
        elif failure == "setting":
            options["config"] = {"num.partitions": "many"}
        else:
            options["rest"] = taken.getsockname()[1]
        gc.collect()
        before = state()
        with pytest.raises(
            ClusterError, match={"setting": "partitions", "port": "in use", "timeout": "within"}[failure]
        ):
            Cluster(**options).start()
        assert state() == before


def test_a_stopped_node_has_no_holder_where_that_would_drop_connections(monkeypatch):
    monkeypatch.setattr(ports, "_HOLDERS_REFUSE", False)
    with Cluster() as cluster:
        address = address_of(node := cluster.nodes[1])
        node.stop()
        assert_free(address[1])
        node.start()
        assert address_of(node) == address and cluster.topics() == []


# -- a cluster that runs in a child process by itself --


def test_a_cluster_in_a_child_does_all_that_one_in_this_process_does(monkeypatch):
    monkeypatch.setattr(testing.hook, "prefers_child", True)
    threads = threading.enumerate()
    with Cluster(brokers=3, secure="tls,scram", registry=True, config=SMALL) as cluster:
        (pid,) = {node.pid for node in cluster.nodes.values()}
        assert pid != os.getpid() and threading.enumerate() == threads
        assert cluster.registry_url.startswith("https://127.0.0.1:")
        use(cluster)
        nodes, authority = list(cluster.nodes.values()), cluster.client_config["ssl.ca.location"]
        for node in nodes:
            node.kill()
        assert not any(node.is_running for node in nodes)
        with ThreadPoolExecutor() as pool:  # each start waits for the others
            list(pool.map(lambda node: node.start(), nodes))
        assert cluster.topics() == ["orders"]
    assert not os.path.exists(authority) and not nodes[0].is_running
    with pytest.raises(ClusterError):
        nodes[0].start()
    with Cluster(process=False) as cluster:
        assert cluster.nodes[1].pid == os.getpid()


def test_a_child_that_fails_or_dies_is_reported(monkeypatch):
    monkeypatch.setattr(testing.hook, "prefers_child", True)
    with pytest.raises(ClusterError, match=r"num\.partitions"):
        Cluster(config={"num.partitions": "many"}).start()
    with Cluster() as cluster:
        node = cluster.nodes[1]
        os.kill(node.pid, 9)
        wait_until(lambda: not node.is_running)
        with pytest.raises(ClusterError, match="the process of the cluster has ended"):
            node.start()
