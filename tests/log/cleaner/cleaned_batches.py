"""Builds batches, runs them through the cleaner, and returns what it has kept."""

from __future__ import annotations

import struct
import zlib
from typing import Any, NamedTuple

from klamm.kproto import records
from klamm.kproto.records import (
    CONTROL,
    Batch,
    Record,
    build_batch,
    control_key,
)
from klamm.log.cleaner.cleaning import CleanedGroup, CleaningPass
from klamm.log.cleaner.offset_map import OffsetMap
from klamm.log.cleaner.plan import CleaningPlan, PlannedSegment
from klamm.log.disk.memory_disk import MemoryDisk

NOW = 1_700_000_000_000
RETENTION = 1000
DIR = "/t-0"
Row = tuple[int, str | None, str | None]
"""offset, key, value."""


def batch(*rows: Row, first: int | None = None, last: int | None = None, at: int = NOW - 50, **fields: Any) -> bytes:
    """A batch of rows whose timestamps are `at` plus the offset."""
    made = [
        Record(n, at + n, None if key is None else key.encode(), None if value is None else value.encode())
        for n, key, value in rows
    ]
    base = rows[0][0] if first is None else first
    return build_batch(made, base_offset=base, last_offset=last, **fields)


def marker(offset: int, kind: int, pid: int = 7, **fields: Any) -> bytes:
    value = struct.pack(">hi", 0, 0)
    record = Record(offset, NOW - 50, control_key(kind), value)
    return build_batch(
        [record], base_offset=offset, producer_id=pid, producer_epoch=0, transactional=True, control=True, **fields
    )


class Result(NamedTuple):
    batches: list[Batch]
    groups: list[CleanedGroup]
    end_offset: int
    run: CleaningPass

    @property
    def rows(self) -> list[Row]:
        return [
            (r.offset, r.key.decode() if r.key is not None else None, r.value.decode() if r.value is not None else None)
            for b in self.batches
            if not b.attributes & CONTROL
            for r in records.iter_records(b)
        ]


class Cleaner:
    """Segments on a disk in memory, and passes over them."""

    def __init__(self, *segments: list[bytes]) -> None:
        self.disk = MemoryDisk()
        self.disk.make_directory(DIR)
        self.segments: list[PlannedSegment] = []
        for batches in segments:
            self.add(batches)

    def add(self, batches: list[bytes]) -> None:
        data = b"".join(batches)
        (base,) = struct.unpack_from(">q", data)
        path = f"{DIR}/{base:020d}.log"
        self.disk.write_atomic(path, data)
        self.disk.set_modified_ms(path, NOW - 10)
        self.segments.append(PlannedSegment(base, len(data)))

    def batches(self) -> list[Batch]:
        """The batches of all segments, cleaned or not."""
        files = [self.disk.read(f"{DIR}/{segment.base_offset:020d}.log") for segment in self.segments]
        return [one for data in files for one in records.batches(data)]

    def clean(self, now: int = NOW, **fields: Any) -> Result:
        """One pass; its result replaces the segments."""
        buffer_bytes = fields.pop("buffer_bytes", 1 << 20)
        end = 0
        if "upper_bound_offset" not in fields:
            end = list(records.batches(self.disk.read(f"{DIR}/{self.segments[-1].base_offset:020d}.log")))[
                -1
            ].next_offset
        defaults: dict[str, Any] = {
            "first_dirty_offset": 0,
            "upper_bound_offset": end + 1,  # so that the last batch is not kept for its position
            "aborted": [],
            "producers": {},
            "segment_bytes": 1 << 30,
            "segment_index_bytes": 1 << 20,
            "index_interval_bytes": 4096,
            "delete_retention_ms": RETENTION,
            "now_ms": now,
        }
        run = CleaningPass(
            self.disk,
            CleaningPlan(DIR, list(self.segments), **(defaults | fields)),
            OffsetMap(buffer_bytes, 0.9),
            chunk_bytes=fields.get("chunk_bytes", 4096),
            checkpoint=lambda _: None,
            now_ms=lambda: 0.0,
        )
        groups = list(run.groups())
        data = b"".join(self.disk.read(f"{DIR}/{group.base_offset:020d}.log.cleaned") for group in groups)
        self.segments = [segment for segment in self.segments if segment.base_offset >= run.end_offset]
        for group in reversed(groups):
            stem = f"{DIR}/{group.base_offset:020d}"
            self.disk.rename(f"{stem}.log.cleaned", f"{stem}.log")
            self.segments.insert(0, PlannedSegment(group.base_offset, group.size))
        found = list(records.batches(data))
        for one in found:
            records.validate_batch(one.view)
        return Result(found, groups, run.end_offset, run)


def clean(*batches: bytes, **fields: Any) -> Result:
    return Cleaner(list(batches)).clean(**fields)


def legacy_message(offset: int, key: bytes | None, value: bytes | None, magic: int = 1) -> bytes:
    def field(data: bytes | None) -> bytes:
        return struct.pack(">i", -1) if data is None else struct.pack(">i", len(data)) + data

    body = struct.pack(">bb", magic, 0) + (struct.pack(">q", NOW) if magic else b"") + field(key) + field(value)
    return struct.pack(">qiI", offset, len(body) + 4, zlib.crc32(body)) + body
