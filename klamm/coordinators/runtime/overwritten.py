"""Finds the batches that a loading shard can skip, because later records overwrite all of their keys.

Most of a coordinator's log repeats a few keys, and comparing keys is far cheaper than decoding and applying records.
Only batches that compaction would also remove are skipped.
"""

from __future__ import annotations

import struct
from typing import TypeAlias

from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.records import COMPRESSION_MASK, CONTROL, HEADER_SIZE, LOG_OVERHEAD, MAGIC, TRANSACTIONAL
from klamm.kproto.varint import read_varint
from klamm.log.producers.producer_state import read_marker

_HEADER = struct.Struct(">qi4xb4xhi16xq6xi")
_NULL = 1
"""The length -1 as a varint."""
_Batch: TypeAlias = tuple[bytes, int, int, int, int]
"""A batch's bytes, last offset, attributes, producer id and record count."""


def without_overwritten(data: bytes, record_type: int, high_watermark: int) -> bytes:
    """Return the batches in `data` that a shard must apply. The last batch is always among them.

    A value of `record_type` must replace everything that earlier values of its key have set. Tombstones and records of
    other types are never skipped. Malformed data is returned as it is, so that the decoder reports it.
    """
    try:
        needed = _needed(_split(data), record_type.to_bytes(2, "big"), high_watermark)
    except (IndexError, struct.error, KafkaError, ProtocolError):
        return data
    return b"".join(_without_idle_markers(needed))


def _split(data: bytes) -> list[_Batch]:
    found = []
    position = 0
    while position < len(data):
        base_offset, length, magic, attributes, delta, producer_id, count = _HEADER.unpack_from(data, position)
        end = position + LOG_OVERHEAD + length
        if magic != MAGIC or not position + HEADER_SIZE <= end <= len(data):
            raise ProtocolError("not a whole batch of the current format")
        found.append((data[position:end], base_offset + delta, attributes, producer_id, count))
        position = end
    return found


def _needed(batches: list[_Batch], key_prefix: bytes, high_watermark: int) -> list[_Batch]:
    """Drop the overwritten batches, going from the newest to the oldest."""
    overwritten: set[bytes] = set()
    next_markers: dict[int, bytes] = {}
    needed = []
    for batch in reversed(batches):
        data, last_offset, attributes, producer_id, count = batch
        # Readers still see the older value while a record is above the high watermark, or its transaction is open.
        is_replicated = last_offset < high_watermark
        is_open = attributes & TRANSACTIONAL and producer_id not in next_markers
        if attributes & CONTROL:
            if is_replicated and count:
                next_markers[producer_id] = data
        elif is_replicated and not is_open and not attributes & COMPRESSION_MASK:
            keys = _keys_with_values(data, count)
            if keys and len(keys) == count and overwritten.issuperset(keys):
                continue
            if not attributes & TRANSACTIONAL or _is_commit(next_markers[producer_id]):
                overwritten.update(key for key in keys if key.startswith(key_prefix))
        needed.append(batch)
    needed.reverse()
    return needed


def _is_commit(batch: bytes) -> bool:
    marker = read_marker(batch)
    return marker is not None and not marker[0]


def _without_idle_markers(batches: list[_Batch]) -> list[bytes]:
    """Drop each marker that directly follows another of its producer. Compaction keeps such markers for a day."""
    ended: set[int] = set()
    kept = []
    for batch in batches:
        data, _, attributes, producer_id, count = batch
        if not attributes & CONTROL or not count:
            ended.discard(producer_id)
        elif producer_id in ended and batch is not batches[-1]:
            continue
        else:
            ended.add(producer_id)
        kept.append(data)
    return kept


def _keys_with_values(batch: bytes, count: int) -> list[bytes]:
    """Return the keys of an uncompressed batch, except for tombstones. Short varints are read inline, for speed."""
    keys = []
    position = HEADER_SIZE
    for _ in range(count):
        byte = batch[position]
        if byte < 128:
            size = byte >> 1
            cursor = position + 1
        elif batch[position + 1] < 128:
            size = (byte & 127) >> 1 | batch[position + 1] << 6
            cursor = position + 2
        else:
            size, cursor = read_varint(batch, position)
            if size < 0:
                raise ProtocolError("a record with a negative size")
        position = cursor + size
        cursor += 1  # the attributes
        while batch[cursor] > 127:  # the timestamp delta
            cursor += 1
        cursor += 1
        while batch[cursor] > 127:  # the offset delta
            cursor += 1
        byte = batch[cursor + 1]
        if byte < 128:
            size = byte >> 1
            cursor += 2
        else:
            size, cursor = read_varint(batch, cursor + 1)
        key_end = cursor + size
        if batch[key_end] != _NULL:
            keys.append(batch[cursor:key_end])
    return keys
