"""Appends many records a portion at a time, such as tombstones for all offsets of a deleted topic.

Together they may exceed the size of a batch, and the time that the event loop has for one step. They need not be
atomic: the next cleanup appends what is missing after a failure.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from klamm.coordinators.runtime.coordinator_record import CoordinatorRecord, Entry
from klamm.log.state_machine import Decision, Driver

STEPS: Final = 200
KEY_BYTES: Final = 16384
"""The size of all keys in a portion. `max.message.bytes` is rarely less."""


def write_in_portions(driver: Driver[Entry], records: Iterable[CoordinatorRecord | None]) -> Iterator[None]:
    """Append `records`, and yield after each portion. Raises KafkaError if the log does.

    None is a step without a record. The iterable may pause at any item: all records before it are applied by then, or
    are in the same portion.
    """
    portion: list[CoordinatorRecord] = []
    size = steps = 0
    for record in records:
        steps += 1
        if record is not None:
            portion.append(record)
            size += len(record.encode_key())
        if steps >= STEPS or size >= KEY_BYTES:
            _write(driver, portion)
            yield
            portion, size, steps = [], 0, 0
    _write(driver, portion)


def _write(driver: Driver[Entry], portion: list[CoordinatorRecord]) -> None:
    if portion:
        driver.run(lambda: Decision(None, portion, is_atomic=False))
