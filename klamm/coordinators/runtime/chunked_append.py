"""Appends many records in chunks, for example the tombstones for all offsets of a deleted topic.

Chunks are needed because a single append could exceed the maximum batch size and block the event loop. Such records do
not have to be appended atomically, because after a failure the next cleanup appends the missing records.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from klamm.coordinators.runtime.coordinator_record import CoordinatorRecord, Entry
from klamm.log.state_machine import Decision, Driver

STEPS: Final = 200
KEY_BYTES: Final = 16384
"""A chunk is full when its record keys total this many bytes.

The value is chosen so that a chunk almost always fits into `max.message.bytes`.
"""


def append_in_chunks(driver: Driver[Entry], records: Iterable[CoordinatorRecord | None]) -> Iterator[None]:
    """Append `records` in chunks, yielding after each chunk. Raises KafkaError if an append fails.

    A None in `records` stands for work that produced no record. It lets this function yield during a long scan that
    finds nothing. Whenever this function yields, all records that it has taken from `records` have been applied.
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
