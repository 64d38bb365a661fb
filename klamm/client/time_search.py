"""Checks a broker's answer that a partition has no record at or after some time.

Kafka searches only the first segment whose highest timestamp is late enough. If that record was deleted or compacted,
Kafka finds nothing, even if later segments have such records. `delete-records --before 1h` would then delete them all.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from klamm.client.offsets import MAX_TIMESTAMP, list_offsets, log_ranges
from klamm.client.operation import Operation, ReadClock
from klamm.client.reading import Reader
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.request import TopicPartition
from klamm.tuples import NamedTuple

_SEARCH_MS_MAX: Final = 30_000
_WAIT_MS: Final = 100


class Overlooked(NamedTuple):
    """The offsets that replace the broker's answers, and a warning for each search that could not be completed."""

    offsets: dict[TopicPartition, int]
    warnings: list[str]


def find_overlooked(
    partitions: Collection[TopicPartition], time_ms: int, *, is_committed: bool
) -> Operation[Overlooked]:
    """Read the partitions in which the broker finds nothing at `time_ms`, although their highest timestamp is later."""
    ranges = yield from log_ranges((yield from _contradicting(partitions, time_ms)), is_committed=is_committed)
    deadline_ms = (yield ReadClock()) + _SEARCH_MS_MAX
    overlooked = Overlooked({}, [])
    for partition, (start, end) in ranges.items():
        reader = Reader({partition: start}, {partition: end}, is_committed=is_committed)
        try:
            offset = yield from _first_offset_at(reader, time_ms, deadline_ms)
        except (KafkaError, ProtocolError) as error:
            offset = reader.positions[partition]
            name, index = partition
            overlooked.warnings.append(
                f"the broker cannot find that time in partition {name}-{index}, and reading it has failed ({error}). "
                f"So offset {offset} is used, which may be too early"
            )
        overlooked.offsets[partition] = end if offset is None else offset
    return overlooked


def _contradicting(partitions: Collection[TopicPartition], time_ms: int) -> Operation[list[TopicPartition]]:
    at_time = yield from list_offsets(partitions, time_ms)
    without_match = [partition for partition, found in at_time.items() if found.offset < 0]
    try:
        newest = yield from list_offsets(without_match, MAX_TIMESTAMP)
    except KafkaError as error:
        if error.code != errors.UNSUPPORTED_VERSION:
            raise
        return []  # Kafka before 3.0
    return [partition for partition, found in newest.items() if found.timestamp >= time_ms]


def _first_offset_at(reader: Reader, time_ms: int, deadline_ms: float) -> Operation[int | None]:
    """Return the offset of the first record at or after `time_ms`, or None. Raises KafkaError or ProtocolError."""
    while not reader.is_done:
        if (yield ReadClock()) > deadline_ms:
            raise KafkaError(errors.REQUEST_TIMED_OUT, "it takes too long")
        for each in (yield from reader.read(_WAIT_MS)):
            if each.record.timestamp >= time_ms:
                return each.record.offset
        yield
    return None
