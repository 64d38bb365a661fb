"""Finds the batches that a loading shard can skip, because later records overwrite all of their keys.

Most of a coordinator's log repeats a few keys, and comparing keys is far cheaper than decoding and applying records.
Only batches that compaction would also remove are skipped.
"""

from __future__ import annotations

from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.record_compaction import scan_keys
from klamm.kproto.records import (
    COMPRESSION_MASK,
    CONTROL,
    HEADER_SIZE,
    LOG_OVERHEAD,
    TRANSACTIONAL,
    BatchHeader,
    complete_headers,
)
from klamm.log.producers.producer_state import read_marker

_Batch = tuple[BatchHeader, bytes]
"""A batch's header, and all its bytes."""


def without_overwritten(data: bytes, record_type: int, high_watermark: int) -> bytes:
    """Return the batches in `data` that a shard must apply. The last batch is always among them.

    A value of `record_type` must replace everything that earlier values of its key have set. Tombstones and records of
    other types are never skipped. Malformed data is returned as it is, so that the decoder reports it.
    """
    try:
        needed = _needed(_split(data), record_type.to_bytes(2, "big"), high_watermark)
    except (ValueError, KafkaError, ProtocolError):
        return data
    return b"".join(_without_idle_markers(needed))


def _split(data: bytes) -> list[_Batch]:
    found = []
    start = 0
    for header in complete_headers(data):
        end = start + LOG_OVERHEAD + header.batch_length
        found.append((header, data[start:end]))
        start = end
    if start != len(data):
        raise ProtocolError("not a whole batch of the current format")
    return found


def _needed(batches: list[_Batch], key_prefix: bytes, high_watermark: int) -> list[_Batch]:
    """Drop the overwritten batches, going from the newest to the oldest."""
    overwritten: set[bytes | None] = set()
    next_markers: dict[int, bytes] = {}
    needed = []
    for header, data in reversed(batches):
        attributes = header.attributes  # the header's properties would add a third to this loop's time
        is_transactional = attributes & TRANSACTIONAL
        # Readers still see the older value while a record is above the high watermark, or its transaction is open.
        is_replicated = header.base_offset + header.last_offset_delta < high_watermark
        is_open = is_transactional and header.producer_id not in next_markers
        if attributes & CONTROL:
            if is_replicated and header.record_count:
                next_markers[header.producer_id] = data
        elif is_replicated and not is_open and not attributes & COMPRESSION_MASK:
            _, keys, is_tombstone = scan_keys(data[HEADER_SIZE:], header.record_count, 0)
            if keys and not any(is_tombstone) and overwritten.issuperset(keys):
                continue
            if not is_transactional or _is_commit(next_markers[header.producer_id]):
                for key, lacks_value in zip(keys, is_tombstone, strict=True):
                    if key is not None and key.startswith(key_prefix) and not lacks_value:
                        overwritten.add(key)
        needed.append((header, data))
    needed.reverse()
    return needed


def _is_commit(batch: bytes) -> bool:
    marker = read_marker(batch)
    return marker is not None and not marker.is_abort


def _without_idle_markers(batches: list[_Batch]) -> list[bytes]:
    """Drop each marker that directly follows another of its producer. Compaction keeps such markers for a day."""
    ended: set[int] = set()
    kept = []
    for number, (header, data) in enumerate(batches, 1):
        if not header.is_control or not header.record_count:
            ended.discard(header.producer_id)
        elif header.producer_id in ended and number < len(batches):
            continue
        else:
            ended.add(header.producer_id)
        kept.append(data)
    return kept
