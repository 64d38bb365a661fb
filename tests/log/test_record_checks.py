"""Batches with common client errors are stored or refused as in Kafka, against which the cases were checked."""

from __future__ import annotations

import struct
from typing import Any

import pytest

from klamm.kproto import compression, errors, records
from klamm.kproto.errors import KafkaError
from klamm.kproto.varint import write_varint
from klamm.log.partition import record_checks, timestamps
from klamm.log.partition.record_checks import InvalidRecords

LONG_AGO = 1_600_000_000_000


def record(delta: int = 0, timestamp: int = 0, *, key: bytes | None = b"k", size: int | None = None) -> bytes:
    named = write_varint(-1) if key is None else write_varint(len(key)) + key
    body = b"\0" + write_varint(timestamp) + write_varint(delta) + named + b"\2v\0"
    return write_varint(len(body) if size is None else size) + body


TWO = record(0) + record(1, 1)


def batch(
    body: bytes = TWO,
    count: int = 2,
    codec: int = 0,
    *,
    first: int = LONG_AGO,
    highest: int | None = None,
    attributes: int = 0,
    producer: tuple[int, int, int] = (-1, -1, -1),
    is_packed: bool = False,
) -> memoryview:
    """A batch with the given header fields and a matching CRC."""
    packed = body if is_packed else compression.compress(codec, body)
    highest = first + 1 if highest is None else highest
    checked = struct.pack(">hiqqqhii", attributes | codec, count - 1, first, highest, *producer, count) + packed
    head = struct.pack(">qiibI", 0, len(checked) + 9, -1, 2, records.crc32c(checked))
    return memoryview(bytearray(head + checked))


def append(harness: Any, sent: memoryview, **config: str) -> records.Batch:
    """Append a batch, and return what is stored."""
    log = harness.open({name.replace("_", "."): value for name, value in config.items()})
    harness.append(log, sent)
    *_, stored = records.batches(log.read(0, 1 << 20, max_offset=log.log_end_offset).data)
    records.validate_batch(stored.view)
    return stored


def refused(harness: Any, sent: memoryview, **config: str) -> KafkaError:
    with pytest.raises(KafkaError) as caught:
        append(harness, sent, **config)
    return caught.value


@pytest.mark.parametrize("codec", range(5))
@pytest.mark.parametrize("highest", [-1, 1, LONG_AGO + 5, 1 << 62])
def test_a_wrong_highest_timestamp_is_corrected(harness: Any, codec: int, highest: int) -> None:
    stored = append(harness, batch(codec=codec, highest=highest, attributes=0x0180))
    assert (stored.max_timestamp, stored.attributes) == (LONG_AGO + 1, codec)
    assert stored.count == len(list(records.iter_records(stored))) == 2


def test_a_right_header_stays_as_it_is(harness: Any) -> None:
    assert append(harness, batch(attributes=0x0180)).attributes == 0x0180


def test_the_log_knows_the_time_of_records_whose_batch_does_not(harness: Any) -> None:
    log = harness.open({"retention.ms": "1000"})
    now = harness.clock.time_ms()
    for age in (300, 200, 100):
        harness.append(log, batch(record(), 1, first=now - age, highest=-1))
    found = timestamps.offset_for_timestamp(log, now - 200)
    assert found is not None and found[:2] == (now - 200, 1)
    assert log.active_segment.max_timestamp == now - 100


def test_a_producer_whose_batches_name_no_time_is_remembered(harness: Any) -> None:
    log = harness.open()
    now = harness.clock.time_ms()
    sent = batch(record(), 1, first=now, highest=-1, producer=(7, 0, 0))
    assert harness.append(log, memoryview(bytearray(sent))).base_offset == 0
    log.producers.remove_expired(now - 1000)
    again = harness.append(log, sent)
    assert again.is_duplicate and (again.base_offset, log.log_end_offset) == (0, 1)


@pytest.mark.parametrize("codec", range(5))
def test_the_future_is_refused_by_the_records_own_time(harness: Any, codec: int) -> None:
    now = harness.clock.time_ms()
    error = refused(harness, batch(record(0) + record(1, 3_600_001), codec=codec, first=now, highest=-1))
    assert isinstance(error, InvalidRecords) and error.code == errors.INVALID_TIMESTAMP
    assert [index for index, _ in error.record_errors] == [1]
    assert append(harness, batch(codec=codec, first=now, highest=1 << 61)).max_timestamp == now + 1


@pytest.mark.parametrize("target", ["producer", "uncompressed", "gzip"])
@pytest.mark.parametrize("codec", range(5))
@pytest.mark.parametrize(
    "body", [TWO + b"\0", TWO[:-1], TWO + record(2), record(), record(0, size=5) + record(1), b""],
    ids=["a byte more", "a byte less", "a record more", "a record less", "a wrong length", "nothing"],
)  # fmt: skip
def test_broken_records(harness: Any, target: str, codec: int, body: bytes) -> None:
    sent = batch(body, codec=codec)
    stays_packed = codec and target in ("producer", compression.NAMES[codec])
    if stays_packed and body.endswith(record(1)):
        # Kafka does not check the lengths of records in a compressed batch that it stores unchanged.
        assert append(harness, sent, compression_type=target).count == 2
    else:
        error = refused(harness, sent, compression_type=target)
        assert error.code == errors.INVALID_RECORD and not isinstance(error, InvalidRecords)


def test_wrong_offsets(harness: Any) -> None:
    body = record(5) + record(3, 1)
    assert bytes(append(harness, batch(body)).view[61:]) == body  # stored unchanged, as in Kafka
    for codec in range(1, 5):
        assert refused(harness, batch(body, codec=codec)).code == errors.UNKNOWN_SERVER_ERROR
        assert records.payload(append(harness, batch(body, codec=codec), compression_type="uncompressed")) == TWO
    assert records.payload(append(harness, batch(body), compression_type="lz4")) == TWO


@pytest.mark.parametrize("codec", range(1, 5))
@pytest.mark.parametrize("damage", ["junk", "cut", "changed"])
def test_a_payload_that_does_not_open(harness: Any, codec: int, damage: str) -> None:
    good = compression.compress(codec, TWO)
    payload = {"junk": b"not compressed at all", "cut": good[:-3], "changed": b"\0" + good[1:]}[damage]
    assert refused(harness, batch(payload, codec=codec, is_packed=True)).code == errors.UNKNOWN_SERVER_ERROR


def test_an_odd_base_timestamp(harness: Any) -> None:
    body = record(0, 5) + record(1, -5)
    stored = append(harness, batch(body, highest=-1))
    assert (stored.base_timestamp, stored.max_timestamp) == (LONG_AGO, LONG_AGO + 5)
    rebuilt = append(harness, batch(body, highest=-1), compression_type="zstd")
    assert (rebuilt.base_timestamp, rebuilt.max_timestamp) == (LONG_AGO + 5, LONG_AGO + 5)
    assert [row.timestamp for row in records.iter_records(rebuilt)] == [LONG_AGO + 5, LONG_AGO - 5]


def test_times_before_1970(harness: Any) -> None:
    stored = append(harness, batch(first=-1000, highest=-1000))
    assert (stored.base_timestamp, stored.max_timestamp) == (-1000, -1)
    assert refused(harness, batch(first=-1000), compression_type="gzip").code == errors.UNKNOWN_SERVER_ERROR


def test_claimed_log_append_time(harness: Any) -> None:
    claim = records.LOG_APPEND_TIME
    assert append(harness, batch(attributes=claim)).attributes == 0
    for sent in (batch(attributes=claim, highest=-1), batch(attributes=claim, highest=1 << 62)):
        error = refused(harness, sent)
        assert isinstance(error, InvalidRecords) and error.code == errors.INVALID_TIMESTAMP
        assert [index for index, _ in error.record_errors] == [0, 1]
    assert refused(harness, batch(attributes=claim), message_timestamp_type="LogAppendTime").code == 32
    rebuilt = append(harness, batch(attributes=claim, highest=LONG_AGO + 9), compression_type="gzip")
    assert [row.timestamp for row in records.iter_records(rebuilt)] == [LONG_AGO + 9] * 2


def test_records_are_whole_before_their_keys_count(harness: Any) -> None:
    keyless = record(0, key=None)
    for body in (keyless + record(1) + b"\0", keyless + record(1, size=30)):
        assert not isinstance(refused(harness, batch(body), cleanup_policy="compact"), InvalidRecords)


def test_refused_records_are_listed_up_to_a_number(harness: Any) -> None:
    count = record_checks.RECORD_ERRORS_MAX + 50
    body = b"".join(record(n, key=None) for n in range(count))
    error = refused(harness, batch(body, count), cleanup_policy="compact")
    assert isinstance(error, InvalidRecords) and len(error.record_errors) == record_checks.RECORD_ERRORS_MAX
    assert not isinstance(refused(harness, batch(body + b"\0", count), cleanup_policy="compact"), InvalidRecords)


def test_a_batch_that_unpacks_to_too_much(harness: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(compression, "DECOMPRESSED_SIZE_BYTES_MAX", 1000)
    error = refused(harness, batch(bytes(2000), 1, codec=1))
    assert error.code == errors.MESSAGE_TOO_LARGE and "1000 bytes" in error.message
