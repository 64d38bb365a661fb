"""Builds batches as a follower fetches them, and lists the offsets in a log."""

from __future__ import annotations

from typing import Any

from klamm.kproto import records


def fetched(harness: Any, offset: int, epoch: int, **fields: Any) -> bytes:
    batch = harness.batch(**fields)
    records.set_offset_and_epoch(batch, offset, epoch)
    return bytes(batch)


def offsets(log: Any) -> list[int]:
    found = []
    for segment in log.segments:
        if segment.size:
            data = log.read(segment.base_offset, 1 << 20, copied=True).data
            found += [batch.base_offset for batch in records.batches(data)]
    return found
