"""Splits input into JSON documents whatever their layout, for `klamm produce --documents`."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator
from typing import Final

from klamm.schemas.exact_json import without_spaces

_SKIPPING: Final = json.JSONDecoder(parse_float=len, parse_int=len, object_pairs_hook=len)
"""Finds the end of a document without building it."""
_SPACE: Final = re.compile(r"[ \t\r\n\ufeff]*")  # files that were joined with cat have several byte order marks
_LARGE: Final = 1 << 20
"""An unfinished document of this length is parsed again only when it has doubled, which avoids O(n²) work."""
_LENGTH_MAX: Final = 512 << 20


def is_unfinished(data: bytes) -> bool:
    """Return whether data is the valid beginning of a JSON object or array that lacks its end."""
    text = data.decode(errors="replace").strip()
    try:
        if text.startswith(("{", "[")):
            _SKIPPING.raw_decode(text)
    except json.JSONDecodeError as error:
        return error.pos == len(text)
    except RecursionError:
        pass
    return False


def split_documents(chunks: Iterable[bytes]) -> Iterator[list[bytes]]:
    """Yield the documents that each chunk completes, without the whitespace between their tokens.

    Each element of a top-level array counts as a document. Raises ValueError after yielding the documents before it.
    """
    splitter = _Splitter()
    for chunk in chunks:
        splitter.add(chunk)
        if splitter.is_worth_parsing:
            yield from splitter.take(is_last=False)
    splitter.add(b"\n" if splitter.is_in_line else b"")
    yield from splitter.take(is_last=True)


class _Splitter:
    """Parses the input only up to its last line break, comma or brace, which can split no token but a string.

    So an error at the end of that text, or an unterminated string, means "unfinished", and any other is real.
    """

    def __init__(self) -> None:
        self._pieces: list[str] = []
        self._tail = bytearray()
        """The input after the last place at which it may be split."""
        self.is_in_line = False
        self._length = 0
        self._unfinished_length = 0
        self._first_line = 1
        self._array_expects = ""
        """Inside a top-level array: "first" after its bracket, "comma" after an element, or "element" after a comma."""

    @property
    def is_worth_parsing(self) -> bool:
        return self._unfinished_length < _LARGE or self._length >= min(2 * self._unfinished_length, _LENGTH_MAX)

    def add(self, chunk: bytes) -> None:
        if end := max(map(chunk.rfind, (b"\n", b",", b"}"))) + 1:
            self._pieces.append((self._tail + chunk[:end]).decode(errors="surrogateescape"))
            self._tail.clear()
        self._tail += chunk[end:]
        self._length += len(chunk)
        self.is_in_line = not chunk.endswith(b"\n") if chunk else self.is_in_line

    def take(self, *, is_last: bool) -> Iterator[list[bytes]]:
        text, position = "".join(self._pieces), 0
        documents: list[bytes] = []
        problem, place = "", 0
        try:
            while (position := _after_space(text, position)) < len(text):
                if self._accept_punctuation(text, position):
                    position += 1
                    continue
                _, end = _SKIPPING.raw_decode(text, position)
                self._check_end(text, end)
                documents.append(without_spaces(text[position:end]).encode(errors="surrogateescape"))
                position = end
                self._array_expects = self._array_expects and "comma"
        except json.JSONDecodeError as error:
            if error.pos < len(text) and not error.msg.startswith("Unterminated string"):
                problem, place = error.msg.removesuffix(" at"), error.pos
        except RecursionError:
            problem, place = "it is nested too deeply", position
        if not problem and is_last and (position < len(text) or self._array_expects):
            problem, place = "the input ends before the document does", min(position, len(text) - 1)
        elif not problem and len(text) - position + len(self._tail) >= _LENGTH_MAX:
            problem, place = f"a document is longer than the limit of {_LENGTH_MAX >> 20} MiB", position
        if documents:
            yield documents
        if problem:
            number = self._first_line + (text.count("\n", 0, place) if text else -1)
            raise ValueError(f"line {number}: invalid JSON: {problem}")
        self._first_line += text.count("\n", 0, position)
        self._pieces = [text[position:]]
        self._length = self._unfinished_length = len(text) - position + len(self._tail)

    def _check_end(self, text: str, end: int) -> None:
        """Raise JSONDecodeError unless a number or literal ends at a space: `2026-12-24` is not three documents."""
        if not self._array_expects and text[end - 1] not in '"]}' and _after_space(text, end) == end:
            raise json.JSONDecodeError("Extra data after a number or literal; a string needs quotes", text, end)

    def _accept_punctuation(self, text: str, position: int) -> bool:
        """Return whether the next character is a bracket or comma of a top-level array. Raises JSONDecodeError."""
        match self._array_expects, text[position]:
            case "", "[":
                self._array_expects = "first"
            case "first" | "comma", "]":
                self._array_expects = ""
            case "comma", ",":
                self._array_expects = "element"
            case "comma", _:
                raise json.JSONDecodeError("Expecting ',' delimiter", text, position)
            case _:
                return False
        return True


def _after_space(text: str, position: int) -> int:
    space = _SPACE.match(text, position)
    assert space is not None
    return space.end()
