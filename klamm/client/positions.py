"""Finds the positions that users type, and warns of those that look like mistakes.

`offsets.find_positions` only computes with offsets. `locate` adds what a user expects: `-10` counts records, and a near
miss such as `20240615`, which is an offset and not a date, gets a warning.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from datetime import UTC, datetime
from typing import Final

from klamm.client.offsets import LATEST, Position, find_positions, list_offsets, log_ranges
from klamm.client.operation import Backoff, Operation, ReadClock, unobserved
from klamm.client.reading import ABORTED, RecordPace, fetch_once, open_batch
from klamm.client.time_search import find_overlooked
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.records import MAGIC, Batch
from klamm.kproto.request import TopicPartition
from klamm.system.iso_times import parse_iso_time
from klamm.tuples import NamedTuple

_DECODED_RECORDS_MAX: Final = 200_000
_COUNTED_BYTES_MAX: Final = 64 * 1024 * 1024
_COUNTING_MS_MAX: Final = 5000
"""The limits on counting the last records of all partitions together. The time matters under a consumer quota."""
_RUNS_PER_STEP: Final = 10_000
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
    return round(parse_iso_time(text).timestamp() * 1000)


def doubts(position: Position, offsets: Mapping[TopicPartition, int], now_ms: int | None) -> list[str]:
    """Return the reasons why a position looks like a mistake.

    `offsets` is what `find_positions` has made of it. Without `now_ms`, a time in the future is not noticed.
    """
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
    if now_ms is not None and value > now_ms + _CLOCK_SKEW_MS:
        return [f"the time is in the future ({_day(value)}), so it comes after all records with a correct timestamp"]
    return []


def refuse_unreachable(position: Position, offsets: Mapping[TopicPartition, int]) -> None:
    """Raise ValueError before a change is made at a time in seconds, or at an offset that no partition has."""
    value = position.value
    if position.kind == "time" and value in _SHORT_TIMES_MS:
        raise ValueError(f"{value} milliseconds since 1970 is {_day(value)}. Seconds need three more zeros")
    if position.kind == "offset" and offsets and max(offsets.values()) < value:
        raise ValueError(
            f"offset {value} is after the end of every partition, and the highest end is {max(offsets.values())}. "
            "Name the end instead, or write a time as 2026-12-24T18:00Z"
        )


def _day(time_ms: int) -> str:
    try:
        return f"{datetime.fromtimestamp(time_ms / 1000, UTC):%Y-%m-%d %H:%M} UTC"
    except (ValueError, OverflowError, OSError):
        return f"{time_ms} milliseconds since 1970"


def locate(
    partitions: Collection[TopicPartition], position: Position, now_ms: int | None, *, is_committed: bool
) -> Operation[Located]:
    """Return a position's offset in each partition, as a read_committed or a read_uncommitted consumer sees the log.

    A shift of -N is the start of the last N records that this consumer gets.
    """
    if _counts_records(position):
        return (yield from _last_records(partitions, -position.value, is_committed=is_committed))
    offsets = yield from find_positions(dict.fromkeys(partitions, position), is_committed=is_committed)
    return (yield from check_offsets(position, offsets, now_ms, is_committed=is_committed))


def check_offsets(
    position: Position, offsets: dict[TopicPartition, int], now_ms: int | None, *, is_committed: bool = False
) -> Operation[Located]:
    """Add the warnings to what `find_positions` has made of a position, and correct the broker's search by time."""
    warnings = doubts(position, offsets, now_ms)
    if position.kind != "time" or position.value <= 0:
        return Located(offsets, warnings)
    overlooked = yield from unobserved(find_overlooked(offsets, position.value, is_committed=is_committed))
    return Located(offsets | overlooked.offsets, warnings + overlooked.warnings)


def locate_in_log(partitions: Collection[TopicPartition], position: Position, now_ms: int) -> Operation[Located]:
    """Locate a position for a command that has no isolation level, such as `delete-records`.

    -N counts committed records, so that aborted ones cannot take their place. Any other position, such as the end, may
    lie inside an open transaction.
    """
    return (yield from locate(partitions, position, now_ms, is_committed=_counts_records(position)))


def _counts_records(position: Position) -> bool:
    return position.kind == "shift" and position.value < 0


def _last_records(partitions: Collection[TopicPartition], count: int, *, is_committed: bool) -> Operation[Located]:
    """Find the last `count` records of each partition. With `is_committed`, they precede any open transaction."""
    if not is_committed:
        ranges = yield from log_ranges(partitions)
        return (yield from unobserved(_count_backwards(ranges, count, is_committed=False)))
    # The ends are listed first, so that a record that arrives in between does not look like an open transaction.
    ends = yield from unobserved(list_offsets(partitions, LATEST))
    ranges = yield from log_ranges(partitions, is_committed=True)
    located = yield from unobserved(_count_backwards(ranges, count, is_committed=True))
    unstable = [partition for partition, (_, stable_end) in ranges.items() if stable_end < ends[partition].offset]
    if unstable:
        name, index = min(unstable)
        more = f" and {len(unstable) - 1} more" if len(unstable) > 1 else ""
        reason = f"a transaction is open in partition {name}-{index}{more}"
        located.warnings.append(f"{reason}, so -{count} counts back from its start instead of the end")
    return located


def _count_backwards(
    ranges: Mapping[TopicPartition, tuple[int, int]], count: int, *, is_committed: bool
) -> Operation[Located]:
    """Find the last `count` records in each offset range, by reading ever larger parts backwards from its end.

    Markers, aborted records and compacted records take up offsets too. If the records cannot be read, or are too many,
    the rest is counted in offsets, with a warning.
    """
    # Without more offsets than `count`, all records are among the last.
    offsets = {partition: start if end - start <= count else end for partition, (start, end) in ranges.items()}
    missing = {partition: count for partition, (start, _) in ranges.items() if offsets[partition] > start}
    began_ms = yield ReadClock()
    scan, width, obstacle = _Scan(began_ms + _COUNTING_MS_MAX, is_committed), count, ""
    while missing:
        starts = {partition: max(offsets[partition] - width, ranges[partition][0]) for partition in missing}
        try:
            found = yield from scan.read_runs(starts, dict(offsets))
        except _LimitReached as error:
            obstacle = str(error)
            break
        except (KafkaError, ProtocolError) as error:  # deleting records is a way to get rid of a corrupt batch
            if isinstance(error, KafkaError) and error.code == errors.TOPIC_AUTHORIZATION_FAILED:
                obstacle = "counting records needs permission to READ the topic"
            else:
                obstacle = f"the records cannot be counted ({error})"
            break
        for partition, runs in found.items():
            offsets[partition] = starts[partition]
            for number, run in enumerate(reversed(runs), 1):
                if len(run) >= missing[partition]:
                    offsets[partition] = run.stop - missing[partition]
                    missing[partition] = 0
                    break
                missing[partition] -= len(run)
                if not number % _RUNS_PER_STEP:
                    yield
            if missing[partition] == 0 or starts[partition] == ranges[partition][0]:
                del missing[partition]
        width *= 2
    if not missing:
        return Located(offsets, [])
    for partition, missing_count in missing.items():
        offsets[partition] = max(offsets[partition] - missing_count, ranges[partition][0])
    effect = f"-{count} counts offsets. With transactions or compaction, that gives fewer than {count} records"
    return Located(offsets, [f"{obstacle}, so {effect}"])


class _LimitReached(Exception):
    """Counting the records has reached one of its limits. The message says which."""


class _Scan:
    """Reads the offsets of records, within the limits of one search. A run is a range of offsets without a gap."""

    def __init__(self, deadline_ms: float, is_committed: bool) -> None:
        self._deadline_ms, self._is_committed = deadline_ms, is_committed
        self._records_left = _DECODED_RECORDS_MAX
        self._bytes_left = _COUNTED_BYTES_MAX
        self._throttle_ms = 0

    def read_runs(
        self, starts: Mapping[TopicPartition, int], ends: Mapping[TopicPartition, int]
    ) -> Operation[dict[TopicPartition, list[range]]]:
        """Return the runs of records from `starts` to `ends`. Raises _LimitReached, KafkaError or ProtocolError."""
        found: dict[TopicPartition, list[range]] = {partition: [] for partition in starts}
        positions, backoff = dict(starts), Backoff()
        while positions:
            if self._bytes_left < 0:
                raise _LimitReached("counting the records would read too much")
            now_ms = yield ReadClock()
            if now_ms + self._throttle_ms > self._deadline_ms:
                raise _LimitReached("counting the records would take too long")
            before = dict(positions)
            result = yield from fetch_once(before, is_committed=self._is_committed)
            self._throttle_ms = result.throttle_ms
            for partition, fetched in result.partitions.items():
                self._bytes_left -= len(fetched.data)
                for batch, state in fetched.batches():
                    if not batch.is_control and state != ABORTED:
                        wanted = range(positions[partition], ends[partition])
                        found[partition] += yield from self._runs_in(batch, wanted)
                    positions[partition] = max(positions[partition], batch.next_offset)
                    if positions[partition] >= ends[partition]:
                        del positions[partition]
                        break
                    yield
            # An empty response does not mean that there are no records: Kafka also sends it to a client over its quota.
            if positions != before:
                backoff = Backoff()
            elif not (yield backoff):
                raise _LimitReached("counting the records would take too long")
        return found

    def _runs_in(self, batch: Batch, wanted: range) -> Operation[list[range]]:
        """Return the runs of a batch's records within `wanted`. Only a batch with gaps has to be decoded for that."""
        if batch.magic == MAGIC and batch.count == batch.next_offset - batch.base_offset:
            return [range(max(batch.base_offset, wanted.start), min(batch.next_offset, wanted.stop))]
        runs, pace = [], RecordPace()
        for record in (yield from open_batch(batch)):
            self._records_left -= 1
            if self._records_left < 0:
                raise _LimitReached("counting the records would read too much")
            if record.offset in wanted:
                runs.append(range(record.offset, record.offset + 1))
            if pace.is_over(record):
                yield
        return runs
