"""Escapes and unescapes the string literals of .proto files."""

from __future__ import annotations

import re
from typing import Final

_ESCAPE: Final = re.compile(r"\\(?:([0-7]{1,3})|[xX]([0-9a-fA-F]{1,2})|(.))", re.DOTALL)
_LETTERS: Final = {"a": "\a", "b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v"}
_ESCAPES: Final = str.maketrans(
    {character: f"\\{letter}" for letter, character in _LETTERS.items()} | {sign: f"\\{sign}" for sign in "\\'\""}
)


def escaped(text: str) -> str:
    """Quote a string, escaping only what is necessary."""
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n") + '"'


def stored_string(value: str) -> str:
    """Quote a literal or bare word the way Confluent's registry stores it.

    Unlike protoc, Confluent's registry reads a numeric escape as a character, not as a UTF-8 byte.
    """
    return '"' + _ESCAPE.sub(_unescape, without_quotes(value)).translate(_ESCAPES) + '"'


def unescaped(value: str) -> str:
    """Return the value of a string literal. Numeric escapes are UTF-8 bytes."""
    data = _ESCAPE.sub(_unescape, without_quotes(value).encode("utf-8", "replace").decode("latin-1"))
    return data.encode("latin-1", "replace").decode("utf-8", "replace")


def without_quotes(value: str) -> str:
    return value[1:-1] if value.startswith('"') else value


def _unescape(match: re.Match[str]) -> str:
    octal, hexadecimal, character = match.groups()
    if character is not None:
        return _LETTERS.get(character, character)
    return chr(int(octal, 8) if octal else int(hexadecimal, 16))
