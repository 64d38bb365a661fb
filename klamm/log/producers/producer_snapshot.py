"""Reads and writes producer snapshots (`<offset>.snapshot`), which store a log's producer state at the offset in the
name.

A file starts with the version 1 (int16), the CRC-32C of the rest of the file (uint32), and the producer count (int32).
Each producer then takes 46 bytes:

- producer id (int64) and epoch (int16)
- last sequence (int32), last offset (int64), offset delta (int32) and timestamp (int64) of its newest batch
- coordinator epoch (int32)
- first offset of its open transaction (int64), or -1 if there is none

Of a producer's last five batches, Kafka stores only the newest. After a restart, it refuses a retry of the others with
an error that can be fatal for the client. So klamm repeats the producer's entry for each of them, oldest first. A
reader that expects one entry for each producer ends up with the last, which is the usual one.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator
from itertools import groupby
from operator import itemgetter
from typing import Final

from klamm.kproto import records
from klamm.log.producers.producer_entry import BATCHES_KEPT, ProducerStateEntry

VERSION: Final = 1
_HEAD: Final = struct.Struct(">hI")
_COUNT: Final = struct.Struct(">i")
_ENTRY: Final = struct.Struct(">qhiqiqiq")
PRODUCER_BYTES_MAX: Final = BATCHES_KEPT * _ENTRY.size


class CorruptSnapshot(Exception):
    """A snapshot file that cannot be read; recovery reads the log instead."""


def row(entry: ProducerStateEntry) -> tuple[int, ...]:
    """Return a producer's fields in file order."""
    return (
        entry.producer_id,
        entry.producer_epoch,
        entry.last_sequence,
        entry.last_offset,
        entry.last_offset_delta,
        entry.last_timestamp,
        entry.coordinator_epoch,
        entry.current_txn_first_offset,
    )


def _file_rows(entry: ProducerStateEntry) -> Iterator[tuple[int, ...]]:
    """Yield a row for each of a producer's batches, oldest first. `decode` merges them again."""
    producer_id, epoch, coordinator_epoch, last_timestamp, txn_first_offset, batches = entry
    for sequence, offset, offset_delta, batch_timestamp in batches[:-1]:
        # Kafka expires each row on its own. One that outlived the last would restore an old sequence number.
        timestamp = min(batch_timestamp, last_timestamp)
        yield producer_id, epoch, sequence, offset, offset_delta, timestamp, coordinator_epoch, txn_first_offset
    yield row(entry)


def encode(entries: Iterable[ProducerStateEntry]) -> bytes:
    """Encode producers as the content of a snapshot file."""
    rows = [_ENTRY.pack(*fields) for entry in entries for fields in _file_rows(entry)]
    checked = _COUNT.pack(len(rows)) + b"".join(rows)
    return _HEAD.pack(VERSION, records.crc32c(checked)) + checked


def decode(data: bytes) -> list[ProducerStateEntry]:
    """Parse the producers in a file. Raises CorruptSnapshot."""
    if len(data) < _HEAD.size + _COUNT.size:
        raise CorruptSnapshot(f"the snapshot has only {len(data)} bytes")
    version, crc = _HEAD.unpack_from(data)
    if version != VERSION:
        raise CorruptSnapshot(f"the snapshot has version {version}, only version {VERSION} is supported")
    checked = memoryview(data)[_HEAD.size :]
    if records.crc32c(checked) != crc:
        raise CorruptSnapshot("the snapshot has a wrong CRC")
    (count,) = _COUNT.unpack_from(checked)
    rows = checked[_COUNT.size :]
    if len(rows) != count * _ENTRY.size:
        raise CorruptSnapshot(f"the snapshot has {len(rows)} bytes for {count} producers")
    by_producer = groupby(_ENTRY.iter_unpack(rows), key=itemgetter(0))
    return [_entry(list(producer_rows)) for _, producer_rows in by_producer]


def _entry(rows: list[tuple[int, ...]]) -> ProducerStateEntry:
    """Merge one producer's rows. The last row has the current state."""
    producer_id, epoch, _, _, _, last_timestamp, coordinator_epoch, txn_first_offset = rows[-1]
    batches = [
        (sequence, offset, offset_delta, timestamp)
        for _, _, sequence, offset, offset_delta, timestamp, _, _ in rows[-BATCHES_KEPT:]
        if offset >= 0
    ]
    return ProducerStateEntry(producer_id, epoch, coordinator_epoch, last_timestamp, txn_first_offset, tuple(batches))
