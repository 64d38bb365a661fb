"""The JSON of keys and values, in which numbers keep their digits.

A thread that runs this gives way to the event loop: C code never runs for long without calling back.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from decimal import Decimal
from json.encoder import encode_basestring
from json.scanner import py_make_scanner  # type: ignore[attr-defined]
from typing import Any, Final, NoReturn

_AT_ONCE_MAX: Final = 400_000
"""The C scanner takes up to 10 ms for a text of this length."""
_DIGITS_MAX: Final = 4000
"""Python refuses to convert much longer integers."""
_HOOKED: Final = re.compile(r"[}0-9],")
"""The end of an object or a number."""
_TOKENS: Final = re.compile(r'(?:"[^"\\]*+(?:\\.[^"\\]*+)*+"|[^" \t\r\n]++){1,100}+')


class Number(float):
    """A number of JSON that is no plain integer, with its `text`."""

    __slots__ = ("text",)

    def __init__(self, text: str) -> None:
        self.text = text

    def __repr__(self) -> str:
        return self.text


class Quantity(str):
    """The text of a decimal, a date or a time, and the `number` that it stands for."""

    number: Decimal | int


def quantity(text: str, number: Decimal | int) -> Quantity:
    result = Quantity(text)
    result.number = number
    return result


def decimal_of(value: Any) -> Decimal | None:
    """The exact value of a number or of its text; None for anything else."""
    if isinstance(value, bool) or not isinstance(value, int | float | str):
        return None
    try:
        number = Decimal(repr(value) if isinstance(value, float) else value)
    except ArithmeticError:
        return None
    return number if number.is_finite() else None


def refuse_constant(constant: str) -> NoReturn:
    raise ValueError(f"{constant} is not valid JSON")


def _integer(text: str) -> int | Number:
    return Number(text) if text == "-0" or len(text) > _DIGITS_MAX else int(text)


def _nothing(_: object) -> None:
    pass


def exact_decoder(text: str) -> json.JSONDecoder:
    """For that text. Its methods raise ValueError and RecursionError."""
    if len(text) <= _AT_ONCE_MAX:
        return _SHORT
    decoder = json.JSONDecoder(
        parse_float=Number, parse_int=_integer, parse_constant=refuse_constant, object_hook=lambda tree: tree
    )
    # Other threads run when the C scanner calls a hook. Without any in many items, the slow one of Python must do.
    for start in range(0, len(text), _AT_ONCE_MAX // 2):
        end = start + _AT_ONCE_MAX // 2
        if text.count(",", start, end) > 1000 and not _HOOKED.search(text, start, end):
            decoder.scan_once = py_make_scanner(decoder)  # type: ignore[attr-defined]
            break
    return decoder


_SHORT: Final = json.JSONDecoder(parse_float=Number, parse_int=_integer, parse_constant=refuse_constant)
_CHECKING: Final = json.JSONDecoder(
    parse_float=len, parse_int=len, parse_constant=refuse_constant, object_pairs_hook=_nothing
)


def read_exact(text: str) -> Any:
    """Raises ValueError, also for NaN and Infinity."""
    try:
        return exact_decoder(text).decode(text)
    except RecursionError:
        raise ValueError("the JSON is nested too deeply") from None


def is_json(text: str) -> bool:
    try:
        (_CHECKING.decode if len(text) <= _AT_ONCE_MAX else read_exact)(text)
    except (ValueError, RecursionError):
        return False
    return True


def without_spaces(text: str) -> str:
    """The tokens of valid JSON, on one line."""
    return "".join(_TOKENS.findall(text) if len(text) < 50_000 else [match[0] for match in _TOKENS.finditer(text)])


def write_exact(value: Any, space: str = "") -> str:
    """The text of a value without NaN or Infinity. `space` follows commas and colons. Raises ValueError."""
    pieces: list[str] = []
    try:
        _write(value, pieces.append, f",{space}", f":{space}")
    except RecursionError:
        raise ValueError("the JSON is nested too deeply") from None
    return "".join(["".join(pieces[start : start + 50_000]) for start in range(0, len(pieces), 50_000)])


def _write(value: Any, add: Callable[[str], None], comma: str, colon: str) -> None:
    if isinstance(value, str):
        add(encode_basestring(value))
    elif isinstance(value, dict):
        before = "{"
        for name, item in value.items():
            add(f"{before}{encode_basestring(name)}{colon}")
            _write(item, add, comma, colon)
            before = comma
        add("}" if value else "{}")
    elif isinstance(value, list | tuple):
        before = "["
        for item in value:
            add(before)
            _write(item, add, comma, colon)
            before = comma
        add("]" if value else "[]")
    else:
        add("null" if value is None else "true" if value is True else "false" if value is False else repr(value))


def json_bytes(text: str) -> bytes:
    """Half of a surrogate pair, which UTF-8 lacks, becomes its escape in JSON."""
    return text.encode("utf-8", "backslashreplace")
