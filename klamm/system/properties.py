"""Parses files with the syntax of java.util.Properties, such as `server.properties`, and escapes their values.

The parser is `javaproperties`. Importing it takes about 24 ms, and every restart reads `meta.properties`. So a file
that has only plain `name=value` lines and comments, as klamm and Kafka write them, is split without that library.

Properties keep their line numbers for error messages. The caller reads the file.
"""

from __future__ import annotations

import re
from typing import Final

from klamm.tuples import NamedTuple

_PLAIN_LINE: Final = r"[ \t]*+(?:[#!][^\r]*+|([\w.-]++)[ \t]*+=[ \t\f]*+((?:[^\\\r]++|\\\\)*+))?"
"""A blank line, a comment, or `name=value`. The only escape is the doubled backslash of a Windows path."""


class Property(NamedTuple):
    """A property. `line` is the number of its first line, counted from 1."""

    name: str
    value: str
    line: int


class PropertiesError(ValueError):
    r"""Raised for a \u escape without four hexadecimal digits, which Java rejects too."""

    def __init__(self, line: int) -> None:
        self.line = line
        super().__init__(f"line {line}: \\u requires four hexadecimal digits; write \\\\ for a backslash")


def parse_properties(text: str) -> list[Property]:
    """Return the properties in file order. Raises PropertiesError.

    Duplicates are kept; the last one is meant to win.
    """
    properties = []
    for number, line in enumerate(text.split("\n"), 1):
        plain = re.fullmatch(_PLAIN_LINE, line)
        if plain is None:
            return _parse_with_library(text)
        if plain[1]:
            properties.append(Property(plain[1], plain[2].replace("\\\\", "\\"), number))
    return properties


def _parse_with_library(text: str) -> list[Property]:
    import javaproperties

    properties, number = [], 1
    try:
        for element in javaproperties.parse(text):
            if isinstance(element, javaproperties.KeyValue):
                properties.append(Property(element.key, element.value, number))
            number += len(re.findall(r"\r\n?|\n", element.source))
    except javaproperties.InvalidUEscapeError:
        raise PropertiesError(number) from None
    return properties


def unescape_value(text: str) -> str:
    """Parse `text` as a value in a properties file: remove leading blanks, and resolve escapes.

    Line breaks stay, as in a variable with a PEM key, but lose a backslash before them. Raises PropertiesError.
    """
    text = text.lstrip(" \t\f")
    if "\\" not in text:
        return text
    import javaproperties

    try:
        return javaproperties.unescape(re.sub(r"(\\\\)|\\$", r"\1", text, flags=re.MULTILINE))
    except javaproperties.InvalidUEscapeError:
        raise PropertiesError(1) from None


def escape_value(value: str) -> str:
    """Escape a value for a properties file. This is the inverse of `unescape_value`."""
    escaped = value.replace("\\", "\\\\").replace("\n", "\\n").replace("\r", "\\r").replace("\t", "\\t")
    return f"\\{escaped}" if escaped.startswith((" ", "\f")) else escaped


def escape_for_java(value: str) -> str:
    """Escape a value like `escape_value`, but to pure ASCII, because Java reads the file as Latin-1."""
    units = escape_value(value).encode("utf-16-be", "surrogatepass").hex(" ", 2).split()
    return "".join(chr(int(unit, 16)) if unit < "0080" else f"\\u{unit}" for unit in units)
