"""A record's headers need far more memory than their bytes, so both decoders limit their number."""

import pytest

from klamm import native
from klamm.kproto import records
from klamm.kproto.record_encoding import HEADERS_MAX, InvalidRecord, Record, RecordBases, RecordCursor
from klamm.kproto.varint import write_varint
from klamm.log.tools.verify.segment_check import unreadable_records


def decode(header_count):
    record = b"\0\0\0\1\1" + write_varint(header_count) + b"\0\1" * header_count
    return list(RecordCursor(write_varint(len(record)) + record, 1, RecordBases(0, 0, -1, None)))


@pytest.mark.parametrize("is_native", sorted({False, native.IS_ON}))
def test_the_limit_is_exact(is_native, monkeypatch):
    monkeypatch.setattr(native, "IS_ON", is_native)
    (record,) = decode(HEADERS_MAX)
    assert len(record.headers) == 1_000_000
    with pytest.raises(InvalidRecord, match="1,000,001 headers, but klamm decodes at most 1,000,000"):
        decode(HEADERS_MAX + 1)


def test_a_record_beyond_the_limit_is_no_damage():
    rows = [Record(0, 0, None, b"tea", (("", None),) * (HEADERS_MAX + 1)), Record(1, 0, None, b"milk", ())]
    (batch,) = records.batches(records.build_batch(rows))
    assert unreadable_records(batch) is None
