"""Reads the text of a schema file of any type, and refuses one that is too large or nested too deeply."""

from __future__ import annotations

import re
from typing import Final

from klamm.system.text_files import MIB, read_text

COMMENT: Final = r"//[^\n]*+|/\*.*?(?:\*/|\Z)"
STRING: Final = r""""(?:[^"\\\n]++|\\.)*+"?|'(?:[^'\\\n]++|\\.)*+'?"""
"""A string of Protobuf or JSON. Like `COMMENT`, it also matches without its end, which keeps a scan O(n)."""
_BRACKET: Final = re.compile(rf"{COMMENT}|{STRING}|(?P<open>[{{\[(<])|(?P<close>[}}\])>])", re.DOTALL)
_BYTES_MAX: Final = 16 * MIB
"""The largest request that klamm's registry can accept. By default, a registry stores schemas of up to 1 MiB."""
_DEPTH_MAX: Final = 1000
"""The limit for nested brackets. The registry has lower limits, but takes seconds to parse a huge file first."""


def read_schema(path: str) -> str:
    """Return a file's text with Unix line endings. Raises OSError or ValueError."""
    text = read_text(path, path, bytes_max=_BYTES_MAX)
    depth = 0
    for part in _BRACKET.finditer(text):
        if part.lastgroup == "open":
            depth += 1
        elif part.lastgroup == "close":
            depth -= 1
        if depth > _DEPTH_MAX:
            raise ValueError(f"{path} is nested too deeply: the limit is {_DEPTH_MAX:,} levels of brackets")
    return text
