"""Turns the words of a command into its arguments: braces, variables, `$(...)`, splitting and file name patterns."""

from __future__ import annotations

import glob
import posixpath
import re
from collections.abc import Sequence
from fnmatch import fnmatchcase
from typing import TYPE_CHECKING, Final, NoReturn

from klamm.testcontainers.errors import Refused
from klamm.testcontainers.shell.arithmetic import calculate
from klamm.testcontainers.shell.streams import Exit, Streams
from klamm.testcontainers.shell.syntax import Part, Word
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.testcontainers.shell.interpreter import Shell

WORDS_MAX: Final = 100_000
"""The limit for `seq` and braces, which keeps one script from using up the endpoint's memory."""
_PATTERN: Final = re.compile(r"[*?]|\[.+\]")
_SIMPLE_BRACES: Final = re.compile(r"([^{]*)\{(?:(0|[1-9][0-9]{0,8})\.\.(0|[1-9][0-9]{0,8})|([^{}]*,[^{}]*))\}(.*)")
_ANY_BRACES: Final = re.compile(r"\{.*(,|\w\.\.-?\w).*\}")


class _Piece(NamedTuple):
    """Expanded text. `is_split` is set for the value of an unquoted variable or command."""

    text: str
    is_quoted: bool
    is_split: bool = False


_BETWEEN_ELEMENTS: Final = _Piece(" ", is_quoted=True, is_split=True)
"""Separates the elements of `$@` or of an array, even inside quotes."""


class Expansion:
    """Expands words in a shell. Commands inside the words get `streams`."""

    def __init__(self, shell: Shell, streams: Streams) -> None:
        self._shell = shell
        self._streams = streams

    async def text(self, word: Word) -> str:
        """Expand a word without splitting it."""
        return "".join(piece.text for piece in await self._pieces(word))

    async def pattern(self, word: Word) -> str:
        """Expand a word into a pattern for `fnmatch`, in which quoted characters match only themselves."""
        return _pattern_of(await self._pieces(word))

    async def number(self, word: Word) -> int:
        return calculate(await self.text(word), self._shell.variables(), self._shell.assign)

    async def fields(self, words: Sequence[Word]) -> list[str]:
        """Expand words into any number of arguments."""
        fields: list[str] = []
        for word in words:
            for alternative in _without_braces(word):
                for field in _split(await self._pieces(alternative), self._shell.separator()):
                    fields += self._paths(field) or ["".join(piece.text for piece in field)]
        return fields

    def _paths(self, field: list[_Piece]) -> list[str]:
        """Return the paths that match a field, if it is a pattern."""
        if not any(_PATTERN.search(piece.text) for piece in field if not piece.is_quoted):
            return []
        shell = self._shell
        pattern = _pattern_of(field)
        found = sorted(glob.glob(shell.path(pattern).lstrip("/"), root_dir=shell.container.files.root))
        if pattern.startswith("/"):
            return [f"/{each}" for each in found]
        return [posixpath.relpath(f"/{each}", shell.directory) for each in found]

    async def _pieces(self, word: Word) -> list[_Piece]:
        pieces: list[_Piece] = []
        for part in word:
            if part.refusal:
                raise Refused(part.refusal)
            if part.elements is not None:
                raise Refused("klamm's containers support an array only in an assignment without a command")
            if part.script is not None:
                pieces += _as_pieces(part, [await self._shell.output_of(part.script, self._streams)])
            elif part.arithmetic is not None:
                pieces += _as_pieces(part, [str(await self.number(part.arithmetic))])
            elif part.variable:
                pieces += await self._variable(part)
            else:
                pieces.append(_Piece(part.text, part.is_quoted))
        return pieces

    async def _variable(self, part: Part) -> list[_Piece]:
        values = self._shell.values_of(part.variable)
        if part.index:
            index = await self.number(part.index)
            values = values[index:][:1]
        elif not part.all_elements:
            values = values[:1]
        if part.operator.endswith(("-", "+", "=", "?")):
            return await self._conditional(part, values)
        if not values and not part.all_elements:
            if "nounset" in self._shell.modes:
                self._fail(f"{part.variable}: unbound variable")
            values = [""]
        if part.operator == "length":
            values = [str(len(values if part.all_elements else values[0]))]
        elif part.operator.startswith("/"):
            values = await self._replaced(part, values)
        elif part.operator:
            pattern = await self.pattern(part.operand)
            values = [_trimmed(value, part.operator, pattern) for value in values]
        if part.all_elements == "*":
            values = [self._shell.variables().get("IFS", " ")[:1].join(values)]
        return _as_pieces(part, values)

    async def _conditional(self, part: Part, values: list[str]) -> list[_Piece]:
        """Expand `${NAME-word}` and the like. With a colon, an empty variable counts as unset."""
        is_set = any(values) if part.operator.startswith(":") else bool(values)
        sign = part.operator[-1]
        uses_operand = is_set if sign == "+" else not is_set
        if not uses_operand:
            return _as_pieces(part, values or [""])
        if sign == "?":
            self._fail(f"{part.variable}: {await self.text(part.operand) or 'parameter null or not set'}")
        if sign == "=":
            self._shell.assign(part.variable, await self.text(part.operand))
            return _as_pieces(part, self._shell.values_of(part.variable))
        pieces = _as_pieces(part, [""])
        for piece in await self._pieces(part.operand):
            pieces += [piece] if piece.is_quoted else _as_pieces(part, [piece.text])
        return pieces

    async def _replaced(self, part: Part, values: list[str]) -> list[str]:
        old = await self.text(part.operand)
        if not old or old[0] in "#%" or _PATTERN.search(old):
            raise Refused("klamm's containers support `${NAME/old/new}` only without patterns")
        new = await self.text(part.replacement)
        count = -1 if part.operator == "//" else 1
        return [value.replace(old, new, count) for value in values]

    def _fail(self, message: str) -> NoReturn:
        self._streams.err(f"sh: {message}\n".encode())
        raise Exit(1)


def _as_pieces(part: Part, values: list[str]) -> list[_Piece]:
    pieces = []
    for value in values:
        pieces += [_BETWEEN_ELEMENTS, _Piece(value, part.is_quoted, is_split=not part.is_quoted)]
    return pieces[1:]


def _pattern_of(pieces: list[_Piece]) -> str:
    return "".join(glob.escape(piece.text) if piece.is_quoted else piece.text for piece in pieces)


def _split(pieces: list[_Piece], separator: re.Pattern[str]) -> list[list[_Piece]]:
    """Group pieces into fields. An empty field remains only if it is quoted, or ends at a separator such as a comma."""
    fields: list[list[_Piece]] = [[]]
    for piece in pieces:
        if piece is _BETWEEN_ELEMENTS:
            fields.append([])
        elif piece.is_split:
            start = 0
            for match in separator.finditer(piece.text):
                fields[-1].append(_Piece(piece.text[start : match.start()], is_quoted=False))
                if not match[0].isspace():
                    fields[-1].append(_Piece("", is_quoted=True))
                fields.append([])
                start = match.end()
            fields[-1].append(_Piece(piece.text[start:], is_quoted=False))
        else:
            fields[-1].append(piece)
    return [field for field in fields if any(piece.text or piece.is_quoted for piece in field)]


def _trimmed(value: str, operator: str, pattern: str) -> str:
    """Remove the shortest matching prefix (`#`) or suffix (`%`), or the longest one (`##`, `%%`)."""
    cuts = list(range(len(value) + 1))
    if operator in ("##", "%"):
        cuts.reverse()
    for cut in cuts:
        if operator.startswith("#") and fnmatchcase(value[:cut], pattern):
            return value[cut:]
        if operator.startswith("%") and fnmatchcase(value[cut:], pattern):
            return value[:cut]
    return value


def _without_braces(word: Word) -> list[Word]:
    """Expand one `{1..3}` or `{a,b}` in a word."""
    words = [word]
    for at, part in enumerate(word):
        if not part.is_quoted and (match := _SIMPLE_BRACES.fullmatch(part.text)):
            before, first, last, listed, after = match.groups()
            items = listed.split(",") if listed else _numbers(int(first), int(last))
            words = [[*word[:at], Part(False, before + item + after), *word[at + 1 :]] for item in items]
            break
    if _ANY_BRACES.search("".join(part.text for part in words[0] if not part.is_quoted)):
        raise Refused("klamm's containers support lists in braces only as in `{1..5}` and `{a,b}`, once in a word")
    return words


def _numbers(first: int, last: int) -> list[str]:
    if abs(last - first) >= WORDS_MAX:
        raise Refused(f"klamm's containers support at most {WORDS_MAX} numbers in braces")
    step = 1 if first <= last else -1
    return [str(number) for number in range(first, last + step, step)]
