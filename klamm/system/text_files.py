"""Reads input files within a size limit, and decodes hand-written ones, such as configs and fault rules.

Editors save such files as UTF-8, UTF-16 or UTF-32, with or without a byte-order mark. `json.detect_encoding` tells
these apart by the first four bytes, for any text that begins with an ASCII character or with the mark.
"""

from __future__ import annotations

import codecs
import errno
import itertools
import json
import os
from collections.abc import Generator, Iterator
from typing import IO, Final

MIB: Final = 1024 * 1024
FILE_BYTES_MAX: Final = 64 * MIB
"""The size limit for settings, keys, rules and schemas. A larger file was almost certainly passed by mistake."""
AS_LATIN_1: Final = "klamm.latin-1"
"""The value of `errors` that reads what is not UTF-8 as Latin-1, which is Java's encoding for properties."""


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


def read_text(
    path: str | os.PathLike[str], name: str = "the file", errors: str = "strict", bytes_max: int = FILE_BYTES_MAX
) -> str:
    """Read a file or a pipe as text with Unix line ends. Raises OSError, or EncodingError like `decode_text`."""
    return unix_lines(decode_text(read_limited(path, bytes_max), name, errors))


def unix_lines(text: str) -> str:
    """Replace the line ends CRLF and CR with LF."""
    return text.replace("\r\n", "\n").replace("\r", "\n")


def decode_text(data: bytes, name: str = "the file", errors: str = "strict") -> str:
    """Decode a file. Raises EncodingError, which has `name` and the line of the first invalid byte.

    `errors` is `AS_LATIN_1`, or an error handler of `bytes.decode`.
    """
    try:
        return data.decode(json.detect_encoding(data), errors)
    except UnicodeDecodeError as error:
        raise encoding_error(error, name) from None


def as_utf8(chunks: Iterator[bytes], name: str = "the file", *, may_be_binary: bool = False) -> Iterator[bytes]:
    """Convert a stream's chunks to UTF-8 without a byte-order mark. Raises EncodingError for invalid UTF-16 or 32.

    UTF-8 passes unchecked. With `may_be_binary`, so does any stream without a mark, because its zero bytes may be data.
    """
    first = next(chunks, b"")
    encoding = json.detect_encoding(first)
    has_mark = encoding in ("utf-8-sig", "utf-16", "utf-32")  # the other names end in the byte order
    if encoding.startswith("utf-8") or (may_be_binary and not has_mark):
        yield first.removeprefix(codecs.BOM_UTF8)
        yield from chunks
        return
    line = 1
    try:
        for text in codecs.iterdecode(itertools.chain([first], chunks), encoding):
            line += text.count("\n")
            yield text.encode()
    except UnicodeDecodeError as error:
        raise encoding_error(error, name, line) from None


def encoding_error(error: UnicodeDecodeError, name: str = "the file", first_line: int = 1) -> EncodingError:
    """Describe an invalid byte for the user. `first_line` is the number of the line in which the decoding began."""
    line = first_line + error.object[: error.start].decode(error.encoding, "replace").count("\n")
    what = f"{name} is not {error.encoding.upper()} text: byte 0x{error.object[error.start]:02x} in line {line}"
    return EncodingError(f"{what}; save it with the encoding UTF-8")


def _rest_of_line_as_latin_1(error: UnicodeError) -> tuple[str, int]:
    """Handle an invalid byte for `AS_LATIN_1`. Only its line is affected, such as a comment from another editor."""
    assert isinstance(error, UnicodeDecodeError)
    if error.encoding != "utf-8":
        return "\N{REPLACEMENT CHARACTER}", error.end
    end = error.object.find(b"\n", error.start) + 1 or len(error.object)
    return error.object[error.start : end].decode("latin-1"), end


codecs.register_error(AS_LATIN_1, _rest_of_line_as_latin_1)
