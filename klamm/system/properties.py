"""Parses `server.properties` files, with the syntax of java.util.Properties.

Properties keep their line numbers for error messages. The caller reads the file.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from klamm.tuples import NamedTuple

_BLANK: Final = " \t\f"
_SEPARATOR: Final = r"(?s)(?:[^\\=: \t\f]|\\.)*"
_ESCAPE: Final = r"(?s)\\(?:u(.{0,4})|(.?))"
_ESCAPED: Final = {"t": "\t", "n": "\n", "r": "\r", "f": "\f"}


class Property(NamedTuple):
    """A property. `line` is the number of its first line, counted from 1."""

    name: str
    value: str
    line: int


class PropertiesError(ValueError):
    r"""Raised for a \u escape without four hexadecimal digits, which Java rejects too."""

    def __init__(self, line: int, reason: str) -> None:
        self.line = line
        super().__init__(f"line {line}: {reason}")


def parse_properties(text: str) -> list[Property]:
    """Return the properties in file order. Duplicates are kept; the last one is meant to win."""
    properties = []
    for number, line in _logical_lines(text):
        match = re.match(_SEPARATOR, line)
        assert match is not None
        name, rest = match[0], line[match.end() :].lstrip(_BLANK)
        if rest[:1] in ("=", ":"):
            rest = rest[1:].lstrip(_BLANK)
        properties.append(Property(_unescape(name, number), _unescape(rest, number), number))
    return properties


def unescape_value(text: str) -> str:
    """Parse `text` as a value in a properties file: remove leading blanks, and resolve escapes."""
    return _unescape(text.lstrip(_BLANK), 1)


def escape_value(value: str) -> str:
    """Escape a value for a properties file. This is the inverse of `unescape_value`."""
    escaped = value.replace("\\", "\\\\").replace("\n", "\\n").replace("\r", "\\r").replace("\t", "\\t")
    return f"\\{escaped}" if escaped.startswith((" ", "\f")) else escaped


def escape_for_java(value: str) -> str:
    """Escape a value like `escape_value`, but to pure ASCII, because Java reads the file as Latin-1."""
    units = escape_value(value).encode("utf-16-be", "surrogatepass").hex(" ", 2).split()
    return "".join(chr(int(unit, 16)) if unit < "0080" else f"\\u{unit}" for unit in units)


def _logical_lines(text: str) -> Iterator[tuple[int, str]]:
    """Yield (line number, text) with continuation lines joined. Blank lines and comments are skipped."""
    logical = ""
    start = 0
    continued = False
    for number, natural in enumerate(re.split(r"\r\n|\r|\n", text), 1):
        line = natural.lstrip(_BLANK)
        if not continued or not logical:
            if not continued and line[:1] in ("#", "!"):
                continue
            start = number
        backslashes = len(line) - len(line.rstrip("\\"))
        continued_next = backslashes % 2 == 1
        logical += line[:-1] if continued_next else line
        if not continued_next:
            if logical:
                yield start, logical
            logical = ""
        continued = continued_next
    if logical:
        yield start, logical


def _unescape(text: str, line: int) -> str:
    if "\\" not in text:
        return text

    def replace(match: re.Match[str]) -> str:
        if (digits := match[1]) is not None:
            if re.fullmatch(r"[0-9a-fA-F]{4}", digits) is None:
                raise PropertiesError(line, "\\u requires four hexadecimal digits; write \\\\ for a backslash")
            return chr(int(digits, 16))
        return _ESCAPED.get(match[2], match[2])

    # Combine escaped surrogate pairs, as Java's UTF-16 strings do.
    plain = re.sub(_ESCAPE, replace, text)
    return plain.encode("utf-16-le", "surrogatepass").decode("utf-16-le", "surrogatepass")
