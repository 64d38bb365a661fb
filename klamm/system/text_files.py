"""Decodes hand-written text files, such as configs and fault rules.

Editors save such files as UTF-8, with or without a byte-order mark, or as UTF-16. If a file has a byte-order mark, that
determines the encoding.
"""

from __future__ import annotations

import codecs
import errno
import os
from typing import Final

MIB: Final = 1024 * 1024
FILE_BYTES_MAX: Final = 64 * MIB
"""The size limit for settings, rules and schemas. A larger file was almost certainly passed by mistake."""
_MARKS: Final = (
    (codecs.BOM_UTF8, "utf-8-sig"),
    (codecs.BOM_UTF32_LE, "utf-32"),  # must precede UTF-16, whose mark is a prefix of this
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
)


class EncodingError(ValueError):
    """The file is not text in a known encoding."""


def read_limited(path: str | os.PathLike[str], bytes_max: int = FILE_BYTES_MAX) -> bytes:
    """Read a file or a pipe. Raises OSError, also if it has more than `bytes_max` bytes."""
    chunks: list[bytes] = []
    read_bytes = 0
    with open(path, "rb") as file:
        stated_bytes = os.fstat(file.fileno()).st_size  # 0 for a pipe
        while max(stated_bytes, read_bytes) <= bytes_max:
            chunk = file.read(MIB)
            if not chunk:
                return b"".join(chunks)
            chunks.append(chunk)
            read_bytes += len(chunk)
    raise OSError(errno.EFBIG, f"the file is larger than the limit of {bytes_max // MIB} MiB", os.fspath(path))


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
    return data.decode(encoding, "surrogateescape").translate({0xDC00 + byte: byte for byte in range(0x80, 0x100)})
