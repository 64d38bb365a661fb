"""`produce` and `end_transaction`, checked with real consumers."""

import json
import time
from contextlib import closing
from datetime import UTC, datetime
from decimal import Decimal
from uuid import UUID

import pytest
from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer
from confluent_kafka.serialization import SerializationContext
from kafka.partitioner.default import murmur2

from compat.harness.waiting import wait_until
from klamm.testing import Cluster, ControlError
from tests.cluster_settings import LONG_TIMEOUTS
from tests.control.members import member

PAYMENT = {"type": "record", "name": "Payment", "fields": [{"name": "cents", "type": "long"}]}
SEED = {"schemas": [{"subject": "paid-value", "schema": PAYMENT}], "topics": {"t": 1, "wide": 5, "paid": 1}}


@pytest.fixture(scope="module")
def shared():
    with Cluster(registry=True, seed=SEED) as cluster:
        yield cluster


@pytest.fixture
def cluster(shared):
    shared.reset()
    return shared


def consume(cluster, topic="t", isolation="read_committed"):
    """The records of partition 0 as librdkafka reads them, and the offset at which it stops."""
    own = {"group.id": "reader", "enable.partition.eof": True, "isolation.level": isolation, "fetch.wait.max.ms": 1}
    with closing(Consumer({**cluster.client_config, **own, "enable.auto.commit": False})) as consumer:
        consumer.assign([TopicPartition(topic, 0, 0)])
        records = []
        while not (record := consumer.poll(20)).error():
            records.append(record)
        return records, record.offset()


def pairs(cluster, **options):
    records, end = consume(cluster, **options)
    return [(record.offset(), record.value()) for record in records], end


@pytest.mark.parametrize(
    ("value", "written"),
    [
        (b"\xff\x00", b"\xff\x00"),
        ("tée", "tée".encode()),
        ("", b""),
        (None, None),
        (0, b"0"),
        (False, b"false"),
        ([1, "a"], b'[1,"a"]'),
        ({"price": Decimal("1.10"), "id": UUID(int=1)}, b'{"price":1.10,"id":"00000000-0000-0000-0000-000000000001"}'),
        ({"at": datetime(2026, 1, 2, tzinfo=UTC), "x": 0.5}, b'{"at":"2026-01-02T00:00:00+00:00","x":0.5}'),
    ],
)
def test_forms_of_a_value(shared, value, written):
    offset = shared.produce("t", value)["records"][0]["offset"]
    assert {record.offset: record.value for record in shared.records("t")}[offset] == written


def test_key_headers_and_timestamp(cluster):
    result = cluster.produce("t", "v", key="k", headers=[("a", b"\xff"), ("a", None)], timestamp="2026-01-01T00:00:00")
    assert result["records"] == [{"partition": 0, "offset": 0, "timestamp": 1767225600000}]
    ((record,), _) = consume(cluster)
    assert (record.key(), record.headers(), record.timestamp()[1]) == (
        b"k",
        [("a", b"\xff"), ("a", None)],
        1767225600000,
    )


def test_keys_are_partitioned_as_in_java(cluster):
    keys = [f"customer-{number}" for number in range(40)]
    result = cluster.produce("wide", records=({"key": key, "value": "v"} for key in keys))
    assert [row["partition"] for row in result["records"]] == [(murmur2(key.encode()) & 0x7FFFFFFF) % 5 for key in keys]


def test_the_arguments_are_defaults_for_several_records(cluster):
    cluster.produce("wide", records=[{"value": "a"}, {"value": "b", "partition": 1, "key": None}], partition=3, key="k")
    cluster.produce("wide", values=["c", {"d": 1}])
    assert [(each.partition, each.key, each.value) for each in cluster.records("wide")] == [
        (0, None, b"c"), (0, None, b'{"d":1}'), (1, None, b"b"), (3, b"k", b"a"),
    ]  # fmt: skip


def test_fault_rules_do_not_apply(cluster):
    rule = cluster.fault("lose_request", times=0, optional=True)
    cluster.produce("t", "a", transaction="committed")
    assert (rule.clear(), len(cluster.records("t"))) == (0, 1)


def test_a_schema_is_applied_as_by_confluents_serializer(cluster):
    cluster.produce("paid", values=[{"cents": 350}, None], value_schema="latest")
    cluster.produce("paid", b"\xff", value_schema="latest", serialize=False)
    good, tombstone, bad = (record.value() for record in consume(cluster, "paid")[0])
    with SchemaRegistryClient({"url": cluster.registry_url}) as registry:
        read, context = AvroDeserializer(registry), SerializationContext("paid", "value")
        assert (read(good, context), tombstone, bad) == ({"cents": 350}, None, good[:5] + b"\xff")
        with pytest.raises((EOFError, IndexError)):
            read(bad, context)


def test_transactions(cluster):
    cluster.produce("t", "aborted", transaction="aborted")
    cluster.produce("t", "committed", transaction="committed")
    assert pairs(cluster) == ([(2, b"committed")], 4)  # a marker has the last offset
    first, second = (cluster.produce("t", name, transaction="open")["transactional_id"] for name in ("first", "second"))
    cluster.produce("t", "behind")
    assert pairs(cluster) == ([(2, b"committed")], 4)
    assert len(pairs(cluster, isolation="read_uncommitted")[0]) == 5
    cluster.end_transaction(first)
    assert cluster.end_transaction(second, commit=False)["state"] == "aborted"
    assert [record.value for record in cluster.records("t")] == [b"committed", b"first", b"behind"]
    with pytest.raises(ControlError, match="has no open transaction: its state is CompleteCommit"):
        cluster.end_transaction(first)
    with pytest.raises(ControlError, match="there is no transactional id x; no transaction is open"):
        cluster.end_transaction("x")


def test_a_gap_survives_replication_and_restarts(tmp_path):
    with Cluster(brokers=2, controllers=1, topics=["t"], data_dir=tmp_path) as cluster:
        cluster.produce("t", "a")
        cluster.produce("t", values=["b", "c"], gap=5)
        cluster.move("t")
        expected = [(0, b"a"), (6, b"b"), (7, b"c")], 8
        assert pairs(cluster) == expected
        cluster.outage()
        cluster.end_outage()
        assert pairs(cluster) == expected


def test_a_group_has_no_lag_behind_odd_records(cluster):
    cluster.produce("t", "a", gap=3, transaction="committed")
    cluster.produce("t", "b", transaction="aborted")
    with member(cluster) as reader:
        cluster.wait(group="g", lag=0)
    assert reader.values == [b"a"]


def test_a_missing_topic_is_created_only_if_the_cluster_does_that():
    with Cluster(topics=["orders"], config={"auto.create.topics.enable": False}) as cluster:
        with pytest.raises(ControlError, match=r"topic order does not exist; did you mean orders\?"):
            cluster.produce("order", "a")
        with pytest.raises(ControlError, match="a record with a schema needs the Schema Registry"):
            cluster.produce("orders", {}, value_schema="latest")
    with Cluster(config={"num.partitions": 2}) as cluster:
        assert cluster.produce("new", "a", partition=1)["records"][0]["partition"] == 1


@pytest.mark.parametrize(
    ("topic", "arguments", "message"),
    [
        ("t", {"value": "a", "values": ["b"]}, "only one of value, values and records, not value and values"),
        ("t", {"value": [b"a", b"b"]}, "contains b'a', which JSON cannot express; for several records, use values"),
        ("t", {"value": {1: 2}}, "the field name 1, but JSON needs strings"),
        ("t", {"values": ["a", {"b"}]}, "record 2 of t: value contains {'b'}"),
        ("t", {"values": "abc"}, "values must be a list"),
        ("t", {"records": ["a"]}, "a record is a mapping such as"),
        ("t", {"records": [{"cents": 1}]}, "no other fields than"),
        ("t", {"value": "\ud800"}, "record 1 of t"),
        ("t", {"value": "a", "headers": ["b"]}, '"headers" must be'),
        ("t", {"value": "a", "timestamp": 1.5}, "timestamp must be whole milliseconds"),
        ("t", {"value": "a", "timestamp": "2999-01-01"}, "record 1 of t is refused: INVALID_TIMESTAMP"),
        ("t", {"value": "a", "transaction": "abort"}, "one of committed, aborted, open"),
        ("t", {"value": "a", "serialize": False}, "no effect without value_schema"),
        (
            "t",
            {"records": [{"value": "a"}, {"value": "b", "partition": 1}]},
            "has 1 partition, so it has no partition 1",
        ),
        ("t", {"values": ["a", "x" * 2_000_000], "transaction": "committed"}, "record 2 of t is refused: MESSAGE_TOO"),
        ("new", {"value": "a", "partition": 1}, "would be created with 1 partition"),
        ("a b", {"value": "a"}, "INVALID_TOPIC_EXCEPTION"),
        ("paid", {"values": [{"cents": 1}, {"cents": "x"}], "value_schema": "latest"}, "record 2 of paid: value.cents"),
    ],
)
def test_a_wrong_argument_changes_nothing(cluster, topic, arguments, message):
    with pytest.raises(ControlError) as raised:
        cluster.produce(topic, **arguments)
    assert (message in str(raised.value), raised.value.status) == (True, 400), str(raised.value)
    assert cluster.topics() == ["paid", "t", "wide"]
    assert cluster.records("t") == cluster.records("paid") == []


def test_an_unknown_argument_names_the_known_ones(cluster):
    with pytest.raises(TypeError, match=r"'partiton'.*; it takes topic, value, key, headers, partition,"):
        cluster.produce("t", "a", partiton=0)


def test_nodes_in_child_processes():
    with Cluster(brokers=2, controllers=1, process=True, config=LONG_TIMEOUTS, topics=["t:2"]) as cluster:
        cluster.produce("t", records=[{"value": {"n": Decimal("1.10")}, "partition": index} for index in (0, 1)], gap=1)
        pending = cluster.produce("t", "late", transaction="open")
        cluster.end_transaction(pending["transactional_id"])
        records = cluster.records("t", decode="json", where={"value": {"n": 1.1}})
        assert [(each.offset, json.dumps(each.value)) for each in records] == [(1, '{"n": 1.1}')] * 2


def test_a_gap_does_not_keep_a_segment_from_compaction():
    config = {"cleanup.policy": "compact", "max.compaction.lag.ms": 3_600_000, "min.cleanable.dirty.ratio": 1}
    with Cluster() as cluster:
        cluster.create_topic("lagging", config=config)
        cluster.produce("lagging", values=["1", "2"], key="k", gap=3)
        cluster.advance("2h")
        cluster.produce("lagging", "3", key="z")
        cluster.advance("2h")
        wait_until(lambda: [each.value for each in cluster.records("lagging")] == [b"2", b"3"])


@pytest.mark.parametrize("timestamps", [(0, 0), (2000, 1000)])
def test_a_gap_does_not_hide_the_highest_timestamp(cluster, timestamps):
    cluster.create_topic("stamped", 2, config={"retention.ms": -1})
    cluster.produce("stamped", records=[{"partition": n, "timestamp": ms} for n, ms in enumerate(timestamps)], gap=3)
    admin = AdminClient(cluster.client_config)
    (found,) = admin.list_offsets({TopicPartition("stamped", 1): OffsetSpec.max_timestamp()}).values()
    assert (found.result(60).offset, found.result().timestamp) == (3, timestamps[1])


@pytest.mark.parametrize("kind", ["CreateTime", "LogAppendTime"])
@pytest.mark.parametrize("timestamps", [[1000], [None, 1000], [1000, None]])
def test_a_gap_before_old_records_does_not_hide_them_from_a_search_by_time(cluster, timestamps, kind):
    cluster.create_topic("mixed", config={"retention.ms": -1, "message.timestamp.type": kind})
    cluster.produce("mixed", records=[{"value": "a", "timestamp": each} for each in timestamps], gap=3)
    with closing(Consumer(cluster.client_config | {"group.id": "g"})) as consumer:
        (found,) = consumer.offsets_for_times([TopicPartition("mixed", 0, 0)], 60)
    assert found.offset == 3


def test_a_gap_does_not_hide_records_from_the_near_future(cluster):
    cluster.create_topic("ahead", config={"segment.ms": 60_000})
    cluster.produce("ahead", "a", timestamp=int(time.time() + 1800) * 1000, gap=3)
    with closing(Consumer(cluster.client_config | {"group.id": "g"})) as consumer:
        (found,) = consumer.offsets_for_times([TopicPartition("ahead", 0, 0)], 60)
    assert found.offset == 3


@pytest.mark.parametrize("days", [-30, 30])
def test_the_gap_before_a_refused_timestamp_does_not_hide_the_next_record(cluster, days):
    cluster.create_topic("strict", config={"message.timestamp.before.max.ms": 60_000})
    now_ms = int(time.time() * 1000)
    with pytest.raises(ControlError, match="INVALID_TIMESTAMP"):
        cluster.produce("strict", "refused", timestamp=now_ms + days * 86_400_000, gap=3)
    written = cluster.produce("strict", "a")
    with closing(Consumer(cluster.client_config | {"group.id": "g"})) as consumer:
        (found,) = consumer.offsets_for_times([TopicPartition("strict", 0, 0)], 60)
    assert found.offset == written["records"][0]["offset"]


@pytest.mark.parametrize("is_first", [True, False])
def test_a_gap_does_not_hide_later_records_from_a_search_by_time(cluster, is_first):
    now_ms = int(time.time() * 1000)
    cluster.create_topic("rolled", config={"internal.segment.bytes": 1000})
    cluster.produce("rolled", "old", gap=3 * is_first, timestamp=now_ms - 60_000)
    cluster.produce("rolled", "x" * 900, gap=3 * (not is_first), timestamp=now_ms)
    with closing(Consumer(cluster.client_config | {"group.id": "g"})) as consumer:
        (found,) = consumer.offsets_for_times([TopicPartition("rolled", 0, now_ms - 1000)], 60)
    assert found.offset == 4
