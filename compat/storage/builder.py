"""Fills a data directory with every kind of data that a broker can write, across several restarts.

That includes all codecs, idempotent and transactional producers, multi-segment transactions with every outcome,
compacted, truncated and expired logs, and groups of both protocols. The seed determines every choice.
"""

from __future__ import annotations

import random
import time
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Any

from confluent_kafka import Consumer, TopicPartition

from compat.harness.connection import (
    TIMEOUT_S,
    Connection,
    alter,
    await_leaders,
    create_topic,
    run_operation,
)
from compat.harness.data_dir import checkpointed
from compat.harness.waiting import wait_until
from compat.kit.differential.run import batch
from compat.storage.directory import LIVELY, Running, SharedDirectory
from compat.storage.librdkafka import CODECS, Producer, client_settings
from klamm.client import topics
from klamm.client.offsets import log_ranges
from klamm.log.disk.checkpoint import CLEANER_OFFSET, LOG_START_OFFSET

TIMESTAMP = 1_700_000_000_000
GROUPS = ("classic", "new", "transactional", "in transaction")
SEGMENT_MS = 10_000
_ROLLING = {"segment.ms": str(SEGMENT_MS)}
_SMALL = {"internal.segment.bytes": "16384", "index.interval.bytes": "500", "segment.ms": str(10**12)}
"""Topics with the markers of transactions roll by size: a marker's time is the present, the data's is not."""
_COMPACT = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.01", "delete.retention.ms": "0"}
TOPICS: dict[str, tuple[int, dict[str, str]]] = {
    "plain": (2, _ROLLING),
    "small.index": (1, _ROLLING | {"index.interval.bytes": "200"}),
    **{f"stored.{codec}": (1, _ROLLING | {"compression.type": codec}) for codec in ("uncompressed", *CODECS[1:])},
    "appended": (1, {"message.timestamp.type": "LogAppendTime"}),
    "transactions": (2, _SMALL),
    "compacted": (1, _SMALL | _COMPACT),
    "both": (1, _SMALL | {"cleanup.policy": "compact,delete"}),
    "expired": (1, _ROLLING | {"retention.bytes": "4000", "file.delete.delay.ms": "100"}),
    "aged": (1, _ROLLING | {"retention.ms": "1000"}),
    "deleted": (2, _ROLLING),
    "raw": (1, {}),
    "empty": (3, {}),
}
"""The number of partitions and the settings of each topic."""
COMPACTED = ("compacted", "both")

ENDED_BY_ITS_PRODUCER = "open-1"
ENDED_BY_TIMEOUT = "open-2"
"""The transactions that are left open, by their transactional ids."""
OPEN_TIMEOUT_MS = 20_000


class Builder:
    """Fills a place, whichever broker serves it. `size` scales the numbers of records.

    `is_text`: values are text without line ends, so that each record is one line in the output of kafka-dump-log.
    """

    def __init__(self, place: SharedDirectory, seed: int, size: int = 1, *, is_text: bool = False) -> None:
        self.place = place
        self._chance = random.Random(seed)
        self._size, self._is_text = size, is_text
        self._clock = TIMESTAMP
        self._lives = 0
        self._producers: dict[str, Producer] = {}
        self._producer: tuple[int, int] | None = None

    def make(self, kind: str, lives: int = 3) -> Running:
        """Run a broker so often on an empty place, and kill every second run. Returns the last one, running."""
        for n in range(lives):
            broker = self.place.start(kind, **LIVELY)
            if n == 0:
                for name, (partitions, config) in (TOPICS | {"gone": (1, {})}).items():
                    create_topic(self.place.bootstrap, name, partitions, config)
            self.fill()
            if n < lives - 1:
                broker.kill() if n % 2 else broker.stop()
        self._last_touches()
        return broker

    def fill(self) -> None:
        """What every run of a broker adds to every topic."""
        await_leaders(self.place.bootstrap)
        self._lives += 1
        self._producers.clear()
        for codec in CODECS:
            self._produce("plain", codec, (0, 1), headers=True)
        self._produce("small.index", "none", (0,))
        for codec in CODECS:
            self._produce(f"stored.{'uncompressed' if codec == 'none' else codec}", self._chance.choice(CODECS), (0,))
        self._produce("appended", "lz4", (0,))
        self._produce("compacted", "lz4", (0,), keys=20)
        self._produce("both", "none", (0,), keys=20)
        self._produce("expired", "none", (0,), rounds=6)
        self._produce("aged", "zstd", (0,), rounds=3)
        self._produce("deleted", "gzip", (0, 1))
        self._raw()
        self._commit()
        self._transact("transactions", ("t-1", "t-2", "t-3"))
        self._transact("compacted", ("t-4", "t-5"), keys=10)
        self._commit_in_transaction()

    def delete(self) -> None:
        """Move the log starts of a topic up, into the middle of what there is."""
        for index in (0, 1):
            partition = "deleted", index
            middle = sum(self._range(*partition)) // 2 + index
            start = run_operation(self.place.bootstrap, topics.delete_records({partition: middle}))[partition]
            wait_until(partial(self._starts_at, index, start), "a log start on the disk", timeout_s=TIMEOUT_S)

    def _range(self, topic: str, index: int = 0, *, is_committed: bool = False) -> tuple[int, int]:
        """The first offset of a log, and the one after its last record."""
        return run_operation(self.place.bootstrap, log_ranges([(topic, index)], is_committed=is_committed))[
            topic, index
        ]

    def _starts_at(self, index: int, start: int) -> bool:
        """Whether a broker that is killed now will find the log start: by its checkpoint, or by the first segment."""
        stored = checkpointed(self.place.data_dir, LOG_START_OFFSET).get(("deleted", index))
        return start in (stored, *self._bases(f"deleted-{index}")[:1])

    def _bases(self, partition: str) -> list[int]:
        return sorted(int(path.stem) for path in (self.place.data_dir / partition).glob("*.log"))

    def _last_touches(self) -> None:
        bootstrap = self.place.bootstrap
        self.delete()
        self._compacted()
        wait_until(lambda: self._range("expired")[0] and self._range("aged")[0], "retention", timeout_s=TIMEOUT_S)
        # Later runs must not expire more records, however long they take.
        alter(bootstrap, "expired", {"retention.bytes": "-1"})
        alter(bootstrap, "aged", {"retention.ms": "-1"})
        self._leave_open()
        run_operation(bootstrap, topics.delete_topics(["gone"]))
        run_operation(bootstrap, topics.await_topics(["gone"], partitions=0))

    def _compacted(self) -> None:
        """Wait until the cleaner has been over the topic, then let nothing clean it any more."""
        end, active = self._range("compacted")[1], self._bases("compacted-0")[-1]
        while self._bases("compacted-0")[-1] == active:
            self._produce("compacted", "none", (0,), keys=20)
        cleaned = partial(checkpointed, self.place.data_dir, CLEANER_OFFSET)
        wait_until(lambda: cleaned().get(("compacted", 0), 0) >= end, "compaction", timeout_s=TIMEOUT_S)
        for topic in COMPACTED:
            alter(self.place.bootstrap, topic, {"min.cleanable.dirty.ratio": "1.0"})

    # -- producers --

    def _new_producer(self, **settings: Any) -> Producer:
        return Producer(self.place.bootstrap, linger_ms=2, batch_size=8000, **settings)

    def _bytes(self, size: int) -> bytes:
        data = self._chance.randbytes(size)
        return f"é{data.hex()[2:size]}".encode() if self._is_text else data

    def _now(self) -> int:
        """The timestamp of the next record: mostly later than the last, sometimes much, so that segments roll."""
        self._clock += self._chance.choice((0, 1, 5, 40, -20))
        return self._clock

    def _values(self, count: int, topic: str) -> Iterator[bytes | None]:
        for _ in range(count):
            kind = self._chance.random()
            if kind < 0.06:
                yield None
            elif kind < 0.1:
                yield b""
            elif kind < 0.12:
                yield self._bytes(self._chance.randrange(1000, 60_000 if topic == "plain" else 6000))
            else:
                yield b"value " * self._chance.randrange(30) + self._bytes(8)

    def _produce(
        self,
        topic: str,
        codec: str,
        partitions: Sequence[int],
        *,
        headers: bool = False,
        keys: int = 0,
        rounds: int = 2,
    ) -> None:
        """Some batches of an idempotent producer, with a new segment after each round."""
        producer = self._of_codec(codec)
        for _ in range(rounds):
            for partition in partitions:
                for value in self._values(self._chance.randrange(5, 25) * self._size, topic):
                    key = b"k%d" % self._chance.randrange(keys) if keys else self._chance.choice((None, b"", b"key"))
                    tags: Any = [("h", b"v"), ("none", None), ("", b"")] if headers else None
                    producer.produce(topic, value, key, partition, timestamp=self._now(), headers=tags)
                producer.await_acknowledgements()
            self._clock += SEGMENT_MS + 1

    def _of_codec(self, codec: str) -> Producer:
        """The idempotent producer of this run for a codec: a new one takes half a second for its first record."""
        if codec not in self._producers:
            self._producers[codec] = self._new_producer(compression_type=codec, enable_idempotence=True)
        return self._producers[codec]

    def _raw(self) -> None:
        """Batches of an idempotent producer whose sequences go on, whichever broker runs."""
        with Connection(self.place.bootstrap) as connection:
            producer_id, sequence = self._producer or (connection.producer_id(), 0)
            for _ in range(3):
                sequence = _produce_next(connection, "raw", producer_id, sequence)
        self._producer = producer_id, sequence

    # -- transactions --

    def _transact(self, topic: str, ids: Sequence[str], keys: int = 0) -> None:
        """Transactions of several producers, interleaved, of which about half are aborted."""
        producers = [self._transactional(name) for name in ids]
        in_transaction = dict.fromkeys(ids, False)
        partitions = (0,) if topic == "compacted" else (0, 1)
        for step in range(12 * self._size):
            at = self._chance.randrange(len(ids))
            producer, name = producers[at], ids[at]
            if not in_transaction[name]:
                producer.begin_transaction()
                in_transaction[name] = True
            for value in self._values(self._chance.randrange(1, 6), topic):
                key = b"k%d" % self._chance.randrange(keys) if keys else None
                partition = self._chance.choice(partitions)
                producer.produce(topic, value, key, partition, timestamp=self._now())
            producer.await_acknowledgements()
            if self._chance.random() < 0.5:
                self._end(producer)
                in_transaction[name] = False
            if step % 4 == 3:
                self._clock += SEGMENT_MS + 1
        for producer, name in zip(producers, ids, strict=True):
            if in_transaction[name]:
                self._end(producer)

    def _end(self, producer: Producer) -> None:
        producer.end_transaction(commit=self._chance.random() < 0.5)

    def _transactional(self, name: str, timeout_ms: int = 60_000) -> Producer:
        codec = self._chance.choice(CODECS)
        return self._new_producer(transactional_id=name, compression_type=codec, transaction_timeout_ms=timeout_ms)

    def _leave_open(self) -> None:
        """Two transactions without an end, and one that has an end between them."""
        for name in (ENDED_BY_ITS_PRODUCER, "ended", ENDED_BY_TIMEOUT):
            producer = self._transactional(name, OPEN_TIMEOUT_MS)
            producer.begin_transaction()
            for partition in (0, 1):
                for value in self._values(3, "transactions"):
                    producer.produce("transactions", value, b"open", partition, timestamp=self._now())
            producer.await_acknowledgements()
            if name == "ended":
                producer.end_transaction(commit=False)
            elif name == ENDED_BY_ITS_PRODUCER:
                self._send_offsets(producer, "in transaction", [TopicPartition("plain", 0, 5)])

    def end_open(self) -> None:
        """End the transactions that were left open: one by its producer's return, one by its timeout."""
        self._transactional(ENDED_BY_ITS_PRODUCER)
        wait_until(
            lambda: all(
                self._range("transactions", n) == self._range("transactions", n, is_committed=True) for n in (0, 1)
            ),
            "the end of the open transactions",
            timeout_s=TIMEOUT_S,
            pause_s=0.1,
        )

    # -- groups --

    def _offsets(self) -> list[TopicPartition]:
        return [TopicPartition("plain", n, 3 + n + self._lives, metadata=f"life {self._lives}") for n in (0, 1)]

    def _commit(self) -> None:
        """Members of a group of each protocol commit offsets."""
        for group, protocol in (("classic", "classic"), ("new", "consumer")):
            settings = {"group_id": group, "group_protocol": protocol, "enable_auto_commit": False}
            consumer = Consumer(client_settings(self.place.bootstrap, **settings))
            consumer.subscribe(["plain"])
            deadline = time.monotonic() + 30
            while not consumer.assignment():
                consumer.poll(0.05)
                assert time.monotonic() < deadline, f"group {group} got nothing assigned"
            consumer.commit(offsets=self._offsets(), asynchronous=False)
            consumer.close()

    def _commit_in_transaction(self) -> None:
        producer = self._transactional("t-offsets")
        offsets = self._offsets()
        for commit in (True, False):
            producer.begin_transaction()
            producer.produce("transactions", b"with offsets", partition=0, timestamp=self._now())
            self._send_offsets(producer, "transactional", offsets)
            producer.end_transaction(commit=commit)
            offsets = [TopicPartition(o.topic, o.partition, o.offset + 1) for o in offsets]

    def _send_offsets(self, producer: Producer, group: str, offsets: list[TopicPartition]) -> None:
        consumer = Consumer(client_settings(self.place.bootstrap, group_id=group))
        producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), TIMEOUT_S)
        consumer.close()


def _produce_next(connection: Connection, topic: str, producer_id: int, sequence: int) -> int:
    """Batches of a producer: the next one, the same again, and one that leaves a gap. Gives the next sequence."""
    # Kafka forgets at a restart who has sent nothing for a day, by the records' time: these are new.
    timestamp = int(time.time() * 1000)
    values = [b"number %d" % (sequence + n) for n in range(2)]

    def numbered(first: int) -> bytes:
        return batch(
            *values, key=b"k", timestamp=timestamp, producer_id=producer_id, producer_epoch=0, base_sequence=first
        )

    taken = connection.produce(topic, numbered(sequence))
    assert taken.error == "NONE", f"sequence {sequence}: {taken.error}"
    again = connection.produce(topic, numbered(sequence))
    assert again == taken, f"sequence {sequence} again: {again} after {taken}"
    gap = connection.produce(topic, numbered(sequence + 7))
    assert gap.error == "OUT_OF_ORDER_SEQUENCE_NUMBER", f"a gap: {gap}"
    return sequence + 2
