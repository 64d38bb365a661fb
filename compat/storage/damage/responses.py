"""The responses of a broker about every partition: offsets by ListOffsets, records by Fetch, and all errors.

`expected` derives the same from the files of a log, so that klamm's responses are checked without looking at Kafka's.
"""

from __future__ import annotations

import itertools
import operator
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import Any, Final

from compat.harness.connection import COMMITTED, TIMEOUT_S, UNCOMMITTED, Connection
from compat.harness.waiting import wait_until
from compat.storage.damage.comparing import spans
from compat.storage.damage.facts import Facts, sound_batches
from compat.storage.damage.opening import OpenResult
from klamm.client.offsets import EARLIEST, LATEST, MAX_TIMESTAMP
from klamm.kproto import errors, records

TOPIC: Final = "d"
TIMES: Final = (4_000_000_000_000, 4_000_000_103_000, 4_000_000_209_000, 5_000_000_000_000)
"""Before all records, in the first half, near the end, after all.

The first two are not compared where compaction was: Kafka's lookup ends in a segment whose late batches it has emptied.
"""
_RETRIED = {
    errors.LEADER_NOT_AVAILABLE, errors.NOT_LEADER_OR_FOLLOWER, errors.UNKNOWN_TOPIC_OR_PARTITION,
    errors.OFFSET_NOT_AVAILABLE,
}  # fmt: skip

Told = dict[str, Any]


def responses(bootstrap: str, partitions: int) -> list[Told]:
    """Everything about each partition of the topic `d`, whose partitions are the copies."""
    indexes = range(partitions)
    told: list[Told] = [{} for _ in indexes]
    questions = {
        "earliest": (EARLIEST, UNCOMMITTED),
        "latest": (LATEST, UNCOMMITTED),
        "latest committed": (LATEST, COMMITTED),
        "max timestamp": (MAX_TIMESTAMP, UNCOMMITTED),
        **{f"by time {at}": (at, UNCOMMITTED) for at in TIMES},
    }
    with Connection(bootstrap) as connection:
        with suppress(TimeoutError):  # then the error is the result
            wait_until(
                lambda: all(row.error_code not in _RETRIED for row in connection.list_offsets(TOPIC, indexes, LATEST)),
                timeout_s=TIMEOUT_S,
                pause_s=0.1,
            )
        for name, (timestamp, isolation) in questions.items():
            for row in connection.list_offsets(TOPIC, indexes, timestamp, isolation):
                # The ends of a log have no timestamp; epochs of the brokers' own restarts are not the log's.
                at = () if timestamp in (EARLIEST, LATEST) else (row.timestamp,)
                told[row.partition_index][name] = (row.error_code, *at, row.offset)
        for index, facts in enumerate(told):
            for isolation, name in ((UNCOMMITTED, "records"), (COMMITTED, "committed")):
                facts[name] = _read(connection, index, facts["earliest"][1], isolation)
    return told


def _read(connection: Connection, index: int, offset: int, isolation: int) -> Told:
    """The batches from `offset` on, by base offset, and the aborted transactions in the responses."""
    batches: dict[int, bytes] = {}
    aborted: set[tuple[int, int]] = set()
    while True:
        response = connection.fetch(TOPIC, index, offset, isolation)
        aborted |= {(row.producer_id, row.first_offset) for row in response.aborted_transactions or ()}
        after = offset
        for first, last, data in _whole_batches(bytes(response.records or b"")):
            batches[first] = data
            after = max(after, last + 1)
        if after == offset or response.error_code:
            return {
                "error": response.error_code,
                "batches": batches,
                "aborted": sorted(aborted),
                "start": response.log_start_offset,
                "stable": response.last_stable_offset,
                "end": response.high_watermark,
            }
        offset = after


def _whole_batches(data: bytes) -> Iterator[tuple[int, int, bytes]]:
    """The first offset, the last offset and the bytes of each batch, sound or not."""
    batches, stop = spans(data)
    for at, end in itertools.pairwise([*batches, stop]):
        yield *batches[at][:2], data[at:end]


def is_sound(base: int, data: bytes) -> bool:
    """Whether all batches of a segment are whole and sound, with offsets that rise from its base on."""
    batches, end = spans(data)
    offsets = [base - 1, *(offset for first, last, _ in batches.values() for offset in (first, last))]
    rises = all(one <= other for one, other in itertools.pairwise(offsets))
    return end == len(data) and len(sound_batches(data)) == len(batches) and rises


def expected(opened: OpenResult, facts: Facts) -> Told:
    """What those files and offsets make a broker tell, as far as their batches are sound."""
    told: Told = {
        "earliest": (0, opened.log_start),
        "latest": (0, opened.log_end),
        "latest committed": (0, opened.last_stable),
    }
    if not all(is_sound(base, data) for base, data in facts["log"].items()):
        return told
    batches = _readable(facts["log"], opened.log_start, opened.log_end)
    for at in TIMES:
        # Time is looked up segment by segment, whatever the log start.
        told[f"by time {at}"] = _first(batches, opened.log_start, partial(operator.le, at))
    told["batches"] = batches
    told["committed batches"] = {base: data for base, data in batches.items() if base < opened.last_stable}
    return told


def _first(batches: dict[int, bytes], start: int, is_wanted: Callable[[int], bool]) -> tuple[int, int, int]:
    for data in batches.values():
        for batch in records.batches(data):
            for record in records.iter_records(batch):
                if record.offset >= start and is_wanted(record.timestamp):
                    return 0, record.timestamp, record.offset
    return 0, -1, -1


def _readable(logs: dict[int, bytes], start: int, end: int) -> dict[int, bytes]:
    """The batches that a consumer meets who begins at `start`, by base offset.

    A segment whose next batch lies in the range of the following one is a file under a wrong name, and passed over.
    """
    readable: dict[int, bytes] = {}
    bases = sorted(logs)
    offset = start
    while offset < end:
        place = max([n for n, base in enumerate(bases) if base <= offset], default=0)
        after = offset
        for base, following in zip(bases[place:], [*bases[place + 1 :], end], strict=True):
            for first, last, data in _whole_batches(logs[base]):
                if last >= after and first < end:
                    if after == offset and first >= following:
                        break
                    readable[first] = data
                    after = last + 1
            if after > offset:
                break
        if after == offset:
            break
        offset = after
    return readable
