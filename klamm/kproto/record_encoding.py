"""Reads and writes the records of version 2 batches, and defines the errors for corrupt batches.

Both loops over records have C twins. These stop at a malformed record, or decline invalid input, so that every error
message comes from the Python code. Import this module's functions and classes from `records.py`, not from here.
"""

from __future__ import annotations

from collections.abc import Iterator

from klamm import native
from klamm.kproto import errors
from klamm.kproto.varint import VARINT, read_varint, read_varlong, write_varint
from klamm.tuples import NamedTuple

NO_SEQUENCE = -1
NO_TIMESTAMP = -1
HEADERS_MAX = 1_000_000
"""The most headers that a record may have to be decoded. Each takes 2 bytes in a batch, but over 60 as objects.

An uncompressed record within Kafka's default size limit has at most about half as many.
"""

Headers = tuple[tuple[str, bytes | None], ...]

_INT64_MAX = (1 << 63) - 1
_SEQUENCE_MASK = 0x7FFFFFFF
_NO_ATTRIBUTES = b"\0"
_AHEAD_RECORDS = 64
_AHEAD_BYTES = 32 * 1024
"""With `_AHEAD_RECORDS`, how much an iteration over a `RecordCursor` decodes at once."""


class CorruptBatch(errors.ProtocolError, errors.KafkaError):
    """A batch with an invalid size, magic or CRC. Produce responds with CORRUPT_MESSAGE.

    `stage` is "batches" if the buffer cannot be split, "ensure-valid" if the batch fails its checks, and "records" if
    the corruption was found while reading records.
    """

    code_of_class: int = errors.CORRUPT_MESSAGE

    def __init__(self, message: str, stage: str = "ensure-valid") -> None:
        errors.KafkaError.__init__(self, self.code_of_class, message)
        self.stage = stage


class InvalidRecord(CorruptBatch):
    """A batch with a valid CRC but invalid content. The response to Produce has INVALID_RECORD."""

    code_of_class = errors.INVALID_RECORD

    def __init__(self, message: str, stage: str = "records") -> None:
        super().__init__(message, stage)


class Record(NamedTuple):
    """One record. `offset` is absolute, `timestamp` in ms; key, value and header values can be null."""

    offset: int
    timestamp: int
    key: bytes | None
    value: bytes | None
    headers: Headers = ()
    sequence: int = NO_SEQUENCE


class RecordBases(NamedTuple):
    """The values from a batch's header to which its records' deltas are added."""

    offset: int
    timestamp: int
    sequence: int
    log_append_time: int | None
    """If set, the timestamp of all records."""


def wrap(value: int) -> int:
    """Wrap `value` around to the int64 range, as an overflow does in Java."""
    return ((value + _INT64_MAX + 1) & 0xFFFFFFFFFFFFFFFF) - _INT64_MAX - 1


class RecordCursor:
    """Decodes the `count` records of a batch, which must fill `data` exactly. Call `take` repeatedly, or iterate.

    Both raise InvalidRecord only when they reach the malformed record, so the caller gets all records before it.
    """

    __slots__ = ("_bases", "_count", "_data", "headers_max", "position", "records_left")

    def __init__(self, data: bytes, count: int, bases: RecordBases) -> None:
        self._data = data
        self._count = count
        self._bases = bases
        self.headers_max = HEADERS_MAX
        self.position = 0
        self.records_left = count

    def __iter__(self) -> Iterator[Record]:
        while self.records_left > 0:
            yield from self.take(_AHEAD_RECORDS, _AHEAD_BYTES)

    def take(self, count_max: int, size_bytes: int) -> list[Record]:
        """Return up to `count_max` records, and stop after the one that reaches `size_bytes`.

        Both limits must be positive. The result is empty only if no record is left.
        """
        if self.records_left <= 0:
            return []
        decode = native.c.decode_records if native.IS_ON else decode_records_in_python
        count = min(count_max, self.records_left)
        records, position = decode(self._data, self.position, count, size_bytes, self._bases, Record)
        if not records:  # this raises the error that names the cause, unless `headers_max` has been raised
            record, position = _decode_record(self._data, self.position, self._bases, Record, self.headers_max)
            records = [record]
        extra_bytes = len(self._data) - position
        if len(records) == self.records_left and extra_bytes:  # Kafka counts the last record as malformed
            if len(records) == 1:
                raise InvalidRecord(f"{extra_bytes} extra bytes after {self._count} records")
            return self.take(len(records) - 1, size_bytes)  # all but that record, for which the next call raises
        self.position = position
        self.records_left -= len(records)
        return records


# C twin: `native_decode_records` in native/record_decoding.c.
def decode_records_in_python(
    data: bytes, position: int, count: int, size_bytes: int, bases: RecordBases, record_class: type[Record], /
) -> tuple[list[Record], int]:
    """Decode up to `count` records from `position` on. Return them, and the position after them.

    Decoding stops before a malformed record, and after the record that reaches `size_bytes`.
    """
    records: list[Record] = []
    start = position
    while len(records) < count and position - start < size_bytes:
        try:
            record, position = _decode_record(data, position, bases, record_class)
        except InvalidRecord:
            break
        records.append(record)
    return records, position


def _decode_record(
    data: bytes, start: int, bases: RecordBases, record_class: type[Record], headers_max: int = HEADERS_MAX
) -> tuple[Record, int]:
    """Return the record at `start`, and the position after it. Raises InvalidRecord."""
    try:
        length, attributes_at = read_varint(data, start)
        end = attributes_at + length
        if end > len(data):
            raise InvalidRecord(f"record ends at {end}, after the batch's {len(data)} bytes")
        timestamp_delta, position = read_varlong(data, attributes_at + 1)  # the attributes have no meaning yet
        offset_delta, position = read_varint(data, position)
        key, position = _decode_bytes(data, position)
        value, position = _decode_bytes(data, position)
        headers, position = _decode_headers(data, position, end, headers_max)
    except (IndexError, ValueError) as error:
        raise InvalidRecord(f"truncated record or invalid number: {error}") from None
    if position != end:
        raise InvalidRecord(f"the fields of a record end at {position}, but its length at {end}")
    timestamp = bases.log_append_time
    if timestamp is None:
        timestamp = wrap(bases.timestamp + timestamp_delta)
    sequence = NO_SEQUENCE
    if bases.sequence >= 0:
        sequence = (bases.sequence + offset_delta) & _SEQUENCE_MASK
    return record_class(wrap(bases.offset + offset_delta), timestamp, key, value, headers, sequence), end


def _decode_bytes(data: bytes, position: int) -> tuple[bytes | None, int]:
    """Read a length and that many bytes. A negative length means null."""
    length, start = read_varint(data, position)
    if length < 0:
        return None, start
    return data[start : start + length], start + length


def _decode_headers(data: bytes, position: int, record_end: int, headers_max: int) -> tuple[Headers, int]:
    count, position = read_varint(data, position)
    if count == 0:
        return (), position
    if not 0 < count <= record_end - position:  # a header has at least two bytes; Kafka assumes one
        raise InvalidRecord(f"{count} headers, but only {record_end - position} bytes are left in the record")
    if count > headers_max:
        raise InvalidRecord(f"a record has {count:,} headers, but klamm decodes at most {headers_max:,}")
    headers = []
    for _ in range(count):
        name, position = _decode_bytes(data, position)
        if name is None:
            raise InvalidRecord("header without a key")
        value, position = _decode_bytes(data, position)
        if position > record_end:
            raise InvalidRecord("header exceeds its record")
        headers.append((name.decode("utf-8", "replace"), value))
    return tuple(headers), position


def encode_records(rows: list[Record], base_offset: int, base_timestamp: int) -> bytes:
    """Encode the records of a batch. Raises ValueError if their offsets do not ascend, or a timestamp is invalid."""
    if native.IS_ON:
        encoded = native.c.encode_records(rows, base_offset, base_timestamp)
        if encoded is not None:
            return encoded
    return encode_records_in_python(rows, base_offset, base_timestamp)


# C twin: `native_encode_records` in native/record_encoding.c.
def encode_records_in_python(rows: list[Record], base_offset: int, base_timestamp: int) -> bytes:
    parts: list[bytes] = []
    previous_offset = base_offset - 1
    for offset, timestamp, key, value, headers, _sequence in rows:
        if offset <= previous_offset:
            raise ValueError(f"offset {offset} after {previous_offset}: offsets must ascend")
        if timestamp < NO_TIMESTAMP:
            raise ValueError(f"invalid timestamp {timestamp}")
        previous_offset = offset
        fields = [_NO_ATTRIBUTES, write_varint(wrap(timestamp - base_timestamp)), VARINT[offset - base_offset]]
        _encode_bytes(fields, key)
        _encode_bytes(fields, value)
        fields.append(VARINT[len(headers)])
        for name, header_value in headers:
            _encode_bytes(fields, name.encode())
            _encode_bytes(fields, header_value)
        record = b"".join(fields)
        parts.append(VARINT[len(record)])
        parts.append(record)
    return b"".join(parts)


def _encode_bytes(fields: list[bytes], data: bytes | None) -> None:
    if data is None:
        fields.append(VARINT[-1])
    else:
        fields.append(VARINT[len(data)])
        fields.append(data)
