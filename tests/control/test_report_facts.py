"""The report names a failed broker on which a client is stuck, and does not blame clients for klamm's own reset."""

import pytest

from compat.harness.waiting import wait_until
from klamm.control.call import ControlledCluster
from klamm.kproto import errors
from klamm.kproto.messages.fetch import FetchRequest, FetchResponse
from klamm.kproto.messages.join_group import JoinGroupRequest
from klamm.kproto.messages.metadata import MetadataRequest
from klamm.kproto.messages.offset_commit import OffsetCommitRequest
from klamm.testing import Cluster
from tests.control.request_log import ask, connect, fetch, logged, produce

NEVER = {"broker.session.timeout.ms": 600_000, "replica.lag.time.max.ms": 600_000}
LOOKUP = MetadataRequest(topics=None)


@pytest.fixture(autouse=True)
def complete_reports(monkeypatch):
    """Raise the report's time limits, so that a slow machine still gets a complete report."""
    monkeypatch.setattr(ControlledCluster, "slowness", 5)


def causes(cluster):
    return cluster.report()["causes"]


# -- stuck clients --


@pytest.mark.parametrize("process", [False, True])
def test_a_client_that_waits_for_a_paused_broker(process):
    with Cluster(brokers=3, topics=["t:1:3"], config=NEVER, process=process) as cluster:
        old = cluster.leader("t")
        with connect(cluster, "app", old) as app, connect(cluster, "idle", old) as idle:
            for client in app, idle:
                ask(client, produce(), 9)
            cluster.node(old, "pause")
            assert causes(cluster) == []
            app.send(produce(), 9)
            wait_until(lambda: causes(cluster))
            (cause,) = causes(cluster)
            assert cause.startswith(f"Client app is waiting for a response from broker {old}, which is paused.")
            with connect(cluster, "app", cluster.leader("t")) as moved:
                ask(moved, produce(), 9)
            assert causes(cluster) == []


def test_clients_of_an_isolated_broker():
    with Cluster(brokers=3, topics=["t:1:3"], config=NEVER) as cluster:
        old = cluster.leader("t")
        with connect(cluster, "reader", old) as reader, connect(cluster, "writer", old) as writer:
            ask(reader, fetch(), 11)
            ask(writer, produce(acks=1), 9)
            cluster.wait(topic="t")
            cluster.node(old, "isolate")
            ask(reader, LOOKUP, 12)
            assert causes(cluster) == []
            ask(reader, fetch(), 11)
            ask(writer, produce(acks=1), 9)
        lost, stuck = causes(cluster)
        assert lost.startswith(f"Client writer has sent records for topic t to broker {old}, which is isolated.")
        assert stuck.startswith(f"Client reader has kept using broker {old}, which is isolated.")
        for client_id, request, version in ("reader", fetch(), 11), ("writer", produce(), 9):
            with connect(cluster, client_id, cluster.leader("t")) as moved:
                ask(moved, request, version)
        assert causes(cluster) == [lost]


# -- the effects of a reset --


def fetch_by_id(client, topic_id):
    request = fetch()
    request.topics = [FetchRequest.FetchTopic(topic_id=topic_id, partitions=request.topics[0].partitions)]
    assert ask(client, request, 13).responses[0].partitions[0].error_code == errors.UNKNOWN_TOPIC_ID


@pytest.mark.parametrize("way", ["reset", "restore"])
def test_fetches_for_the_id_of_a_deleted_topic_are_no_cause(way):
    with Cluster() as cluster, connect(cluster) as client:
        empty = cluster.snapshot()
        cluster.create_topic("t")
        topic_id = ask(client, LOOKUP, 12).topics[0].topic_id
        cluster.reset() if way == "reset" else cluster.restore(empty)
        for _ in range(2):
            fetch_by_id(client, topic_id)
        assert causes(cluster) == []
        assert cluster.report()["errors"]
        for _ in range(2):
            fetch_by_id(client, bytes(range(16)))
        (cause,) = causes(cluster)
        assert cause.startswith("2 Fetch requests")


def test_fetches_that_wait_while_the_reset_deletes_their_topic_are_no_cause():
    with Cluster() as cluster, connect(cluster) as first, connect(cluster) as second:
        cluster.create_topic("t")
        request = fetch(max_wait_ms=30_000)
        topic_id = ask(first, LOOKUP, 12).topics[0].topic_id
        request.topics = [FetchRequest.FetchTopic(topic_id=topic_id, partitions=request.topics[0].partitions)]
        numbers = {client: client.send(request, 13) for client in (first, second)}
        logged(cluster, 2, "Fetch")
        cluster.reset()
        for client, number in numbers.items():
            assert client.receive(FetchResponse, 13, number).responses[0].partitions[0].error_code
        assert causes(cluster) == []


def test_an_old_leader_epoch_is_a_cause_only_after_the_client_has_seen_the_new_topic():
    request = fetch()
    request.topics[0].partitions[0].current_leader_epoch = 7
    with Cluster(topics=["t"]) as cluster, connect(cluster) as client:
        cluster.reset()
        for _ in range(2):
            assert ask(client, request, 11).responses[0].partitions[0].error_code == errors.UNKNOWN_LEADER_EPOCH
        assert causes(cluster) == []
        ask(client, LOOKUP, 12)
        for _ in range(2):
            ask(client, request, 11)
        (cause,) = causes(cluster)
        assert cause.startswith("2 Fetch requests for topic t")


def commit(client, member_id):
    row = OffsetCommitRequest.OffsetCommitRequestTopic
    rows = [row(name="t", partitions=[row.OffsetCommitRequestPartition(partition_index=0, committed_offset=1)])]
    request = OffsetCommitRequest(group_id="g", member_id=member_id, generation_id_or_member_epoch=1, topics=rows)
    assert ask(client, request, 7).topics[0].partitions[0].error_code


def test_the_commit_of_a_member_that_the_reset_has_expelled_is_no_cause():
    protocols = [JoinGroupRequest.JoinGroupRequestProtocol(name="any", metadata=b"")]
    join = JoinGroupRequest(group_id="g", session_timeout_ms=30_000, protocol_type="other", protocols=protocols)
    with Cluster(topics=["t"], groups=["g"]) as cluster:
        with connect(cluster) as client:
            member_id = ask(client, join, 3).member_id
        cluster.reset()
        with connect(cluster) as client:
            commit(client, member_id)
            assert causes(cluster) == []
        with connect(cluster, "other") as client:
            commit(client, "invented")
            (cause,) = causes(cluster)
            assert cause.startswith("1 OffsetCommit request for topic t, from client other")


def test_a_topic_that_returns_with_another_definition():
    lookup = MetadataRequest(topics=[MetadataRequest.MetadataRequestTopic(name=name) for name in ("t", "plain")])
    with Cluster() as cluster, connect(cluster) as client:
        cluster.create_topic("t", 3, config={"cleanup.policy": "compact"})
        cluster.create_topic("plain")
        for _ in range(2):
            cluster.reset()
            assert causes(cluster) == []
            ask(client, lookup, 12)
            assert causes(cluster) == [
                "Topic t was deleted by a reset or restore, and then created automatically. It has 1 partition instead "
                "of 3, and no longer sets cleanup.policy=compact. Declare the topic, or reset with keep_topics."
            ]
        cluster.reset()
        cluster.create_topic("t", 2)  # whoever creates a topic has chosen its definition
        assert causes(cluster) == []


# -- the request log --


@pytest.mark.parametrize("size", [10, 2_000_000])
@pytest.mark.parametrize(
    ("do", "keys"), [("corrupt", {}), ("delay", {"ms": 1}), ("error", {"error": "KAFKA_STORAGE_ERROR", "partition": 1})]
)
def test_the_log_has_a_fetch_response_that_a_fault_has_changed(do, keys, size):
    with Cluster(topics=["t:2"], config={"message.max.bytes": 3_000_000}) as cluster, connect(cluster) as client:
        ask(client, produce(size), 9)
        with cluster.fault(do, api="Fetch", **keys):
            ask(client, fetch(partitions=(0, 1)), 12)
        ask(client, fetch(partitions=(0, 1)), 12)
        for entry in cluster.requests("Fetch"):
            rows = {row["partition_index"]: row for row in entry["response"]["responses"][0]["partitions"]}
            assert [batch["count"] for batch in rows[0]["records"]] == [1]
