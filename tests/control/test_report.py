"""`report`: requests with errors, events of groups, and warnings."""

import logging
import subprocess
import sys

import pytest

from klamm.client import groups
from klamm.control.node_context import NodeContext
from klamm.kproto.messages.create_topics import CreateTopicsRequest
from klamm.kproto.messages.metadata import MetadataRequest
from klamm.server.network.dispatch import Dispatcher
from klamm.testing import Cluster, ControlError
from klamm.testing.wire import WireClient
from tests.control.fault_probes import fetch
from tests.control.members import member
from tests.proxy.item_requests import ask, produce


def texts(cluster, kind, since=None):
    return [(row["text"], row["count"]) for row in cluster.report(since)[kind]]


def test_errors_on_the_shortcut(monkeypatch):
    with Cluster(topics=["t"]) as cluster, WireClient(cluster.bootstrap_servers, client_id="app") as client:
        monkeypatch.delattr(Dispatcher, "_call")
        for _ in range(2):
            for request in (produce(("t", 0)), fetch(0), produce(("t", 7)), fetch(99)):
                ask(client, request, 12)
        ask(client, produce(*(("gone", index) for index in range(5))), 12)
        gone = ", ".join(f"UNKNOWN_TOPIC_OR_PARTITION for gone-{index}" for index in range(3))
        assert texts(cluster, "errors") == [
            ("Produce v12 from app at node 1: UNKNOWN_TOPIC_OR_PARTITION for t-7", 2),
            ("Fetch v12 from app at node 1: OFFSET_OUT_OF_RANGE for t-0", 2),
            (f"Produce v12 from app at node 1: {gone}, and more", 1),
        ]
        assert cluster.report(cluster.report()["errors"][-1]["time"])["text"] == ""


def test_forwarded_requests_faults_events_and_stopped_nodes():
    with Cluster(brokers=2, controllers=1, topics=["t"], config={"offsets.topic.num.partitions": 1}) as cluster:
        with WireClient(cluster.nodes[1].bootstrap_servers, client_id="app") as client:
            ask(client, CreateTopicsRequest(topics=[CreateTopicsRequest.CreatableTopic(name="t")]), 7)
            with cluster.fault("lose_request", name="loss"), pytest.raises(ConnectionError):
                ask(client, fetch(0), 12)
        assert texts(cluster, "errors") == [
            ("CreateTopics v7 from app at node 1: TOPIC_ALREADY_EXISTS for t", 1),
            ("Fetch v12 from app at node 1: connection closed: the fault rule loss applies", 1),
        ]
        with member(cluster):
            cluster.wait(group="g")
        text = cluster.report()["text"]
        assert (
            "events of groups:\n" in text and " group g: join, rdkafka-" in text and "fault 1 (loss) has 1 hit" in text
        )
        cluster.reset()
        assert [cluster.report()[kind] for kind in ("errors", "events", "faults")] == [[], [], []]
        cluster.nodes[2].kill()
        assert cluster.report()["text"].endswith("nodes that are not running: 2")


@pytest.mark.parametrize("process", [False, True])
def test_the_timeline_survives_a_kill_and_a_reset(process):
    with Cluster(topics=["t"], process=process) as cluster:
        cluster.fault("error", api="JoinGroup", error="COORDINATOR_LOAD_IN_PROGRESS")
        with member(cluster):
            cluster.wait(group="g")
        cluster.nodes[1].kill()
        assert cluster.report()["topics"] == []
        cluster.nodes[1].start()
        cluster.note("halfway")
        (error,) = cluster.report()["errors"]  # this code is a normal step, unless a rule has injected it
        assert (error["text"].endswith("COORDINATOR_LOAD_IN_PROGRESS"), error["count"]) == (True, 1)
        cluster.reset()
        report = cluster.report()
    expected = [
        "fault do=error", "fault 1 (do=error", "group g: join", "wait group=g", "group g: leave", "node id=1 do=kill",
        "node id=1 do=start", "halfway", "reset",
    ]  # fmt: skip
    assert [each for row in report["timeline"] for each in expected if row["text"].startswith(each)] == expected
    assert report["errors"] == report["events"] == []


def test_a_report_changes_nothing_and_does_not_wait_for_an_offline_partition():
    topics = {"t": {"partitions": 2, "replication_factor": 1}}
    with Cluster(brokers=2, controllers=1, topics=topics) as cluster:
        cluster.produce("t", records=[{"value": "a", "partition": index} for index in (0, 1)])
        cluster.nodes[2].stop()
        assert cluster.report()["topics"] == [{"topic": "t", "partitions": 2, "records": 1, "is_automatic": False}]
        with WireClient(cluster.nodes[1].bootstrap_servers) as client:
            assert [topic.name for topic in ask(client, MetadataRequest(topics=None), 12).topics] == ["t"]


def test_the_text_needs_no_knowledge_of_python():
    with Cluster(topics=["t"]) as cluster, member(cluster):
        cluster.wait(group="g")
        cluster.produce("t", records=[{"value": {"paid": True, "sent": False, "note": None}}])
        text = cluster.report()["text"]
    assert "{'note': null, 'paid': true, 'sent': false}" in text and "None" not in text and "not provided" not in text
    assert "the only member has joined" in text and "topics now, counting only committed records:" in text


def test_the_timeline_hides_secrets():
    with Cluster() as cluster:
        with pytest.raises(ControlError):
            cluster.control("create_topic", topic="t", config={"ssl.key.password": "hunter2"})
        cluster.produce("t", values=[{"user": "alice", "password": "hunter2"}], headers={"api.key": "hunter2"})
        text = cluster.report()["text"]
    assert ("alice" in text, "hunter2" in text) == (True, False)


def test_the_rules_of_a_restore_are_not_listed():
    with Cluster(topics=["t"]) as cluster, member(cluster):
        cluster.wait(group="g")
        cluster.restore(cluster.snapshot())
        report = cluster.report()
    assert (report["faults"], [row for row in report["timeline"] if row["kind"] == "fault"]) == ([], [])


@pytest.mark.parametrize("wait", [{}, {"group": "g", "lag": 0}])
def test_a_missing_topic_is_the_cause_in_a_test_without_clients(wait):
    with Cluster(topics=["t"]) as cluster:
        cluster.seek("g", "t", to=0)
        with pytest.raises(TimeoutError):
            cluster.wait(topic="invoices", **wait, timeout=0.05)
        (cause,) = cluster.report()["causes"]
    assert cause.startswith("The test has asked for topic invoices, which does not exist.")


@pytest.mark.parametrize("has_client", [False, True])
def test_a_lag_timeout_says_that_the_group_has_no_members(has_client):
    with Cluster(topics=["t"]) as cluster:
        cluster.produce("t", "tea")
        cluster.seek("g", "t", to=0)
        if has_client:
            with WireClient(cluster.bootstrap_servers) as client:
                ask(client, MetadataRequest(topics=None), 12)
        with pytest.raises(TimeoutError, match="with no members, group g has a lag of 1, in t-0"):
            cluster.wait(group="g", lag=0, timeout=0.05)
        (cause,) = cluster.report()["causes"]
        assert cause.count("Group g has no members") == 1


def test_a_lag_timeout_names_the_lag_if_the_group_changes_its_type(monkeypatch):
    describe = groups.describe_group
    with Cluster(topics=["t"], process=False) as cluster:
        cluster.produce("t", "tea")
        cluster.seek("g", "t", to=0)
        monkeypatch.setattr(groups, "describe_group", lambda group_id, _: describe(group_id, [groups.CONSUMER]))
        with pytest.raises(TimeoutError, match="s: group g has a lag of 1"):
            cluster.wait(group="g", lag=0, timeout=0.05)


def test_a_lag_timeout_does_not_miss_the_members():
    with Cluster(topics=["t", "other"]) as cluster, member(cluster):
        cluster.wait(group="g")
        cluster.produce("other", "tea")
        with pytest.raises(TimeoutError, match="has a lag of 1") as raised:
            cluster.wait(group="g", topic="other", lag=0, timeout=0.05)
        assert "no members" not in f"{raised.value} {cluster.report()['causes']}"


def test_a_wait_of_an_earlier_test_is_not_blamed_on_the_next():
    with Cluster(topics=["t"]) as cluster:
        with pytest.raises(TimeoutError):
            cluster.wait(topic="t", timeout=0.05)
        (failed,) = cluster.report()["timeline"]
        assert "No client" in cluster.report()["causes"][0]
        assert cluster.report(since=failed["time"] - 10)["text"] == ""


def warn(inside: NodeContext, text):
    logging.getLogger("klamm.server").warning("%s", text)
    yield


def test_warnings_belong_to_their_cluster():
    with Cluster(brokers=2) as one, Cluster() as two:
        background = one._running()
        background._call(background._controlled.nodes[1].call(warn, ["the disk is slow"]))
        assert ("the disk is slow", 1) in texts(one, "warnings")
        assert texts(two, "warnings") == []
        noisy = two._running()
        for _ in range(510):  # more than a report keeps
            noisy._call(noisy._controlled.nodes[1].call(warn, ["noise"]))
        assert ("the disk is slow", 1) in texts(one, "warnings")


def test_python_still_prints_warnings():
    script = """
import logging
from klamm.testing import Cluster
with Cluster():
    logging.getLogger("klamm.server").warning("first")
    logging.basicConfig(format="own %(message)s")
    logging.getLogger("klamm.server").warning("second")
"""
    done = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, timeout=120, check=True)
    assert done.stderr.splitlines() == ["first", "own second"]
