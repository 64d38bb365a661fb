"""Cases for Produce and InitProducerId: validation errors, idempotence, timestamps and compression."""

from __future__ import annotations

import struct
import zlib
from typing import Any

from compat.kit.differential.cases import case
from compat.kit.differential.run import TIMESTAMP, Run, Topic, batch, records_for
from klamm.kproto import records
from klamm.kproto.compression import NAMES, compress
from klamm.kproto.messages.fetch import FetchRequest
from klamm.kproto.messages.init_producer_id import InitProducerIdRequest
from klamm.kproto.messages.list_offsets import ListOffsetsRequest
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.varint import write_varint

UNKNOWN = Topic("no.such.topic", b"\x11" * 16)


def _ask(run: Run, version: int, note: str, topic: Topic, data: bytes | None, **more: Any) -> Any:
    return run.ask(ProduceRequest, version, note, **records_for(topic, data, **more))


def _read_back(run: Run, topic: Topic, note: str = "read back", partition: int = 0) -> None:
    row = {"partition": partition, "fetch_offset": 0, "partition_max_bytes": 1 << 24}
    wants = [{"topic": topic.name, "topic_id": topic.topic_id, "partitions": [row]}]
    run.ask(FetchRequest, 12, note, replica_id=-1, max_wait_ms=0, min_bytes=0, topics=wants)


def patched(data: bytes, at: int, form: str, value: int, checksum: bool = True) -> bytes:
    """Return a version 2 batch with one header field changed. By default, its checksum is recomputed."""
    changed = bytearray(data)
    struct.pack_into(form, changed, at, value)
    if checksum:
        struct.pack_into(">I", changed, 17, records.crc32c(bytes(changed[21:])))
    return bytes(changed)


def legacy(magic: int, value: bytes, key: bytes | None = None) -> bytes:
    """Encode one record in message format version 0 or 1."""
    parts = [struct.pack(">bb", magic, 0)]
    if magic:
        parts.append(struct.pack(">q", TIMESTAMP))
    parts.append(struct.pack(">i", -1) if key is None else struct.pack(">i", len(key)) + key)
    parts.append(struct.pack(">i", len(value)) + value)
    body = b"".join(parts)
    return struct.pack(">qiI", 0, len(body) + 4, zlib.crc32(body)) + body


@case
def success(run: Run) -> None:
    topic = run.topic(2)
    for version in run.versions(ProduceRequest):
        for acks in (-1, 1):
            data = batch(b"a", None, b"", key=b"k", headers=(("h", b"v"), ("n", None)))
            _ask(run, version, f"acks {acks}", topic, data, acks=acks)
    _read_back(run, topic)


@case
def acks(run: Run) -> None:
    topic = run.topic()
    for version in run.versions(ProduceRequest):
        for wrong in (2, -2, 32767):
            _ask(run, version, f"acks {wrong}", topic, batch(b"a"), acks=wrong)
        _ask(run, version, "wrong acks, unknown topic", UNKNOWN, batch(b"a"), acks=3)
        run.client.send(ProduceRequest, version, **records_for(topic, batch(b"a"), acks=0))
        _ask(run, version, "after one without answer", topic, batch(b"b"))
        run.client.send(ProduceRequest, version, **records_for(UNKNOWN, batch(b"a"), acks=0))
        _ask(run, version, "after a failed one without answer", topic, batch(b"c"))


@case
def wrong_places(run: Run) -> None:
    topic = run.topic()
    for version in run.versions(ProduceRequest):
        _ask(run, version, "unknown topic", UNKNOWN, batch(b"a"))
        _ask(run, version, "no name, zero id", Topic("", bytes(16)), batch(b"a"))
        _ask(run, version, "invalid name", Topic("a/b", b"\x12" * 16), batch(b"a"))
        for index in (1, -1, 2**31 - 1):
            _ask(run, version, f"partition {index}", topic, batch(b"a"), partition=index)
        run.ask(ProduceRequest, version, "nothing", acks=-1, timeout_ms=1000, topic_data=[])
        none = [{"name": topic.name, "topic_id": topic.topic_id, "partition_data": []}]
        run.ask(ProduceRequest, version, "no partitions", acks=-1, timeout_ms=1000, topic_data=none)
        good = {"index": 0, "records": batch(b"x")}
        unknown = {"name": UNKNOWN.name, "topic_id": UNKNOWN.topic_id, "partition_data": [good]}
        half = {"name": topic.name, "topic_id": topic.topic_id, "partition_data": [good, {**good, "index": 5}]}
        mixed = [unknown, half]
        run.ask(ProduceRequest, version, "good and bad", acks=-1, timeout_ms=1000, topic_data=mixed)
        twice = [{"name": topic.name, "topic_id": topic.topic_id, "partition_data": [good, good]}]
        run.ask(ProduceRequest, version, "a partition twice", acks=-1, timeout_ms=1000, topic_data=twice)
        _ask(run, version, "transactional id without transaction", topic, batch(b"a"), transactional_id="")
    _read_back(run, topic)


@case
def bad_records(run: Run) -> None:
    topic = run.topic()
    good = batch(b"a", b"b")
    bad = {
        "empty": b"",
        "a byte": b"\0",
        "half a header": good[:30],
        "cut short": good[:-3],
        "wrong checksum": good[:-1] + b"\x55",
        "two batches": batch(b"a") + batch(b"b"),
        "a batch and a half": good + good[:40],
        "junk behind it": good + b"\0" * 5,
        "magic 0": legacy(0, b"v"),
        "magic 1": legacy(1, b"v"),
        "magic 1 with a key": legacy(1, b"v", b"k"),
        "magic 3": patched(good, 16, ">b", 3, checksum=False),
        "magic -1": patched(good, 16, ">b", -1, checksum=False),
        "length 0": patched(good, 8, ">i", 0, checksum=False),
        "length -1": patched(good, 8, ">i", -1, checksum=False),
        "length too large": patched(good, 8, ">i", 1 << 20, checksum=False),
        "base offset 7": patched(good, 0, ">q", 7),
        "base offset -1": patched(good, 0, ">q", -1),
        "leader epoch 5": patched(good, 12, ">i", 5),
        "last offset delta 5": patched(good, 23, ">i", 5),
        "last offset delta 0": patched(good, 23, ">i", 0),
        "count 1": patched(good, 57, ">i", 1),
        "count 3": patched(good, 57, ">i", 3),
        "count 0": patched(good, 57, ">i", 0),
        "count -1": patched(good, 57, ">i", -1),
        "control bit": patched(good, 21, ">h", 0x20),
        "transactional bit": patched(good, 21, ">h", 0x10),
        "log append time bit": patched(good, 21, ">h", 0x08),
        "delete horizon bit": patched(good, 21, ">h", 0x40),
        "unknown attribute": patched(good, 21, ">h", 0x80),
        "compression 5": patched(good, 21, ">h", 5),
        "compression 7": patched(good, 21, ">h", 7),
        "producer id without epoch": patched(good, 43, ">q", 5),
        "producer epoch alone": patched(good, 51, ">h", 5),
        "sequence alone": patched(good, 53, ">i", 5),
        "record size too large": good[:61] + b"\x7e" + good[62:],
        "no records": records.build_batch([], base_offset=0, last_offset=0),
    }
    for version in run.versions(ProduceRequest):
        for note, data in bad.items():
            _ask(run, version, note, topic, data)
    _read_back(run, topic)


def record(delta: int = 0, timestamp: int = 0, *, key: bytes | None = b"k", headers: bytes = b"\0",
           size: int | None = None) -> bytes:  # fmt: skip
    """Encode one record from the given parts, without validating them."""
    named = write_varint(-1) if key is None else write_varint(len(key)) + key
    body = b"\0" + write_varint(timestamp) + write_varint(delta) + named + b"\2v" + headers
    return write_varint(len(body) if size is None else size) + body


TWO = record(0) + record(1, 1)
"""Two valid encoded records: the default content of the batches that `careless` builds, matching its default header."""


def careless(body: bytes = TWO, codec: int = 0, *, first: int = TIMESTAMP, highest: int = TIMESTAMP + 1, count: int = 2,
             attributes: int = 0, is_packed: bool = False) -> bytes:  # fmt: skip
    """Build a batch with a valid checksum and the given header fields, even if they do not match its records."""
    packed = body if is_packed else compress(codec, body)
    checked = struct.pack(">hiqqqhii", codec | attributes, count - 1, first, highest, -1, -1, -1, count) + packed
    return struct.pack(">qiibI", 0, len(checked) + 9, -1, 2, records.crc32c(checked)) + checked


BROKEN = {
    "offsets 0, 0": record(0) + record(0, 1),
    "offsets 5, 3": record(5) + record(3, 1),
    "a record less": record(0),
    "a record more": TWO + record(2),
    "a byte more": TWO + b"\0",
    "a byte less": TWO[:-1],
    "nothing": b"",
    "a length too short": record(0, size=5) + record(1, 1),
    "a length too long": record(0, size=30) + record(1, 1),
    "a negative length": record(0, size=-3) + record(1, 1),
    "a length of six bytes": b"\x90\x80\x80\x80\x80\0" + TWO,
    "a negative number of headers": record(0, headers=b"\1") + record(1, 1),
    "too many headers": record(0, headers=b"\x7e") + record(1, 1),
    "a header without a key": record(0, headers=b"\2\1\1") + record(1, 1),
    "a header without a value": record(0, headers=b"\2\2h\1") + record(1, 1),
}


@case
def broken_content(run: Run) -> None:
    """Produce batches with a valid checksum but malformed records, in every codec, with and without recompression."""
    for kind in ("producer", "uncompressed", "gzip"):
        topic = run.topic(compression_type=kind)
        for codec in range(5):
            for note, body in BROKEN.items():
                if "too long" in note and codec and kind not in ("producer", NAMES[codec]):
                    continue  # Kafka allocates the stated length before it checks that the bytes exist
                _ask(run, 9, f"codec {codec} to {kind}, {note}", topic, careless(body, codec))
        _read_back(run, topic, f"read back {kind}")
    topic = run.topic()
    for codec in range(1, 5):
        good = compress(codec, TWO)
        for note, packed in {"junk": b"not compressed at all", "cut": good[:-3], "junk behind": good + bytes(5),
                             "twice": good + good}.items():  # fmt: skip
            _ask(run, 9, f"codec {codec}, {note}", topic, careless(packed, codec, is_packed=True))
    _read_back(run, topic, "read back what opened")


@case
def careless_headers(run: Run) -> None:
    """Produce batches with sloppy headers, as some real clients do.

    Examples are a missing or wrong max timestamp, a base timestamp in the wrong unit, and unknown attribute bits.
    """
    odd = {
        "no highest timestamp": careless(highest=-1),
        "highest timestamp 1": careless(highest=1),
        "highest timestamp far ahead": careless(highest=2**62),
        "unknown attributes": careless(attributes=0x180),
        "unknown attributes, no highest timestamp": careless(attributes=0x180, highest=-1),
        "no timestamps": careless(first=-1, highest=-1),
        "before 1970": careless(first=-1000, highest=-1000),
        "seconds": careless(first=TIMESTAMP // 1000, highest=-1),
        "microseconds": careless(first=TIMESTAMP * 1000, highest=-1),
        "nanoseconds": careless(first=TIMESTAMP * 1_000_000, highest=-1),
        "the first record is not the first in time": careless(record(0, 5) + record(1, -5), highest=-1),
        "the first record has no timestamp": careless(record(0, -1 - TIMESTAMP) + record(1), highest=-1),
        "the second record is far ahead": careless(record(0) + record(1, 2**55), highest=-1),
        "log append time claimed": careless(attributes=8),
        "log append time claimed, no highest timestamp": careless(attributes=8, highest=-1),
        "log append time claimed, far ahead": careless(attributes=8, highest=2**62),
    }
    topics = {
        "plain": run.topic(),
        "to zstd": run.topic(compression_type="zstd"),
        "log append time": run.topic(message_timestamp_type="LogAppendTime"),
        "bounded": run.topic(message_timestamp_before_max_ms="1000", message_timestamp_after_max_ms="1000"),
    }
    for kind, topic in topics.items():
        for note, data in odd.items():
            _ask(run, 9, f"{kind}: {note}", topic, data)
            for codec in (1, 4):
                _ask(run, 9, f"{kind}: {note}, codec {codec}", topic, recompressed(data, codec))
    _read_back(run, topics["plain"])
    _read_back(run, topics["to zstd"], "read back zstd")
    for at in (TIMESTAMP, TIMESTAMP + 1, TIMESTAMP + 5, TIMESTAMP + 6, -3):
        wants = [{"name": topics["plain"].name, "partitions": [{"partition_index": 0, "timestamp": at}]}]
        run.ask(ListOffsetsRequest, 7, f"the offset of {at}", replica_id=-1, topics=wants)


def recompressed(data: bytes, codec: int) -> bytes:
    """Compress the records of an uncompressed batch with `codec`."""
    packed = compress(codec, data[records.HEADER_SIZE :])
    checked = struct.pack(">h", data[21] << 8 | data[22] | codec) + data[23 : records.HEADER_SIZE] + packed
    return struct.pack(">qiibI", 0, len(checked) + 9, -1, 2, records.crc32c(checked)) + checked


@case
def repeated_without_a_timestamp(run: Run) -> None:
    """A retried idempotent batch is recognized as a duplicate even if its header has no maximum timestamp."""
    topic = run.topic()
    for version in run.versions(ProduceRequest):
        own = batch(b"v", producer_id=run.producer_id(), producer_epoch=0, base_sequence=0)
        for note in ("first", "again"):
            _ask(run, version, note, topic, patched(own, 35, ">q", -1))


@case
def null_records(run: Run) -> None:
    run.client.timeout_s = 1.0
    _ask(run, 9, "null", run.topic(), None)


@case
def idempotence(run: Run) -> None:
    topic = run.topic()
    for version in run.versions(ProduceRequest):
        producer = run.producer_id()

        def send(note: str, sequence: int, epoch: int = 0, count: int = 2, version: int = version,
                 producer: int = producer) -> None:  # fmt: skip
            values = [b"v"] * count
            data = batch(*values, producer_id=producer, producer_epoch=epoch, base_sequence=sequence)
            _ask(run, version, note, topic, data)

        send("first", 0)
        send("second", 2)
        send("second again", 2)
        send("first again", 0)
        send("overlapping", 3)
        send("a gap", 10)
        send("larger, from the same start", 2, count=3)
        for i in range(2, 8):
            send(f"batch {i}", 2 * i)
        send("the oldest again, out of the cache", 0)
        send("the fifth from the end again", 6)
        send("new epoch, sequence not 0", 5, epoch=1)
        send("new epoch", 0, epoch=1)
        send("old epoch", 2)
        send("old epoch, known sequence", 14)
        send("epoch 32767", 0, epoch=32767)


@case
def unknown_producer(run: Run) -> None:
    topic = run.topic()
    for version in run.versions(ProduceRequest):
        producer = run.producer_id()
        first = batch(b"v", producer_id=producer, producer_epoch=0, base_sequence=5)
        _ask(run, version, "the first sequence is not 0", topic, first)
        again = batch(b"v", producer_id=producer, producer_epoch=0, base_sequence=0)
        _ask(run, version, "back to 0", topic, again)


@case
def sequences_wrap(run: Run) -> None:
    topic = run.topic()
    for version in run.versions(ProduceRequest):
        producer = run.producer_id()
        most = 2**31 - 1
        for note, sequence, count in (("near the end", most - 3, 2), ("over the end", most - 1, 4), ("then", 2, 1),
                                      ("again", most - 1, 4)):  # fmt: skip
            values = [b"v"] * count
            data = batch(*values, producer_id=producer, producer_epoch=0, base_sequence=sequence)
            _ask(run, version, note, topic, data)
    _read_back(run, topic)


@case
def two_producers_in_one_request(run: Run) -> None:
    topic = run.topic()
    for version in run.versions(ProduceRequest):
        producer = run.producer_id()
        plain = batch(b"a")
        own = batch(b"b", producer_id=producer, producer_epoch=0, base_sequence=0)
        _ask(run, version, "two idempotent batches", topic,
             own + batch(b"c", producer_id=producer, producer_epoch=0, base_sequence=1))  # fmt: skip
        _ask(run, version, "plain before idempotent", topic, plain + own)


@case
def sizes(run: Run) -> None:
    topic = run.topic(max_message_bytes="200")
    for version in run.versions(ProduceRequest):
        for size in (100, 131, 132, 133, 200, 1000):
            _ask(run, version, f"value of {size}", topic, batch(b"x" * size))
        _ask(run, version, "compresses below the limit", topic, batch(b"x" * 1000, compression=1))
    segment = run.topic(segment_bytes="1048576", max_message_bytes="3000000")
    _ask(run, 12, "larger than a segment", segment, batch(b"x" * 1_200_000))


@case
def timestamps(run: Run) -> None:
    plain = run.topic()
    appended = run.topic(message_timestamp_type="LogAppendTime")
    bounded = run.topic(message_timestamp_before_max_ms="1000", message_timestamp_after_max_ms="1000")
    for version in run.versions(ProduceRequest):
        for at in (-1, 0, 1, 2**62):
            _ask(run, version, f"timestamp {at}", plain, batch(b"a", b"b", timestamp=at))
        _ask(run, version, "log append time", appended, batch(b"a", b"b"))
        _ask(run, version, "log append time, compressed", appended, batch(b"a", b"b", compression=3))
        _ask(run, version, "too old", bounded, batch(b"a", b"b", b"c"))
        _ask(run, version, "far ahead", bounded, batch(b"a", timestamp=2**61))
        _ask(run, version, "too old, compressed", bounded, batch(b"a", b"b", b"c", compression=1))
    for topic in (plain, appended, bounded):
        _read_back(run, topic)


@case
def compression_types(run: Run) -> None:
    for kind in ("uncompressed", "gzip", "snappy", "lz4", "zstd", "producer"):
        topic = run.topic(compression_type=kind)
        for codec in range(5):
            for version in (3, 6, 7, 13):
                data = batch(b"a" * 50, b"b" * 50, compression=codec)
                _ask(run, version, f"codec {codec} to {kind}", topic, data)
        _read_back(run, topic, f"read back {kind}")


@case
def compacted(run: Run) -> None:
    topic = run.topic(cleanup_policy="compact")
    both = run.topic(cleanup_policy="compact,delete", retention_ms="-1")  # retention must not delete the old records
    for version in run.versions(ProduceRequest):
        for where in (topic, both):
            _ask(run, version, "no keys", where, batch(b"a", b"b", b"c"))
            _ask(run, version, "no keys, compressed", where, batch(b"a", b"b", compression=1))
            _ask(run, version, "keys", where, batch(b"a", b"b", key=b"k"))
            _ask(run, version, "good and bad batch", where, batch(b"a", key=b"k") + batch(b"a"))
    _read_back(run, topic)


@case
def internal_topics(run: Run) -> None:
    for version in run.versions(ProduceRequest, high=12):
        for name in ("__consumer_offsets", "__transaction_state", "__share_group_state", "__cluster_metadata"):
            _ask(run, version, name, Topic(name, bytes(16)), batch(b"a", key=b"k"))


@case
def several_codecs_read_back(run: Run) -> None:
    topic = run.topic()
    for codec in range(5):
        run.produce(topic, batch(b"a" * 200, b"b" * 200, b"c", compression=codec, key=b"k", headers=(("x", b"y"),)))
    _read_back(run, topic)


@case
def init_producer_id(run: Run) -> None:
    for version in run.versions(InitProducerIdRequest):
        for timeout in (-1, 0, 60000, 2**31 - 1):
            run.ask(InitProducerIdRequest, version, f"timeout {timeout}", transactional_id=None,
                    transaction_timeout_ms=timeout)  # fmt: skip
        run.ask(InitProducerIdRequest, version, "empty transactional id", transactional_id="",
                transaction_timeout_ms=60000)  # fmt: skip
        for producer, epoch in ((5, 3), (5, -1), (-1, 3), (-2, -2), (2**62, 32767)):
            run.ask(InitProducerIdRequest, version, f"producer {producer} epoch {epoch}", transactional_id=None,
                    transaction_timeout_ms=60000, producer_id=producer, producer_epoch=epoch)  # fmt: skip
