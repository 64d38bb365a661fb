"""Generates untidy logs and compacts them, so that two implementations of the cleaner can be compared."""

from __future__ import annotations

import random
import struct
from typing import NamedTuple
from unittest import mock

from klamm import native
from klamm.kproto import records
from klamm.kproto.errors import ProtocolError
from klamm.kproto.records import CONTROL_ABORT, CONTROL_COMMIT, Record
from klamm.log.cleaner.plan import LastRecord
from klamm.log.segment.txn_index import AbortedTxn
from tests.log.cleaner.cleaned_batches import DIR, NOW, RETENTION, Cleaner, legacy_message, marker

_COUNTERS = ("bytes_read", "bytes_written", "map_bytes_read", "messages_read", "messages_written", "map_messages_read")


class PassResult(NamedTuple):
    """The files after a pass and its statistics, or the error with which it failed."""

    files: dict[str, bytes]
    counters: dict[str, int]
    error: str | None = None


def without_native_code():
    """Return a context manager in which the cleaner uses the Python twins."""
    return mock.patch.object(native, "IS_ON", False)


class _LogWriter:
    """Writes old messages, and batches of plain, idempotent (1) and transactional (2 and 3) producers."""

    def __init__(self, chance: random.Random) -> None:
        self.chance = chance
        self.segments: list[list[bytes]] = [[]]
        self.aborted: list[AbortedTxn] = []
        self.producers: dict[int, LastRecord] = {}
        self.end_offset = 0
        self._first_offsets: dict[int, int] = {}  # of the open transactions, by producer id
        self._keys = [None, b"", *(b"k%d" % n * chance.choice([1, 1, 40]) for n in range(chance.choice([3, 30, 300])))]

    def write_log(self) -> None:
        chance = self.chance
        for _ in range(chance.choice([0, 0, 5])):
            key, value = chance.choice(self._keys), chance.choice([None, b"old"])
            self._add(legacy_message(self.end_offset, key, value, magic=chance.randrange(2)), 1)
        for _ in range(chance.randrange(3, 25)):
            if self.segments[-1] and chance.random() < 0.2:
                self.segments.append([])
            producer_id = chance.choice([-1, 1, 2, 3])
            if producer_id in self._first_offsets and chance.random() < 0.5:
                self._end_transaction(producer_id)
            else:
                self._write_batch(producer_id)
        for producer_id in list(self._first_offsets):
            self._end_transaction(producer_id)

    def _add(self, batch: bytes, offset_count: int) -> None:
        self.segments[-1].append(batch)
        self.end_offset += offset_count

    def _end_transaction(self, producer_id: int) -> None:
        kind = self.chance.choice([CONTROL_ABORT, CONTROL_COMMIT])
        first_offset = self._first_offsets.pop(producer_id)
        if kind == CONTROL_ABORT:
            self.aborted.append(AbortedTxn(producer_id, first_offset, self.end_offset, self.end_offset + 1))
        if self.chance.random() < 0.2:
            self.producers[producer_id] = LastRecord(None, 0)
        self._add(marker(self.end_offset, kind, producer_id), 1)

    def _write_batch(self, producer_id: int) -> None:
        pick = self.chance.choice
        rows = [
            Record(
                offset=self.end_offset + index,
                timestamp=pick([NOW, NOW, NOW - index, NOW + 70, NOW - 10**9, -1]),
                key=pick(self._keys),
                value=pick([None, b"", b"v", b"v" * 55, b"v" * 300]),
                headers=pick([(), (), (("h", b"x"), ("n", None))]),
            )
            for index in range(pick([1, 1, 3, 9, 70]))
        ]
        fields = {"compression": pick([0, 0, 0, 1, 2, 3, 4]), "log_append_time": pick([None, None, None, NOW - 7])}
        if producer_id >= 0:
            fields |= {"producer_id": producer_id, "producer_epoch": 0, "base_sequence": self.end_offset}
            self.producers[producer_id] = LastRecord(rows[-1].offset, 0)
        if producer_id >= 2:
            fields["transactional"] = True
            self._first_offsets.setdefault(producer_id, self.end_offset)
        self._add(records.build_batch(rows, partition_leader_epoch=4, **fields), len(rows))

    def damage_a_batch(self) -> None:
        """Change one byte of the last batch's records. Mostly correct its CRC, so that the records are parsed."""
        batch = bytearray(self.segments[-1][-1])
        batch[self.chance.randrange(records.HEADER_SIZE, records.HEADER_SIZE + 6)] = self.chance.choice([0, 1, 255])
        if self.chance.random() < 0.8:
            struct.pack_into(">I", batch, records.CRC_AT, records.crc32c(batch[records.ATTRIBUTES_AT :]))
        self.segments[-1][-1] = bytes(batch)


def compact_generated_log(seed: int, damaged_share: float = 0.25) -> list[PassResult]:
    """Compact a log in several passes, between which delete horizons expire. The map is often too small for it."""
    chance = random.Random(seed)
    log = _LogWriter(chance)
    log.write_log()
    if chance.random() < damaged_share:
        log.damage_a_batch()
    cleaner = Cleaner(*log.segments)
    results, first_dirty_offset, now_ms = [], 0, NOW
    for _ in range(5):
        try:
            cleaned = cleaner.clean(
                now_ms,
                aborted=log.aborted,
                producers={key: last for key, last in log.producers.items() if chance.random() < 0.8},
                first_dirty_offset=first_dirty_offset,
                upper_bound_offset=log.end_offset,
                buffer_bytes=chance.choice([24 * 4, 24 * 40, 24 * 400, 1 << 20]),
                segment_bytes=chance.choice([1, 3000, 1 << 20]),
                index_interval_bytes=chance.choice([0, 200, 4096]),
                keeps_tombstones=chance.random() < 0.1,
            )
        except ProtocolError as error:
            return [*results, PassResult({}, {}, repr(error))]
        files = {name: cleaner.disk.read(f"{DIR}/{name}") for name in cleaner.disk.list_directory(DIR)}
        counters = {name: getattr(cleaned.run.stats, name) for name in _COUNTERS}
        results.append(PassResult(files, counters | {"end_offset": cleaned.end_offset}))
        first_dirty_offset = cleaned.end_offset
        now_ms += chance.choice([0, RETENTION - 1, RETENTION, RETENTION])
    return results
