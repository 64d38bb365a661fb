"""What a reset keeps or ends from earlier tests: undeclared topics, pending requests, outages and shared failures."""

import asyncio
import subprocess
import sys
import threading

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from compat.harness.waiting import wait_until
from klamm.client import topics
from klamm.client.routing import find_topic
from klamm.control.dispatch import default_timeout_s
from klamm.kproto import apis
from klamm.kproto.messages.create_topics import CreateTopicsRequest, CreateTopicsResponse
from klamm.launch.node import NodeInProcess
from klamm.server.network.controller_channel import _PendingRequest
from klamm.testing import Cluster, ControlError, ControlTimeoutError
from tests.control.members import member, producer_of
from tests.control.request_log import connect, frame

COMPACT = {"cleanup.policy": "compact"}


def definition(cluster, name):
    with cluster._client() as client:
        (topic,) = listed = client.run(topics.list_topics([name]))
        client.run(topics.add_config(listed))
    return len(topic.partitions), topic.replication_factor, topic.config


# -- keep_topics --


def test_kept_topics_are_empty_and_declared_ones_are_as_declared():
    with Cluster(brokers=2, topics={"declared": {"records": ["seed"]}}, registry=True) as cluster:
        cluster.create_topic("own", 3, replication_factor=2, config=COMPACT)
        cluster.add_partitions("declared", 2)
        for _ in range(2):
            cluster.produce("own", key="k", values=["a", "b"], partition=2)
            assert [record.offset for record in cluster.records("own")] == [0, 1]
            cluster.reset(keep_topics=True)
            assert definition(cluster, "own") == (3, 2, COMPACT)
        assert definition(cluster, "declared")[0] == 1
        assert [record.value for record in cluster.records("declared")] == [b"seed"]
        cluster.reset()
        assert "own" not in cluster.topics()


def test_an_applications_topic_returns_as_it_was_but_not_a_tests():
    def ask_for(*names):
        with cluster._client() as client:
            for name in names:
                client.run(find_topic(name, is_creating=True))

    with Cluster(brokers=2, controllers=1) as cluster:
        admin = AdminClient(cluster.client_config)
        admin.create_topics([NewTopic("app", 3, 1, config=COMPACT)])["app"].result(30)
        del admin
        cluster.add_partitions("app", 4)
        cluster.create_topic("test", 2, config=COMPACT)
        ask_for("automatic")
        cluster.add_partitions("automatic", 2)
        for _ in range(2):
            cluster.node(1, "restart")
            cluster.node(2, "restart")
            cluster.reset()
            assert not cluster.topics()
            ask_for("app", "test", "automatic")
            found = [definition(cluster, name)[::2] for name in ("app", "test", "automatic")]
            assert found == [(3, COMPACT), (1, {}), (1, {})]
        cluster.reset()
        ask_for("app")
        cluster.create_topic("app", 3, replication_factor=1)
        assert definition(cluster, "app") == (3, 1, {})


def test_clients_go_on_with_a_kept_topic():
    with Cluster(config={"auto.create.topics.enable": False}) as cluster:
        cluster.create_topic("t", config=COMPACT)
        producer = producer_of(cluster, **{"enable.idempotence": True})
        with member(cluster) as reader:
            for value in b"before", b"after":
                producer.produce("t", value, b"key")
                assert producer.flush(30) == 0
                cluster.wait(group="g", lag=0, timeout=30)
                assert [(record.offset, record.value) for record in cluster.records("t")] == [(0, value)]
                cluster.reset(keep_topics=True)
    assert reader.values == [b"before", b"after"]


# -- pending requests --


def creation(name):
    row = CreateTopicsRequest.CreatableTopic(name=name, num_partitions=1, replication_factor=1)
    return CreateTopicsRequest(topics=[row], timeout_ms=30_000)


@pytest.mark.parametrize("way", ["reset", "restore"])
def test_requests_that_a_broker_still_retries_do_not_outlast_it(way, monkeypatch):
    monkeypatch.setattr("klamm.server.network.controller_channel._RETRY_MS", 300)  # far longer than a reset takes

    def pending():
        return cluster._host.run_in_node(lambda context: context.broker.controller.pending_apis)

    with Cluster(brokers=1, controllers=1) as cluster:
        empty = cluster.snapshot()
        cluster.node(101, "isolate", failover=False)
        with connect(cluster) as client:
            client._socket.sendall(b"".join(frame(creation(f"t{number}"), 7, number) for number in range(3)))
            wait_until(lambda: apis.CREATE_TOPICS in pending())
            cluster.reset() if way == "reset" else cluster.restore(empty)
            wait_until(lambda: apis.CREATE_TOPICS not in pending())
            assert cluster.topics() == []


def test_a_request_that_the_reset_releases_from_a_rule_does_not_outlast_it(monkeypatch):
    def attempt_late(pending):
        is_of_client = pending.api_key == apis.CREATE_TOPICS
        pending._owner.channels.clock.call_later(200 * is_of_client, lambda: attempt(pending))

    attempt = _PendingRequest.attempt
    with Cluster() as cluster, connect(cluster) as client:
        rule = cluster.fault("hold", api="CreateTopics", side="request")
        number = client.send(creation("t"), 7)
        cluster.wait(fault=rule)
        monkeypatch.setattr(_PendingRequest, "attempt", attempt_late)
        cluster.reset()
        assert client.receive(CreateTopicsResponse, 7, number).topics[0].error_code == 0
        assert cluster.topics() == []


# -- outages --


def running(cluster):
    return [node_id for node_id, node in cluster.nodes.items() if node.is_running]


def test_a_reset_ends_an_outage_but_starts_no_node_that_the_test_has_stopped():
    with Cluster(brokers=3, topics=["t:1:3"]) as cluster:
        cluster.node(3, "stop")
        cluster.outage()
        cluster.reset()
        assert running(cluster) == [1, 2]
        cluster.produce("t", "tea")

        cluster.node(3, "start")
        cluster.outage()
        for node_id in 1, 2:
            cluster.nodes[node_id].start()
        cluster.reset()
        assert running(cluster) == [1, 2]


def test_a_node_that_is_stopped_after_an_outage_stays_stopped():
    with Cluster() as cluster:
        cluster.outage()
        cluster.reset()
        cluster.node(1, "stop")
        with pytest.raises(ControlError, match="no broker of the cluster is running"):
            cluster.reset()


@pytest.fixture
def may_start(monkeypatch):
    """An event for which a node's startup waits."""
    start, event = NodeInProcess.start, threading.Event()

    async def start_late(node):
        while not event.is_set():  # another thread sets it
            await asyncio.sleep(0.01)
        await start(node)

    monkeypatch.setattr(NodeInProcess, "start", start_late)
    monkeypatch.setattr("klamm.control.dispatch._LAST_STEP_S", 0.05)
    event.set()
    return event


def test_nodes_keep_starting_after_a_timeout(may_start):
    with Cluster() as cluster:
        cluster.outage()
        may_start.clear()
        with pytest.raises(ControlTimeoutError, match="They keep starting"):
            cluster.end_outage(timeout=0)
        may_start.set()
        wait_until(lambda: running(cluster))
        assert cluster.end_outage() == {"nodes": [1]}
        with pytest.raises(ControlError, match="already running"):
            cluster.end_outage()


def test_a_shutdown_cancels_such_a_startup(may_start, monkeypatch):
    killed, kill = [], NodeInProcess.kill

    async def note_kill(node):
        killed.append(asyncio.current_task().cancelling())
        await kill(node)

    with Cluster() as cluster:
        cluster.outage()
        may_start.clear()
        with pytest.raises(ControlTimeoutError):
            cluster.end_outage(timeout=0)
        monkeypatch.setattr(NodeInProcess, "kill", note_kill)
    assert killed[0], "the startup was not cancelled before the cluster's own kill"


def test_a_control_without_a_timeout_gets_its_declared_one(may_start, monkeypatch):
    assert [default_timeout_s(name) for name in ("wait", "reset", "end_outage", "restore")] == [10, 30, 120, 120]
    assert [default_timeout_s(name, 3) for name in ("wait", "end_outage")] == [30, 120]
    with Cluster() as cluster:
        controlled, timeouts = cluster._host._controlled, []
        new_call = controlled.new_call
        cluster.outage()
        monkeypatch.setattr(controlled, "new_call", lambda timeout_s: timeouts.append(timeout_s) or new_call(timeout_s))
        cluster.control("end_outage")
        assert timeouts[0] == 120


# -- failures of shared fixtures --

SUITE = """
import pytest
from confluent_kafka.admin import AdminClient

@pytest.fixture(scope="class")
def frozen(klamm_session_cluster):
    klamm_session_cluster.node(1, "pause")

@pytest.fixture(scope="class")
def down(klamm_session_cluster):
    klamm_session_cluster.outage()

@pytest.fixture(scope="class")
def tidy(klamm_session_cluster):
    klamm_session_cluster.node(1, "pause")
    yield
    klamm_session_cluster.reset()

@pytest.fixture(scope="class")
def counting(klamm_session_cluster):
    with klamm_session_cluster.fault("count", api="Metadata") as rule:
        yield rule

@pytest.fixture(scope="class")
def prices(klamm_session_cluster):
    klamm_session_cluster.produce("prices", "reference")

class TestRule:
    def test_it(self, counting, klamm_session_cluster):
        klamm_session_cluster.reset()
        AdminClient(klamm_session_cluster.client_config).list_topics(timeout=30)
        assert counting.hits

class TestSetup:
    def test_it(self, prices, klamm_session_cluster):
        klamm_session_cluster.produce("prices", "new")
        klamm_session_cluster.expect("prices", [{"value": "new"}])

@pytest.fixture(scope="session")
def empty(klamm_session_cluster):
    return klamm_session_cluster.snapshot()

class TestReset:
    def test_it(self, empty, frozen, klamm_session_cluster):
        klamm_session_cluster.reset()
        klamm_session_cluster.reset()
        assert "node 1 is paused" in klamm_session_cluster.report(timeout=0)["text"]

class TestRestore:
    def test_it(self, empty, down, klamm_session_cluster):
        klamm_session_cluster.restore(empty)
        assert not klamm_session_cluster.nodes[1].is_running
        klamm_session_cluster.end_outage()

class TestTeardown:
    def test_it(self, tidy):
        pass

def test_own_failure(klamm_session_cluster):
    klamm_session_cluster.node(1, "pause")
    klamm_session_cluster.reset()
    assert klamm_session_cluster.topics() == []
"""


def test_a_shared_fixtures_failures_outlast_a_reset_and_its_records_count_for_no_test(tmp_path):
    (tmp_path / "test_suite.py").write_text(SUITE)
    command = [sys.executable, "-m", "pytest", "-W", "error::klamm.testing.KlammWarning"]
    output = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=120, check=False).stdout
    assert "= 6 passed in " in output, output


# -- memory --


def test_resets_leave_neither_records_nor_followers_sessions(tmp_path):
    with Cluster(brokers=2, data_dir=tmp_path, process=False) as cluster:
        for _ in range(4):
            cluster.create_topic("t", 2, replication_factor=2)
            cluster.produce("t", values=["a"])
            cluster.reset()
        wait_until(lambda: not list(tmp_path.glob("*/data/t-*")), "the deleted partitions are gone", timeout_s=20)
        assert max(len(node.node.broker.fetch_sessions) for node in cluster._host._runner.nodes) <= 1
