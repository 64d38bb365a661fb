"""Java's regular expression and replacement syntax, which principal mapping rules use."""

from __future__ import annotations

import re
from typing import Any, Final

_PARTS: Final = re.compile(
    r"\\Q(?P<quoted>.*?)(?:\\E|\Z)|\\(?P<sign>[pP])(?:\{(?P<property>[^}]*)\}|(?P<letter>[A-Z]))|\\k<(?P<group>\w+)>"
    r"|\\x\{(?P<hex>[0-9a-fA-F]+)\}|\\0(?P<octal>[0-3][0-7]{2}|[0-7]{1,2})|\\c(?P<control>.)|\\.|\(\?[a-zA-Z]+"
    r"|(?<=-)-|(?<=~)~",
    re.DOTALL,
)
_ASCII: Final = {"w": "a-zA-Z0-9_", "d": "0-9", "s": r" \t\n\x0b\f\r"}
_SPACES: Final = {"h": r" \t\xa0\u1680\u180e\u2000-\u200a\u202f\u205f\u3000", "v": r"\n\x0b\f\r\x85\u2028\u2029"}
_POSIX: Final = (
    "Lower", "Upper", "Alpha", "Digit", "Alnum", "Punct", "Graph", "Print", "Blank", "Cntrl", "XDigit", "Space",
)  # fmt: skip
_SPELLED: Final = {r"\z": r"\Z", r"\Z": "$", r"\e": r"\x1b"}
_OF_CHARACTER: Final = {
    "javaLowerCase": "Lowercase",
    "javaUpperCase": "Uppercase",
    "javaLetter": "L",
    "javaDigit": "Nd",
    "javaLetterOrDigit": "Alnum",
    "javaWhitespace": "White_Space",
}
_REPLACED: Final = re.compile(r"\\(.)|\$\{([a-zA-Z][a-zA-Z0-9]*)\}|\$([0-9]+)|[$\\]", re.DOTALL)


class JavaPattern:
    r"""A Java regular expression. `\w`, `\p{Alpha}` and `(?i)` are ASCII-only unless the flag `U` or `u` is set."""

    def __init__(self, text: str) -> None:
        """Compile a pattern. Raises ValueError if it is invalid."""
        import regex

        parts = list(_PARTS.finditer(text))
        flags = "".join(part[0] for part in parts if part[0].startswith("(?"))
        needs_unicode = "u" in flags.lower() or any(part["sign"] and part["property"] not in _POSIX for part in parts)
        try:
            translated = _PARTS.sub(lambda part: _translate(part, "U" in flags), text)
            self._pattern = regex.compile(f"(?-f){translated}", regex.V1 | (regex.U if needs_unicode else regex.A))
        except (regex.error, OverflowError, RecursionError) as error:
            raise ValueError(getattr(error, "msg", str(error))) from None
        self.group_count: int = self._pattern.groups

    def matches(self, text: str) -> bool:
        return self._pattern.fullmatch(text) is not None

    def replace(self, text: str, replacement: str, *, is_repeated: bool = True) -> str:
        """Replace matches like Java's `replaceAll` or `replaceFirst`. Raises ValueError for an invalid replacement."""
        result, copied, position = "", 0, 0
        while position <= len(text) and (match := self._pattern.search(text, position)) is not None:
            result += text[copied : match.start()] + self._expand(match, replacement)
            copied = match.end()
            position = copied + (not match[0])  # unlike `sub`, skip ahead after an empty match
            if not is_repeated:
                break
        return result + text[copied:]

    def _expand(self, match: Any, replacement: str) -> str:
        def value(part: re.Match[str]) -> str:
            escaped, name, digits = part.groups()
            if escaped:
                return escaped
            if name in self._pattern.groupindex:
                return match[name] or ""
            # Like Java, use the longest run of digits that is a valid group number.
            for end in range(len(digits or ""), 0, -1):
                if int(digits[:end]) <= self.group_count:
                    return f"{match[int(digits[:end])] or ''}{digits[end:]}"
            raise ValueError(f"{part[0]} in the replacement {replacement} is not a group of its expression")

        return _REPLACED.sub(value, replacement)


def _translate(part: re.Match[str], has_unicode_classes: bool) -> str:
    if part["quoted"] is not None:
        return re.escape(part["quoted"])
    if part[0] in "-~":  # doubled in a set, these are operators in `regex` but not in Java
        return f"\\{part[0]}"
    if part["group"]:
        return f"(?P={part['group']})"
    if part["hex"] or part["octal"]:
        return re.escape(chr(int(part["hex"], 16) if part["hex"] else int(part["octal"], 8)))
    if part["control"]:
        return re.escape(chr(ord(part["control"]) ^ 64))
    if part["sign"]:
        name = part["property"] or part["letter"]
        if name in _POSIX and not has_unicode_classes:
            negation = "^" if part["sign"] == "P" else ""
            return f"[{negation}[[:{name.lower()}:]&&\\p{{ASCII}}]]"
        return f"\\{part['sign']}{{{_OF_CHARACTER.get(name) or name.removeprefix('Is')}}}"
    if part[0].startswith("(?"):
        flags = re.sub("[dUu]", "", part[0][2:])
        return f"(?{flags or 'u'}"
    letter = part[0][1]
    members = (_SPACES if has_unicode_classes else _SPACES | _ASCII).get(letter.lower())
    if members is None:
        return _SPELLED.get(part[0], part[0])
    return f"[^{members}]" if letter.isupper() else f"[{members}]"
