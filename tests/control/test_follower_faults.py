"""Fault rules for the fetches of followers."""

import time

import pytest

from compat.harness.waiting import eventually, wait_until
from klamm.client import topics
from klamm.client.blocking import Client
from klamm.kproto import apis, errors
from klamm.kproto.messages.fetch import FetchRequest, FetchResponse
from klamm.kproto.messages.produce import ProduceResponse
from klamm.launch.node import NodeInProcess
from klamm.testing import Cluster, ControlError
from klamm.testing.wire import WireClient
from tests.control.members import producer_of
from tests.proxy.item_requests import produce

PATIENT = {"replica.lag.time.max.ms": 60_000, "replica.fetch.wait.max.ms": 10_000}
"""Followers stay in the ISR, and their fetches are certainly waiting when a rule is added."""


def append(cluster, topic, acks, timeout_ms=30_000):
    request = produce((topic, 0), acks=acks)
    request.timeout_ms = timeout_ms
    with WireClient(cluster.nodes[cluster.leader(topic)].bootstrap_servers) as client:
        return client.ask(request, 9, ProduceResponse).responses[0].partition_responses[0].error_code


def isr_of(cluster, topic):
    with Client(cluster.bootstrap_servers.split(","), time) as client:
        return set(client.run(topics.list_topics([topic]))[0].partitions[0].isr)


@pytest.fixture(scope="module")
def shared():
    with Cluster(brokers=3, topics=["t:1:3"], config={"replica.lag.time.max.ms": 60_000}) as running:
        yield running


@pytest.mark.parametrize(
    "process", [False, pytest.param(True, marks=pytest.mark.soak("a slower variant of a case that CI runs"))]
)
def test_acks_1_loses_a_record_that_acks_all_never_acknowledges(process):
    with Cluster(brokers=3, topics=["t:1:3"], config=PATIENT, process=process) as cluster:
        assert append(cluster, "t", -1) == errors.NONE
        old_leader, producer, deliveries = cluster.leader("t"), producer_of(cluster, acks=1), []
        with cluster.fault("hold", follower="*"):
            producer.produce(
                "t", b"lost", on_delivery=lambda error, record: deliveries.append((error, record.offset()))
            )
            producer.flush(30)
            assert deliveries == [(None, 1)]
            assert append(cluster, "t", -1, timeout_ms=100) == errors.REQUEST_TIMED_OUT
            cluster.nodes[old_leader].kill()
        assert [record.value for record in cluster.records("t")] == [b"v"]
        cluster.nodes[old_leader].start()
        # A fenced follower cannot join the ISR, so the restarted one may have to wait 10 s for its next fetch.
        cluster.move("t", to=old_leader, timeout=60)
        assert append(cluster, "t", -1) == errors.NONE
        assert [(record.offset, record.value) for record in cluster.records("t")] == [(0, b"v"), (1, b"v")]


def test_a_slow_follower_delays_acks_all(shared):
    follower = shared.leader("t") % 3 + 1
    with shared.fault("delay", follower=str(follower), ms=200) as rule:
        for _ in range(2):
            begun_s = time.monotonic()
            assert append(shared, "t", -1) == errors.NONE
            assert time.monotonic() - begun_s > 0.19
    assert rule.hits >= 2


def test_a_rule_for_clients_spares_followers_and_one_for_followers_spares_clients(shared):
    with shared.fault("count", api="Fetch") as clients, shared.fault("count", follower="*") as followers:
        assert append(shared, "t", -1) == errors.NONE
        assert (clients.hits, followers.hits > 0) == (0, True)
        followers.clear()
        with shared.fault("lose_request", follower="*"), WireClient(shared.nodes[1].bootstrap_servers) as client:
            client.ask(FetchRequest(max_wait_ms=0, topics=[]), 12, FetchResponse)


def test_an_error_cuts_off_one_topic():
    config = {"replica.lag.time.max.ms": 60_000, "replica.fetch.backoff.ms": 20, "replica.fetch.wait.max.ms": 20}
    with Cluster(brokers=2, controllers=1, topics=["t:1:2", "other:1:2"], config=config) as cluster:
        if cluster.leader("other") != (leader := cluster.leader("t")):
            cluster.move("other", to=leader)
        with cluster.fault("error", follower="*", topic="t", error="KAFKA_STORAGE_ERROR"):
            assert append(cluster, "t", -1, timeout_ms=100) == errors.REQUEST_TIMED_OUT
            assert append(cluster, "other", -1) == errors.NONE
        assert append(cluster, "t", -1) == errors.NONE


@pytest.mark.parametrize("process", [False, True])
def test_a_follower_that_is_cut_off_at_startup_stays_out_of_the_isr_over_restarts(process):
    options = {"config": {"replica.lag.time.max.ms": 300, "replica.fetch.wait.max.ms": 50}, "process": process}
    with Cluster(brokers=2, controllers=1, topics=["t:1:2"], faults=["follower=*,do=hold"], **options) as cluster:
        leader = cluster.leader("t")
        assert append(cluster, "t", -1) == errors.NONE
        wait_until(lambda: isr_of(cluster, "t") == {leader})
        for node in (3 - leader, leader):
            hits = cluster.wait(fault=1)["hits"]
            cluster.nodes[node].restart()
            cluster.wait(fault=1, hits=hits + 1)
            assert isr_of(cluster, "t") == {leader}
        cluster.clear()
        wait_until(lambda: isr_of(cluster, "t") == {1, 2})


def test_a_restarted_leader_serves_no_follower_before_it_has_the_rules(monkeypatch):
    start, brokers = NodeInProcess.start, {}

    async def start_until_a_fetch(node):
        is_restart = node.plan.node_id in brokers
        await start(node)
        broker = brokers[node.plan.node_id] = node.node.broker
        if is_restart:
            counts = broker.request_counts.by_key
            await eventually(lambda: any(key[0] == apis.FETCH and key[2] for key in counts))

    monkeypatch.setattr(NodeInProcess, "start", start_until_a_fetch)
    config = {"replica.lag.time.max.ms": 300, "replica.fetch.wait.max.ms": 50, "replica.fetch.backoff.ms": 20}
    with Cluster(brokers=2, controllers=1, topics=["t:1:2"], config=config) as cluster:
        leader, rule = cluster.leader("t"), cluster.fault("hold", follower="*")
        assert append(cluster, "t", -1) == errors.NONE  # once the follower has left the ISR
        hits = rule.hits
        cluster.nodes[leader].restart()
        cluster.wait(fault=rule, hits=hits + 1)
        assert brokers[3 - leader].log_dirs.get("t", 0).log_end_offset == 0


@pytest.mark.parametrize(
    ("keys", "status", "cause"),
    [
        ({"follower": 7}, 404, "no broker 7"),
        ({"follower": "all"}, 400, "follower must be a number"),
        ({"follower": "3-1"}, 400, "follower must be a broker id"),
        ({"api": "Produce"}, 400, "only Fetch"),
        ({"client_id": "app"}, 400, "client_id has no effect"),
        ({"topic": "t"}, 400, "topic requires do=error"),
        ({"do": "run", "control": "clear"}, 400, "cannot be combined with follower"),
    ],
    ids=lambda value: str(value)[:30],
)
def test_invalid_rules(shared, keys, status, cause):
    with pytest.raises(ControlError, match=cause) as raised:
        shared.fault(**{"do": "hold", "follower": 2, **keys})
    assert (raised.value.status, shared.clear()["rules"]) == (status, [])


def test_a_single_broker_has_no_followers():
    with Cluster() as cluster, pytest.raises(ControlError, match="brokers=3"):
        cluster.fault("hold", follower="*")
    for options, cause in (({}, "needs followers"), ({"brokers": 2}, "names no broker")):
        with pytest.raises(RuntimeError, match=cause):
            Cluster(faults=["follower=3,do=hold"], **options).start()
