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
from klamm.kproto.record_compaction import BASE_OFFSET_MAX, copy_records_in_python, scan_keys_in_python
from klamm.kproto.record_encoding import Record, encode_records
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
        headers = tuple(("h", field()) for _ in range(chance.choice([0, 0, 0, 2])))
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


CHECKS = {check_scan_keys: 100, check_copy_records: 100, check_offset_table: 20, check_compaction: 1}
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
