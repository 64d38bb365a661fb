"""The tokens of a .proto file."""

from __future__ import annotations

import re
from array import array
from typing import Final, NoReturn

from klamm.schemas.parsed import NAME_LENGTH_MAX, InvalidSchemaError

_TOKEN: Final = re.compile(
    r"""\s+|//[^\n]*|/\*.*?\*/
    |(?P<open>/\*)
    |(?P<string>"(?:[^"\\\n]++|\\.)*+"|'(?:[^'\\\n]++|\\.)*+')
    |(?P<word>[+-]?(?:\.?[A-Za-z_][\w.]*|\.?\d[\w.]*(?:(?<=[eE])[+-]\d+)?))
    |(?P<sign>[-+{}\[\]()<>;,=:/.])
    |(?P<other>.)""",
    re.VERBOSE | re.DOTALL,
)
_QUOTE: Final = re.compile(r'(\\.)|"', re.DOTALL)
_END: Final = ""


class Tokens:
    """A token stream over a .proto file. Errors include the line and column."""

    def __init__(self, text: str) -> None:
        self._text = text
        self._tokens: list[str] = []
        self._starts = array("q")
        for match in _TOKEN.finditer(text):
            if match.lastgroup == "open":
                self._fail_at(match.start(), "a comment has no end")
            if match.lastgroup == "other":
                self._fail_at(match.start(), f"unexpected {match[0]!r}")
            if match.lastgroup is not None:
                self._tokens.append(match[0])
                self._starts.append(match.start())
        self._tokens.append(_END)
        self._starts.append(len(text))
        self.position = 0
        """The index of the next token."""

    def peek(self) -> str:
        """Return the next token without consuming it, or "" at the end."""
        return self._tokens[self.position]

    def take(self) -> str:
        token = self.peek()
        if token == _END:
            self.fail("unexpected end of file")
        self.position += 1
        return token

    def accept(self, token: str) -> bool:
        """Consume the next token if it equals `token`, and return whether it did."""
        if self.peek() != token:
            return False
        self.position += 1
        return True

    def expect(self, token: str) -> None:
        if not self.accept(token):
            self.fail(f"expected {token!r}" + (f", found {self.peek()!r}" if self.peek() else ""))

    def name(self) -> str:
        """Consume a name, which may contain dots."""
        token = self.peek()
        if not token or not (token[0].isalpha() or token[0] in "_."):
            self.fail(f"expected a name, found {token!r}" if token else "unexpected end of file")
        if len(token) > NAME_LENGTH_MAX:
            self.fail(f"a name can have up to {NAME_LENGTH_MAX} characters")
        return self.take()

    def number(self) -> int:
        token = self.take()
        if token in ("-", "+"):
            token += self.take()
        try:
            is_octal = len(token) > 1 and token[0] == "0" and token.isdecimal()
            return int(token, 8 if is_octal else 0)
        except ValueError:
            self.position -= 1
            self.fail(f"expected a number, found {token!r}")

    def string(self) -> str:
        """Consume a string, joining adjacent literals. Quotes are removed, and escapes are kept."""
        if self.peek()[:1] not in ('"', "'"):
            self.fail(f"expected a string, found {self.peek()!r}")
        parts = []
        while self.peek()[:1] in ('"', "'"):
            token = self.take()
            inner = token[1:-1]
            parts.append(_QUOTE.sub(lambda match: match[1] or '\\"', inner) if token[0] == "'" else inner)
        return "".join(parts)

    def since(self, position: int) -> list[str]:
        return self._tokens[position : self.position]

    def fail(self, reason: str) -> NoReturn:
        self._fail_at(self._starts[self.position], reason)

    def error(self, reason: str) -> str:
        """Format an error message with the position of the next token."""
        return self._error_at(self._starts[self.position], reason)

    def _fail_at(self, start: int, reason: str) -> NoReturn:
        raise InvalidSchemaError(self._error_at(start, reason))

    def _error_at(self, start: int, reason: str) -> str:
        line = self._text.count("\n", 0, start) + 1
        column = start - self._text.rfind("\n", 0, start)
        return f"Syntax error in :{line}:{column}: {reason}"
