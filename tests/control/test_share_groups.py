"""Controls on share groups and streams groups, whose progress and subscriptions differ from those of consumers."""

from contextlib import closing

import pytest
from confluent_kafka import AcknowledgeType, ShareConsumer

from compat.harness.waiting import wait_until
from klamm.client import configs
from klamm.control.tracking.consumers import ConsumerNotes
from klamm.findings import Kind
from klamm.kproto import apis, errors
from klamm.kproto.messages.share_group_heartbeat import ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse
from klamm.kproto.messages.streams_group_heartbeat import StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse
from klamm.metadata.image.image import GROUP_RESOURCE
from klamm.testing import Cluster
from klamm.testing.wire import WireClient
from tests.finding_kinds import finds


@pytest.fixture(params=["klamm", pytest.param("kafka", marks=pytest.mark.soak("starts real Kafka"))])
def cluster(request, monkeypatch, tmp_path):
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path / 'none.sock'}")
    with Cluster(topics=["t", "u"], engine=request.param) as running:
        with running._client() as client:
            client.run(configs.alter_configs(GROUP_RESOURCE, "g", [("share.auto.offset.reset", "earliest")]))
        yield running


def member_of(cluster, *topics, client_id="member"):
    config = {"group.id": "g", "share.acknowledgement.mode": "explicit", "fetch.wait.max.ms": 20, "log_level": 0}
    member = ShareConsumer(cluster.client_config | config | {"client.id": client_id})
    member.subscribe(list(topics))
    return closing(member)


def poll_until_fetching(cluster, member, client_id="member"):
    """Get past the member's first assignment: librdkafka hangs forever if it is closed just after that."""
    wait_until(lambda: member.poll(0.02) is not None and cluster.requests("ShareFetch", client_id=client_id))


def accept(member, *, released=()):
    """Poll one batch of records, and accept them except for the `released` values."""
    for record in wait_until(lambda: list(member.poll(0.1)), timeout_s=60):
        member.acknowledge(record, AcknowledgeType.RELEASE if record.value() in released else AcknowledgeType.ACCEPT)
    assert not any(member.commit_sync(30.0).values())


def test_only_unfinished_committed_records_count(cluster):
    cluster.produce("t", values=["a", "b", "c"])
    with member_of(cluster, "t") as member:
        accept(member, released=[b"b"])
    assert cluster.offsets("g")["lag"] == 1
    cluster.produce("t", "d", transaction="committed")
    cluster.produce("t", "e", transaction="aborted")
    cluster.produce("t", "f", transaction="open")
    assert cluster.offsets("g")["lag"] == 2


def test_a_topic_that_a_former_member_has_not_read_counts(cluster):
    cluster.produce("u", "a")
    with member_of(cluster, "t", "u") as member:
        accept(member)
    cluster.produce("t", values=["b", "c"])
    assert cluster.offsets("g")["lag"] == 2


def test_controls_describe_a_group_although_acls_hide_its_topics():
    with Cluster(topics=["t"], secure="scram,acl") as cluster, member_of(cluster, "t") as member:
        poll_until_fetching(cluster, member)
        assert cluster.report()["groups"][0]["members"] == 1
        cluster.expel("g")


@pytest.mark.parametrize("control", ["reset", "restore"])
def test_a_member_that_was_expelled_just_before_a_rollback_is_told_to_rejoin(control):
    """GROUP_ID_NOT_FOUND would be fatal for the client."""
    with Cluster(topics=["t"]) as cluster, WireClient(cluster.bootstrap_servers) as client:
        empty = cluster.snapshot()
        cluster.seek("other", "t", to=0)  # this creates the coordinator's topic

        def heartbeat(epoch):
            request = ShareGroupHeartbeatRequest(
                group_id="g", member_id="m", member_epoch=epoch, subscribed_topic_names=["t"]
            )
            return client.ask(request, 1, ShareGroupHeartbeatResponse)

        epoch = wait_until(lambda: heartbeat(0).member_epoch)
        cluster.expel("g")
        cluster.reset() if control == "reset" else cluster.restore(empty)
        cluster.seek("other", "t", to=0)
        assert heartbeat(epoch).error_code == errors.UNKNOWN_MEMBER_ID


def test_a_restore_keeps_the_records_that_a_new_group_has_not_acknowledged():
    with Cluster(topics=["t"]) as cluster, member_of(cluster, "t") as member:
        poll_until_fetching(cluster, member)
        cluster.wait(group="g")
        cluster.produce("t", values=["a", "b"])
        cluster.restore(cluster.snapshot())
        assert cluster.offsets("g")["partitions"][0]["offset"] == 0


@pytest.mark.parametrize("cluster", ["klamm"], indirect=True)
def test_a_second_member_is_listed_as_a_rebalance(cluster):
    with member_of(cluster, "t") as first, member_of(cluster, "t", client_id="second") as second:
        poll_until_fetching(cluster, first)
        poll_until_fetching(cluster, second, "second")
    kinds = [event["kind"] for event in cluster.events("g")]
    assert kinds[kinds.index("join", 1) + 1] == "rebalance"
    with finds(Kind.MISTYPED_NAME, "mean g"):
        assert cluster.events("g*") == []


def test_the_source_topics_of_a_streams_group_are_remembered():
    part = StreamsGroupHeartbeatRequest.Topology.Subtopology(source_topics=["t"], repartition_source_topics=[])
    topology = StreamsGroupHeartbeatRequest.Topology(subtopologies=[part])
    notes, response = ConsumerNotes(), StreamsGroupHeartbeatResponse(error_code=0)
    for request in (StreamsGroupHeartbeatRequest(group_id="g", topology=each) for each in (topology, None)):
        notes.note("connection", apis.STREAMS_GROUP_HEARTBEAT, request, response)
    assert list(notes.topics["g"]) == ["t"]


def test_requests_finds_a_streams_heartbeat_by_its_source_topic():
    subtopology = StreamsGroupHeartbeatRequest.Topology.Subtopology
    empty = {name: [] for name in ("source_topic_regex", "repartition_source_topics")}
    copartitioned = subtopology.CopartitionGroup(source_topics=[0], **empty)
    unused = {"state_changelog_topics": [], "repartition_sink_topics": [], **empty}
    part = subtopology(subtopology_id="0", source_topics=["t"], copartition_groups=[copartitioned], **unused)
    topology = StreamsGroupHeartbeatRequest.Topology(epoch=0, subtopologies=[part])
    with Cluster(topics=["t"]) as cluster, WireClient(cluster.bootstrap_servers) as client:
        request = StreamsGroupHeartbeatRequest(group_id="g", member_id="m", member_epoch=0, topology=topology)
        client.ask(request, 0, StreamsGroupHeartbeatResponse)
        assert [each["topics"] for each in cluster.requests("StreamsGroupHeartbeat", topic="t")] == [["t"]]
