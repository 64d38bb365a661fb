"""Reading a batch's keys and rebuilding it, judged by the decoder and the builder of whole records."""

import random
import struct

import pytest

from klamm import native
from klamm.kproto import records
from klamm.kproto.record_compaction import BASE_OFFSET_MAX, read_keys, with_records, without_records
from klamm.kproto.records import CorruptBatch, InvalidRecord, Record, build_batch
from tests.sim.twins import TIMESTAMPS, random_records


@pytest.fixture(autouse=True, params=["installed", "python"])
def _twin(request, monkeypatch):
    if request.param == "python":
        monkeypatch.setattr(native, "IS_ON", False)


def test_a_rebuilt_batch_equals_one_built_from_the_kept_records():
    chance = random.Random(1)
    for _ in range(100):
        rows = [row._replace(offset=row.offset + 50) for row in random_records(chance)]
        log_append_time = chance.choice([None, None, 12345])
        fields = {
            "base_offset": 50,
            "last_offset": rows[-1].offset + 2,
            "compression": chance.choice([0, 1]),
            "log_append_time": log_append_time,
            "producer_id": 7,
            "producer_epoch": 3,
            "base_sequence": 11,
            "transactional": chance.random() < 0.5,
            "partition_leader_epoch": 9,
        }
        batch = records.validate_batch(build_batch(rows, **fields))
        contents = read_keys(batch)
        assert contents.offsets == [row.offset for row in rows]
        assert contents.keys == [row.key for row in rows]
        assert contents.is_tombstone == [row.value is None for row in rows]

        is_kept = [chance.random() < 0.5 for _ in rows]
        is_kept[chance.randrange(len(rows))] = True
        kept = [row for row, flag in zip(records.iter_records(batch), is_kept, strict=True) if flag]
        horizon_ms = chance.choice([None, chance.choice(TIMESTAMPS)])
        expected = build_batch(kept, delete_horizon_ms=horizon_ms, **fields)
        assert with_records(batch, contents.payload, is_kept, horizon_ms) == expected
        assert without_records(batch) == build_batch([], max_timestamp=batch.max_timestamp, **fields)


@pytest.mark.parametrize(
    "body",
    [
        pytest.param(b"", id="no record"),
        pytest.param(b"\x0c\0\0\0\1\1\0" * 3, id="a record too many"),
        pytest.param(b"\x0e\0\0\0\1\1\0", id="a length beyond the batch"),
        pytest.param(b"\x01\0\0\0\1\1\0", id="a negative length"),
        pytest.param(b"\x0c\0\0\0\4ab", id="no value after the key"),
        pytest.param(b"\x0c\0\0\0\x7eab", id="a key beyond the record"),
        pytest.param(b"\x08\0\0\0\1" + b"\x0c\0\0\2\1\1\0", id="a value in the next record"),
        pytest.param(b"\x80" * 6, id="an endless varint"),
    ],
)
def test_malformed_records_are_refused(body):
    sound = records.validate_batch(build_batch([Record(5, 0, None, None)]))
    for count in (1, 2):
        data = records.rebuild_batch(sound, body, count=count, attributes=0, base_timestamp=0, max_timestamp=0)
        with pytest.raises(InvalidRecord, match="at offset 5 has malformed records"):
            read_keys(records.validate_batch(data))


@pytest.mark.parametrize("base_offset", [-1, BASE_OFFSET_MAX + 1])
def test_a_base_offset_out_of_range_is_refused(base_offset):
    data = bytearray(build_batch([Record(0, 0, b"k", b"v")]))
    struct.pack_into(">q", data, 0, base_offset)  # the CRC does not cover it
    with pytest.raises(CorruptBatch, match="invalid base offset"):
        read_keys(records.validate_batch(data))
