"""Recognizing a topic's partitioner after partitions were added."""

import zlib

import pytest

from klamm.client.key_placement import KeyPlacement


@pytest.mark.parametrize("earlier_counts", [[4], [7], [11], [3, 6], [5, 7], [1, 12]])
def test_a_stray_key_does_not_hide_the_partitioner(earlier_counts):
    placement = KeyPlacement("orders", 12)
    placement.add(b"placed by hand", 11)
    for count in earlier_counts:
        for number in range(50):
            key = b"customer-%d-%d" % (count, number)
            placement.add(key, zlib.crc32(key) % count)
    assert placement.best(["java"]) == "librdkafka"


def test_the_keys_of_a_single_partition_decide_nothing():
    placement = KeyPlacement("orders", 6)
    for number in range(50):
        placement.add(b"customer-%d" % number, 0)
    names = ["java", "librdkafka", "sarama"]
    assert [placement.best([name]) for name in names] == names
