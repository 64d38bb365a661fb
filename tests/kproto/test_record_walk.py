"""Record validation: the native and Python implementations agree with each other and with Kafka's reader."""

from __future__ import annotations

import gzip
import json
import random
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

import klamm.native
from klamm.kproto import record_walk, records
from klamm.kproto.record_encoding import Record, RecordBases, RecordCursor, encode_records
from klamm.kproto.record_walk import (
    BROKEN,
    OUT_OF_ORDER,
    OUT_OF_TIME,
    OVERLONG,
    SOUND,
    TOO_LONG,
    WITHOUT_KEY,
    walk_in_python,
)
from klamm.kproto.varint import write_varint

Walk = Callable[..., record_walk.Walked]
ANY = (-(1 << 63), (1 << 63) - 1)
"""Bounds that allow every timestamp."""


def native() -> Walk:
    if not klamm.native.IS_ON:
        pytest.skip("klamm has no native part: no C compiler, KLAMM_PURE_PYTHON, or a module of an older source")
    return record_walk.walk


@pytest.fixture(params=["python", "native"])
def walk(request: pytest.FixtureRequest) -> Walk:
    return walk_in_python if request.param == "python" else native()


def record(delta: int = 0, timestamp: int = 0, *, key: bytes | None = b"k", headers: bytes = b"\0", size: Any = None,
           tail: bytes = b"") -> bytes:  # fmt: skip
    """Build a record from its parts, so that each can be invalid."""
    named = write_varint(-1) if key is None else write_varint(len(key)) + key
    body = b"\0" + write_varint(timestamp) + write_varint(delta) + named + b"\2v" + headers + tail
    return (write_varint(len(body)) if size is None else size) + body


GOOD = record(0) + record(1, 5) + record(2, 3)

CASES: dict[str, tuple[bytes, tuple[int, int], tuple[int, int]]] = {
    # data: (verdict, index) with exact lengths, and without, as Kafka gives them for three records
    "good": (GOOD, (SOUND, 3), (SOUND, 3)),
    "offsets 0, 0, 1": (record(0) + record(0) + record(1), (OUT_OF_ORDER, 3), (OUT_OF_ORDER, 3)),
    "two records": (record(0) + record(1), (BROKEN, 2), (BROKEN, 2)),
    "four records": (GOOD + record(3), (BROKEN, 2), (BROKEN, 2)),
    "a byte more": (GOOD + b"\0", (BROKEN, 2), (BROKEN, 2)),
    "a byte less": (GOOD[:-1], (BROKEN, 2), (BROKEN, 2)),
    "nothing": (b"", (BROKEN, 0), (BROKEN, 0)),
    "a length too short": (record(0, size=b"\x0e") + record(1) + record(2), (BROKEN, 0), (SOUND, 3)),
    "a length too long": (record(0) + record(1, size=b"\x12") + record(2), (BROKEN, 1), (SOUND, 3)),
    "a negative length": (record(0, size=b"\x01") + record(1) + record(2), (BROKEN, 0), (BROKEN, 0)),
    "a length of five bytes": (record(0, size=b"\x90\x80\x80\x80\x70") + record(1) + record(2), (SOUND, 3), (SOUND, 3)),
    "a length of six bytes": (record(0, size=b"\x90\x80\x80\x80\x80\0") + GOOD, (OVERLONG, 0), (OVERLONG, 0)),
    "bytes after the headers": (record(0, tail=b"\0") + record(1) + record(2), (BROKEN, 0), (BROKEN, 1)),
    "a header": (record(0, headers=b"\2\2h\2v") + record(1) + record(2), (SOUND, 3), (SOUND, 3)),
    "a header without a value": (record(0, headers=b"\2\2h\1") + record(1) + record(2), (SOUND, 3), (SOUND, 3)),
    "a header without a key": (record(0, headers=b"\2\1\1") + record(1) + record(2), (BROKEN, 0), (BROKEN, 0)),
    "a negative number of headers": (record(0, headers=b"\1") + record(1) + record(2), (BROKEN, 0), (BROKEN, 0)),
    "more headers than there are": (record(0, headers=b"\x7e") + record(1) + record(2), (BROKEN, 0), (BROKEN, 0)),
}


@pytest.mark.parametrize("case", CASES)
def test_verdicts(walk: Walk, case: str) -> None:
    data, exact, lax = CASES[case]
    assert walk(data, 0, 0, 3, 1000, *ANY, False, True)[:2] == exact
    assert walk(memoryview(bytearray(data)), 0, 0, 3, 1000, *ANY, True, False)[:2] == lax


def test_the_highest_timestamp(walk: Walk) -> None:
    assert walk(GOOD, 0, 0, 3, 1000, *ANY, False, True) == (SOUND, 3, len(GOOD), 1005, -1)
    assert walk(b"head" + GOOD, 4, 0, 3, -1, *ANY, False, True) == (SOUND, 3, 4 + len(GOOD), 4, -1)
    falling = record(0, -5) + record(1, -6)
    assert walk(falling, 0, 0, 2, 0, *ANY, False, True)[3] == -1  # as for no timestamp at all
    assert walk(record(0, 1), 0, 0, 1, (1 << 63) - 1, *ANY, False, True)[3] == -1  # wraps, as in Java


def test_the_length_of_records(walk: Walk) -> None:
    data = GOOD + record(3, key=b"four")
    assert walk(data, 0, 0, 4, 0, *ANY, False, True, 11)[0] == SOUND
    assert walk(data, 0, 0, 4, 0, *ANY, False, True, 10) == (TOO_LONG, 3, len(GOOD), -1, -1)
    with pytest.raises(TypeError):
        walk(data, 0, 0, 4)


def test_a_walk_goes_on_after_a_refused_record(walk: Walk) -> None:
    data = record(0, 0, key=None) + record(1, 9) + record(2, -1001) + record(3, 5)
    refused, index, position = [], 0, 0
    while True:
        verdict, index, position, timestamp, delta = walk(data, position, index, 4, 1000, 995, 1005, True, True)
        refused.append((verdict, index, timestamp, delta))
        if verdict in (SOUND, BROKEN):
            break
        index += 1
    assert refused == [(WITHOUT_KEY, 0, 1000, 0), (OUT_OF_TIME, 1, 1009, 1), (SOUND, 4, 1005, -1)]


def test_the_records_of_kafka(walk: Walk) -> None:
    with gzip.open(Path(__file__).parents[1] / "data/batches.jsonl.gz", "rt") as lines:
        rows = [json.loads(line) for line in lines]
    checked = 0
    for row in rows:
        if row["name"] != "batch" or row["magic"] != 2 or row.get("stage") in ("batches", "ensure-valid"):
            continue
        for batch in records.batches(bytes.fromhex(row["hex"])):
            if batch.count <= 0:
                continue
            try:
                data = records.payload(batch)
            except records.codecs.CompressionError:
                continue
            verdict, _, _, highest, _ = walk(data, 0, 0, batch.count, batch.base_timestamp, *ANY, False, True)
            is_sound = row.get("error") is None
            assert (verdict <= OUT_OF_ORDER) == is_sound, row["case"]
            if is_sound and not batch.is_log_append_time:
                assert highest == max(-1, *(r.timestamp for r in records.iter_records(batch))), row["case"]
            checked += 1
    assert checked > 100


fields = st.none() | st.binary(max_size=200)
rows_of_records = st.lists(
    st.builds(
        Record,
        offset=st.just(0),
        timestamp=st.integers(-1, 1 << 62),
        key=fields,
        value=fields,
        headers=st.lists(st.tuples(st.text(max_size=5), fields), max_size=3).map(tuple),
    ),
    min_size=1,
    max_size=12,
)


@st.composite
def walks(draw: st.DrawFn) -> tuple[Any, ...]:
    """Arguments for `walk`: valid records, mostly with changed, removed or inserted bytes, and sometimes any bytes."""
    if draw(st.integers(0, 9)) == 0:
        data, count = draw(st.binary(max_size=300)), draw(st.integers(-1, 20))
    else:
        rows = [row._replace(offset=i) for i, row in enumerate(draw(rows_of_records))]
        data, count = encode_records(rows, 0, rows[0].timestamp), len(rows)
        for _ in range(draw(st.integers(0, 3))):
            at = draw(st.integers(0, len(data)))
            data = data[:at] + draw(st.binary(max_size=3)) + data[draw(st.integers(at, min(at + 3, len(data)))) :]
        count += draw(st.sampled_from([0, 0, 0, 1, -1]))
    earliest, latest = draw(st.sampled_from([ANY, (0, 1 << 40), (-5, 5)]))
    base_timestamp = draw(st.integers(-(1 << 63), (1 << 63) - 1))
    length_max = draw(st.sampled_from([(1 << 31) - 1, 100]))
    return data, 0, 0, count, base_timestamp, earliest, latest, draw(st.booleans()), draw(st.booleans()), length_max


@given(walks())
def test_both_forms_are_the_same(arguments: tuple[Any, ...]) -> None:
    walked = native()(*arguments)
    assert walked == walk_in_python(*arguments)
    while walked[0] in (WITHOUT_KEY, OUT_OF_TIME):
        arguments = (arguments[0], walked[2], walked[1] + 1, *arguments[3:])
        walked = native()(*arguments)
        assert walked == walk_in_python(*arguments)


@given(walks())
def test_what_is_sound_can_be_read(arguments: tuple[Any, ...]) -> None:
    data, _, _, count, base_timestamp = arguments[:5]
    if count <= 0:
        return
    verdict = record_walk.walk(data, 0, 0, count, base_timestamp, *ANY, False, True)[0]
    try:
        read = list(RecordCursor(data, count, RecordBases(0, base_timestamp, -1, None)))
    except records.InvalidRecord:
        assert verdict in (BROKEN, OVERLONG)
    else:
        assert verdict == (SOUND if [row.offset for row in read] == list(range(count)) else OUT_OF_ORDER)


@pytest.mark.parametrize("position", [-1, 5])
def test_a_walk_begins_within_the_data(position: int) -> None:
    with pytest.raises(ValueError, match="outside"):
        native()(b"1234", position, 0, 1, 0, *ANY, False, True)


def test_the_native_checksum_is_that_of_the_library() -> None:
    native()
    usual, data = pytest.importorskip("crc32c").crc32c, random.Random(1).randbytes(80_000)
    for size in (*range(20), 3071, 3072, 3073, 6144, 9999, 79_000):
        for begin, value in ((0, 0), (3, 0xDEADBEEF)):
            part = memoryview(data)[begin : begin + size]
            assert klamm.native.c.crc32c(part, value) == usual(part, value), size
