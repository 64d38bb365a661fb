"""Without `lz4`, `zstandard` and `crc32c`, klamm has the same results and errors as with them."""

import random
import sys
import tracemalloc
from itertools import product

import cramjam
import pytest

from klamm.kproto import compression, crc32c_fallback, records
from klamm.kproto.compression import LZ4, SNAPPY, ZSTD, CompressionError, compress, decompress
from tests.kproto import without_libraries

CHANCE = random.Random(1)
TEXT = b"".join(b"value-%d " % CHANCE.randrange(1000) for _ in range(15_000))
NOISE = CHANCE.randbytes(140_000)
SAMPLES = [b"", b"a", TEXT[:300], bytes(16_384), bytes(3 << 20), TEXT, NOISE, TEXT[:65_536] + NOISE[:65_537]]
BOTH = (without_libraries.installed, without_libraries.library)


@pytest.fixture
def both(monkeypatch):
    """Calls a function with the libraries and without them. Returns both results, or the classes of the errors."""

    def call(function, *arguments, **keywords):
        outcomes = []
        for library in BOTH:
            monkeypatch.setattr(compression, "library", library)
            try:
                outcomes.append(function(*arguments, **keywords))
            except CompressionError as error:
                outcomes.append(type(error))
        return outcomes

    return call


@pytest.fixture(params=[LZ4, ZSTD], ids=["lz4", "zstd"])
def codec(request):
    pytest.importorskip("lz4" if request.param == LZ4 else "zstandard")
    return request.param


@pytest.mark.parametrize("data", SAMPLES, ids=len)
def test_each_reads_what_the_other_writes(both, codec, data):
    usual, fallback = both(compress, codec, memoryview(data))
    for packed in (usual, fallback):
        assert both(decompress, codec, packed, len(data)) == [data, data]
        if data:
            assert both(decompress, codec, packed, len(data) - 1) == [compression.DecompressedTooLarge] * 2


def test_levels_have_the_same_effect(both, codec):
    levels = (9, 1, 12) if codec == LZ4 else (-50, 1, 12)
    for packed in zip(*(both(compress, codec, TEXT, level) for level in levels), strict=True):
        assert len(TEXT) / 2 > len(packed[0]) > len(packed[1]) > len(packed[2])


def test_lz4_frames_have_the_form_of_kafkas(both):
    pytest.importorskip("lz4")
    usual, fallback = both(compress, LZ4, NOISE[:5000])
    assert fallback == usual


def test_every_lz4_header_has_the_checksum_of_the_library(both):
    frame = pytest.importorskip("lz4.frame")
    for size, has_checksum, has_block_checksums in product((4, 5, 6, 7), (False, True), (False, True)):
        stream = frame.LZ4FrameCompressor(size, False, 0, has_checksum, has_block_checksums)
        packed = bytearray(stream.begin() + stream.compress(b"abc") + stream.flush())
        packed[6] ^= 1
        assert both(decompress, LZ4, packed, ignore_lz4_header_checksum=True) == [b"abc"] * 2


def frames(codec):
    """Without checksums, and with all checksums and the size."""
    data = TEXT[:600]
    if codec == LZ4:
        import lz4.frame

        checked = lz4.frame.compress(data, block_linked=False, content_checksum=True, block_checksum=True)
    else:
        import zstandard

        checked = zstandard.ZstdCompressor(write_checksum=True).compress(data)
    return compress(codec, data), checked


def test_the_same_data_is_damaged(both, codec):
    for packed in frames(codec):
        changed = [packed[:size] for size in range(len(packed))]
        changed += [packed + tail for tail in (packed, packed[:-1], b"\0", b"no frame", b"\x50\x2a\x4d\x18" + bytes(4))]
        for position, bit in product(range(len(packed)), (1, 16, 128)):
            changed.append(packed[:position] + bytes((packed[position] ^ bit,)) + packed[position + 1 :])
        for data in changed:
            usual, fallback = both(decompress, codec, data)
            assert fallback == usual, data.hex()


@pytest.mark.parametrize("data", [b"a", NOISE[:300], TEXT[:300], TEXT[:65_536], NOISE[:65_536]], ids=len)
def test_a_single_lz4_block_needs_no_frame_decoder(both, monkeypatch, data):
    monkeypatch.delattr(cramjam.lz4, "decompress_into")
    assert both(compression.decompress_small, LZ4, compress(LZ4, data), len(data)) == [data, data]


@pytest.mark.parametrize("size", [65_536, 65_537])
def test_an_lz4_block_cannot_exceed_the_size_in_the_header(both, size):
    data, header = bytes(size), compress(LZ4, b"")[:7]
    for block, flag in ((bytes(cramjam.lz4.compress_block(data, store_size=False)), 0), (data, 1 << 31)):
        packed = header + (len(block) | flag).to_bytes(4, "little") + block + bytes(4)
        assert both(decompress, LZ4, packed) == [data if size == 65_536 else CompressionError] * 2


def test_a_reader_that_stops_early_causes_little_work(monkeypatch, codec):
    packed = compress(codec, bytes(32 << 20))
    monkeypatch.setattr(compression, "library", without_libraries.library)
    parts, size = compression.decompressed(codec, packed), 0
    tracemalloc.start()
    try:
        while size <= 1 << 20:
            size += len(next(parts))
        assert tracemalloc.get_traced_memory()[1] < 8 << 20
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize("has_cramjam", [True, False])
def test_crc32c(monkeypatch, has_cramjam):
    usual = pytest.importorskip("crc32c").crc32c
    if not has_cramjam:
        monkeypatch.setattr(compression, "library", lambda name: None)
    for data, size, value in product((TEXT, NOISE), (0, 1, 4, 31, 32, 65_536, 65_539, 131_200), (0, 0xFEDCBA98)):
        assert crc32c_fallback.crc32c(memoryview(data)[:size], value) == usual(data[:size], value), size


def test_a_library_that_cannot_be_imported_is_missing(monkeypatch):
    for name in ("lz4.frame", "zstandard", "crc32c", "cramjam"):
        monkeypatch.setitem(sys.modules, name, None)
    monkeypatch.setattr(compression, "library", without_libraries.installed.__wrapped__)
    monkeypatch.setattr(records, "crc32c", records._load_crc32c)
    assert records.crc32c(b"123456789") == 0xE3069283
    for codec in (SNAPPY, LZ4, ZSTD):
        with pytest.raises(CompressionError, match=f"{compression.NAMES[codec]} needs the Python package cramjam"):
            compress(codec, b"abc")
