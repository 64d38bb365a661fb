"""Scans the records of a batch for compaction: their positions, their keys, and whether they are tombstones.

These loops run once or twice for every record of a compacted log, so they skip over the varints in place and create no
record objects. Positions are indexes into `data`. Malformed records raise InvalidRecord.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator

from klamm.kproto.records import NO_TIMESTAMP, InvalidRecord
from klamm.kproto.varint import read_varint, read_varlong, write_varint
from klamm.log.cleaner.offset_map import KEY_BYTES_MAX, long_key
from klamm.tuples import NamedTuple


def iter_keys(data: bytes, position: int, end: int, count: int) -> Iterator[tuple[int, bytes | None]]:
    """Yield (offset delta, key) for each of `count` records.

    The key is converted with `map_key`, or is None if the record has no key.
    """
    for _ in range(count):
        size, cursor = read_varint(data, position)
        position = cursor + size
        _, cursor = read_varlong(data, cursor + 1)
        delta, cursor = read_varint(data, cursor)
        size, cursor = read_varint(data, cursor)
        if size < 0:
            yield delta, None
        else:
            key = data[cursor : cursor + size]
            yield delta, key if size <= KEY_BYTES_MAX else long_key(key)
    _check_end(position, end)


def put_keys(data: bytes, position: int, end: int, count: int, base_offset: int, offsets: dict[bytes, int]) -> None:
    """Store the offset of every key of `count` records in `offsets`."""
    for _ in range(count):
        byte = data[position]
        if byte < 128:
            cursor = position + 2  # after the attributes
            position += 1 + (byte >> 1)
        else:
            byte, cursor = read_varint(data, position)
            position = cursor + byte
            cursor += 1
        while data[cursor] > 127:
            cursor += 1
        byte = data[cursor + 1]
        if byte < 128:
            offset = base_offset + (byte >> 1)
            cursor += 2
        else:
            byte, cursor = read_varint(data, cursor + 1)
            offset = base_offset + byte
        byte = data[cursor]
        if byte < 128:
            if not byte & 1:
                cursor += 1
                offsets[data[cursor : cursor + (byte >> 1)]] = offset
        else:
            byte, cursor = read_varint(data, cursor)
            if byte > KEY_BYTES_MAX:
                offsets[long_key(data[cursor : cursor + byte])] = offset
            elif byte >= 0:
                offsets[data[cursor : cursor + byte]] = offset
    _check_end(position, end)


class KeptRecords(NamedTuple):
    """The records of a batch that compaction keeps.

    `starts` has their positions, and `keyless` counts the records that were dropped for having no key.
    """

    starts: list[int]
    has_tombstone: bool
    keyless: int


def kept_records(
    data: bytes,
    position: int,
    end: int,
    count: int,
    base_offset: int,
    lookup: Callable[[bytes, int], int],
    latest_offset: int,
    keeps_tombstones: bool,
) -> KeptRecords:
    """Select the records of a batch that compaction keeps.

    `lookup` queries the offset map, which covers the offsets up to `latest_offset`. All records after that offset are
    kept. An earlier record is kept if it is the latest of its key and is not an expired tombstone.
    """
    starts: list[int] = []
    keep = starts.append
    has_tombstone = False
    keyless = 0
    for _ in range(count):
        start = position
        byte = data[position]
        if byte < 128:
            cursor = position + 2
            position += 1 + (byte >> 1)
        else:
            byte, cursor = read_varint(data, position)
            position = cursor + byte
            cursor += 1
        while data[cursor] > 127:
            cursor += 1
        byte = data[cursor + 1]
        if byte < 128:
            offset = base_offset + (byte >> 1)
            cursor += 2
        else:
            byte, cursor = read_varint(data, cursor + 1)
            offset = base_offset + byte
        byte = data[cursor]
        if byte < 128 and not byte & 1:
            cursor += 1
            after = cursor + (byte >> 1)
            latest = lookup(data[cursor:after], -1)
        else:
            size, cursor = read_varint(data, cursor)
            if size < 0:
                if offset > latest_offset:
                    keep(start)
                    has_tombstone = has_tombstone or data[cursor] == 1
                else:
                    keyless += 1
                continue
            after = cursor + size
            key = data[cursor:after]
            latest = lookup(key if size <= KEY_BYTES_MAX else long_key(key), -1)
        if offset > latest_offset:
            keep(start)
            if data[after] == 1:
                has_tombstone = True
        elif latest <= offset:
            if data[after] != 1:
                keep(start)
            elif keeps_tombstones:
                keep(start)
                has_tombstone = True
    _check_end(position, end)
    return KeptRecords(starts, has_tombstone, keyless)


def _check_end(position: int, end: int) -> None:
    if position != end:
        raise InvalidRecord(f"the records of a batch end at {position} instead of {end}")


def rewritten(
    data: bytes, starts: list[int], base_timestamp: int, fixed_timestamp: int | None, delete_horizon_ms: int | None
) -> tuple[bytes, int, int]:
    """Encode the records at the positions `starts` for a new batch. Return (records, base timestamp, max timestamp).

    `base_timestamp` is the base timestamp of the original batch. `fixed_timestamp` is the batch's log append time, or
    None if it uses create time.

    As in Kafka, the new base timestamp is the delete horizon (KIP-534) if there is one, and otherwise the first
    record's timestamp.
    """
    new_base = delete_horizon_ms
    max_timestamp = NO_TIMESTAMP
    parts: list[bytes] = []
    for start in starts:
        size, body = read_varint(data, start)
        delta, cursor = read_varlong(data, body + 1)
        timestamp = base_timestamp + delta if fixed_timestamp is None else fixed_timestamp
        if new_base is None:
            new_base = timestamp
        if timestamp > max_timestamp:
            max_timestamp = timestamp
        new_delta = timestamp - new_base
        if new_delta == delta:
            parts.append(data[start : body + size])
        else:
            stamp = write_varint(new_delta)
            parts += (write_varint(size - (cursor - body - 1) + len(stamp)), data[body : body + 1], stamp)
            parts.append(data[cursor : body + size])
    assert new_base is not None
    return b"".join(parts), new_base, max_timestamp
