"""`offsets` and `seek`, and the controls that change topics."""

from datetime import UTC, datetime

import pytest

from klamm.testing import Cluster, ControlError
from tests.control.members import member

DAY_MS = 86_400_000
RECORDS = [{"value": f"day {day}", "partition": 0, "timestamp": day * DAY_MS} for day in (1, 2, 3)]
TOPICS = {"orders": {"partitions": 2, "records": RECORDS, "config": {"retention.ms": -1}}}


@pytest.fixture
def cluster():
    with Cluster(topics=TOPICS) as cluster:
        yield cluster


def positions(result):
    return [(row["offset"], row["lag"], row["end"]) for row in result["partitions"]]


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_a_group_reads_again_after_a_seek(cluster, protocol):
    with member(cluster, topic="orders", protocol=protocol):
        cluster.wait(group="g", lag=0)
        assert positions(cluster.offsets("g")) == [(3, 0, 3), (None, 0, 0)]
        with pytest.raises(ControlError, match="group g has members, so its offsets cannot be set: stop its consumers"):
            cluster.seek("g", to="earliest")
        assert cluster.offsets("g", "orders")["lag"] == 0
    assert positions(cluster.seek("g", "orders", 0, to=1)) == [(1, 2, 3), (None, 0, 0)]
    with member(cluster, topic="orders", protocol=protocol) as reader:
        cluster.wait(group="g", lag=0)
    assert reader.values == [b"day 2", b"day 3"]


def test_positions(cluster):
    moves = ["latest", "Earliest", datetime(1970, 1, 3, tzinfo=UTC), "1970-01-03T00:00:01", "2", 99]
    assert [cluster.seek("new", "orders", to=to)["partitions"][0]["offset"] for to in moves] == [3, 0, 1, 2, 2, 99]
    assert positions(cluster.seek("new", to="earliest")) == [(0, 3, 3), (0, 0, 0)]


def test_the_lag_counts_records_and_not_offsets(cluster):
    cluster.seek("g", "orders", to="latest")
    cluster.produce("orders", "a", transaction="aborted")
    cluster.produce("orders", "b", transaction="committed", gap=10)
    assert positions(cluster.offsets("g"))[0] == (3, 1, 17)


def test_wrong_arguments(cluster):
    cluster.seek("billing", "orders", to=1)
    for call, message in [
        (lambda: cluster.offsets("biling"), "group biling does not exist; did you mean billing?"),
        (lambda: cluster.offsets("billing", "Orders"), "topic Orders does not exist; did you mean orders?"),
        (lambda: cluster.seek("other", to=0), "group other does not exist"),
        (lambda: cluster.seek("billing", "orders", 2, to=0), "topic orders has no partition 2"),
        (lambda: cluster.seek("billing", partition=0, to=0), "seek needs a topic if it has a partition"),
        (lambda: cluster.seek("billing", to="start"), "to must be an offset from 0, earliest, latest, a datetime"),
        (lambda: cluster.seek("billing", to=-1), "to must be an offset from 0"),
        (lambda: cluster.add_partitions("orders", 2), "has 2 partitions, so total must be above 2"),
        (lambda: cluster.delete_records("orders", before=1), "orders-1 ends at offset 0, so before cannot be 1"),
        (lambda: cluster.delete_topic("order"), "topic order does not exist; did you mean orders?"),
        (lambda: cluster.delete_topic("__consumer_offsets"), "holds the cluster's own state"),
        (lambda: cluster.add_partitions("__consumer_offsets", 77), "holds the cluster's own state"),
        (lambda: cluster.produce("__consumer_offsets", "a", gap=5), "holds the cluster's own state"),
        (lambda: cluster.delete_records("order"), "topic order does not exist; did you mean orders?"),
    ]:
        with pytest.raises(ControlError) as raised:
            call()
        assert message in str(raised.value)
    assert positions(cluster.offsets("billing")) == [(1, 2, 3), (1, 0, 0)]
    assert len(cluster.records("orders")) == 3


def test_topics_change_on_all_brokers():
    topics = {**TOPICS, "prices": {"config": {"cleanup.policy": "compact"}, "records": [{"key": "a", "value": 1}]}}
    with Cluster(brokers=3, topics=topics) as cluster:
        assert cluster.delete_records("orders", 0, before=2)["partitions"] == [{"partition": 0, "offset": 2}]
        cluster.add_partitions("orders", 5)
        cluster.produce("orders", "new", partition=4)
        assert [record.value for record in cluster.records("orders")] == [b"day 3", b"new"]
        cluster.delete_records("prices")
        assert cluster.records("prices") == []
        cluster.delete_topic("orders")
        assert cluster.topics() == ["prices"]


def test_a_lag_in_a_topic_without_commits_suggests_topic(cluster):
    cluster.produce("changelog", "a")
    with member(cluster, topic="orders changelog", **{"auto.offset.reset": "latest"}):
        cluster.wait(group="g")
    cluster.seek("g", "orders", to="latest")
    with pytest.raises(TimeoutError, match="pass `topic` to ignore the other topics"):
        cluster.wait(group="g", lag=0, timeout=0)
