"""Strings as a .proto file has them: in quotes, with escapes."""

from __future__ import annotations

import re
from typing import Final

_ESCAPE: Final = re.compile(r"\\(?:([0-7]{1,3})|[xX]([0-9a-fA-F]{1,2})|(.))", re.DOTALL)
_LETTERS: Final = {"a": "\a", "b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v"}
_ESCAPES: Final = str.maketrans(
    {character: f"\\{letter}" for letter, character in _LETTERS.items()} | {sign: f"\\{sign}" for sign in "\\'\""}
)


def escaped(text: str) -> str:
    """A quoted string, with only the escapes that it needs."""
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n") + '"'


def stored_string(value: str) -> str:
    """A string or a word as the string that Confluent's registry stores. A numeric escape is a character there."""
    return '"' + _ESCAPE.sub(_unescape, without_quotes(value)).translate(_ESCAPES) + '"'


def unescaped(value: str) -> str:
    """The value of a string. Numeric escapes are bytes of UTF-8."""
    data = _ESCAPE.sub(_unescape, without_quotes(value).encode("utf-8", "replace").decode("latin-1"))
    return data.encode("latin-1", "replace").decode("utf-8", "replace")


def without_quotes(value: str) -> str:
    return value[1:-1] if value.startswith('"') else value


def _unescape(match: re.Match[str]) -> str:
    octal, hexadecimal, character = match.groups()
    if character is not None:
        return _LETTERS.get(character, character)
    return chr(int(octal, 8) if octal else int(hexadecimal, 16))
