"""`fault("corrupt")`. The judges are the CRC checks of librdkafka and kafka-python."""

import itertools

import pytest
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from kafka import KafkaConsumer
from kafka import TopicPartition as PythonPartition
from kafka.errors import CorruptRecordError
from kafka.record import MemoryRecords

from compat.harness.waiting import wait_until
from klamm.faults.rules import parse_rule
from klamm.kproto.messages.fetch import FetchResponse
from klamm.testing import Cluster
from klamm.testing.wire import WireClient
from tests.control.request_log import ask, connect, fetch
from tests.proxy.conftest import Running
from tests.server.shares.share_member import ShareMember, begin_group, coordinator_of, topic_id_of

CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
TRIES = 20


@pytest.fixture(scope="module")
def running():
    with Cluster(topics=["t:2", "u"]) as cluster:
        yield cluster


@pytest.fixture
def shared(running):
    running.reset()
    return running


def validity(response):
    """Return for each partition which of its batches pass the CRC check."""
    rows = [row for topic in response.responses for row in topic.partitions]
    return [[batch.validate_crc() for batch in MemoryRecords(bytes(row.records or b""))] for row in rows]


def test_real_clients_fail_their_check_with_each_codec(shared):
    for codec in CODECS:
        producer = Producer({"bootstrap.servers": shared.bootstrap_servers, "compression.codec": codec})
        producer.produce("t", b"tea" * 100, partition=0)
        assert producer.flush(30) == 0
    settings = {"group.id": "g", "check.crcs": True, "fetch.wait.max.ms": 10, "fetch.error.backoff.ms": 0}
    offsets = list(itertools.islice(itertools.cycle(range(len(CODECS))), TRIES))

    for offset in offsets:
        consumer = Consumer({"bootstrap.servers": shared.bootstrap_servers, **settings})
        with shared.fault("corrupt", api="Fetch"):
            consumer.assign([TopicPartition("t", 0, offset)])
            error = consumer.poll(30).error()
        consumer.close()
        assert (error.code(), "failed CRC32C check" in error.str()) == (KafkaError._BAD_MSG, True)

    for offset in offsets:
        consumer = KafkaConsumer(bootstrap_servers=shared.bootstrap_servers, fetch_max_wait_ms=10)
        with shared.fault("corrupt", api="Fetch"), pytest.raises(CorruptRecordError, match="failed crc check"):
            consumer.assign([PythonPartition("t", 0)])
            consumer.seek(PythonPartition("t", 0), offset)
            consumer.poll(30_000)
        consumer.close()

    with connect(shared) as client:
        assert validity(ask(client, fetch(), 12)) == [[True] * len(CODECS)]


def test_only_records_of_the_selected_partition_count(shared):
    shared.produce("t", "tea", partition=0)
    with connect(shared) as client, shared.fault("corrupt", topic="t", partition=1) as rule:
        assert (validity(ask(client, fetch(partitions=(0, 1)), 12)), rule.hits) == ([[True], []], 0)
        shared.produce("t", "milk", partition=1)
        shared.produce("t", "rice" * 100_000, partition=1)
        assert (validity(ask(client, fetch(partitions=(0, 1)), 12)), rule.hits) == ([[True], [False, True]], 1)
        assert validity(ask(client, fetch(partitions=(0, 1)), 12)) == [[True], [True, True]]


def test_markers_and_skipped_records_do_not_count(shared):
    shared.produce("t", "tea", partition=0, transaction="aborted")
    with connect(shared) as client, shared.fault("corrupt", times=0) as rule:
        assert (validity(ask(client, fetch(isolation_level=1), 12)), rule.hits) == ([[True, True]], 0)
        shared.produce("t", "milk", partition=0)
        assert validity(ask(client, fetch(isolation_level=1), 12)) == [[True, True, False]]
        assert validity(ask(client, fetch(isolation_level=0), 12)) == [[False, True, True]]


def test_a_waiting_fetch_does_not_bypass_a_new_rule(shared):
    with connect(shared) as client:
        sent = client.send(fetch(max_wait_ms=60_000), 12)
        wait_until(lambda: len(shared.requests("Fetch", complete=False)), "the fetch")
        with shared.fault("corrupt"):
            shared.produce("t", "tea", partition=0)
            first = validity(client.receive(FetchResponse, 12, sent))
            assert (first if any(first) else validity(ask(client, fetch(), 12))) == [[False]]


def test_a_share_fetch(shared):
    with connect(shared) as client:
        topic_id = topic_id_of(client, "u")
        shared.produce("u", "tea")
        coordinator_of(client, "workers", topic_id)
        begin_group(client, "workers", topic_id)
        with shared.fault("corrupt", group="others", optional=True) as other, shared.fault("corrupt", group="workers"):
            member = ShareMember(client, "workers", topic_id)
            found = validity(member.ask_fetch(max_wait_ms=10_000))
            assert (found, other.hits) == ([[False]], 0)


def test_a_broker_in_a_child_process_keeps_its_files_whole(tmp_path):
    with Cluster(topics=["t"], process=True, data_dir=tmp_path) as cluster, connect(cluster) as client:
        with cluster.fault("corrupt", nth=2) as rule:
            assert validity(ask(client, fetch(), 12)) == [[]]
            cluster.produce("t", "tea" * 100_000)
            assert [validity(ask(client, fetch(), 12)) for _ in range(3)] == [[[True]], [[False]], [[True]]]
        assert rule.hits == 1


def test_the_proxy(shared):
    proxy = Running(shared.bootstrap_servers, [parse_rule("do=corrupt,topic=t,partition=1,times=1")])
    try:
        with WireClient(proxy.address) as client:
            shared.produce("t", "tea", partition=0)
            assert validity(ask(client, fetch(partitions=(0, 1)), 12)) == [[True], []]
            shared.produce("t", "milk", partition=1)
            assert validity(ask(client, fetch(partitions=(0, 1)), 12)) == [[True], [False]]
            assert validity(ask(client, fetch(partitions=(0, 1)), 12)) == [[True], [True]]
    finally:
        proxy.stop()
    assert sum("[fault: do=corrupt" in line for line in proxy.shown) == 1
