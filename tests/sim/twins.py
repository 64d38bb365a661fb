"""Fuzzes the stateless C functions, and compares each with its Python twin: the same result, or the same error.

    python -m tests.sim.twins --seeds 2000 --from N [--sanitize]

`--sanitize` compiles the C code with AddressSanitizer and UndefinedBehaviorSanitizer. To cover another function, add a
check to CHECKS. A check draws its input from a `random.Random`, and returns a word for the outcome that it has seen.
"""

from __future__ import annotations

import argparse
import ctypes
import random
import sys
from collections import Counter

from compat.harness.counts import at_least_one
from klamm import native
from klamm.client.murmur2 import murmur2_in_python
from klamm.kproto.record_compaction import BASE_OFFSET_MAX, copy_records_in_python, scan_keys_in_python
from klamm.kproto.record_encoding import (
    InvalidRecord,
    Record,
    RecordBases,
    RecordCursor,
    decode_records_in_python,
    encode_records,
    encode_records_in_python,
)
from klamm.kproto.record_search import SEARCHED_BYTES_MAX, WORDS_MAX, find_candidates_in_python
from klamm.log.cleaner import offset_table
from tests.log.cleaner.generated_logs import compact_generated_log, without_native_code
from tests.sim.sanitizers import run_sanitized

INT64_MAX = (1 << 63) - 1
TIMESTAMPS = [-1, 0, 63, 64, 1_700_000_000_000, 1_700_000_000_001, INT64_MAX]


def exact_copy(data: bytes) -> ctypes.Array:
    """Copy `data` into a buffer without a spare byte, so that a sanitizer notices each access beyond it."""
    return (ctypes.c_char * len(data)).from_buffer_copy(data)


def outcome(function, *arguments):
    """Return the function's result, or the message of its ValueError."""
    try:
        return function(*arguments)
    except ValueError as error:
        return str(error)


def compare(c_function, python_function, data: bytes, *arguments) -> str:
    expected = outcome(python_function, data, *arguments)
    actual = outcome(c_function, exact_copy(data), *arguments)
    assert actual == expected, f"C: {actual!r}, Python: {expected!r}, for {(data, *arguments)!r}"
    return "refused" if isinstance(expected, str) else "accepted"


def random_records(chance: random.Random) -> list[Record]:
    """Draw records whose lengths and deltas are often at the limits of a varint's size."""

    def field() -> bytes | None:
        if chance.random() < 0.2:
            return None
        return chance.randbytes(chance.choice([0, 1, 1, 3, 3, 50, 57, 63, 64, 200] * 3 + [8185]))

    rows, offset = [], 0
    for _ in range(chance.choice([1, 1, 2, 3, 8])):
        headers = tuple((chance.choice(["h", "", "größe"]), field()) for _ in range(chance.choice([0, 0, 0, 2])))
        rows.append(Record(offset, chance.choice(TIMESTAMPS), field(), field(), headers))
        offset += chance.choice([1, 1, 1, 63, 9000, 1 << 27])
    return rows


def maybe_damaged(chance: random.Random, data: bytes) -> bytes:
    """Replace, insert or remove a few bytes, or cut off the end, in half of all calls."""
    for _ in range(chance.choice([0, 0, 0, 1, 1, 3])):
        near_the_start = chance.randint(0, min(len(data), 16))  # where the first record's varints are
        position = chance.choice([near_the_start, chance.randint(0, len(data))])
        long_varint = bytes([chance.choice([128, 255])]) * chance.randint(1, 11)
        inserted = chance.choice([b"", b"\0", b"\1", b"\2", b"\x7e", long_varint, chance.randbytes(1)])
        removed = chance.choice([0, len(inserted), len(inserted), len(inserted), 1, len(data)])
        data = data[:position] + inserted + data[position + removed :]
    return data


def _encoded_records(chance: random.Random) -> tuple[bytes, int]:
    """Draw encoded records and their count. Either may be wrong."""
    rows = random_records(chance)
    data = maybe_damaged(chance, encode_records(rows, 0, chance.choice(TIMESTAMPS)))
    return data, len(rows) + chance.choice([0] * 12 + [1, -1, -9])


def check_scan_keys(chance: random.Random) -> str:
    data, count = _encoded_records(chance)
    return compare(native.c.scan_keys, scan_keys_in_python, data, count, chance.choice([0, 1000, BASE_OFFSET_MAX]))


def check_copy_records(chance: random.Random) -> str:
    data, count = _encoded_records(chance)
    is_kept = [chance.random() < 0.7 for _ in range(count)]
    timestamps = [*TIMESTAMPS, -INT64_MAX - 1]
    base_timestamp = chance.choice(timestamps)
    log_append_time = chance.choice([None, None, chance.choice(timestamps)])
    delete_horizon_ms = chance.choice([None, chance.choice(timestamps)])
    arguments = is_kept, base_timestamp, log_append_time, delete_horizon_ms
    return compare(native.c.copy_records, copy_records_in_python, data, *arguments)


def _random_bases(chance: random.Random) -> RecordBases:
    return RecordBases(
        offset=chance.choice([0, 1000, INT64_MAX, -INT64_MAX - 1]),
        timestamp=chance.choice([*TIMESTAMPS, -INT64_MAX - 1]),
        sequence=chance.choice([-1, -5, 0, (1 << 31) - 1]),
        log_append_time=chance.choice([None, None, chance.choice(TIMESTAMPS)]),
    )


def check_decode_records(chance: random.Random) -> str:
    data, count = _encoded_records(chance)
    position = chance.choice([0, 0, 0, 0, chance.randint(0, len(data))])
    arguments = position, count, chance.choice([0, 1, 70, 1 << 20, 1 << 20]), _random_bases(chance), Record
    compare(native.c.decode_records, decode_records_in_python, data, *arguments)
    records, end = native.c.decode_records(data, *arguments)
    assert all(type(record) is Record for record in records)
    return "accepted" if end == len(data) else "refused"


def _taken(cursor: RecordCursor, count_max: int, size_bytes: int) -> tuple[list[Record], str]:
    """Return the records before the damage, and its error message."""
    records = []
    try:
        while taken := cursor.take(count_max, size_bytes):
            records += taken
    except InvalidRecord as error:
        return records, str(error)
    return records, ""


def check_cursor(chance: random.Random) -> str:
    """Read a batch in steps with C, and one record at a time with Python."""
    data, count = _encoded_records(chance)
    bases = _random_bases(chance)
    with without_native_code():
        records, error = _taken(RecordCursor(data, count, bases), 1, 1)
    limits = chance.choice([1, 2, 100]), chance.choice([1, 100, 1 << 20])
    assert _taken(RecordCursor(data, count, bases), *limits) == (records, error), (data, count, bases, limits)
    return "refused" if error else "accepted"


def check_encode_records(chance: random.Random) -> str:
    """Check that C encodes the valid records of the usual types as Python does, and declines all others."""
    rows = random_records(chance)
    oddities = [
        {"offset": -1}, {"offset": 1 << 70}, {"timestamp": -2}, {"timestamp": 1 << 63}, {"key": bytearray(b"k")},
        {"value": "text"}, {"headers": [("h", b"")]}, {"headers": (["h", b""],)}, {"headers": (("\ud800", b""),)},
        {"headers": ((b"h", b""),)}, {"headers": (("h",),)},
    ]  # fmt: skip
    base_offset, base_timestamp = 0, chance.choice([*TIMESTAMPS, -INT64_MAX - 1])
    if chance.random() < 0.3:
        index = chance.randrange(len(rows))
        repeated_offset = [*rows, rows[-1]]
        odd_row = [*rows[:index], rows[index]._replace(**chance.choice(oddities)), *rows[index + 1 :]]
        odd_rows = chance.choice([repeated_offset, odd_row, odd_row, odd_row])
        assert native.c.encode_records(odd_rows, base_offset, base_timestamp) is None, odd_rows
        return "refused"
    base_offset = chance.choice([0, 5, 1 << 62])
    rows = [row._replace(offset=row.offset + base_offset) for row in rows]
    expected = encode_records_in_python(rows, base_offset, base_timestamp)
    assert native.c.encode_records(rows, base_offset, base_timestamp) == expected, rows
    return "accepted"


def check_find_candidates(chance: random.Random) -> str:
    """Search short texts of few letters, so that words often nearly match, also at a field's end."""

    def text(letters: bytes, size_min: int) -> bytes:
        return bytes(chance.choices(letters, k=chance.randint(size_min, 4)))

    def field() -> bytes | None:
        if chance.random() < 0.02:
            return b"-" * (SEARCHED_BYTES_MAX + chance.randrange(2))
        return chance.choice([None, text(b"azAZ@[`{ ", 0), text(b"azAZ", 0), text(b"a", 0) + chance.randbytes(1)])

    records = []
    for offset in range(chance.randrange(4)):
        names = chance.choices(["h", "Az", "", "ü"], k=chance.choice([0, 0, 2]))
        records.append(Record(offset, 0, field(), field(), tuple((name, field()) for name in names)))
    words = tuple(text(b"aazz@[`{", 1) for _ in range(chance.choice([0, 1, 1, 2, WORDS_MAX])))
    expected = find_candidates_in_python(records, words)
    assert native.c.find_candidates(records, words) == expected, (records, words)
    return "accepted" if expected else "refused"


def check_murmur2(chance: random.Random) -> str:
    return compare(native.c.murmur2, murmur2_in_python, chance.randbytes(chance.choice([*range(10), 1001])))


def check_offset_table(chance: random.Random) -> str:
    """Fill two small tables, so that keys collide, probing wraps around, and the tables may run out of entries."""
    if not offset_table.is_native():
        return "unsupported CPU"
    python_table = bytearray(chance.choice([1, 2, 7, 30]) * offset_table.ENTRY.size)
    c_table = exact_copy(bytes(python_table))
    known = [None, b"", *(chance.randbytes(chance.choice([1, 7, 8, 9, 4000])) for _ in range(chance.randrange(20)))]
    for _ in range(4):
        keys = chance.choices(known, k=chance.randrange(8))
        offsets = [chance.choice([0, 1, chance.randrange(INT64_MAX)]) for _ in keys]
        added = outcome(offset_table.put_offsets_in_python, python_table, keys, offsets)
        assert outcome(native.c.put_offsets, c_table, keys, offsets) == added
        assert bytes(c_table) == python_table
        found = outcome(offset_table.get_offsets_in_python, python_table, known)
        assert outcome(native.c.get_offsets, c_table, known) == found
    return "refused" if isinstance(found, str) else "accepted"


def check_compaction(chance: random.Random) -> str:
    """Compact a whole log with each twin, and compare the files."""
    seed = chance.getrandbits(32)
    with without_native_code():
        expected = compact_generated_log(seed)
    assert compact_generated_log(seed) == expected
    return "refused" if expected[-1].error else "accepted"


CHECKS = {
    check_scan_keys: 100,
    check_copy_records: 100,
    check_decode_records: 100,
    check_cursor: 30,
    check_encode_records: 30,
    check_find_candidates: 50,
    check_murmur2: 10,
    check_offset_table: 20,
    check_compaction: 1,
}
"""Each check, and how often it runs for one seed."""


def run(seeds: range) -> Counter:
    """Return how often each check has seen each outcome. Raises AssertionError."""
    totals = Counter()
    for seed in seeds:
        for check, repeats in CHECKS.items():
            chance = random.Random(seed)
            try:
                totals.update(f"{check.__name__} {check(chance)}" for _ in range(repeats))
            except AssertionError as error:
                raise AssertionError(f"seed {seed}, {check.__name__}: {str(error)[:3000]}") from error
    return totals


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--seeds", type=at_least_one, default=100)
    parser.add_argument("--from", dest="first", type=int, default=0)
    parser.add_argument("--sanitize", action="store_true")
    options = parser.parse_args()
    if options.sanitize:
        done = run_sanitized("tests.sim.twins", ["--seeds", str(options.seeds), "--from", str(options.first)])
        print(done.stdout, end="")
        return done.returncode
    assert native.IS_ON, "klamm has no native part"
    totals = run(range(options.first, options.first + options.seeds))
    print(f"{options.seeds} seeds are alike: {dict(sorted(totals.items()))}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
