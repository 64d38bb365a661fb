"""Splits Java, TypeScript and Go source without parsing it. This module has no I/O."""

from __future__ import annotations

import re
from typing import Final

_STRING: Final = r'""".*?"""|"(?:\\.|[^"\\\n])*"|' + r"'(?:\\.|[^'\\\n])*'|`[^`]*`"
_COMMENT_OR_STRING: Final = re.compile(rf"/\*.*?\*/|//[^\n]*|({_STRING})", re.DOTALL)


def without_comments(source: str, *, keeps_strings: bool = False) -> str:
    return _COMMENT_OR_STRING.sub(lambda found: "" if not found[1] else found[1] if keeps_strings else '""', source)


def split(text: str, separator: str = ",") -> list[str]:
    """Split at each separator that is outside all brackets, and drop the empty parts."""
    parts, depth = [""], 0
    for token in re.findall(r"=>|<-|.", text, re.DOTALL):
        depth += (token in "([{<") - (token in ")]}>")
        if token == separator and depth == 0:
            parts.append("")
        else:
            parts[-1] += token
    return [" ".join(part.split()) for part in parts if part.strip()]


def in_parentheses(text: str) -> tuple[str, str]:
    """Return what the first pair of parentheses encloses, and the text after it."""
    start, depth = text.index("("), 0
    for at in range(start, len(text)):
        depth += (text[at] == "(") - (text[at] == ")")
        if depth == 0:
            return text[start + 1 : at], text[at + 1 :]
    raise ValueError(f"a parenthesis is not closed: {text[:80]}")
