"""Tests that DeleteRecords and retention leave the same transaction state on both brokers, also on each
other's files.
"""

from __future__ import annotations

import time
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from compat.harness.connection import COMMITTED, TIMEOUT_S, Connection, alter, create_topic, run_operation
from compat.harness.waiting import wait_until
from compat.storage.builder import TIMESTAMP
from compat.storage.directory import LIVELY, SharedDirectory
from compat.storage.librdkafka import values
from compat.storage.reading import Reading, differences, read_all
from compat.storage.shared_directory.transactions import Producer
from klamm.client.offsets import EARLIEST, LATEST
from klamm.client.topics import delete_records
from klamm.kproto import records

pytestmark = [pytest.mark.not_in_ci("starts real Kafka"), pytest.mark.needs("java", "mvn")]

SMALL = {"internal.segment.bytes": "3000", "index.interval.bytes": "500", "retention.ms": "-1"}
RETENTION_MS, RETENTION_BYTES = 3_600_000, 6000
TOPICS = ("deleted", "aged", "sized")
COMMITS, ABORTS, STAYS_OPEN = "commits", "aborts", "stays open"


class Steps:
    """Transactions of three producers in each topic. Parts of them are removed before and after their ends."""

    def __init__(self, place: SharedDirectory, connection: Connection) -> None:
        self.seen: dict[str, Any] = {}
        self._place, self._connection = place, connection
        self._producers = {
            (topic, name): Producer(f"{topic}, {name}", topic, is_new=True)
            for topic in TOPICS
            for name in (COMMITS, ABORTS, STAYS_OPEN)
        }

    def run(self) -> None:
        for topic in TOPICS:
            create_topic(self._place.bootstrap, topic, 1, SMALL)
        for producer in self._producers.values():
            producer.begin(self._connection)
        self._write(6, COMMITS, ABORTS)
        self._end(COMMITS, ABORTS)
        self._write(8, COMMITS, ABORTS, STAYS_OPEN)
        self._remove("within a committed transaction", 3)
        self._remove("within open transactions", self._end_offset("deleted") - 5)
        self._end(COMMITS, ABORTS)
        self._write(4, COMMITS, ABORTS)
        self._remove("one is older than the others", self._end_offset("deleted") - 2)
        self._end(*(COMMITS, ABORTS, STAYS_OPEN))
        self._remove("all have ended", self._end_offset("deleted") - 1)

    def _write(self, rounds: int, *names: str) -> None:
        """Records that are older than the retention time. Markers are not."""
        for topic in TOPICS:
            for number in range(rounds):
                for name in names:
                    value = f"{name} {number} ".encode().ljust(400, b".")
                    self._producers[topic, name].write(self._connection, value, timestamp=TIMESTAMP)

    def _end(self, *names: str) -> None:
        for topic in TOPICS:
            for name in names:
                self._producers[topic, name].end(self._connection, commit=name != ABORTS)

    def _end_offset(self, topic: str) -> int:
        return self._connection.offset(topic, 0, LATEST).offset

    def _remove(self, step: str, offset: int) -> None:
        """Delete records of one topic, have retention remove records of the others, and look at what is left."""
        run_operation(self._place.bootstrap, delete_records({("deleted", 0): offset}))
        alter(self._place.bootstrap, "aged", {"retention.ms": str(RETENTION_MS)})
        alter(self._place.bootstrap, "sized", {"retention.bytes": str(RETENTION_BYTES)})
        for topic in TOPICS:
            wait_until(partial(self._settled, topic), f"retention of {topic}", timeout_s=TIMEOUT_S)
        # Segments must not end earlier because retention removes the active one.
        alter(self._place.bootstrap, "aged", {"retention.ms": "-1"})
        alter(self._place.bootstrap, "sized", {"retention.bytes": "-1"})
        for topic in TOPICS:
            self.seen[f"{step}: {topic}"] = (
                self._connection.offset(topic, 0, EARLIEST).offset,
                self._connection.offset(topic, 0, LATEST, COMMITTED).offset,
                self._end_offset(topic),
                values(self._connection.bootstrap, topic, "read_committed"),
            )

    def _settled(self, topic: str) -> bool:
        """True if retention may remove nothing more, by the files of the partition."""
        try:
            return self._may_stay(topic)
        except FileNotFoundError:
            return False  # it is removing one

    def _may_stay(self, topic: str) -> bool:
        start = self._connection.offset(topic, 0, EARLIEST).offset
        paths = sorted((self._place.data_dir / f"{topic}-0").glob("*.log"))
        if topic == "deleted":
            return len(paths) == 1 or start < int(paths[1].stem)
        if start != int(paths[0].stem):
            return False
        if topic == "sized":
            return sum(path.stat().st_size for path in paths[1:]) < RETENTION_BYTES
        newest = max([batch.max_timestamp for batch in records.batches(paths[0].read_bytes())], default=None)
        return newest is None or time.time() * 1000 - newest < RETENTION_MS


def test_both_leave_the_same(tmp_path: Path) -> None:
    seen: dict[str, dict[str, Any]] = {}
    left: dict[str, Reading] = {}
    places = {kind: SharedDirectory(tmp_path / kind) for kind in ("klamm", "kafka")}
    for kind, place in places.items():
        broker = place.start(kind, **LIVELY)
        connection = Connection(place.bootstrap)
        try:
            steps = Steps(place, connection)
            steps.run()
            seen[kind], left[kind] = steps.seen, read_all(place.bootstrap, ())
            broker.stop()
        finally:
            connection.close()
            broker.kill()
    assert seen["klamm"] == seen["kafka"]
    assert all(start > 0 for start, *_ in seen["klamm"].values())
    for kind, other in (("klamm", "kafka"), ("kafka", "klamm")):
        broker = places[kind].start(other)
        try:
            assert differences(left[kind], read_all(places[kind].bootstrap, ())) == []
            broker.stop()
        finally:
            broker.kill()
