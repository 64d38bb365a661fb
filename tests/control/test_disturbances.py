"""Paused, isolated and relocated nodes, as clients and other controls see them."""

import json
import socket
import threading
import urllib.request

import pytest

from klamm.findings import Kind
from klamm.kproto import errors
from klamm.kproto.messages.fetch import FetchRequest, FetchResponse
from klamm.kproto.messages.heartbeat import HeartbeatRequest, HeartbeatResponse
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse
from klamm.system.addresses import split_address
from klamm.testing import Cluster, ClusterError, ControlError
from klamm.testing.wire import WireClient
from tests.control.members import member, produce, producer_of
from tests.finding_kinds import finds

pytestmark = pytest.mark.filterwarnings("error::klamm.testing.KlammWarning")

NEVER = {
    "broker.session.timeout.ms": 600_000,
    "controller.quorum.fetch.timeout.ms": 600_000,
    "replica.lag.time.max.ms": 600_000,
}
"""With these timeouts, only a control can cause a failover."""
UNDO = {"pause": "resume", "isolate": "rejoin"}
ALL_TOPICS = MetadataRequest(topics=None)


def connect(cluster, node_id):
    return WireClient(cluster.nodes[node_id].bootstrap_servers)


def leader_in(response, topic="t"):
    (row,) = [each for each in response.topics if each.name == topic]
    return row.partitions[0].leader_id


def leader_according_to(cluster, node_id, topic="t"):
    with connect(cluster, node_id) as client:
        return leader_in(client.ask(ALL_TOPICS, 12, MetadataResponse), topic)


def is_silent(client):
    """Return whether a connection stays open without data. A node that is not paused answers within a millisecond."""
    client._socket.settimeout(0.1)
    try:
        client._socket.recv(1, socket.MSG_PEEK)
    except TimeoutError:
        return True
    finally:
        client._socket.settimeout(30)
    return False


def values(cluster, topic="t"):
    return [record.value for record in cluster.records(topic)]


@pytest.mark.parametrize("process", [False, True])
def test_a_paused_broker_answers_old_and_new_connections_only_after_resume(process):
    with Cluster(topics=["t"], process=process) as cluster, connect(cluster, 1) as old:
        old.ask(ALL_TOPICS, 12, MetadataResponse)
        assert cluster.node(1, "pause") == {"id": 1, "is_running": True, "state": "paused", "has_failed_over": False}
        with connect(cluster, 1) as new:
            asked = [(client, client.send(ALL_TOPICS, 12)) for client in (old, old, new)]
            assert is_silent(old)
            assert is_silent(new)
            assert len(cluster.requests("Metadata")) == 1
            with pytest.raises(ControlError, match="broker 1 is paused"):
                cluster.produce("t", "tea")
            with pytest.raises(ClusterError, match="paused or isolated"):
                cluster.leader("t")
            cluster.node(1, "resume")
            assert [leader_in(client.receive(MetadataResponse, 12, number)) for client, number in asked] == [1, 1, 1]


def test_a_request_whose_rule_pauses_its_broker_waits_for_the_resume():
    topic = FetchRequest.FetchTopic(topic="t", partitions=[FetchRequest.FetchTopic.FetchPartition(partition=0)])
    with Cluster(topics=["t"]) as cluster, connect(cluster, 1) as client:
        with cluster.fault("run", api="Fetch", control="node 1 pause") as rule:
            number = client.send(FetchRequest(max_wait_ms=1, min_bytes=1, topics=[topic]), 12)
            cluster.wait(fault=rule)
        assert is_silent(client)
        cluster.node(1, "resume")
        assert client.receive(FetchResponse, 12, number).responses[0].partitions[0].error_code == errors.NONE


@pytest.mark.parametrize("do", UNDO)
@pytest.mark.parametrize("layout", [{}, {"controllers": 3}, {"process": True}], ids=str)
def test_each_node_in_turn_is_replaced_at_once_and_comes_back(do, layout):
    """One of the nodes is the active controller, so this covers the election too."""
    with Cluster(brokers=3, topics=["t:1:3"], config=NEVER, **layout) as cluster:
        for node_id in cluster.nodes:
            is_broker = "broker" in cluster.nodes[node_id].roles
            if is_broker:
                cluster.move("t", to=node_id)
            assert cluster.node(node_id, do, timeout=60)["has_failed_over"]
            assert cluster.leader("t") not in (node_id, -1)
            cluster.create_topic(f"after-{node_id}", replication_factor=2)
            cluster.produce("t", str(node_id))
            assert cluster.node(node_id, UNDO[do], timeout=60)["state"] == "running"
            if is_broker:
                assert leader_according_to(cluster, node_id, f"after-{node_id}") >= 0
        assert values(cluster) == [b"%d" % node_id for node_id in cluster.nodes]


def test_a_resumed_leader_answers_what_has_queued_up_with_its_old_metadata():
    with Cluster(brokers=3, topics=["t:1:3"], config=NEVER) as cluster:
        old = cluster.leader("t")
        with connect(cluster, old) as client:
            client.ask(ALL_TOPICS, 12, MetadataResponse)
            cluster.node(old, "pause")
            number = client.send(ALL_TOPICS, 12)
            cluster.node(old, "resume")
            assert leader_in(client.receive(MetadataResponse, 12, number)) == old
            assert leader_in(client.ask(ALL_TOPICS, 12, MetadataResponse)) == cluster.leader("t") != old


@pytest.mark.parametrize("secure", [None, "tls,scram"])
def test_an_isolated_leader_accepts_a_record_that_is_then_lost(secure):
    with Cluster(brokers=3, topics=["t:1:3"], config=NEVER, secure=secure) as cluster:
        old, reports = cluster.leader("t"), []
        cluster.produce("t", "before")
        cluster.node(old, "isolate")
        for other in set(cluster.nodes) - {old}:  # librdkafka asks any broker that it has heard of
            cluster.fault("hold", client_id="only-old", node=other, times=0, optional=True)
        only_old = {"bootstrap.servers": cluster.nodes[old].bootstrap_servers, "client.id": "only-old", "acks": 1}
        producer = producer_of(cluster, **only_old)
        assert producer.list_topics("t", 30).topics["t"].partitions[0].leader == old
        producer.produce("t", b"lost", on_delivery=lambda error, record: reports.append(error))
        assert (producer.flush(30), reports) == (0, [None])
        cluster.produce("t", "after")
        assert values(cluster) == [b"before", b"after"]
        cluster.node(old, "rejoin")
        cluster.move("t", to=old)
        assert values(cluster) == [b"before", b"after"]


def test_a_pause_holds_tls_connections_and_handshakes():
    with Cluster(topics=["t"], secure="tls") as cluster, member(cluster) as reader:
        producer = producer_of(cluster)
        producer.produce("t", b"before")
        assert producer.flush(30) == 0
        cluster.node(1, "pause")
        late = producer_of(cluster)
        for each in (producer, late):
            each.produce("t", b"x" * 100_000)
        assert (producer.flush(0.1), late.flush(0.1)) == (1, 1)
        cluster.node(1, "resume")
        assert (producer.flush(30), late.flush(30)) == (0, 0)
        cluster.wait(group="g", lag=0, timeout=30)
    assert list(map(len, reader.values)) == [6, 100_000, 100_000]


@pytest.mark.parametrize("do", UNDO)
def test_without_failover_the_timeouts_decide(do):
    with Cluster(brokers=3, topics=["t:1:3"], config=NEVER) as cluster:
        old = cluster.leader("t")
        assert not cluster.node(old, do, failover=False)["has_failed_over"]
        assert cluster.leader("t") == old
    with Cluster(brokers=3, topics=["t:1:3"]) as cluster:
        old = cluster.leader("t")
        cluster.node(old, do, failover=False)
        cluster.produce("t", "tea", timeout=60)
        assert cluster.leader("t") != old


def test_a_partition_without_a_successor_stays_leaderless_and_the_report_says_why():
    with Cluster(brokers=3, topics=["t:1:1"]) as cluster:
        old = cluster.leader("t")
        cluster.node(old, "pause")
        assert cluster.leader("t") == -1
        report = cluster.report()
        assert f"node id={old} do=pause" in [entry["text"] for entry in report["timeline"]]
        assert report["causes"] == [f"Node {old} is paused, and topic t has a partition without a leader."]
        cluster.node(old, "resume")
        assert cluster.leader("t") == old


def test_without_a_majority_it_returns_and_says_so():
    with Cluster(brokers=3, topics=["t:1:3"], config=NEVER) as cluster:
        cluster.node(1, "pause")
        with finds(Kind.PARTIAL_EFFECT, "majority"):
            assert not cluster.node(2, "isolate")["has_failed_over"]
        assert cluster.recover(timeout=60) == {"nodes": [1, 2], "has_replaced_certificate": False}
        produce(cluster, "t", b"tea")


def test_a_node_that_cannot_catch_up_is_not_believed():
    with Cluster(brokers=2, controllers=1, topics=["t:1:2"]) as cluster:
        cluster.move("t", to=1)
        cluster.node(1, "isolate")
        cluster.node(101, "kill")
        with finds(Kind.PARTIAL_EFFECT, "catch up"):
            assert cluster.node(1, "rejoin")["state"] == "returning"
        assert (leader_according_to(cluster, 1), cluster.leader("t")) == (1, 2)
        cluster.node(101, "start")
        assert cluster.node(1, "rejoin", timeout=60)["state"] == "running"


@pytest.mark.parametrize("do", ["pause", "kill"])
def test_a_node_that_returns_alone_is_not_believed(do):
    with Cluster(brokers=3) as cluster:
        cluster.node(1, "pause")
        cluster.create_topic("dlq", replication_factor=2)
        cluster.produce("dlq", "bad")
        for node_id in (2, 3):
            cluster.node(node_id, do, failover=False if do == "pause" else None)
        with finds(Kind.PARTIAL_EFFECT, "catch up"):
            cluster.node(1, "resume")
        with pytest.raises(ControlError, match="no other broker is available"):
            cluster.wait(topic="dlq", max_records=0)
        if do == "kill":
            cluster.end_outage()
        cluster.recover(timeout=60)
        assert values(cluster, "dlq") == [b"bad"]


def test_recover_does_not_warn_of_a_missing_majority_if_it_restores_it():
    with Cluster(brokers=3) as cluster:
        cluster.node(1, "isolate")
        cluster.create_topic("missed", replication_factor=2)
        for node_id in (2, 3):
            cluster.node(node_id, "isolate", failover=False)
        with finds(Kind.PARTIAL_EFFECT, "catch up"):
            cluster.node(1, "rejoin")
        assert cluster.recover(timeout=60)["nodes"] == [1, 2, 3]  # a warning is an error in this file
        assert cluster.node(1, "rejoin")["state"] == "running"


def test_an_isolated_registry_refuses_other_nodes():
    def ask(headers):
        return urllib.request.urlopen(urllib.request.Request(f"{url}/subjects", headers=headers), timeout=30)

    with Cluster(brokers=3, registry=True, config=NEVER) as cluster:
        url = cluster.nodes[1].urls["registry"]
        ask({}).close()
        cluster.node(1, "isolate", failover=False)
        with pytest.raises(ConnectionError):
            ask({"X-Forward": "true"})


@pytest.mark.parametrize("process", [False, True])
def test_queued_requests_meet_the_rules_that_were_added_during_the_pause(process):
    with Cluster(process=process) as cluster, connect(cluster, 1) as client:
        client.ask(ALL_TOPICS, 12, MetadataResponse)
        gone = cluster.fault("close", api="Heartbeat", optional=True)
        cluster.node(1, "pause")
        number = client.send(HeartbeatRequest(group_id="g"), 4)
        gone.clear()
        cluster.fault("error", api="Heartbeat", error="FENCED_INSTANCE_ID")
        cluster.node(1, "resume")
        assert client.receive(HeartbeatResponse, 4, number).error_code == errors.FENCED_INSTANCE_ID


def test_a_wait_that_runs_in_the_paused_broker_goes_on_elsewhere():
    with Cluster(brokers=3, topics=["t:1:3"], config=NEVER) as cluster:
        cluster.move("t", to=1)
        found = []
        waiting = threading.Thread(target=lambda: found.extend(cluster.records("t", count=1, timeout=60)))
        waiting.start()
        cluster.node(1, "pause")
        cluster.produce("t", "tea")
        waiting.join()
        assert [record.value for record in found] == [b"tea"]


@pytest.mark.parametrize("do", UNDO)
def test_reset_and_restore_undo_it_and_a_snapshot_is_refused(do):
    with Cluster(brokers=3, topics=["t:1:3"]) as cluster:
        prepared = cluster.snapshot()
        for roll_back in (cluster.reset, lambda: cluster.restore(prepared)):
            cluster.node(2, do)
            with pytest.raises(ControlError, match=r"node 2 is (paused|isolated): a snapshot"):
                cluster.snapshot()
            roll_back()
            assert leader_according_to(cluster, 2) == cluster.leader("t")
            assert cluster.recover()["nodes"] == []
            cluster.node(2, UNDO[do])


@pytest.mark.parametrize("process", [False, True])
def test_a_killed_node_never_serves_what_has_queued_up(process):
    with Cluster(topics=["t"], process=process) as cluster:
        producer = producer_of(cluster, retries=0)
        producer.produce("t", b"before")
        assert producer.flush(30) == 0
        cluster.node(1, "pause")
        producer.produce("t", b"never")
        assert producer.flush(0.1) == 1
        cluster.node(1, "kill")
        producer.purge()
        cluster.node(1, "start")
        assert values(cluster) == [b"before"]


@pytest.mark.parametrize("do", UNDO)
def test_a_disturbed_node_can_restart_and_its_cluster_stops_cleanly(do, tmp_path):
    with Cluster(brokers=2, controllers=1, topics=["t:1:2"], data_dir=tmp_path) as cluster:
        cluster.node(1, do)
        cluster.node(1, "restart")
        cluster.move("t", to=1)
        cluster.produce("t", "tea")
        cluster.node(101, do, failover=False)
    assert len(list(tmp_path.rglob(".kafka_cleanshutdown"))) >= 2


def test_mistakes_are_named():
    with Cluster() as cluster, pytest.raises(ControlError, match="no other nodes to lose"):
        cluster.node(1, "isolate")
    with Cluster(brokers=3, controllers=1) as cluster:
        cluster.node(2, "pause")
        for arguments, message in [
            ({"id": 2, "do": "pause"}, "node 2 is paused: resume it first"),
            ({"id": 2, "do": "rejoin"}, "node 2 is paused, not isolated: use resume"),
            ({"id": 3, "do": "resume"}, "node 3 is not paused, but node 2 is"),
            ({"id": 3, "do": "kill", "failover": False}, "failover has no effect with kill"),
            ({"id": 101, "do": "relocate"}, "only a controller"),
        ]:
            with pytest.raises(ControlError, match=message):
                cluster.node(**arguments)


@pytest.mark.parametrize("options", [{}, {"brokers": 3}, {"brokers": 3, "process": True}, {"secure": "tls"}], ids=str)
def test_a_relocated_node_keeps_its_data_at_a_new_address(options):
    with Cluster(topics={"t": {"records": ["a"]}}, control=True, **options) as cluster:
        old = cluster.nodes[1].bootstrap_servers
        moved = cluster.node(1, "relocate", timeout=60)
        new = cluster.nodes[1].bootstrap_servers
        assert (moved["address"], moved["bootstrap_servers"]) == (new, cluster.bootstrap_servers)
        assert new != old
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(split_address(old))
        advertised = producer_of(cluster).list_topics(timeout=30).brokers[1]
        assert f"{advertised.host}:{advertised.port}" == new
        produce(cluster, "t", b"b")
        assert values(cluster) == [b"a", b"b"]
        cluster.node(1, "restart", timeout=60)
        cluster.reset()
        assert cluster.nodes[1].bootstrap_servers == new
        if "secure" not in options:
            with urllib.request.urlopen(f"{cluster.control_url}/cluster") as response:
                assert json.load(response)["client_config"]["bootstrap.servers"] == cluster.bootstrap_servers


def test_all_client_listeners_move_but_not_behind_a_proxy():
    listeners = {
        "listeners": "A://127.0.0.1:0,B://127.0.0.1:0",
        "listener.security.protocol.map": "A:PLAINTEXT,B:PLAINTEXT",
    }

    def registered(context):
        return {name: each.port for name, each in context.broker.metadata.image.cluster.brokers[1].listeners.items()}

    with Cluster(config=listeners) as cluster:
        before = cluster._host.run_in_node(registered)
        cluster.node(1, "relocate")
        after = cluster._host.run_in_node(registered)
        assert after.keys() == before.keys()
        assert set(after.values()).isdisjoint(before.values())
    with Cluster(config={"advertised.listeners": "PLAINTEXT://127.0.0.1:1"}) as cluster:
        with pytest.raises(ControlError, match=r"advertises PLAINTEXT://127\.0\.0\.1:1"):
            cluster.node(1, "relocate")
        assert cluster.nodes[1].is_running
