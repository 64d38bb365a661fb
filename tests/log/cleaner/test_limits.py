"""The limits of the cleaner: bytes per second, and the memory of its map."""

from __future__ import annotations

import random
import sys
import tracemalloc

import pytest

from klamm import native
from klamm.kproto import records
from klamm.log.cleaner import offset_table
from klamm.log.cleaner.offset_map import OffsetMap
from klamm.log.cleaner.offset_table import OffsetTable
from klamm.log.cleaner.throttle import Throttle
from klamm.system.calls import SYSTEM
from tests.clock import FakeClock


@pytest.mark.parametrize(("rate", "seconds"), [(1e6, 9.7), (5e6, 1.7), (1e9, 1.0), (float("inf"), 1.0), (0, 1.0)])
def test_the_rate_is_kept(rate: float, seconds: float) -> None:
    clock = FakeClock()
    throttle = Throttle(rate, clock.monotonic_ms)
    clock.advance(60_000)  # only the last 300 ms count as allowance
    start_ms = clock.monotonic_ms()
    for _ in range(100):  # ten million bytes, which alone take a second
        clock.advance(10)
        throttle.spend(100_000)
        clock.advance(throttle.delay_ms)
    assert (clock.monotonic_ms() - start_ms) / 1000 == pytest.approx(seconds, rel=0.01)


# -- the map --


@pytest.fixture(params=["installed", "python"])
def _twin(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    if request.param == "python":
        monkeypatch.setattr(native, "IS_ON", False)


@pytest.mark.usefixtures("_twin")
@pytest.mark.parametrize("key_count", [3, 40, 4000])
def test_the_map_answers_as_a_dict(key_count: int) -> None:
    chance = random.Random(key_count)
    offset_map, right = OffsetMap(24 * 5000, 0.9), {}
    known = [None, *(b"k%d" % n for n in range(key_count))]
    for first in range(0, 20_000, 20):
        keys, offsets = chance.choices(known, k=20), list(range(first, first + 20))
        assert offset_map.has_room_for(20)
        offset_map.put_all(keys, offsets)
        right.update(zip(keys, offsets, strict=True))
    right.pop(None, None)
    assert offset_map.key_count == len(right)
    assert offset_map.get_all([*right, b"k-1", None]) == [*right.values(), -1, -1]
    assert offset_map.utilization == len(right) / 5000
    offset_map.clear()
    assert offset_map.key_count == 0 and offset_map.get_all([b"k1"]) == [-1]


@pytest.mark.usefixtures("_twin")
@pytest.mark.parametrize(
    ("buffer_bytes", "load_factor", "capacity"),
    [(134_217_728, 0.9, 5_033_164), (24 * 100, 0.9, 90), (24 * 100, 1.0, 100), (24 * 100, 7.5, 100), (24 * 3, 0.5, 1)],
)
def test_as_many_keys_as_in_kafkas_map(buffer_bytes: int, load_factor: float, capacity: int) -> None:
    offset_map = OffsetMap(buffer_bytes, load_factor)
    assert offset_map.capacity == capacity
    if capacity < 1000:
        for n in range(capacity):
            assert offset_map.has_room_for(1)
            offset_map.put_all([b"%d" % n], [n])
        assert not offset_map.has_room_for(1)
        assert offset_map.get_all([b"%d" % n for n in range(capacity)]) == list(range(capacity))
        assert offset_map.get_all([b"-%d" % n for n in range(200)]) == [-1] * 200


@pytest.mark.parametrize(("buffer_bytes", "load_factor"), [(24, 0.9), (23, 1.0), (0, 0.9), (24 * 10, 0.1)])
def test_a_buffer_without_room(buffer_bytes: int, load_factor: float) -> None:
    with pytest.raises(ValueError, match=r"log\.cleaner\.dedupe\.buffer\.size"):
        OffsetMap(buffer_bytes, load_factor)


@pytest.mark.usefixtures("_twin")
@pytest.mark.parametrize("size", [4, 64, 5000])
def test_the_map_stays_within_its_buffer(size: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(SYSTEM, "reserve_memory", bytearray)  # which tracemalloc sees
    buffer_bytes = 1 << 18
    tracemalloc.start()
    try:
        offset_map = OffsetMap(buffer_bytes, 0.9)
        before, _ = tracemalloc.get_traced_memory()
        count = 0
        while offset_map.has_room_for(1):
            offset_map.put_all([(b"%d" % count).ljust(size, b"k")], [count])
            count += 1
        final, highest = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert count == int((buffer_bytes // 24) * 0.9)
    assert buffer_bytes * 0.8 <= final - before <= buffer_bytes * 1.05
    assert highest - before <= buffer_bytes * 1.55, "the dict and the table exist together for a moment"


@pytest.mark.usefixtures("_twin")
@pytest.mark.parametrize("buffer_bytes", [24 * 1000, 1 << 20])
def test_keys_of_every_length_are_apart(buffer_bytes: int) -> None:
    offset_map = OffsetMap(buffer_bytes, 0.9)
    keys = [bytes(size) for size in range(200)]
    offset_map.put_all(keys, list(range(200)))
    assert offset_map.get_all(keys) == list(range(200))


def test_a_lack_of_memory_is_no_error_of_the_disk() -> None:
    with pytest.raises(MemoryError, match=r"log\.cleaner\.dedupe\.buffer\.size"):
        OffsetTable(1 << 58)


@pytest.mark.usefixtures("_twin")
@pytest.mark.parametrize("field", ["hash", "crc"])
def test_an_entry_must_match_both_the_hash_and_the_crc(field: str) -> None:
    other = {"hash": hash(b"k"), "next_offset": 6, "crc": records.crc32c(b"k")}
    other[field] ^= 1
    first_slot = (hash(b"k") & sys.maxsize) % 2
    entries = bytearray(2 * offset_table.ENTRY.size)
    offset_table.ENTRY.pack_into(entries, first_slot * offset_table.ENTRY.size, *other.values())
    get_offsets = native.c.get_offsets if offset_table.is_native() else offset_table.get_offsets_in_python
    assert get_offsets(entries, [b"k"]) == [-1]
    other[field] ^= 1
    offset_table.ENTRY.pack_into(entries, first_slot * offset_table.ENTRY.size, *other.values())
    assert get_offsets(entries, [b"k"]) == [5]
