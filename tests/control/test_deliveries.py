"""The table of deliveries has who was sent which offsets, and the judges draw their findings from it."""

from contextlib import closing

import pytest
from kafka import KafkaAdminClient, KafkaConsumer, TopicPartition

from compat.harness.waiting import wait_until
from klamm.control.deliveries import Delivery, merged
from klamm.control.tracking.consumers import reads_of
from klamm.control.waiting.lag_doubts import IdleGroup, judge_idle_group
from klamm.findings import Kind
from klamm.server.network import request_log
from klamm.testing import Cluster
from klamm.testing.calls import send_unlisted
from tests.control.members import member
from tests.control.test_absence import deliver
from tests.finding_kinds import finds, stops


async def _reads(call):
    return await reads_of(call.cluster)


def table(cluster):
    rows = send_unlisted(cluster, _reads).result.deliveries
    return sorted((each.client_id, each.partition, each.first, each.end) for each in rows)


@pytest.mark.parametrize("has_session", [True, False])
def test_only_the_partitions_with_records_are_listed(has_session):
    """The first records take the Python path, and the later ones the native one, if that is built."""
    with Cluster(topics=["t:3"]) as cluster:
        cluster.produce("t", values=["a", "b"], partition=2)
        settings = {"client_id": "app", "enable_incremental_fetch_sessions": has_session}
        with closing(KafkaConsumer(**cluster.kafka_python_config, **settings)) as consumer:
            consumer.assign([TopicPartition("t", index) for index in range(3)])
            for index, offset in enumerate([0, 0, 1]):
                consumer.seek(TopicPartition("t", index), offset)
            assert next(consumer).value == b"b"
            for value in "cde":
                cluster.produce("t", value, partition=0)
                assert next(consumer).value == value.encode()
        cluster.records("t")  # klamm's own reads do not count
        expected = [("app", ("t", 0), 0, 3), ("app", ("t", 2), 1, 2)]
        assert table(cluster) == expected
        cluster.node(1, "restart")
        assert table(cluster) == expected
        cluster.reset()
        assert table(cluster) == []


@pytest.mark.parametrize("restarts", [False, True])
def test_reading_a_deleted_topic_does_not_count_for_its_successor(restarts):
    with Cluster(topics=["t"]) as cluster:
        cluster.produce("t", "old")
        with closing(KafkaConsumer(**cluster.kafka_python_config)) as consumer:
            consumer.assign([TopicPartition("t", 0)])
            consumer.seek_to_beginning()
            next(consumer)
        if restarts:
            cluster.node(1, "restart")
        with closing(KafkaAdminClient(**cluster.kafka_python_config)) as admin:
            admin.delete_topics(["t"])
        cluster.create_topic("t")
        cluster.wait(topic="t", max_records=0)
        deliver(cluster, "t")
        with finds(Kind.EARLY_CHECK, "topic t"):
            cluster.recheck()


def test_a_finding_does_not_need_the_request_log(monkeypatch):
    monkeypatch.setattr(request_log, "RING_BYTES", 0)
    monkeypatch.setattr(request_log, "_BLOCK_BYTES", 1)
    with Cluster(topics=["orders", "refunds"]) as cluster, member(cluster, topic="refunds"):
        cluster.wait(group="g", timeout=60)
        cluster.produce("orders", "tea")
        wait_until(lambda: cluster.requests("Fetch", complete=False).dropped)
        with stops(Kind.UNREAD_INPUT, "orders"):
            cluster.wait(group="g", lag=0, timeout=0)


ORDERS = ("orders", 0)
AT_END = {"consumers": {("app", "g")}, "ends": {("app", ORDERS, 3)}}
OTHER_READ = {"deliveries": [Delivery("other", None, ORDERS, 0, 3, 1.0)]}


@pytest.mark.parametrize(
    ("group", "reads", "kind"),
    [
        ({}, {}, None),
        ({"inputs": {ORDERS: 0}}, {}, Kind.UNREAD_INPUT),
        ({"inputs": {ORDERS: 2}}, OTHER_READ, None),
        ({"inputs": {ORDERS: 3}}, OTHER_READ, Kind.UNREAD_INPUT),
        ({"twins": {ORDERS: 0}}, {}, Kind.UNREAD_INPUT),
        ({"twins": {ORDERS: 0}}, OTHER_READ, None),
        ({"advanced": {ORDERS: 3}}, AT_END, Kind.SKIPPED_INPUT),
        ({"advanced": {ORDERS: 3}}, AT_END | OTHER_READ, Kind.SKIPPED_INPUT),
        ({"advanced": {ORDERS: 3}}, {"ends": {("admin", ORDERS, 3)}}, None),
        ({"advanced": {ORDERS: 2}}, AT_END, None),
    ],
)
def test_a_group_without_lag_that_has_received_nothing(group, reads, kind):
    idle = IdleGroup("g", {"order"}, {}, {}, {})._replace(**group)
    finding = judge_idle_group(idle, merged([])._replace(**reads))
    assert (finding and finding.kind) == kind


@pytest.mark.parametrize(
    ("group", "named_s", "is_own"), [("g", 9, True), ("h", 0, False), (None, 0, True), (None, 2, False)]
)
def test_whose_fetch_it_was(group, named_s, is_own):
    reads = merged([])._replace(deliveries=[Delivery("app", group, ORDERS, 0, 3, 1.0)], named_s={("app", "g"): named_s})
    assert bool(reads.of_group("g").deliveries) == is_own
