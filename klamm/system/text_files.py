"""Reads input files within a size limit, and decodes hand-written ones, such as configs and fault rules.

Editors save such files as UTF-8, with or without a byte-order mark, or as UTF-16. If a file has a byte-order mark, that
determines the encoding.
"""

from __future__ import annotations

import codecs
import errno
import itertools
import os
from collections.abc import Generator, Iterator
from typing import IO, Final

MIB: Final = 1024 * 1024
FILE_BYTES_MAX: Final = 64 * MIB
"""The size limit for settings, keys, rules and schemas. A larger file was almost certainly passed by mistake."""
_MARKS: Final = (
    (codecs.BOM_UTF8, "utf-8-sig"),
    (codecs.BOM_UTF32_LE, "utf-32"),  # must precede UTF-16, whose mark is a prefix of this
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
)


class EncodingError(ValueError):
    """The file is not text in a known encoding."""


def _too_large(path: str | os.PathLike[str], bytes_max: int) -> OSError:
    return OSError(errno.EFBIG, f"the file is larger than the limit of {bytes_max // MIB} MiB", os.fspath(path))


def check_size(path: str | os.PathLike[str], bytes_max: int = FILE_BYTES_MAX) -> None:
    """Raise OSError if a regular file has more than `bytes_max` bytes. Call it before a library opens the file."""
    if os.path.isfile(path) and os.path.getsize(path) > bytes_max:
        raise _too_large(path, bytes_max)


def read_chunks(path: str | os.PathLike[str], bytes_max: int | None) -> Generator[bytes]:
    """Yield a file or a pipe in chunks. Raises OSError, also if it has more than `bytes_max` bytes."""
    read_bytes = 0
    with open(path, "rb") as file:
        stated_bytes = os.fstat(file.fileno()).st_size  # 0 for a pipe
        while chunk := file.read(MIB):
            read_bytes += len(chunk)
            if bytes_max is not None and max(stated_bytes, read_bytes) > bytes_max:
                raise _too_large(path, bytes_max)
            yield chunk


def read_limited(path: str | os.PathLike[str], bytes_max: int = FILE_BYTES_MAX) -> bytes:
    """Read a file or a pipe. Raises OSError, also if it has more than `bytes_max` bytes."""
    return b"".join(read_chunks(path, bytes_max))


def read_line(stdin: IO[bytes]) -> bytes:
    """Read a line of the standard input, or b"" at its end. Raises ValueError if the line exceeds the size limit."""
    line = stdin.readline(FILE_BYTES_MAX + 1)
    if len(line) > FILE_BYTES_MAX:
        raise ValueError(f"a line of the standard input is longer than the limit of {FILE_BYTES_MAX // MIB} MiB")
    return line


def as_utf8(chunks: Iterator[bytes]) -> Iterator[bytes]:
    """Convert a file's chunks to UTF-8 without a byte-order mark. Raises UnicodeDecodeError for invalid UTF-16 or 32.

    UTF-8 passes unchecked, so that the caller can name the line of an invalid byte.
    """
    first = next(chunks, b"")
    encoding = encoding_of(first)
    if encoding.startswith("utf-8"):
        yield first.removeprefix(codecs.BOM_UTF8)
        yield from chunks
    else:
        yield from (text.encode() for text in codecs.iterdecode(itertools.chain([first], chunks), encoding))


def encoding_of(data: bytes) -> str:
    """Detect the encoding from the byte-order mark, or from UTF-16's zero bytes. The default is UTF-8."""
    for mark, name in _MARKS:
        if data.startswith(mark):
            return name
    start = data[:64]
    if len(start) >= 2 and len(start) % 2 == 0:
        if start[0] and not any(start[1::2]):
            return "utf-16-le"
        if start[1] and not any(start[::2]):
            return "utf-16-be"
    return "utf-8"


def decode_text(data: bytes, name: str = "the file") -> str:
    """Decode a file. Raises EncodingError with the position of the first invalid byte."""
    encoding = encoding_of(data)
    try:
        return data.decode(encoding)
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start) + 1
        family = encoding.removesuffix("-sig").upper()
        what = f"{name} is not {family} text: byte 0x{data[error.start]:02x} in line {line}"
        raise EncodingError(f"{what}; save it with the encoding UTF-8") from None


def decode_leniently(data: bytes) -> str:
    """Decode a file without failing. Bytes that are invalid UTF-8 are read as Latin-1.

    Such bytes occur, for example, in a comment that was saved by an editor with another encoding.
    """
    encoding = encoding_of(data)
    if not encoding.startswith("utf-8"):
        return data.decode(encoding, "replace")
    # `surrogateescape` turns an invalid byte into the code point 0xDC00 + byte. In Latin-1, the code point is the byte.
    escaped = data.decode(encoding, "surrogateescape")
    latin_1_by_escape = {0xDC00 + byte: byte for byte in range(0x80, 0x100)}
    return escaped.translate(latin_1_by_escape)
