"""Validates the records of a produced batch as Kafka's broker does, without creating an object for each record.

`walk` is the native implementation (`record_walk.c`, about 10 ns per record) if that was built, and otherwise
`walk_in_python` (about 1 us per record). Both return the same result for any input.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from klamm import native
from klamm.kproto.record_encoding import wrap
from klamm.kproto.schema import RecordBytes
from klamm.kproto.varint import ONE_BYTE, VARINT, read_varint, read_varlong

# Verdicts.
SOUND: Final = 0
OUT_OF_ORDER: Final = 1
"""The verdict for records that are valid, but whose offset deltas are not 0, 1, 2, ..."""
WITHOUT_KEY: Final = 2
OUT_OF_TIME: Final = 3
"""The verdict for a record whose timestamp is outside the allowed range."""
BROKEN: Final = 4
"""The verdict for bytes that are not a valid record, or that follow the last record."""
OVERLONG: Final = 5
"""The verdict for a record whose length varint takes more than five bytes."""
TOO_LONG: Final = 6
"""The verdict for a record that exceeds the size limit."""

LENGTH_MAX: Final = (1 << 31) - 1
_ANY_TIME: Final = (-(1 << 63), (1 << 63) - 1)

Walked = tuple[int, int, int, int, int]
"""The result of validating a batch's records: (verdict, index, position, timestamp, offset delta).

The values after the verdict depend on the verdict:

- For SOUND and OUT_OF_ORDER: the record count, the end position, the highest timestamp (-1 if none), and -1.
- For WITHOUT_KEY and OUT_OF_TIME: the invalid record's index, the position after it, its timestamp and its offset
  delta.
- For other verdicts: the invalid record's index, its position, -1 and -1.
"""


# C twin: `walk_records` in native/record_walk.c.
def walk_in_python(
    data: RecordBytes,
    position: int,
    index: int,
    count: int,
    base_timestamp: int,
    earliest: int,
    latest: int,
    needs_keys: bool,
    has_exact_lengths: bool,
    length_max: int = LENGTH_MAX,
) -> Walked:
    """Validate the records in `data`, and stop at the first invalid record.

    The batch has `count` records. Validation starts with record number `index`, which begins at `position`. Timestamps
    must be -1 or within [`earliest`, `latest`]. If `has_exact_lengths` is false, a record's declared length is not
    compared with the size of its fields. Kafka also skips that check when it does not recompress a batch.
    """
    verdict, highest = SOUND, -1
    end = len(data)
    one = ONE_BYTE
    at = position
    for i in range(index, count):
        begin = position = at
        try:
            if (n := data[at]) < 128:
                length, at = one[n], at + 1
            elif not n & 1 and (more := data[at + 1]) < 128:  # most lengths have one byte or two
                length, at = (more << 6) + (n >> 1) - 64, at + 2
            else:
                length, at = read_varint(data, at)
        except IndexError:
            return BROKEN, i, begin, -1, -1
        except ValueError:
            return OVERLONG, i, begin, -1, -1
        if length < 0:
            return BROKEN, i, begin, -1, -1
        if length > length_max:
            return TOO_LONG, i, begin, -1, -1
        position = at
        try:
            n = data[at + 1]  # skips the attributes of the record, which have no meaning yet
            delta, at = (one[n], at + 2) if n < 128 else read_varlong(data, at + 1)
            offset, at = (one[n], at + 1) if (n := data[at]) < 128 else read_varint(data, at)
            key, at = (one[n], at + 1) if (n := data[at]) < 128 else read_varint(data, at)
            if key > 0:
                at += key
            if (n := data[at]) < 128:
                at += 1 if n & 1 else 1 + (n >> 1)
            elif not n & 1 and (more := data[at + 1]) < 128:
                at += (more << 6) + (n >> 1) - 62
            else:
                value, at = read_varint(data, at)
                at += max(value, 0)
            at = at + 1 if data[at] == 0 else _after_headers(data, at)
        except (IndexError, ValueError):
            return BROKEN, i, begin, -1, -1
        if at > end or (has_exact_lengths and at - position != length) or (i == count - 1 and at != end):
            return BROKEN, i, begin, -1, -1
        timestamp = wrap(base_timestamp + delta) if delta else base_timestamp
        if key < 0 and needs_keys:
            return WITHOUT_KEY, i, at, timestamp, offset
        if timestamp != -1 and not earliest <= timestamp <= latest:
            return OUT_OF_TIME, i, at, timestamp, offset
        if timestamp > highest:
            highest = timestamp
        if offset != i:
            verdict = OUT_OF_ORDER
    return verdict, max(index, count), at, highest, -1


def _after_headers(data: RecordBytes, at: int) -> int:
    """Return the position after the record headers that begin at `at`. Raises ValueError or IndexError."""
    count, at = read_varint(data, at)
    if count < 0:
        raise ValueError("a negative number of headers")
    for _ in range(count):
        length, at = read_varint(data, at)
        if length < 0:
            raise ValueError("a header without a key")
        length, at = read_varint(data, at + length)
        if length > 0:
            at += length
    return at


walk: Final[Callable[..., Walked]] = native.c.walk if native.IS_ON else walk_in_python


def with_exact_lengths(data: bytes, count: int) -> bytes:
    """Return the records in `data`, with each declared length replaced by the size of its record's fields.

    Raises ValueError if they are invalid for another reason than their lengths.
    """

    def is_valid(has_exact_lengths: bool) -> bool:
        needs_keys = False
        verdict, *_ = walk(data, 0, 0, count, 0, *_ANY_TIME, needs_keys, has_exact_lengths)
        return verdict in (SOUND, OUT_OF_ORDER)

    if is_valid(has_exact_lengths=True):
        return data
    if not is_valid(has_exact_lengths=False):
        raise ValueError("malformed record")
    corrected, at = bytearray(), 0
    for _ in range(count):
        _, attributes_at = read_varint(data, at)
        _, at = read_varlong(data, attributes_at + 1)  # the timestamp delta
        _, at = read_varint(data, at)  # the offset delta
        for _field in ("key", "value"):
            length, at = read_varint(data, at)
            at += max(length, 0)
        at = _after_headers(data, at)
        corrected += VARINT[at - attributes_at] + data[attributes_at:at]
    return bytes(corrected)
