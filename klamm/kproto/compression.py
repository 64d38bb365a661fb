"""The compression codecs of record batches: gzip, snappy, lz4 and zstd, in Kafka's formats.

Libraries are imported on first use. If `lz4` or `zstandard` is not installed, `cramjam` is used instead.
To stop decompression bombs, output beyond `size_bytes_max` fails before it is allocated, and a size declared in the
data is only trusted if the compressed bytes could expand to it.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from functools import cache
from importlib import import_module
from typing import Any, Final

from klamm.kproto import errors

NONE: Final = 0
GZIP: Final = 1
SNAPPY: Final = 2
LZ4: Final = 3
ZSTD: Final = 4
NAMES: Final = ("none", "gzip", "snappy", "lz4", "zstd")
"""Names of the codecs by id, as in `compression.type`."""

DECOMPRESSED_SIZE_BYTES_MAX: Final = 256 * 1024 * 1024
"""The default limit for a batch's decompressed size. Kafka has no limit, because it decompresses as a stream."""

_Bytes = bytes | bytearray | memoryview

_GZIP_WINDOW: Final = 31  # zlib's wbits: 15 for the window and 16 for gzip's header and trailer
_GZIP_PIECE: Final = 16 * 1024
_XERIAL_MAGIC: Final = b"\x82SNAPPY\x00"
_XERIAL_HEADER: Final = _XERIAL_MAGIC + struct.pack(">ii", 1, 1)
_XERIAL_BLOCK: Final = 32 * 1024  # the block size of snappy-java's stream
_LZ4_MAGIC: Final = b"\x04\x22\x4d\x18"
_LZ4_USUAL_START: Final = _LZ4_MAGIC + b"\x60"  # independent blocks, and neither checksums nor a size
_LZ4_USUAL_HEADER: Final = _LZ4_USUAL_START + b"\x40\x82"  # blocks of at most 64 KB, and the header's checksum
_LZ4_BLOCK_MAX: Final = 64 * 1024
_LZ4_HIGH_LEVEL_MIN: Final = 3
_ZSTD_BLOCK_MAX: Final = 128 * 1024
_ZSTD_PIECE: Final = 4096
_PART: Final = 1024 * 1024
_OUTPUT_IS_FULL: Final = "failed to write whole buffer"  # part of a cramjam error message
_NO_MEMORY: Final = ("not enough memory", "allocation_failed", "Error -4 ")  # from zstd, lz4 and zlib
_INT32: Final = struct.Struct(">i")


class CompressionError(errors.ProtocolError, errors.KafkaError):
    """The data cannot be decompressed, or exceeds the limit.

    Kafka raises a plain KafkaException here, which a client sees as UNKNOWN_SERVER_ERROR.
    """

    stage = "records"

    def __init__(self, message: str) -> None:
        errors.KafkaError.__init__(self, errors.UNKNOWN_SERVER_ERROR, message)


class UnknownCompression(CompressionError):
    """A codec id that Kafka does not define (5 to 7), or an unknown name."""


class DecompressedTooLarge(CompressionError):
    """The decompressed data exceeds the limit."""


@cache
def library(name: str) -> Any:
    """Import an optional library. Return None if it is not installed."""
    try:
        return import_module(name)
    except ImportError:
        return None


def _cramjam(codec_name: str) -> Any:
    try:
        import cramjam
    except ImportError as error:
        raise CompressionError(f"{codec_name} needs the Python package cramjam: {error}") from None
    return cramjam


def codec_id(name: str) -> int:
    """Return the id of the codec with this name. Raises UnknownCompression."""
    try:
        return NAMES.index(name)
    except ValueError:
        raise UnknownCompression(f"unknown compression type {name!r}") from None


def compress(codec: int, data: _Bytes, level: int | None = None) -> bytes:
    """Compress `data` in the format of Kafka's producers. If `level` is None, Kafka's default level is used."""
    if codec == NONE:
        return bytes(data)
    if codec == GZIP:
        import zlib

        stream = zlib.compressobj(-1 if level is None else level, zlib.DEFLATED, _GZIP_WINDOW)
        return stream.compress(data) + stream.flush()
    if codec == SNAPPY:
        return _compress_snappy(memoryview(data))
    if codec == LZ4:
        return _compress_lz4(data, level)
    if codec == ZSTD:
        return _compress_zstd(data, 3 if level is None else level)
    raise UnknownCompression(f"unknown compression type id {codec}")


def decompress(
    codec: int,
    data: _Bytes,
    size_bytes_max: int = DECOMPRESSED_SIZE_BYTES_MAX,
    *,
    ignore_lz4_header_checksum: bool = False,
) -> bytes:
    """Decompress `data`. Raises CompressionError if it is invalid or expands to more than `size_bytes_max`.

    Set `ignore_lz4_header_checksum` for message sets with magic 0, whose writers computed that checksum wrongly.
    """
    parts = list(decompressed(codec, data, size_bytes_max, ignore_lz4_header_checksum=ignore_lz4_header_checksum))
    return parts[0] if len(parts) == 1 else b"".join(parts)


def decompress_small(codec: int, data: _Bytes, size_bytes_max: int) -> bytes | None:
    """Decompress a small payload with minimal overhead. `size_bytes_max` should be at most a megabyte.

    Return None in the cases where `decompress` would raise an error.
    """
    try:
        if codec == LZ4 and data[:5] == _LZ4_USUAL_START and (frame := library("lz4.frame")) is not None:
            output, _, is_complete = frame.decompress_chunk(frame.create_decompression_context(), data, size_bytes_max)
            return output if is_complete else None
        if codec == SNAPPY and data[:8] != _XERIAL_MAGIC:
            return _snappy_block(data, size_bytes_max, size_bytes_max)
        # A low limit would make zstd decompress in tiny steps.
        parts = decompressed(codec, data, DECOMPRESSED_SIZE_BYTES_MAX if codec == ZSTD else size_bytes_max)
        whole = b""
        for part in parts:
            whole += part
            if len(whole) > size_bytes_max:
                return None
    except (CompressionError, RuntimeError):
        return None
    return whole


def decompressed(
    codec: int,
    data: _Bytes,
    size_bytes_max: int = DECOMPRESSED_SIZE_BYTES_MAX,
    *,
    ignore_lz4_header_checksum: bool = False,
) -> Iterator[bytes]:
    """Decompress `data` in chunks that are small enough to let other threads run in between."""
    if codec == NONE:
        if len(data) > size_bytes_max:
            raise _too_large(size_bytes_max)
        return iter((bytes(data),))
    if codec == GZIP:
        return _decompress_gzip(memoryview(data), size_bytes_max)
    if codec == SNAPPY:
        return _decompress_snappy(memoryview(data), size_bytes_max)
    if codec == LZ4:
        return _decompress_lz4(bytes(data), size_bytes_max, ignore_lz4_header_checksum)
    if codec == ZSTD:
        return _decompress_zstd(memoryview(data), size_bytes_max)
    raise UnknownCompression(f"unknown compression type id {codec}")


def _failure(codec_name: str, error: Exception) -> Exception:
    """Return the exception for a library's error. Only its text tells a lack of memory from damaged data."""
    if any(text in str(error) for text in _NO_MEMORY):
        return MemoryError(f"not enough memory to decompress {codec_name} data")
    return CompressionError(f"damaged {codec_name} data: {error}")


def _too_large(size_bytes_max: int) -> DecompressedTooLarge:
    return DecompressedTooLarge(f"the decompressed data exceeds the limit of {size_bytes_max} bytes")


def _decompress_gzip(data: memoryview, size_bytes_max: int) -> Iterator[bytes]:
    """Decompress concatenated gzip members as one stream. As in Java, other trailing bytes are ignored."""
    import zlib

    room = size_bytes_max
    position = 0
    is_full = False  # the library can have more output after it has read all input
    stream = zlib.decompressobj(_GZIP_WINDOW)
    try:
        while position < len(data) or stream.unconsumed_tail or is_full:
            if stream.eof:
                if bytes(data[position : position + 2]) != b"\x1f\x8b":
                    break
                stream = zlib.decompressobj(_GZIP_WINDOW)
            piece: _Bytes = stream.unconsumed_tail
            if not piece and not is_full:
                piece = data[position : position + _GZIP_PIECE]
                position += len(piece)
            part = stream.decompress(piece, min(room + 1, _PART))
            if len(part) > room:
                raise _too_large(size_bytes_max)
            room -= len(part)
            yield part
            is_full = len(part) == _PART and not stream.eof
            position -= len(stream.unused_data)
    except zlib.error as error:
        raise _failure("gzip", error) from None
    if not stream.eof:
        raise CompressionError("the gzip data is truncated")


def _compress_snappy(data: memoryview) -> bytes:
    cramjam = _cramjam("snappy")
    parts = [_XERIAL_HEADER]
    for start in range(0, len(data), _XERIAL_BLOCK):
        block = bytes(cramjam.snappy.compress_raw(data[start : start + _XERIAL_BLOCK]))
        parts.append(_INT32.pack(len(block)))
        parts.append(block)
    return b"".join(parts)


def _decompress_snappy(data: memoryview, size_bytes_max: int) -> Iterator[bytes]:
    """Decompress snappy data, which is either a xerial stream or a raw block. Kafka accepts both.

    librdkafka and Go clients write raw blocks. Like snappy-java, this ignores the version numbers in the stream's
    header.
    """
    if len(data) < len(_XERIAL_HEADER) or bytes(data[:8]) != _XERIAL_MAGIC:
        yield _snappy_block(data, size_bytes_max, size_bytes_max)
        return
    room = size_bytes_max
    position = len(_XERIAL_HEADER)
    while len(data) - position >= 4:  # like snappy-java, ignore up to three trailing bytes
        if bytes(data[position : position + 8]) == _XERIAL_MAGIC:
            position += len(_XERIAL_HEADER)  # concatenated streams
            continue
        size: int = _INT32.unpack_from(data, position)[0]
        position += 4
        if not 0 <= size <= len(data) - position:
            raise CompressionError(f"snappy block of {size} bytes, but only {len(data) - position} are left")
        part = _snappy_block(data[position : position + size], room, size_bytes_max)
        room -= len(part)
        yield part
        position += size


def _snappy_block(block: _Bytes, room: int, size_bytes_max: int) -> bytes:
    cramjam = _cramjam("snappy")
    try:
        size = cramjam.snappy.decompress_raw_len(block)
        if size > 22 * len(block):  # the best compression is a three-byte copy of 64 bytes
            raise CompressionError(f"a snappy block of {len(block)} bytes cannot contain {size}")
        if size > room:
            raise _too_large(size_bytes_max)
        return bytes(cramjam.snappy.decompress_raw(block))
    except cramjam.DecompressionError as error:
        raise CompressionError(f"damaged snappy data: {error}") from None


def _compress_lz4(data: _Bytes, level: int | None) -> bytes:
    # Kafka uses the fast compressor for 9, its default, and the high-compression one for all other levels.
    level = 0 if level is None or level == 9 else max(level, _LZ4_HIGH_LEVEL_MIN)
    if (frame := library("lz4.frame")) is None:
        return _compress_lz4_with_cramjam(data, level)
    packed: bytes = frame.compress(
        data,
        compression_level=level,
        block_size=frame.BLOCKSIZE_MAX64KB,
        block_linked=False,
        content_checksum=False,
        store_size=False,
    )
    return packed


def _compress_lz4_with_cramjam(data: _Bytes, level: int) -> bytes:
    """Compress with cramjam, and strip its block checksums, which Kafka's producers do not write."""
    stream = _cramjam("lz4").lz4.Compressor(level, content_checksum=False, block_linked=False)
    stream.compress(bytes(data))
    frame = bytes(stream.finish())
    return _lz4_header(0x60, frame[5]) + b"".join(frame[start:end] for start, end in _lz4_blocks(frame))


def _lz4_blocks(frame: bytes) -> Iterator[tuple[int, int]]:
    """Yield the start and end position of each block in an lz4 frame, and finally those of the frame's end mark.

    A block's range includes its size prefix but not its checksum.
    """
    start, checksum_bytes = 15 if frame[4] & 8 else 7, 4 if frame[4] & 16 else 0
    while size := int.from_bytes(frame[start : start + 4], "little"):
        end = start + 4 + (size & 0x7FFFFFFF)  # the highest bit means that the block is not compressed
        yield start, end
        start = end + checksum_bytes
    yield start, start + 4


def _decompress_lz4(data: bytes, size_bytes_max: int, ignore_header_checksum: bool) -> Iterator[bytes]:
    """Decompress one lz4 frame, and ignore any bytes after it.

    As in Kafka, the frame's blocks must be independent and must not use a dictionary.
    """
    if len(data) < 7 or data[:4] != _LZ4_MAGIC or data[4] & 0xE3 != 0x60:
        raise CompressionError("not an lz4 frame with independent blocks")
    if ignore_header_checksum:
        data = _with_lz4_header_checksum(data)
    if (frame := library("lz4.frame")) is None:
        if (block := _lz4_single_block(data)) is not None and len(block) <= size_bytes_max:
            yield block
            return
        # Cut off trailing bytes, which some cramjam versions would read. The frame may end with a checksum.
        end = max(_lz4_blocks(data))[1] + (4 if data[4] & 4 else 0)
        yield from _decompress_with_cramjam("lz4", data[:end], size_bytes_max)
        return
    stream = frame.LZ4FrameDecompressor()
    room = size_bytes_max
    step = min(max(64 * 1024, 8 * len(data)), _PART)  # the library allocates the whole limit: begin small
    try:
        part: bytes = stream.decompress(data, min(room + 1, step))
        while True:
            if len(part) > room:
                raise _too_large(size_bytes_max)
            room -= len(part)
            yield part
            if stream.eof:
                return
            if stream.needs_input:
                raise CompressionError("the lz4 frame is truncated")
            part = stream.decompress(b"", min(room + 1, step))
    except (RuntimeError, EOFError) as error:
        raise _failure("lz4", error) from None


def _lz4_single_block(data: bytes) -> bytes | None:
    """Decompress a frame with the usual header and one block. Return None for any other frame, or if it is damaged.

    Most batches are such frames. For a small one, cramjam's frame decoder takes several times as long.
    """
    block = data[11:-4]
    if data[:7] != _LZ4_USUAL_HEADER or data[-4:] != b"\0\0\0\0" or not 0 < len(block) <= _LZ4_BLOCK_MAX:
        return None
    size = int.from_bytes(data[7:11], "little")
    if size & 0x7FFFFFFF != len(block):
        return None
    if size >> 31:  # the block is not compressed
        return block
    cramjam = _cramjam("lz4")
    try:
        # cramjam reads the output's limit from a prefix. With `output_len`, it would pad the output to that length.
        return bytes(cramjam.lz4.decompress_block(_LZ4_BLOCK_MAX.to_bytes(4, "little") + block))
    except cramjam.DecompressionError:
        return None


def _with_lz4_header_checksum(data: bytes) -> bytes:
    """Return the lz4 frame with a new header that has a valid checksum and omits the content size."""
    flags = data[4]
    if data[5] & 0x8F or data[5] < 0x40:
        raise CompressionError("lz4 frame with an unknown block size")
    return _lz4_header(flags & ~8, data[5]) + data[15 if flags & 8 else 7 :]


def _lz4_header(flags: int, block_size: int) -> bytes:
    """Build a frame header without a content size. Its checksum is the second byte of the descriptor's xxHash32."""
    mask, value = 0xFFFFFFFF, 0x165667B1 + 2
    for byte in (flags, block_size):
        value = (value + byte * 0x165667B1) & mask
        value = (value << 11 | value >> 21) * 0x9E3779B1 & mask
    value = (value ^ value >> 15) * 0x85EBCA77 & mask
    value = (value ^ value >> 13) * 0xC2B2AE3D & mask
    return _LZ4_MAGIC + bytes((flags, block_size, (value ^ value >> 16) >> 8 & 255))


def _compress_zstd(data: _Bytes, level: int) -> bytes:
    if (zstandard := library("zstandard")) is None:
        return bytes(_cramjam("zstd").zstd.compress(data, level))
    packed: bytes = zstandard.ZstdCompressor(level=level).compress(data)
    return packed


def _decompress_zstd(data: memoryview, size_bytes_max: int) -> Iterator[bytes]:
    """Decompress concatenated zstd frames.

    This uses `decompressobj`, because no other API detects truncated input. Since `decompressobj` returns all of a
    call's output at once, each call gets only a small piece of input. The output then stays within bounds even at the
    maximum compression ratio (a 128 KB block from four bytes). The pieces shrink while the ratio is high.
    """
    if not data:  # as in Kafka, no frame means no bytes
        return
    if (zstandard := library("zstandard")) is None:
        yield from _decompress_with_cramjam("zstd", data, size_bytes_max)
        return
    context = zstandard.ZstdDecompressor()
    stream = context.decompressobj()
    room = size_bytes_max
    position, size = 0, 64
    try:
        while position < len(data):
            if stream.eof:
                stream = context.decompressobj()
            piece = data[position : position + min(max(64, 4 * (room // _ZSTD_BLOCK_MAX)), size)]
            position += len(piece)
            part = stream.decompress(piece)
            if len(part) > room:
                raise _too_large(size_bytes_max)
            room -= len(part)
            yield part
            size = min(2 * size, _ZSTD_PIECE) if len(part) < _PART else max(size * _PART // len(part), 8)
            if stream.eof:
                position -= len(stream.unused_data)
    except zstandard.ZstdError as error:
        raise _failure("zstd", error) from None
    if not stream.eof:
        raise CompressionError("the zstd data is truncated")


def _decompress_with_cramjam(codec_name: str, data: _Bytes, size_bytes_max: int) -> Iterator[bytes]:
    """Decompress with cramjam, yielding the output in pieces.

    cramjam cannot resume when its output buffer is full. Each attempt therefore restarts with a buffer four times as
    large, and yields only the new part, so a reader that stops early causes little work.
    """
    cramjam = _cramjam(codec_name)
    output = bytearray()
    room = min(max(16 * 1024, 8 * len(data)), _PART)
    while True:
        done, room = len(output), min(room, size_bytes_max + 1)
        while len(output) < room:  # one large allocation would block other threads
            output += bytes(min(room - len(output), _PART))
        try:
            size, is_complete = getattr(cramjam, codec_name).decompress_into(data, output), True
        except cramjam.DecompressionError as error:
            if _OUTPUT_IS_FULL not in str(error):
                raise _failure(codec_name, error) from None
            size, is_complete = room, False
        if size > size_bytes_max:
            raise _too_large(size_bytes_max)
        for start in range(done, size, _PART):
            yield bytes(memoryview(output)[start : min(start + _PART, size)])
        if is_complete:
            return
        room *= 4
