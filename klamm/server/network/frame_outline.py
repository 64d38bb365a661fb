"""Shortens large frames for the request log, by leaving out their records. The batch headers stay.

An outline has the kept bytes and a list of gaps. `expanded` fills the gaps with zeros, which gives a frame that the
usual decoders can read. `klamm/native/request_log.c` writes the same format.
"""

from __future__ import annotations

import mmap
import struct
from typing import TYPE_CHECKING, Final, TypeAlias

from klamm import native
from klamm.kproto.batch_header import BATCH_LENGTH_AT, HEADER_SIZE, LOG_OVERHEAD, MAGIC, MAGIC_AT
from klamm.kproto.codec_reader import read_uvarint
from klamm.kproto.errors import ProtocolError
from klamm.kproto.frame import read_request_header
from klamm.system.calls import SYSTEM

if TYPE_CHECKING:
    from klamm.kproto.frame import Chunks
    from klamm.kproto.schema import RecordBytes

Outline: TypeAlias = tuple[bytes, bytes]
"""The kept bytes, and the gaps. Each gap is two int32: the number of kept bytes since the last gap, and its size."""

KEPT_BYTES_MAX: Final = 1024 * 1024
"""The maximum size of an outline. If it would be larger, only the frame's header is kept."""
_ELEMENTS_MAX: Final = 4096
"""The maximum number of topics and partitions in an outlined Produce request. More would block the event loop."""
_BATCHES_MIN, _BYTES_PER_BATCH, _BATCHES_MAX = 16, 8192, 512
"""A fetched partition keeps 16 batch headers, and one more for each 8 KiB.

Keeping every header of small batches would cost as much as the fetch itself.
"""
_RECORDS_BYTES_MIN: Final = 16384
"""The size from which the encoder gives records a chunk of their own."""
_FLEXIBLE_SINCE, _TOPIC_IDS_SINCE = 9, 13
_GAP: Final = struct.Struct(">ii")
_INT16: Final = struct.Struct(">h").unpack_from
_INT32: Final = struct.Struct(">i").unpack_from
_HEADER: Final = struct.Struct(">hh4xh").unpack_from


def request_outline(frame: memoryview) -> Outline:
    """Return the outline of a request frame without a size prefix. Any 10 or more bytes are accepted."""
    if native.IS_ON and frame[0] == frame[1] == 0 and (outline := native.c.produce_outline(frame)) is not None:
        return outline
    try:
        api_key, version, id_size = _HEADER(frame)
        if api_key == 0:
            return _produce_outline(frame, version, 10 + max(id_size, 0))
        if len(frame) <= KEPT_BYTES_MAX:
            return frame.tobytes(), b""
    except (ProtocolError, IndexError, struct.error):
        pass
    try:
        size = min(read_request_header(frame).body, KEPT_BYTES_MAX)
    except ProtocolError:
        size = 10
    return bytes(frame[:size]), _GAP.pack(size, len(frame) - size)


# C twin: `outline_produce` in native/request_log.c.
def _produce_outline(frame: memoryview, version: int, at: int) -> Outline:
    """Outline a Produce request whose client id ends at `at`. Raises an error if it is malformed or unusual."""
    is_flexible = version >= _FLEXIBLE_SINCE
    length = _compact_length if is_flexible else _int32_length
    string_length = _compact_length if is_flexible else _int16_length
    kept, gaps, begin = [], [], 0
    size, at = string_length(frame, at + is_flexible)  # the transactional id
    topics, at = length(frame, at + size + 6)
    left = _ELEMENTS_MAX - topics
    for _ in range(topics):
        size, at = (16, at) if version >= _TOPIC_IDS_SINCE else string_length(frame, at)
        partitions, at = length(frame, at + size)
        if (left := left - partitions) < 0:
            raise ProtocolError("too many partitions")
        for _ in range(partitions):
            size, at = length(frame, at + 4)
            if size > HEADER_SIZE:
                kept.append(frame[begin : at + HEADER_SIZE])
                gaps.append(_GAP.pack(at + HEADER_SIZE - begin, size - HEADER_SIZE))
                begin = at + size
            at += size + is_flexible
        at += is_flexible
    # The skipped counts of tagged fields were all 0 only if the request ends here.
    if at + is_flexible != len(frame) or len(data := b"".join([*kept, frame[begin:]])) > KEPT_BYTES_MAX:
        raise ProtocolError("tagged fields, trailing bytes or long names")
    return data, b"".join(gaps)


def _compact_length(frame: memoryview, at: int) -> tuple[int, int]:
    """Return a length, which is 0 for null, and the position after it."""
    size = frame[at]
    if size < 128:
        return size and size - 1, at + 1
    size, at = read_uvarint(frame, at)
    return max(size - 1, 0), at


def _int16_length(frame: memoryview, at: int) -> tuple[int, int]:
    return max(_INT16(frame, at)[0], 0), at + 2


def _int32_length(frame: memoryview, at: int) -> tuple[int, int]:
    return max(_INT32(frame, at)[0], 0), at + 4


def response_outline(chunks: Chunks, has_records: bool) -> Outline:
    """Return the outline of an encoded response with its size prefix. It refers to none of the chunks."""
    kept: list[RecordBytes] = []
    gaps, since_gap, room = [], 0, KEPT_BYTES_MAX
    before: RecordBytes = b""
    for chunk in chunks:
        if has_records and len(chunk) >= _RECORDS_BYTES_MIN and _is_records(chunk, before):
            headers, skipped = _records_outline(chunk)
            kept.append(headers)
            gaps += [(since_gap + _INT32(skipped)[0]).to_bytes(4), skipped[4:]]
            since_gap, room = 0, room - len(headers) - len(skipped)
        else:
            kept.append(chunk)
            since_gap, room = since_gap + len(chunk), room - len(chunk)
        if room < 0:
            return bytes(chunks[0][:8]), _GAP.pack(8, sum(map(len, chunks)) - 8)
        before = chunk
    return b"".join(kept), b"".join(gaps)


def _is_records(chunk: RecordBytes, before: RecordBytes) -> bool:
    """Return whether a large chunk is one partition's records, and not many small fields that were joined."""
    if isinstance(chunk, memoryview):
        return True
    size, varint = len(chunk) + 1, bytearray()
    while size > 127:
        varint.append(size & 127 | 128)
        size >>= 7
    varint.append(size)
    return chunk[MAGIC_AT] == MAGIC and (before[-len(varint) :] == varint or before[-4:] == len(chunk).to_bytes(4))


def _records_outline(records: RecordBytes) -> Outline:
    if isinstance(records, memoryview) and isinstance(records.obj, mmap.mmap):
        return b"", _GAP.pack(0, len(records))  # only the kernel may read it: a disk error would kill this process
    count_max = min(_BATCHES_MIN + len(records) // _BYTES_PER_BATCH, _BATCHES_MAX, len(records))
    return native.c.batch_headers(records, count_max) if native.IS_ON else _batch_headers(records, count_max)


# C twin: `native_batch_headers` in native/request_log.c.
def _batch_headers(records: RecordBytes, count_max: int) -> Outline:
    """Return an outline that keeps only the headers of the first batches, and ends with a gap."""
    headers, gaps, at, end = [], [], 0, len(records)
    for _ in range(count_max):
        size = _INT32(records, at + BATCH_LENGTH_AT)[0] + LOG_OVERHEAD if end - at >= HEADER_SIZE else 0
        if not HEADER_SIZE <= size <= end - at:
            break
        headers.append(records[at : at + HEADER_SIZE])
        gaps.append(_GAP.pack(HEADER_SIZE, size - HEADER_SIZE))
        at += size
    if at < end:
        gaps.append(_GAP.pack(0, end - at))
    return b"".join(headers), b"".join(gaps)


def expanded(kept: bytes, gaps: bytes) -> memoryview:
    """Return the frame of an outline, with zeros in the gaps."""
    if not gaps:
        return memoryview(kept)
    pieces = list(_GAP.iter_unpack(gaps))
    size = len(kept) + sum([skipped for _, skipped in pieces])
    frame = memoryview(bytearray(size) if size < 262144 else SYSTEM.reserve_memory(size))  # gaps stay untouched
    at = position = 0
    for count, skipped in pieces:
        frame[position : position + count] = kept[at : at + count]
        at, position = at + count, position + count + skipped
    frame[position:] = kept[at:]
    return frame
