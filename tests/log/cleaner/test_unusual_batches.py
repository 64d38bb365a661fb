"""Batches that no client writes, but that Produce accepts. None of them may stop compaction."""

import random

import pytest

from klamm import native
from klamm.kproto import compression, records
from klamm.kproto.errors import KafkaError
from klamm.kproto.record_compaction import read_keys, with_records
from klamm.kproto.records import Record, build_batch
from klamm.kproto.varint import write_varint
from klamm.log.cleaner.key_mapper import KeyMapper, MapFull
from klamm.log.cleaner.metrics import CleaningStats
from klamm.log.cleaner.offset_map import OffsetMap
from klamm.log.cleaner.txns import CleanedTransactions
from klamm.log.log_config import LogConfig
from klamm.log.partition import validation
from tests.log.cleaner.cleaned_logs import Cleaning
from tests.sim.twins import maybe_damaged

NOW_MS = 1_700_000_000_000
VALUE = write_varint(1) + b"v"


@pytest.fixture(autouse=True, params=["installed", "python"])
def _twin(request, monkeypatch):
    if request.param == "python":
        monkeypatch.setattr(native, "IS_ON", False)


def record(offset_delta, key, value=VALUE, length_error=0):
    fields = b"\0\0" + write_varint(offset_delta) + write_varint(len(key)) + key.encode() + value + b"\0"
    return write_varint(len(fields) + length_error) + fields


def with_deltas(keys, *deltas):
    return [record(delta, key) for key, delta in zip(keys, deltas, strict=True)]


def batch_of(body, count, codec=0, now_ms=NOW_MS):
    sound = records.validate_batch(build_batch([Record(n, now_ms, b"", b"") for n in range(count)], base_offset=0))
    return memoryview(records.with_payload(sound, body, codec))


def compacted(harness, rows, codec=0):
    """Write k0, x1, the batch and three times z, each to its own segment. Return what is left before the z's."""
    cleaning = Cleaning(harness)
    log = cleaning.log(**{"segment.ms": 1, "delete.retention.ms": 0, "min.cleanable.dirty.ratio": 0})
    for encoded, its_codec in [(with_deltas("kx", 0, 1), 0), (rows, codec), *[([record(0, "z")], 0)] * 3]:
        harness.append(log, batch_of(b"".join(encoded), len(encoded), its_codec, harness.clock.time_ms()))
        for _ in range(8):
            cleaning.pass_over()
    found, offset = [], 0
    while offset < log.high_watermark:
        for batch in records.batches(log.read(offset, 1 << 20).data):
            found += [f"{row.key.decode()}{row.offset}" for row in records.iter_records(batch)]
            offset = batch.next_offset
    assert found[-2:] == [f"z{offset - 2}", f"z{offset - 1}"]
    return " ".join(found[:-2])


@pytest.mark.parametrize(
    ("rows", "left_by_kafka"),
    [
        (with_deltas("kkk", -1, 0, 1), "x1 k3"),
        (with_deltas("kab", -1, 0, 1), "k0 x1 k1 a2 b3"),
        (with_deltas("kaa", -9, 1, 2), "k0 x1 a4"),
        (with_deltas("kkk", 0, 0, 0), "x1 k2 k2 k2"),
        (with_deltas("kkk", 2, 1, 0), "x1 k4 k3 k2"),
        (with_deltas("aak", 0, 1, 100), "x1 a3 k102"),
        ([record(0, "k", write_varint(-2)), record(1, "a")], "x1 a3"),
        ([record(0, "k", b"\x81\0"), record(1, "a")], "x1 a3"),  # -1 in two bytes
    ],
)
def test_compaction_leaves_what_kafka_leaves(harness, rows, left_by_kafka):
    assert compacted(harness, rows) == left_by_kafka


@pytest.mark.parametrize("length_error", [-1, 1])
def test_wrong_lengths_in_a_compressed_batch_do_not_stop_compaction(harness, length_error):
    rows = [record(0, "k"), record(1, "k", length_error=length_error)]
    assert compacted(harness, rows, compression.GZIP) == "x1 k3"


def test_a_wrong_length_that_leads_to_a_plausible_record_is_corrected():
    rows = [record(0, "k0", length_error=-2), record(1, "k1", write_varint(49) + b"v" * 49)]
    batch = records.validate_batch(batch_of(b"".join(rows), 2, compression.GZIP))
    assert read_keys(batch).keys == [b"k0", b"k1"]


def test_a_full_map_does_not_cover_the_batches_up_to_an_offset_beyond_its_batch():
    offset_map = OffsetMap(buffer_bytes=24 * 2, load_factor=1.0)
    batch = records.validate_batch(batch_of(b"".join(with_deltas("abc", 0, 100, 2)), 3))
    with pytest.raises(MapFull):
        KeyMapper(offset_map, 0, CleanedTransactions([]), CleaningStats(0)).add(batch)
    assert offset_map.latest_offset == batch.last_offset


def test_the_cleaner_reads_every_accepted_batch_as_consumers_do():
    chance, config, unusual_count = random.Random(1), LogConfig(), 0
    for _ in range(3000):
        rows = [record(n, "k" * chance.randrange(3), chance.choice([VALUE, b"\1"])) for n in range(3)]
        body = maybe_damaged(chance, b"".join(rows))
        try:
            produced = batch_of(body, 3, chance.choice([0, compression.GZIP]))
            batch = records.validate_batch(validation.prepare(produced, validation.CLIENT, config, NOW_MS))
        except KafkaError:
            continue
        unusual_count += body != b"".join(rows)
        contents = read_keys(batch)
        rewritten = records.validate_batch(with_records(batch, contents.payload, [True] * 3, None))
        for each in (rewritten, *([batch] if contents.payload == body else [])):  # consumers need exact lengths
            consumed = [(row.offset, row.key, row.value is None) for row in records.iter_records(each)]
            assert list(zip(contents.offsets, contents.keys, contents.is_tombstone, strict=True)) == consumed
    assert unusual_count > 50
