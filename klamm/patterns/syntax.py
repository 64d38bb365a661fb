"""Parses regular expressions in RE2/J syntax, which Kafka uses for pattern subscriptions.

Python's `re` is not used because it has a different syntax, and because it can take exponential time, which would block
the event loop.
"""

from __future__ import annotations

from typing import Any, Final, TypeAlias

from klamm.kproto import errors
from klamm.patterns import char_classes as classes
from klamm.patterns.char_classes import CharTest, PatternError
from klamm.runtime.steps import Work
from klamm.tuples import NamedTuple

REPEATS_MAX: Final = 1000
NESTING_MAX: Final = 200
_OCTAL: Final = frozenset("01234567")
_HEX: Final = classes.POSIX["xdigit"]
_CONTROL: Final = {"a": "\a", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v"}
_ASSERTIONS: Final = {"A": "start", "z": "end", "b": "boundary", "B": "no boundary"}


class Chars(NamedTuple):
    """Matches one character that passes `test`."""

    test: CharTest


class Assertion(NamedTuple):
    """A zero-width match. `kind` is "start", "end", "boundary" (a word boundary) or "no boundary"."""

    kind: str


class Repeat(NamedTuple):
    """Repeats `node` from `least` to `most` times. `most` is None if there is no upper limit."""

    node: Node
    least: int
    most: int | None


class Sequence(NamedTuple):
    nodes: tuple[Node, ...]


class Choice(NamedTuple):
    nodes: tuple[Node, ...]


Node: TypeAlias = Any
"""Chars, Assertion, Repeat, Sequence or Choice."""


class _Level(NamedTuple):
    """A parenthesized group whose closing parenthesis has not been reached yet.

    `choices` holds the finished alternatives, and `sequence` holds the alternative that is being parsed.
    `outer_ignores_case` is whether case was ignored before the group began.
    """

    choices: list[Node]
    sequence: list[Node]
    outer_ignores_case: bool


class Budget:
    """Limits the size of one expression, and tells the parser and compiler when to yield to the event loop."""

    def __init__(self, size_max: int) -> None:
        self._left = size_max

    def ends_step(self) -> bool:
        """Count one element and return whether to yield. Raises PatternError if there are too many."""
        self._left -= 1
        if self._left < 0:
            raise _refuse("expression is too large")
        return not self._left % 64


def parse(text: str, size_max: int) -> Work[Node]:
    """Parse an expression of at most `size_max` elements into a syntax tree. Raises PatternError."""
    return _Parser(text, Budget(size_max)).parse()


def _refuse(reason: str) -> PatternError:
    return PatternError(errors.INVALID_REGULAR_EXPRESSION, reason)


class _Parser:
    def __init__(self, text: str, budget: Budget) -> None:
        self._text, self._at, self._budget = text, 0, budget
        self._ignores_case = False
        self._names: set[str] = set()
        self._levels = [_Level([], [], False)]

    def parse(self) -> Work[Node]:
        after_repeat = False
        while self._at < len(self._text):
            if self._skip("["):
                self._add(Chars((yield from self._char_class())))
                after_repeat = False
            elif self._skip(r"\Q"):
                yield from self._quoted()
                after_repeat = False
            else:
                after_repeat = self._parse_next(after_repeat)
            if self._budget.ends_step():
                yield
        if len(self._levels) > 1:
            raise _refuse("missing closing )")
        return self._close_level()

    def _take(self) -> str:
        self._at += 1
        return self._text[self._at - 1]

    def _skip(self, text: str) -> bool:
        if self._text.startswith(text, self._at):
            self._at += len(text)
            return True
        return False

    def _add(self, node: Node) -> None:
        self._levels[-1].sequence.append(node)

    def _add_literal(self, char: str) -> None:
        self._add(Chars(classes.changed(char.__eq__, self._ignores_case)))

    def _parse_next(self, after_repeat: bool) -> bool:
        """Parse one element, and return whether it was a repetition operator or an opening brace.

        RE2/J does not allow a repetition operator directly after either of these.
        """
        start, char = self._at, self._take()
        if char == "(":
            self._open_group()
        elif char == ")":
            if len(self._levels) == 1:
                raise _refuse("regexp/syntax: internal error")
            group, outer = self._close_level(), self._levels.pop()
            self._ignores_case = outer.outer_ignores_case
            self._add(group)
        elif char == "|":
            level = self._levels[-1]
            level.choices.append(Sequence(tuple(level.sequence)))
            level.sequence.clear()
        elif char in "*+?":
            self._repeat({"*": (0, None), "+": (1, None), "?": (0, 1)}[char], after_repeat)
            return True
        elif char == "{" and (counts := self._counts()) is not None:
            least, most = counts
            if max(least, most or 0) > REPEATS_MAX or (most is not None and most < least):
                raise _refuse("invalid repeat count")
            self._repeat(counts, after_repeat)
            return True
        elif char == ".":
            self._add(Chars(classes.anything))
        elif char in "^$":
            # Names have one line, so (?m) changes nothing.
            self._add(Assertion("start" if char == "^" else "end"))
        elif char == "\\":
            self._at = start
            self._escape()
        else:
            self._add_literal(char)
        return char == "{"

    def _close_level(self) -> Node:
        level = self._levels[-1]
        last = Sequence(tuple(level.sequence))
        return Choice((*level.choices, last)) if level.choices else last

    # Groups

    def _open_group(self) -> None:
        outer = self._ignores_case
        if self._skip("?") and not self._group_flags():
            return
        if len(self._levels) > NESTING_MAX:
            raise _refuse("expression nests too deeply")
        self._levels.append(_Level([], [], outer))

    def _group_flags(self) -> bool:
        """Parse what follows `(?`, and return whether it begins a group.

        For example, `(?i:` begins a group, whereas `(?i)` only sets flags.
        """
        if self._skip("P<") or self._skip("<"):
            end = self._text.find(">", self._at)
            name = self._text[self._at : end]
            if end < 0 or not name or not all(c.isascii() and (c.isalnum() or c == "_") for c in name):
                raise _refuse("invalid named capture")
            if name in self._names:
                raise _refuse("duplicate capture group name")
            self._names.add(name)
            self._at = end + 1
            return True
        is_on, has_flag = True, True
        while self._at < len(self._text):
            char = self._take()
            if char in "imsU":
                has_flag = True
                if char == "i":
                    self._ignores_case = is_on
            elif char == "-" and is_on:
                is_on = has_flag = False
            elif char in ":)" and has_flag:
                return char == ":"
            else:
                break
        raise _refuse("invalid or unsupported Perl syntax")

    # Repetitions

    def _counts(self) -> tuple[int, int | None] | None:
        """Parse `{n}`, `{n,}` or `{n,m}` after the opening brace. Returns None if the brace is a literal."""
        end = self._text.find("}", self._at)
        least, comma, most = self._text[self._at : end].partition(",") if end >= 0 else ("", "", "")
        if not _is_number(least) or (most and not _is_number(most)):
            return None
        self._at = end + 1
        low = _count(least)
        if most:
            return low, _count(most)
        if comma:
            return low, None
        return low, low

    def _repeat(self, counts: tuple[int, int | None], after_repeat: bool) -> None:
        if after_repeat:
            raise _refuse("invalid nested repetition operator")
        sequence = self._levels[-1].sequence
        if not sequence:
            raise _refuse("missing argument to repetition operator")
        self._skip("?")  # a non-greedy repetition matches the same names
        sequence[-1] = Repeat(sequence[-1], *counts)

    # Characters

    def _quoted(self) -> Work[None]:
        r"""Parse the text between `\Q` and `\E`."""
        while self._at < len(self._text) and not self._skip(r"\E"):
            self._add_literal(self._take())
            if self._budget.ends_step():
                yield

    def _escape(self) -> None:
        """Parse an escape outside of a class."""
        kind = self._text[self._at + 1 : self._at + 2]
        if kind in _ASSERTIONS:
            self._at += 2
            self._add(Assertion(_ASSERTIONS[kind]))
        elif (test := self._escaped_class()) is not None:
            self._add(Chars(test))
        else:
            self._add_literal(self._escaped_char())

    def _escaped_class(self) -> CharTest | None:
        r"""Parse a class escape such as `\d`, `\pL` or `\p{Greek}`. Returns None for any other escape."""
        kind = self._text[self._at + 1 : self._at + 2]
        if kind and kind in "dswDSW":
            self._at += 2
            return classes.changed(classes.PERL[kind.lower()].__contains__, self._ignores_case, kind.isupper())
        if kind not in ("p", "P"):
            return None
        self._at += 2
        name = self._take() if self._at < len(self._text) else ""
        if name == "{":
            end = self._text.find("}", self._at)
            if end < 0:
                raise _refuse("invalid character class range")
            name, self._at = self._text[self._at : end], end + 1
        test = classes.unicode_class(name.removeprefix("^"))
        if test is None:
            raise _refuse("invalid character class range")
        ignores_case = self._ignores_case and not name.endswith("Ll")  # RE2/J does not case-fold this class
        return classes.changed(test, ignores_case, (kind == "P") != name.startswith("^"))

    def _escaped_char(self) -> str:
        self._at += 1
        if self._at >= len(self._text):
            raise _refuse("trailing backslash at end of expression")
        char = self._take()
        if char in _OCTAL and (char == "0" or self._text[self._at : self._at + 1] in _OCTAL):
            digits = char
            while len(digits) < 3 and self._text[self._at : self._at + 1] in _OCTAL:
                digits += self._take()
            return chr(int(digits, 8))
        if char == "x":
            return self._hex_char()
        if char in _CONTROL:
            return _CONTROL[char]
        if char.isascii() and char.isalnum():
            raise _refuse("invalid escape sequence")
        return char

    def _hex_char(self) -> str:
        end = self._at + 2
        digits = self._text[self._at : end]
        if digits.startswith("{"):
            end = self._text.find("}", self._at) + 1
            digits = self._text[self._at + 1 : end - 1] if end else ""
        try:
            if len(digits) < 1 + (end == self._at + 2) or not _HEX.issuperset(digits):
                raise ValueError
            char = chr(int(digits, 16))
        except (ValueError, OverflowError):
            raise _refuse("invalid escape sequence") from None
        self._at = end
        return char

    def _char_class(self) -> Work[CharTest]:
        """Parse a class after its opening bracket."""
        is_negated = self._skip("^")
        parts = [self._class_part()]
        while not self._skip("]"):
            parts.append(self._class_part())
            if self._budget.ends_step():
                yield
        return classes.changed(classes.any_of(parts), False, is_negated)

    def _class_part(self) -> CharTest:
        """Parse a range, a single character or a named class inside brackets."""
        if self._text.startswith("[:", self._at) and (end := self._text.find(":]", self._at + 2)) >= 0:
            name = self._text[self._at + 2 : end]
            chars = classes.POSIX.get(name.removeprefix("^"))
            if chars is None:
                raise _refuse("invalid character class range")
            self._at = end + 2
            return classes.changed(chars.__contains__, self._ignores_case, name.startswith("^"))
        if self._text.startswith("\\", self._at):
            escaped = self._escaped_class()
            if escaped is not None:
                return escaped
        low = self._class_char()
        high = low
        if self._text.startswith("-", self._at) and self._text[self._at + 1 : self._at + 2] not in ("", "]"):
            self._at += 1
            high = self._class_char()
        if high < low:
            raise _refuse("invalid character class range")
        return classes.changed(classes.between(low, high), self._ignores_case)

    def _class_char(self) -> str:
        if self._at >= len(self._text):
            raise _refuse("missing closing ]")
        if self._text.startswith("\\", self._at):
            return self._escaped_char()
        return self._take()


def _is_number(text: str) -> bool:
    return text.isascii() and text.isdigit() and (text == "0" or not text.startswith("0"))


def _count(digits: str) -> int:
    return int(digits) if len(digits) < 5 else REPEATS_MAX + 1
