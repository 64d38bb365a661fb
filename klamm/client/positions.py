"""Finds the positions that users type, and warns of those that look like mistakes.

`offsets.find_positions` only computes with offsets. `locate` adds what a user expects: `-10` counts records, and a near
miss such as `20240615`, which is an offset and not a date, gets a warning.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from datetime import UTC, datetime
from typing import Final

from klamm.client.offsets import Position, find_positions, log_ranges
from klamm.client.operation import Operation
from klamm.client.reading import ABORTED, RecordPace, fetch_once, open_batch
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.records import MAGIC, Batch
from klamm.kproto.request import TopicPartition
from klamm.tuples import NamedTuple

_COUNTED_OFFSETS_MAX: Final = 200_000
_COUNTED_BYTES_MAX: Final = 64 * 1024 * 1024
"""The limits on what is read to count the last records of all partitions together."""
_SHORT_TIMES_MS: Final = range(10**7, 10**11)
"""Times before 1974 that are probably seconds, or a date without dashes. Tests use smaller timestamps on purpose."""
_CLOCK_SKEW_MS: Final = 60_000
"""How far a time may be in the future without a warning, because "now" may come from another machine's clock."""
_DATE_DIGITS: Final = r"20\d\d(0[1-9]|1[0-2])(0[1-9]|[12]\d|3[01])(\d\d){0,3}"
"""A date such as 20240615, with an optional time of day."""
_EPOCH_DIGITS: Final = r"1\d{12}"
"""Milliseconds from 2001 to 2033. Seconds have ten digits, as the offsets of a busy partition do."""


class Located(NamedTuple):
    """A position's offset in each partition, and the warnings to show before acting on them."""

    offsets: dict[TopicPartition, int]
    warnings: list[str]


def parse_time(text: str) -> int:
    """Parse an ISO 8601 time (UTC by default) into epoch milliseconds. Raises ValueError."""
    text = text.strip()
    # Python would take the sign in 2024-06-15+09:00 for a "T", and 18.30 for 0.3 seconds after 18:00.
    text = re.sub(r"^(\d{4}-\d\d-\d\d|\d{8})(\+\d\d(?::?\d\d)?)$", r"\1T00:00\2", text)
    if re.search(r"[T ]\d\d(:?\d\d)?[.,]\d", text):
        raise ValueError(f"{text!r} has a fraction, but no seconds")
    moment = datetime.fromisoformat(text)
    return round((moment if moment.tzinfo else moment.replace(tzinfo=UTC)).timestamp() * 1000)


def doubts(position: Position, offsets: Mapping[TopicPartition, int], now_ms: float) -> list[str]:
    """Return the reasons why a position looks like a mistake. `offsets` is what `find_positions` has made of it."""
    value = position.value
    if position.kind == "offset":
        reasons = []
        if re.fullmatch(f"{_DATE_DIGITS}|{_EPOCH_DIGITS}", str(value)):
            reasons.append(f"{value} looks like a time, but is read as an offset. Write a time as 2026-12-24T18:00Z")
        # Partitions differ in length, so an offset beyond some of their ends is ordinary.
        if offsets and max(offsets.values()) < value:
            reasons.append(f"offset {value} is after the end of every partition, so the end is used")
        return reasons
    if position.kind != "time":
        return []
    if value < 0:
        return ["the time is before 1970, so the start is used"]
    if value in _SHORT_TIMES_MS:
        return [f"{value} is read as milliseconds since 1970, which is {_day(value)}. Seconds need three more zeros"]
    if value > now_ms + _CLOCK_SKEW_MS:
        return [f"the time is in the future ({_day(value)}), so it comes after all records with a correct timestamp"]
    return []


def _day(time_ms: int) -> str:
    try:
        return f"{datetime.fromtimestamp(time_ms / 1000, UTC):%Y-%m-%d %H:%M} UTC"
    except (ValueError, OverflowError, OSError):
        return f"{time_ms} milliseconds since 1970"


def locate(
    partitions: Collection[TopicPartition],
    position: Position,
    now_ms: float,
    *,
    is_committed: bool = False,
    counts_aborted: bool = False,
) -> Operation[Located]:
    """Return a position's offset in each partition. `is_committed` is as in `find_positions`.

    A shift of -N is the start of the last N records that a read_committed consumer gets, or with `counts_aborted` a
    read_uncommitted one.
    """
    if position.kind == "shift" and position.value < 0:
        return (yield from _last_records(partitions, -position.value, is_committed=not counts_aborted))
    offsets = yield from find_positions(dict.fromkeys(partitions, position), is_committed=is_committed)
    return Located(offsets, doubts(position, offsets, now_ms))


def _last_records(partitions: Collection[TopicPartition], count: int, *, is_committed: bool) -> Operation[Located]:
    """Find the last `count` records of each partition, by reading ever larger ranges backwards from the end.

    Markers, aborted records and compacted records take up offsets too. If the records cannot be read, or are too many,
    the rest is counted in offsets, with a warning.
    """
    ranges = yield from log_ranges(partitions, is_committed=is_committed)
    # Without more offsets than `count`, all records are among the last.
    offsets = {partition: start if end - start <= count else end for partition, (start, end) in ranges.items()}
    missing = {partition: count for partition, (start, _) in ranges.items() if offsets[partition] > start}
    budget, width, obstacle = _Budget(), count, ""
    while missing:
        starts = {partition: max(offsets[partition] - width, ranges[partition][0]) for partition in missing}
        try:
            found = yield from budget.read_offsets(starts, dict(offsets), is_committed)
        except ProtocolError as error:  # deleting records is a way to get rid of a corrupt batch
            obstacle = f"the records cannot be counted ({error})"
            break
        except KafkaError as error:
            if error.code != errors.TOPIC_AUTHORIZATION_FAILED:
                raise
            obstacle = "counting records needs permission to READ the topic"
            break
        if found is None:
            obstacle = "counting the records would read too much"
            break
        for partition, record_offsets in found.items():
            if len(record_offsets) >= missing[partition]:
                offsets[partition] = record_offsets[-missing.pop(partition)]
                continue
            offsets[partition] = starts[partition]
            missing[partition] -= len(record_offsets)
            if starts[partition] == ranges[partition][0]:
                del missing[partition]
        width *= 2
    if not missing:
        return Located(offsets, [])
    for partition, missing_count in missing.items():
        offsets[partition] = max(offsets[partition] - missing_count, ranges[partition][0])
    effect = f"-{count} counts offsets. With transactions or compaction, that gives fewer than {count} records"
    return Located(offsets, [f"{obstacle}, so {effect}"])


class _Budget:
    """Limits how much one search for the last records reads."""

    def __init__(self) -> None:
        self._offsets_left = _COUNTED_OFFSETS_MAX
        self._bytes_left = _COUNTED_BYTES_MAX

    def read_offsets(
        self, starts: Mapping[TopicPartition, int], ends: Mapping[TopicPartition, int], is_committed: bool
    ) -> Operation[dict[TopicPartition, list[int]] | None]:
        """Return the offsets of the records in these ranges, or None if that exceeds the budget."""
        self._offsets_left -= sum(ends[partition] - start for partition, start in starts.items())
        found: dict[TopicPartition, list[int]] = {partition: [] for partition in starts}
        positions = dict(starts)
        while positions:
            if self._offsets_left < 0 or self._bytes_left < 0:
                return None
            before = dict(positions)
            for partition, fetched in (yield from fetch_once(before, is_committed=is_committed)).items():
                self._bytes_left -= len(fetched.data)
                for batch, state in fetched.batches():
                    if not batch.is_control and state != ABORTED:
                        wanted = range(positions[partition], ends[partition])
                        found[partition] += yield from _record_offsets(batch, wanted)
                    positions[partition] = max(positions[partition], batch.next_offset)
                    if positions[partition] >= ends[partition]:
                        del positions[partition]
                        break
                    yield
            if positions == before:  # the rest has been deleted or truncated meanwhile
                break
        return found


def _record_offsets(batch: Batch, wanted: range) -> Operation[list[int]]:
    """Return the `wanted` offsets of a batch's records. Only a batch with gaps has to be decoded for that."""
    if batch.magic == MAGIC and batch.count == batch.next_offset - batch.base_offset:
        return list(range(max(batch.base_offset, wanted.start), min(batch.next_offset, wanted.stop)))
    offsets, pace = [], RecordPace()
    for record in (yield from open_batch(batch)):
        if record.offset in wanted:
            offsets.append(record.offset)
        if pace.is_over(record):
            yield
    return offsets
