"""Compares a log, with warm caches, to a list model after each append, marker, commit, truncation and deletion."""

import random
import struct
from typing import NamedTuple

import pytest

from klamm.kproto import records
from klamm.log.partition.validation import COORDINATOR


class Batch(NamedTuple):
    first: int
    last: int
    producer: int
    kind: str
    data: bytes


class Model:
    def __init__(self, harness, seed):
        self.harness, self.log, self.chance = harness, harness.open({"index.interval.bytes": 200}), random.Random(seed)
        self.batches, self.start, self.committed = [], 0, 0

    @property
    def end(self):
        return self.batches[-1].last + 1 if self.batches else 0

    def append(self):
        producer, kind = self.chance.randrange(3), self.chance.choice(("data", "data", "data", "abort", "commit"))
        ids = {"producer_id": producer, "producer_epoch": 0, "transactional": True}
        if kind == "data":
            sequence = sum(b.last - b.first + 1 for b in self.batches if (b.producer, b.kind) == (producer, "data"))
            size, count = self.chance.randrange(100), self.chance.randint(1, 3)
            batch, more = self.harness.batch(count, size=size, base_sequence=sequence, **ids), {}
        else:
            key = records.control_key(records.CONTROL_ABORT if kind == "abort" else records.CONTROL_COMMIT)
            marker = records.Record(0, self.harness.clock.time_ms(), key, struct.pack(">hi", 0, 0))
            batch, more = (
                memoryview(bytearray(records.build_batch([marker], control=True, **ids))),
                {"origin": COORDINATOR},
            )
        appended = self.log.append_as_leader(batch, 0, now_ms=self.harness.clock.time_ms(), **more)
        self.batches.append(Batch(self.end, appended.last_offset, producer, kind, bytes(batch)))

    def boundary(self, low):
        return self.chance.choice([self.end, *(batch.first for batch in self.batches if batch.first >= low)])

    def commit(self):
        self.committed = self.boundary(self.committed)
        self.log.update_high_watermark(self.committed)

    def truncate(self):
        end = self.boundary(self.committed)
        self.log.truncate_to(end)
        self.batches = [batch for batch in self.batches if batch.first < end]

    def skip(self):
        """The start of a follower's log follows its leader's, also past the high watermark."""
        self.start = min(self.boundary(self.start), self.boundary(self.start), self.boundary(self.start))
        self.committed = max(self.committed, self.start)
        self.log.increment_log_start_offset(self.start)

    def roll(self):
        if self.log.active_segment.size:
            self.log.roll()

    def transactions(self):
        """(producer, first offset, the marker or None)."""
        first = {}
        for batch in self.batches:
            if batch.kind == "data":
                first.setdefault(batch.producer, batch.first)
            elif batch.producer in first:
                yield batch.producer, first.pop(batch.producer), batch
        yield from ((producer, offset, None) for producer, offset in first.items())

    def check(self):
        log, transactions = self.log, list(self.transactions())
        unstable = [first for _, first, marker in transactions if marker is None or marker.first >= self.committed]
        stable = max(min(self.committed, *unstable, self.end), self.start)
        assert (log.log_end_offset, log.high_watermark, log.last_stable_offset) == (self.end, self.committed, stable)
        assert log.producers.has_transactions == bool(unstable)
        assert log.producers.map_end_offset == self.end
        for at, batch in list(enumerate(self.batches))[-8:]:
            if batch.first >= self.start:
                offset, size = self.chance.choice((batch.first, batch.last)), self.chance.choice((1, 300, 1 << 20))
                read = log.read(offset, size, max_offset=self.end, aborted=True, copied=self.chance.random() < 0.5)
                count = len(list(records.batches(bytes(read.data))))
                expected = self.batches[at : at + max(count, 1)]
                assert bytes(read.data) == b"".join(each.data for each in expected)
                aborted = {(p, first): m for p, first, m in transactions if m is not None and m.kind == "abort"}
                needed = {
                    key for key, marker in aborted.items() if marker.first >= offset and key[1] <= expected[-1].last
                }
                assert needed <= {(each.producer_id, each.first_offset) for each in read.aborted} <= set(aborted)
                assert bool(log.read(offset, size).data) == (offset < self.committed)


@pytest.mark.parametrize("seed", range(16))
def test_reads_and_offsets_follow_each_change(harness, seed):
    model = Model(harness, seed)
    steps = [model.append] * 10 + [model.commit, model.truncate, model.truncate, model.skip, model.roll]
    for _ in range(100):
        model.chance.choice(steps)()
        model.check()


def test_a_read_after_a_truncation_does_not_begin_at_a_former_position(harness):
    log = harness.open()
    for count in (1, 1, 1):
        harness.append(log, harness.batch(count))
    assert log.read(2, 1).data
    log.truncate_to(1)
    harness.append(log, harness.batch(1, size=500))
    harness.append(log, last := harness.batch(1))
    assert bytes(log.read(2, 1).data) == bytes(last)
