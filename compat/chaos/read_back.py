"""Reads the brokers' logs and committed offsets for the checker, and compares the replicas' files.

It reads with new librdkafka consumers, which know only the bootstrap address.
"""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

import confluent_kafka
from confluent_kafka import KafkaError, TopicPartition

from compat.harness.cluster import ClusterTarget
from compat.history.checker import Checker, check_committed
from compat.history.ledger import Ledger
from klamm.kproto import records
from klamm.kproto.errors import ProtocolError

TIMEOUT_S = 60.0
# What a broker returns until it has loaded its groups; librdkafka leaves the retry to its user.
LOADING = (KafkaError.NOT_COORDINATOR, KafkaError.COORDINATOR_LOAD_IN_PROGRESS, KafkaError._TIMED_OUT)


class ReadBack:
    """Reads the topic of a ledger."""

    def __init__(self, bootstrap: str, topic: str, ledger: Ledger) -> None:
        self.bootstrap = bootstrap
        self.topic = topic
        self.ledger = ledger

    def check_committed(self, promised: Mapping[str, Mapping[int, int]]) -> None:
        """Compare the offsets that the broker has for each group with those that it has `promised` before."""
        for group, offsets in promised.items():
            check_committed(self.ledger, group, offsets, self._committed(group))

    def _committed(self, group: str) -> dict[int, int]:
        consumer = self._consumer(group)
        deadline = time.monotonic() + TIMEOUT_S
        requested = [TopicPartition(self.topic, p) for p in range(self.ledger.partitions)]
        try:
            while True:
                try:
                    stored = consumer.committed(requested, timeout=10)
                    return {tp.partition: tp.offset for tp in stored if tp.offset >= 0}
                except confluent_kafka.KafkaException as error:
                    if error.args[0].code() not in LOADING or time.monotonic() > deadline:
                        raise
                    time.sleep(0.05)
        finally:
            consumer.close()

    def read_on(self, checker: Checker, *, is_last: bool = False) -> int:
        """Read from the checker's positions to the last acknowledged record of each partition. Returns the count.

        Only the last read can tell whether a record is there that was acknowledged without an offset.
        """
        awaited = [each for each in checker.unread() if each.place or is_last]
        ends = dict(sorted((each.place.partition, each.place.offset or 0) for each in awaited if each.place))
        consumer = self._consumer("reader")
        consumer.assign([TopicPartition(self.topic, *position) for position in checker.positions.items()])
        try:
            return sum(self.check_batch(checker, batch) for batch in self._batches(consumer, checker, ends))
        finally:
            consumer.close()
            checker.check_found(awaited)

    def check_batch(self, checker: Checker, batch: Sequence[tuple[int, int, bytes | None]]) -> int:
        """Check records, and return their number. Without transactions, their offsets must also have no gaps."""
        expected = dict(checker.positions)
        for partition, offset, _ in batch:
            if offset != expected[partition]:
                self.ledger.violate(f"partition {partition}: offset {offset} was read after {expected[partition] - 1}")
            expected[partition] = offset + 1
        return checker.read(batch)

    def read_all(self) -> None:
        """Check the whole log, once nothing more is sent."""
        self.read_on(Checker(self.ledger, "the last reader"), is_last=True)

    def _batches(
        self, consumer: confluent_kafka.Consumer, checker: Checker, last_offsets: dict[int, int]
    ) -> Iterator[list[tuple[int, int, bytes | None]]]:
        deadline = time.monotonic() + TIMEOUT_S
        while time.monotonic() < deadline:
            behind = {partition for partition, last in last_offsets.items() if checker.positions[partition] <= last}
            if not behind:
                return
            batch = []
            for message in consumer.consume(5_000, timeout=0.2):
                partition, offset, error = message.partition(), message.offset(), message.error()
                if error is not None and error.code() == KafkaError._AUTO_OFFSET_RESET:
                    # The log ends before an acknowledged record: no use in waiting for it.
                    self.ledger.violate(f"reading on failed: {error}")
                    return
                if error is None and partition is not None and offset is not None:
                    batch.append((partition, offset, message.value()))
            # A long log takes its time. Other partitions do not count: they may grow for ever after a loss.
            if any(partition in behind for partition, _, _ in batch):
                deadline = time.monotonic() + TIMEOUT_S
            yield batch

    def _consumer(self, group: str) -> confluent_kafka.Consumer:
        settings = {"group.id": group, "enable.auto.commit": False, "auto.offset.reset": "error", "log_level": 0}
        return confluent_kafka.Consumer(settings | {"bootstrap.servers": self.bootstrap})


def replica_differences(cluster: ClusterTarget, topic: str) -> list[str]:
    """How the replicas of the topic differ, batch by batch. All nodes must have stopped."""
    differences = []
    places: dict[str, dict[int, Path]] = {}
    for node in cluster.brokers:
        for log_dir in node.log_dirs:
            for directory in log_dir.glob(f"{topic}-*"):
                if directory.name.removeprefix(f"{topic}-").isdecimal():
                    places.setdefault(directory.name, {})[node.node_id] = directory
    for partition, replicas in sorted(places.items()):
        held = {}
        for node_id, directory in replicas.items():
            try:
                held[node_id] = _batches_of(directory)
            except ProtocolError as error:
                differences.append(f"{partition} on node {node_id} cannot be read: {error}")
        if not held:
            continue
        (first, expected), *others = held.items()
        for node_id, batches in others:
            if batches == expected:
                continue
            offset = min(at for at in batches.keys() | expected if batches.get(at) != expected.get(at))
            differences.append(
                f"{partition}@{offset}: node {first} has {expected.get(offset)}, node {node_id} {batches.get(offset)}"
            )
    return differences


def _batches_of(directory: Path) -> dict[int, tuple[int, int, int]]:
    """Base offset -> last offset, leader epoch and CRC of every batch of a partition. Raises ProtocolError."""
    batches = {}
    for path in sorted(directory.glob("*.log")):
        for one in records.batches(path.read_bytes()):
            batch = records.validate_batch(one.view)
            batches[batch.base_offset] = (batch.last_offset, batch.partition_leader_epoch, batch.crc)
    return batches
