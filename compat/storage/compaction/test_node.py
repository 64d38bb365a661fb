"""Tests compaction on a running node: of a topic whose cleanup policy changes, and of group offsets, with dynamic
configs.
"""

from __future__ import annotations

from typing import Any

from confluent_kafka import Consumer, KafkaException, TopicPartition

from compat.harness.connection import alter, create_topic
from compat.harness.data_dir import checkpointed
from compat.harness.targets import KlammTarget
from compat.harness.waiting import wait_until
from compat.storage.librdkafka import Producer, messages
from klamm.client.configs import BROKER
from klamm.log.disk.checkpoint import CLEANER_OFFSET

KEYS = 50


def _cleaned(node: KlammTarget, topic: str) -> int:
    return checkpointed(node.data_dir, CLEANER_OFFSET).get((topic, 0), 0)


def _write(node: KlammTarget, count: int, *, first: int = 0) -> None:
    producer = Producer(node.bootstrap, linger_ms=5)
    for n in range(first, first + count):
        producer.produce("t", key=b"k%d" % (n % KEYS), value=b"%d " % n * 40)
        if n % 1000 == 999:
            producer.await_acknowledgements()
    producer.await_acknowledgements()


def _read(node: KlammTarget) -> list[tuple[Any, Any]]:
    return [(message.key(), message.value()) for message in messages(node.bootstrap, [("t", 0)])]


def _has_coordinator(consumer: Any) -> bool:
    try:
        consumer.committed([TopicPartition("t", 0)], timeout=5)
    except KafkaException:
        return False
    return True


def _is_complete(kept: list[tuple[bytes, bytes]], count: int) -> bool:
    """Whether the last value of each key is the last one written."""
    last = dict(kept)
    return all(last[b"k%d" % (n % KEYS)] == b"%d " % n * 40 for n in range(count - KEYS, count))


def test_a_topic_whose_policy_changes_live() -> None:
    node = KlammTarget({"log.cleaner.backoff.ms": "3600000"})
    with node:
        config = {"segment.bytes": "1048576", "min.cleanable.dirty.ratio": "0.1", "file.delete.delay.ms": "100"}
        create_topic(node.bootstrap, "t", 1, config)
        _write(node, 20_000)
        alter(node.bootstrap, "t", {"cleanup.policy": "compact"})
        assert _cleaned(node, "t") == 0, "the cleaner rests for an hour"
        alter(node.bootstrap, "1", {"log.cleaner.backoff.ms": "200"}, BROKER)
        wait_until(lambda: _cleaned(node, "t") > 10_000, node.log_tail, timeout_s=60)
        wait_until(lambda: not list((node.data_dir / "t-0").glob("*.deleted")), node.log_tail, timeout_s=60)
        kept = _read(node)
        assert len(kept) < 10_000 and _is_complete(kept, 20_000)
        assert sum(path.stat().st_size for path in (node.data_dir / "t-0").glob("*.log")) < 2_500_000
        for kill in (False, True):
            node.restart(kill)
            assert _read(node) == kept
        before = _cleaned(node, "t")
        alter(node.bootstrap, "t", {"cleanup.policy": "delete"})
        _write(node, 20_000, first=20_000)
        assert _cleaned(node, "t") == before
        assert len(_read(node)) == len(kept) + 20_000
        alter(node.bootstrap, "t", {"cleanup.policy": "compact"})
        wait_until(lambda: _cleaned(node, "t") > 30_000, node.log_tail, timeout_s=60)
        kept = _read(node)
        assert len(kept) < 10_000 and _is_complete(kept, 40_000)


def test_the_offsets_of_groups_are_compacted() -> None:
    node = KlammTarget(
        {"log.cleaner.backoff.ms": "200", "offsets.topic.num.partitions": "1", "offsets.topic.segment.bytes": "1048576"}
    )
    partitions = range(100)
    with node:
        create_topic(node.bootstrap, "t", len(partitions))
        consumer = Consumer({"bootstrap.servers": node.bootstrap, "group.id": "g"})
        wait_until(lambda: _has_coordinator(consumer), node.log_tail, timeout_s=60)
        directory = node.data_dir / "__consumer_offsets-0"
        rounds = 0
        while _cleaned(node, "__consumer_offsets") == 0:
            assert rounds < 2000, node.log_tail()
            offsets = [TopicPartition("t", n, rounds) for n in partitions]
            consumer.commit(offsets=offsets, asynchronous=False)
            rounds += 1
        consumer.close()
        logs = sorted(directory.glob("*.log"))
        assert len(logs) > 1 and logs[0].stat().st_size < 100_000
        for kill in (False, True):
            node.restart(kill)
            consumer = Consumer({"bootstrap.servers": node.bootstrap, "group.id": "g"})
            wait_until(lambda: _has_coordinator(consumer), node.log_tail, timeout_s=60)  # noqa: B023
            committed = consumer.committed([TopicPartition("t", n) for n in partitions], timeout=30)
            assert {partition.offset for partition in committed} == {rounds - 1}
            consumer.close()
