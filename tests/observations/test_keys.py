"""One key in two partitions, and what merely looks like that."""

import zlib

import pytest
from kafka import KafkaProducer

from klamm.client.murmur2 import murmur2
from tests.observations.clients import KEYS, kinds, new_producer, observed, send


def java_partition(key, count):
    return (murmur2(key.encode()) & 0x7FFFFFFF) % count


def produce(cluster, topic, keys, **arguments):
    cluster.produce(topic, records=[{"key": key, "value": "v"} for key in keys], **arguments)


def test_the_produce_control_and_librdkafka(cluster):
    key = next(key for key in KEYS if java_partition(key, 3) != zlib.crc32(key.encode()) % 3)
    produce(cluster, "three", [key])
    send(new_producer(cluster), "three", [key])
    text = (
        f"Key '{key}' of topic three is in partition {java_partition(key, 3)} from klamm's produce control or seed "
        f"(murmur2, as in Java), and in partition {zlib.crc32(key.encode()) % 3} from client rdkafka (CRC32, as in "
        "librdkafka), so its records have no order. Use one partitioner in all clients, such as "
        "partitioner=murmur2_random in librdkafka."
    )
    assert observed(cluster) == [("key-in-two-partitions", text)]


@pytest.mark.parametrize(("partitioner", "name"), [("consistent", "CRC32"), ("fnv1a", "FNV-1a"), ("murmur2", "")])
def test_two_clients(cluster, partitioner, name):
    producer = KafkaProducer(bootstrap_servers=cluster.bootstrap_servers, compression_type="gzip")
    for key in KEYS:
        producer.send("three", b"value", key.encode())
    producer.close()
    send(new_producer(cluster, partitioner=partitioner), "three", KEYS)
    assert [f"from client rdkafka ({name}" in text for _, text in observed(cluster)] == [True] * bool(name)


def test_explicit_partitions(cluster):
    producer = new_producer(cluster)
    produce(cluster, "three", KEYS)
    for index in range(3):
        send(producer, "three", KEYS, partition=index)
    assert kinds(cluster) == []
    cluster.reset()
    send(producer, "three", KEYS)
    for key in KEYS:
        produce(cluster, "three", [key], partition=java_partition(key, 3))
    assert kinds(cluster) == []


def test_null_and_empty_keys(cluster):
    for index in range(3):
        send(new_producer(cluster, client_id=f"app-{index}"), "three", [None, ""], partition=index)
    produce(cluster, "three", [None, ""])
    assert kinds(cluster) == []


def test_added_partitions(cluster):
    """The key's old partition is where CRC32 would put it now."""
    keys = (f"key-{number}" for number in range(1000))
    key = next(key for key in keys if java_partition(key, 2) == zlib.crc32(key.encode()) % 3 != java_partition(key, 3))
    cluster.create_topic("growing", partitions=2)
    send(new_producer(cluster, partitioner="murmur2"), "growing", [key])
    cluster.add_partitions("growing", 3)
    produce(cluster, "growing", [key])
    assert len({record.partition for record in cluster.records("growing")}) == 2
    assert kinds(cluster) == []


def test_records_that_have_replaced_the_logged_ones(cluster):
    produce(cluster, "three", KEYS)
    cluster.reset()
    for key in KEYS:  # at the offsets of the deleted records, but with explicit partitions
        produce(cluster, "three", [key], partition=java_partition(key, 3), timestamp=1)
    send(new_producer(cluster), "three", KEYS)
    assert kinds(cluster) == []


def test_an_explicit_partition_that_matches_another_librarys_hash(cluster):
    key = next(key for key in KEYS if java_partition(key, 3) != zlib.crc32(key.encode()) % 3)
    produce(cluster, "three", [key])
    producer = KafkaProducer(bootstrap_servers=cluster.bootstrap_servers)
    producer.send("three", b"value", key.encode(), partition=zlib.crc32(key.encode()) % 3).get(30)
    producer.close()
    assert kinds(cluster) == []
    send(new_producer(cluster, client_id="shop"), "three", [key])
    ((_, text),) = observed(cluster)
    assert "from client shop (CRC32" in text
