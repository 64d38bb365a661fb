"""A search reads the timeline and the request log as typed data, so no text can mislead it."""

import pytest
from confluent_kafka import Consumer, Producer

from klamm.control.errors import TIMED_OUT
from klamm.control.tracking.timeline import Event
from klamm.explore.history import add_event, default_partition_count, requests_of, timeline_of
from klamm.testing import Cluster


def test_only_a_timeout_and_an_event_count_as_such(monkeypatch):
    monkeypatch.setattr("klamm.testing.hook.prefers_child", True)  # so that the entries must be pickled
    with Cluster(topics=["t"]) as cluster:
        cluster.note("klamm kills the application, which has timed out after 1 s")
        add_event(cluster, Event.SIGNALLED, "bang")
        with pytest.raises(TimeoutError):
            cluster.wait(topic="t", records=1, timeout=0)
        with pytest.raises(TimeoutError):
            cluster.records("t", where=lambda record: True, timeout=0)
        entries = timeline_of(cluster)
        assert [each.text for each in entries] == [row["text"] for row in cluster.report(timeout=0)["timeline"]]
    assert [(each.event, each.status) for each in entries] == [
        (None, None),
        (Event.SIGNALLED, None),
        (None, TIMED_OUT),
        (None, TIMED_OUT),
    ]


def test_the_typed_requests_agree_with_the_logged_ones(monkeypatch):
    monkeypatch.setattr("klamm.testing.hook.prefers_child", True)
    with Cluster(topics=["t"]) as cluster:
        producer = Producer({**cluster.client_config, "transactional.id": "tx", "transaction.timeout.ms": 45_000})
        producer.init_transactions(30)
        producer.begin_transaction()
        producer.produce("t", "a")
        producer.commit_transaction(30)
        consumer = Consumer({**cluster.client_config, "group.id": "g", "auto.offset.reset": "earliest"})
        consumer.subscribe(["t"])
        consumer.commit(consumer.poll(30), asynchronous=False)
        consumer.close()
        apis = "InitProducerId|Produce|EndTxn|OffsetCommit|LeaveGroup"
        requests, logged = requests_of(cluster, apis), cluster.requests(apis)
        fetch = next(each for each in requests_of(cluster, "Fetch") if each.delivered)
    assert [(each.time, each.api, each.topics, each.errors) for each in requests] == [
        (each["time"], each["api"], each["topics"], each["errors"]) for each in logged
    ]
    last = {each.api: each.content for each in requests}
    assert (last["InitProducerId"].transactional_id, last["InitProducerId"].transaction_timeout_ms) == ("tx", 45_000)
    assert [(row.topic, row.records, row.offset, row.is_transactional) for row in last["Produce"].batches] == [
        ("t", 1, 0, True)
    ]
    assert last["EndTxn"].commits_transaction is True
    assert (fetch.fetch_offsets, fetch.delivered) == ({("t", 0): 0}, [("t", 0)])
    assert {(row.group, row.topic) for row in last["OffsetCommit"].offsets} == {("g", "t")}
    assert last["LeaveGroup"].is_leaving and last["LeaveGroup"].member_ids == last["OffsetCommit"].member_ids


def test_the_default_partition_count_is_found_without_creating_the_topic():
    with Cluster(config={"num.partitions": 3}) as cluster:
        assert (default_partition_count(cluster, "new"), cluster.topics()) == (3, [])
