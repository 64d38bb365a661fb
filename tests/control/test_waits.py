"""`wait`, `records` and `events`."""

import asyncio
import contextlib
import threading

import pytest
from confluent_kafka import Consumer, TopicPartition

from compat.harness.waiting import wait_until
from klamm.testing import Cluster, ClusterError, ControlError
from tests.cluster_settings import LONG_TIMEOUTS
from tests.control.members import PROTOCOLS, member, produce, producer_of


@pytest.fixture
def cluster():
    with Cluster(
        topics=["t:2"], config={"offsets.topic.num.partitions": 2, "transaction.state.log.num.partitions": 1}
    ) as running:
        yield running


def timed_out(cluster, **arguments):
    with pytest.raises(ControlError) as raised:
        cluster.wait(**arguments, timeout=0)
    assert raised.value.status == 408
    return raised.value


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_a_stable_group_misses_nothing_from_latest(cluster, protocol):
    produce(cluster, "t", b"old")
    latest = {"auto.offset.reset": "latest"}
    with member(cluster, protocol=protocol, **latest) as one, member(cluster, protocol=protocol, **latest) as two:
        group = cluster.wait(group="g", members=2)
        produce(cluster, "t", b"a")
        produce(cluster, "t", b"b", partition=1)
        assert (group["type"], group["state"]) == (protocol, "Stable")
        assert sorted(each["partitions"]["t"] for each in group["members"]) == [[0], [1]]
        assert cluster.wait(group="g", lag=0)["lag"] == 0
        assert sorted(one.values + two.values) == [b"a", b"b"]
        failure = timed_out(cluster, group="g", members=3)
        assert str(failure) == "wait timed out after 0 s: group g has 2 members, not 3"
        assert len(failure.saw["members"]) == 2
    assert cluster.wait(group="g", members=0)["state"] == "Empty"
    assert [event["kind"] for event in cluster.events("g")].count("leave") == 2
    assert cluster.events("other") == []


def test_librdkafka_asks_for_watermarks_without_a_leader_epoch(cluster):
    """The wait relies on this to tell them from lookups of the position."""
    with contextlib.closing(Consumer(cluster.client_config | {"group.id": "g", "log_level": 0})) as consumer:
        consumer.get_watermark_offsets(TopicPartition("t", 0), timeout=30)
    rows = [each["request"]["topics"][0]["partitions"][0] for each in cluster.requests(api="ListOffsets")]
    assert {row["current_leader_epoch"] for row in rows} == {-1}


@pytest.mark.parametrize(
    "software", [{}, {"client.software.name": "karafka", "client.software.version": "v2-librdkafka-v2"}]
)
def test_a_wait_outlasts_the_lookup_that_librdkafka_retries(cluster, software):
    settings = {"group.id": "g", "auto.offset.reset": "latest", "fetch.wait.max.ms": 20, "log_level": 0} | software
    with contextlib.closing(Consumer(cluster.client_config | settings)) as consumer:

        def interrupt():  # as an incremental rebalance does
            consumer.poll(0.005)
            consumer.pause(consumer.assignment())
            consumer.resume(consumer.assignment())
            return cluster.requests(api="ListOffsets")

        with cluster.fault("delay", api="ListOffsets", ms=20):
            consumer.subscribe(["t"])
            wait_until(interrupt)
        cluster.wait(group="g")
        lookups, fetches = (len(cluster.requests(api=api)) for api in ("ListOffsets", "Fetch"))
        wait_until(lambda: len(cluster.requests(api="Fetch")) > fetches + 30)
        assert len(cluster.requests(api="ListOffsets")) == lookups


def test_a_member_that_does_not_fetch_is_not_ready_beside_another_group_with_its_client_id(cluster):
    idle = Consumer({**cluster.client_config, "group.id": "idle", "log_level": 0})
    assigned = []

    def pause(consumer, partitions):
        consumer.assign(partitions)
        consumer.pause(partitions)
        assigned.extend(partitions)

    idle.subscribe(["t"], on_assign=pause)
    wait_until(lambda: (idle.poll(0.01), assigned)[1])
    with member(cluster) as reader:
        produce(cluster, "t", b"a")
        produce(cluster, "t", b"b", partition=1)
        wait_until(lambda: len(reader.values) == 2)
        with pytest.raises(ControlError, match="group idle is stable, but has not fetched t-0, t-1"):
            cluster.wait(group="idle", timeout=0.2)
        idle.resume(assigned)
        cluster.wait(group="idle")
    idle.close()


def test_lag_and_records_count_what_is_committed(cluster):
    assert "group g does not exist" in str(timed_out(cluster, group="g", lag=0))
    assert "topic u does not exist" in str(timed_out(cluster, topic="u"))
    producer = producer_of(cluster, **{"transactional.id": "p"})
    producer.init_transactions()
    for value, end in (
        (b"a", producer.commit_transaction),
        (b"x", producer.abort_transaction),
        (b"b", producer.commit_transaction),
    ):
        producer.begin_transaction()
        producer.produce("t", value, b"k", partition=1, timestamp=5, headers=[("h", None)])
        producer.flush()
        end()
    producer.begin_transaction()
    producer.produce("t", b"open", partition=1)
    producer.flush()
    produce(cluster, "t", b"plain")
    assert cluster.wait(topic="t", records=2) == {"topic": "t", "records": 3}
    assert timed_out(cluster, topic="t", records=4).saw == {"topic": "t", "records": 3}
    assert [record.value for record in cluster.records("t")] == [b"plain", b"a", b"b"]
    assert cluster.records("t", 1)[1] == ("t", 1, 4, 5, b"k", b"b", (("h", None),))

    committer = Consumer({**cluster.client_config, "group.id": "g"})
    committer.commit(offsets=[TopicPartition("t", 1, 1)], asynchronous=False)
    assert "a lag of 2, in t-0, t-1; there is no committed offset in t-0," in str(timed_out(cluster, group="g", lag=0))
    committer.commit(offsets=[TopicPartition("t", 1, 5)], asynchronous=False)  # a marker follows
    assert timed_out(cluster, group="g", lag=0, topic="t").saw["lag"] == 1
    committer.commit(offsets=[TopicPartition("t", 0, 1)], asynchronous=False)
    assert cluster.wait(group="g", lag=0)["partitions"] == [
        {"topic": "t", "partition": 0, "offset": 1, "lag": 0},
        {"topic": "t", "partition": 1, "offset": 5, "lag": 0},
    ]
    committer.close()
    producer.abort_transaction()


def commit(cluster, *offsets):
    committer = Consumer({**cluster.client_config, "group.id": "g"})
    committer.commit(offsets=[TopicPartition(*each) for each in offsets], asynchronous=False)
    committer.close()


def in_transaction(cluster, transactional_id, value):
    producer = producer_of(cluster, **{"transactional.id": transactional_id})
    producer.init_transactions()
    producer.begin_transaction()
    producer.produce("t", value, partition=0)
    producer.flush()
    return producer


def test_records_behind_an_open_transaction_are_lag(cluster):
    commit(cluster, ("t", 0, 0))
    forgotten = in_transaction(cluster, "forgotten", b"open")
    produce(cluster, "t", b"plain")
    in_transaction(cluster, "a", b"aborted").abort_transaction()
    in_transaction(cluster, "b", b"committed").commit_transaction()
    assert cluster.wait(group="g", lag=2)["lag"] == 2
    assert str(timed_out(cluster, group="g", lag=1)).endswith("an open transaction holds back records in t-0")
    assert str(timed_out(cluster, topic="t")).endswith("records; an open transaction holds back records in t-0")
    forgotten.abort_transaction()


def test_an_offset_beyond_the_log_is_no_position(cluster):
    produce(cluster, "t", b"a", b"b")
    commit(cluster, ("t", 0, 7))
    failure = timed_out(cluster, group="g", lag=0)
    assert failure.saw["lag"] == 2
    assert "the committed offset is beyond the end of t-0" in str(failure)


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_a_stopped_application_has_a_lag_in_a_topic_without_offsets(cluster, protocol):
    cluster.create_topic("u")
    produce(cluster, "t", b"a")
    with member(cluster, topic="t u", protocol=protocol):
        cluster.wait(group="g", lag=0)
    cluster.wait(group="g", members=0)
    produce(cluster, "u", b"b")
    assert "group g has a lag of 1, in u-0" in str(timed_out(cluster, group="g", lag=0))
    assert cluster.wait(group="g", lag=0, topic="t")["lag"] == 0

    cluster.reset()
    cluster.create_topic("u")
    produce(cluster, "u", b"of the next test")
    commit(cluster, ("t", 0, 0))
    assert cluster.wait(group="g", lag=0)["lag"] == 0


def test_an_acknowledged_record_above_the_high_watermark_is_lag():
    """A killed follower stays in the ISR, so the high watermark does not move."""
    alone = {"offsets.topic.num.partitions": 1, "offsets.topic.replication.factor": 1}
    with Cluster(brokers=2, controllers=1, topics=["t"], config=LONG_TIMEOUTS | alone) as cluster:
        commit(cluster, ("t", 0, 0))
        cluster.move(group="g", to=1)
        cluster.move("t", 0, to=1)
        producer = producer_of(cluster, acks=1)
        producer.list_topics("t")
        cluster.nodes[2].kill()
        producer.produce("t", b"acknowledged")
        assert producer.flush(30) == 0
        assert str(timed_out(cluster, group="g", lag=0)).endswith("followers of t-0 have not replicated all records")


def test_a_transaction_counts_unless_its_coordinator_calls_it_ongoing(cluster, monkeypatch):
    """Between a commit and its markers, the log looks as it does during the transaction."""
    commit(cluster, ("t", 0, 0))
    producer = in_transaction(cluster, "p", b"a")
    assert cluster.wait(group="g", lag=0)["lag"] == 0
    monkeypatch.setattr("klamm.coordinators.transactions.markers.TransactionMarkers.begin", lambda *_: None)
    producer.commit_transaction()
    assert timed_out(cluster, group="g", lag=0).saw["lag"] == 1


@contextlib.contextmanager
def pausing(cluster, group, topics, paused_topic):
    """Run a member that pauses the partitions of one of its topics."""
    consumer, paused = Consumer({**cluster.client_config, "group.id": group, "log_level": 0}), []

    def pause(consumer, partitions):
        consumer.assign(partitions)
        paused.extend(each for each in partitions if each.topic == paused_topic)
        consumer.pause(paused)

    consumer.subscribe(topics, on_assign=pause)
    with contextlib.closing(consumer):
        wait_until(lambda: (consumer.poll(0.01), paused)[1])
        yield


def test_a_wait_for_a_group_can_leave_out_a_paused_topic(cluster):
    cluster.create_topic("changelog")
    cluster.create_topic("unread")
    with pausing(cluster, "g", ["t", "changelog"], "changelog"):
        assert cluster.wait(group="g", members=1, topic="t")["state"] == "Stable"
        with pytest.raises(ControlError, match=r"has not fetched changelog-0.* pass `topic`"):
            cluster.wait(group="g", members=1, timeout=0.1)
        assert "has not assigned unread-0" in str(timed_out(cluster, group="g", topic="unread"))
        assert "topic none does not exist" in str(timed_out(cluster, group="g", topic="none"))
    with pytest.raises(ControlError, match="topic has no effect with members=0"):
        cluster.wait(group="g", members=0, topic="t")


def test_groups_with_one_client_id_are_told_apart(cluster):
    with pausing(cluster, "idle", ["t"], "t"), member(cluster):
        cluster.wait(group="g", members=1)
        with pytest.raises(ControlError, match="group idle is stable, but has not fetched t-0, t-1"):
            cluster.wait(group="idle", timeout=0.2)


def test_other_tasks_run_during_a_wait(cluster):
    async def main():
        waiting = asyncio.ensure_future(cluster.aio.wait(topic="t", records=1))
        await asyncio.sleep(0)
        assert await cluster.aio.records("t") == []
        produce(cluster, "t", b"a")
        return await waiting

    assert asyncio.run(main())["records"] == 1


def test_a_wait_ends_with_its_cluster(cluster):
    errors = []

    def wait():
        try:
            cluster.wait(group="g", timeout="1h")
        except ClusterError as error:
            errors.append(error)

    thread = threading.Thread(target=wait)
    thread.start()
    cluster.events()
    cluster.stop()
    thread.join(30)
    assert len(errors) == 1


def test_a_lag_includes_the_topics_of_a_regex_subscription_after_its_member_has_left(cluster):
    cluster.create_topic("t2")
    config = {**cluster.client_config, "group.id": "g", "group.protocol": "consumer", "enable.auto.commit": False}
    with contextlib.closing(Consumer(config)) as consumer:
        consumer.subscribe(["^t.*"])
        wait_until(lambda: consumer.poll(0.01) is None and len(consumer.assignment()) == 3)
        consumer.commit(offsets=[TopicPartition("t", 0, 0)], asynchronous=False)
    cluster.wait(group="g", members=0)
    produce(cluster, "t2", b"unread")
    assert "a lag of 1, in t2-0" in str(timed_out(cluster, group="g", lag=0))
