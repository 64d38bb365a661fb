"""`end_transaction` on the transactions of real producers, which may still be running."""

import subprocess
import sys
import warnings
from contextlib import closing

import pytest
from confluent_kafka import Consumer, KafkaException, TopicPartition

from klamm.findings import Kind
from klamm.testing import Cluster, ControlError, KlammWarning
from tests.cluster_settings import LONG_TIMEOUTS
from tests.control.members import producer_of
from tests.finding_kinds import stops

APPLICATION = """
import os, sys
from confluent_kafka import Producer
producer = Producer({"bootstrap.servers": sys.argv[1], "transactional.id": "billing"})
producer.init_transactions(30)
producer.begin_transaction()
producer.produce("invoices", b"first", partition=0)
producer.flush(30)
os._exit(0)
"""


@pytest.fixture(scope="module")
def shared():
    with Cluster(topics=["orders", "invoices"]) as cluster:
        yield cluster


@pytest.fixture
def cluster(shared):
    shared.reset()
    return shared


def begin(cluster):
    """Return a producer that has written the first record of a transaction."""
    producer = producer_of(cluster, **{"transactional.id": "billing"})
    for topic in ("orders", "invoices"):  # librdkafka would look them up only after a second
        producer.list_topics(topic, 30)
    producer.init_transactions(30)
    producer.begin_transaction()
    producer.produce("invoices", b"first", partition=0)
    assert producer.flush(30) == 0
    return producer


def invoices(cluster):
    return [record.value for record in cluster.records("invoices")]


def test_an_abort_keeps_the_producer_from_committing_its_offsets(cluster):
    producer = begin(cluster)
    assert cluster.end_transaction("billing", commit=False)["state"] == "aborted"
    with closing(Consumer({**cluster.client_config, "group.id": "billing"})) as consumer:
        offsets = [TopicPartition("orders", 0, 1)]
        with pytest.raises(KafkaException, match="_FENCED"):
            producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), 30)
    with pytest.raises(ControlError, match="has no open transaction: its state is CompleteAbort"):
        cluster.end_transaction("billing")
    begin(cluster).commit_transaction(30)
    assert [record.offset for record in cluster.records("invoices", count=1)] == [2]


def test_a_commit_for_a_running_producer_must_be_allowed_and_fences_it(cluster):
    producer = begin(cluster)
    with stops(Kind.PARTIAL_COMMIT, "billing"):
        cluster.end_transaction("billing")
    assert invoices(cluster) == []
    assert cluster.end_transaction("billing", allow=["partial-commit"])["state"] == "committed"
    producer.produce("orders", b"second", partition=0)
    with pytest.raises(KafkaException, match="_FENCED"):
        producer.commit_transaction(30)
    assert invoices(cluster) == [b"first"]


def test_a_commit_for_a_killed_producer(cluster):
    predecessor = begin(cluster)
    subprocess.run([sys.executable, "-c", APPLICATION, cluster.bootstrap_servers], check=True, timeout=60)
    with warnings.catch_warnings(action="error", category=KlammWarning):
        cluster.end_transaction("billing")
    assert invoices(cluster) == [b"first"]
    assert predecessor.list_topics(timeout=30).brokers


@pytest.mark.soak("takes long: the broker starts twice")
def test_a_running_producer_is_found_in_a_restarted_child_process(tmp_path):
    with Cluster(process=True, data_dir=tmp_path, config=LONG_TIMEOUTS, topics=["orders", "invoices"]) as cluster:
        begin(cluster).abort_transaction(30)
        cluster.node(1, "restart")
        producer = begin(cluster)
        with stops(Kind.PARTIAL_COMMIT):
            cluster.end_transaction("billing")
        assert producer.flush(30) == 0


def test_an_abort_fences_at_transaction_version_0():
    with Cluster(topics=["orders", "invoices"], features={"transaction.version": 0}) as cluster:
        producer = begin(cluster)
        cluster.end_transaction("billing", commit=False)
        with pytest.raises(KafkaException, match="_FENCED"):
            producer.commit_transaction(30)
        assert invoices(cluster) == []
        with pytest.raises(ControlError, match="its state is Empty"):
            cluster.end_transaction("billing")
