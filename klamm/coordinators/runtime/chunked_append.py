"""Appends many records in chunks, for example the tombstones for all offsets of a deleted topic.

A single append could exceed the maximum batch size and block the event loop. These records need not be atomic: after a
failure, the next cleanup appends the missing ones.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from klamm.coordinators.runtime.coordinator_record import CoordinatorRecord, Entry
from klamm.log.state_machine import Decision, Driver

STEPS: Final = 200
KEY_BYTES: Final = 16384
"""The total size of the record keys at which a chunk is full. `max.message.bytes` is rarely smaller than this."""


def append_in_chunks(driver: Driver[Entry], records: Iterable[CoordinatorRecord | None]) -> Iterator[None]:
    """Append `records` in chunks, yielding after each chunk. Raises KafkaError if an append fails.

    `records` may contain None to report work that produced no record, which lets this function yield during long scans.
    Whenever it yields, all records taken from `records` so far have been applied.
    """
    chunk: list[CoordinatorRecord] = []
    size = steps = 0
    for record in records:
        steps += 1
        if record is not None:
            chunk.append(record)
            size += len(record.encode_key())
        if steps >= STEPS or size >= KEY_BYTES:
            _write(driver, chunk)
            yield
            chunk, size, steps = [], 0, 0
    _write(driver, chunk)


def _write(driver: Driver[Entry], chunk: list[CoordinatorRecord]) -> None:
    if chunk:
        driver.run(lambda: Decision(None, chunk, is_atomic=False))
