"""Reads and writes the JSON of keys and values without reformatting numbers: `1.10` stays `1.10`.

When these functions run on a worker thread, they do not starve the event loop, because the C code that they use never
holds the GIL for long without calling back into Python.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from decimal import Decimal
from json.encoder import encode_basestring
from json.scanner import py_make_scanner  # type: ignore[attr-defined]
from operator import attrgetter
from typing import TYPE_CHECKING, Any, Final, NoReturn

if TYPE_CHECKING:
    from datetime import date, time
    from uuid import UUID

_AT_ONCE_MAX: Final = 400_000
"""The maximum length of a JSON text that the `json` module's C scanner may parse without interruption.

Parsing this much takes up to 10 ms.
"""
_SMALL_BYTES: Final = 50_000
_PIECES_AT_ONCE: Final = 50_000
_OPENING_BRACE: Final = ord("{")
_DIGITS_MAX: Final = 4000
"""The maximum number of digits that are converted to an `int`. Python refuses to convert much longer integers."""
_HOOKED: Final = re.compile(r"[}0-9],")
"""Matches the end of a JSON object or number. At these positions the C scanner calls back into Python."""
_TOKENS: Final = re.compile(r'(?:"[^"\\]*+(?:\\.[^"\\]*+)*+"|[^" \t\r\n]++){1,100}+')


class Number(float):
    """A JSON number that is not a plain integer, with its original `text`."""

    __slots__ = ("text",)

    def __init__(self, text: str) -> None:
        self.text = text

    def __repr__(self) -> str:
        return self.text


class FromDecimal(Number):
    """A number that a test has passed as a `Decimal`.

    This class and the next two are ordinary JSON values, but let a schema tell which Python type the test has used.
    """

    __slots__ = ()


class FromObject(str):
    """The string for a date, time or UUID that a test has passed, which is its `source`."""

    source: date | time | UUID
    is_from_package = False
    """Whether a package has sent it. It is then used as a plain string wherever that works, with all its digits."""


class FromTuple(list[Any]):
    """A list that a test has passed as a tuple."""


class FromBase64(bytes):
    """Bytes that a package has sent as the JSON string `text`, which is what a string field then holds."""

    text: str


class ObjectWithBytes(dict[str, Any]):
    """An object in which a package has sent bytes as base64. `native` has the bytes, for Avro and Protobuf."""

    native: Any


class ListWithBytes(list[Any]):
    """A list like `ObjectWithBytes`."""

    native: Any


class Quantity(str):
    """A formatted decimal, date or time that also carries its underlying `number`."""

    number: Decimal | int


def quantity(text: str, number: Decimal | int) -> Quantity:
    result = Quantity(text)
    result.number = number
    return result


def decimal_of(value: Any) -> Decimal | None:
    """Return the exact value of a finite number or numeric string, or None for anything else."""
    if isinstance(value, bool) or not isinstance(value, int | float | str):
        return None
    try:
        number = Decimal(repr(value) if isinstance(value, float) else value)
    except ArithmeticError:
        return None
    return number if number.is_finite() else None


def refuse_constant(constant: str) -> NoReturn:
    raise ValueError(f"{constant} is not valid JSON")


def parse_integer(text: str) -> int | Number:
    """Parse a JSON integer. `-0` and very long integers become a `Number`, which keeps their digits."""
    return Number(text) if text == "-0" or len(text) > _DIGITS_MAX else int(text)


def _nothing(_: object) -> None:
    pass


def exact_decoder(text: str) -> json.JSONDecoder:
    """Return a decoder that suits the size of `text`. Its methods raise ValueError and RecursionError."""
    if len(text) <= _AT_ONCE_MAX:
        return _SHORT
    decoder = json.JSONDecoder(
        parse_float=Number, parse_int=parse_integer, parse_constant=refuse_constant, object_hook=lambda tree: tree
    )
    # Other threads only run when the C scanner calls a hook. If a long stretch has no hooks, use the slower Python
    # scanner.
    for start in range(0, len(text), _AT_ONCE_MAX // 2):
        end = start + _AT_ONCE_MAX // 2
        if text.count(",", start, end) > 1000 and not _HOOKED.search(text, start, end):
            decoder.scan_once = py_make_scanner(decoder)  # type: ignore[attr-defined]
            break
    return decoder


_SHORT: Final = json.JSONDecoder(parse_float=Number, parse_int=parse_integer, parse_constant=refuse_constant)
_CHECKING: Final = json.JSONDecoder(
    parse_float=len, parse_int=len, parse_constant=refuse_constant, object_pairs_hook=_nothing
)


def read_exact(text: str) -> Any:
    """Parse JSON, preserving the digits of numbers. Raises ValueError for invalid JSON, including NaN and Infinity."""
    try:
        return exact_decoder(text).decode(text)
    except RecursionError:
        raise ValueError("the JSON is nested too deeply") from None


def read_small_object(data: bytes) -> dict[str, Any] | None:
    """Parse a JSON object in UTF-8 like `read_exact`, but with less overhead, for a loop over many records.

    Returns None if `data` is anything else, is large, or has whitespace around the object.
    """
    if not data or data[0] != _OPENING_BRACE or len(data) > _SMALL_BYTES:
        return None
    try:
        text = data.decode()
        tree, end = _SHORT.scan_once(text, 0)  # type: ignore[attr-defined]
    except (ValueError, StopIteration, RecursionError):  # StopIteration means that a value is missing
        return None
    return tree if end == len(text) else None


def is_json(text: str) -> bool:
    try:
        (_CHECKING.decode if len(text) <= _AT_ONCE_MAX else read_exact)(text)
    except (ValueError, RecursionError):
        return False
    return True


def without_spaces(text: str) -> str:
    """Remove the whitespace between the tokens of valid JSON."""
    return "".join(_TOKENS.findall(text) if len(text) < 50_000 else [match[0] for match in _TOKENS.finditer(text)])


def write_exact(value: Any, space: str = "") -> str:
    """Serialize a value that contains no NaN or Infinity. `space` follows commas and colons. Raises ValueError."""
    pieces: list[str] = []
    try:
        _write(value, pieces.append, f",{space}", f":{space}")
    except RecursionError:
        raise ValueError("the JSON is nested too deeply") from None
    if len(pieces) > _PIECES_AT_ONCE:
        starts = range(0, len(pieces), _PIECES_AT_ONCE)
        pieces = ["".join(pieces[start : start + _PIECES_AT_ONCE]) for start in starts]
    return "".join(pieces)


_SCALAR_WRITERS: Final[dict[type, Callable[[Any], str]]] = {
    str: encode_basestring,
    int: repr,
    float: repr,
    Number: attrgetter("text"),
    bool: {True: "true", False: "false"}.__getitem__,
    type(None): {None: "null"}.__getitem__,
}


def _write(value: Any, add: Callable[[str], None], comma: str, colon: str) -> None:
    if isinstance(value, dict):
        before = "{"
        for name, item in value.items():
            if writer := _SCALAR_WRITERS.get(type(item)):
                add(f"{before}{encode_basestring(name)}{colon}{writer(item)}")
            else:
                add(f"{before}{encode_basestring(name)}{colon}")
                _write(item, add, comma, colon)
            before = comma
        add("}" if value else "{}")
    elif isinstance(value, (list, tuple)):
        before = "["
        for item in value:
            add(before)
            _write(item, add, comma, colon)
            before = comma
        add("]" if value else "[]")
    elif isinstance(value, str):
        add(encode_basestring(value))
    else:
        add(_SCALAR_WRITERS.get(type(value), repr)(value))


def json_bytes(text: str) -> bytes:
    """Encode JSON as UTF-8. A lone surrogate, which UTF-8 cannot represent, becomes a JSON escape."""
    return text.encode("utf-8", "backslashreplace")
