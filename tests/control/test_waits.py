"""`wait`, `records` and `events`."""

import asyncio
import threading

import pytest
from confluent_kafka import Consumer, TopicPartition

from compat.harness.waiting import wait_until
from klamm.testing import Cluster, ClusterError, ControlError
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
    assert str(timed_out(cluster, group="g", lag=0)).endswith("group g has a lag of 1, in t-1")
    committer.commit(offsets=[TopicPartition("t", 1, 5)], asynchronous=False)  # a marker follows
    assert cluster.wait(group="g", lag=0)["partitions"] == [{"topic": "t", "partition": 1, "offset": 5, "lag": 0}]
    assert timed_out(cluster, group="g", lag=0, topic="t").saw["lag"] == 1  # in the partition without an offset
    committer.close()
    producer.abort_transaction()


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
