"""Reads and writes JSON like Jackson, the Java library that Confluent's registry uses.

A schema's stored text determines its id, so the output must match byte for byte.
"""

from __future__ import annotations

import json
import re
from decimal import Decimal
from math import isinf, isnan
from typing import Any, Final

from klamm.schemas.exact_json import refuse_constant

_LONG: Final = 200_000
_CONTROL: Final = re.compile(r"\\u00[01][0-9a-f]")
_BACKSLASH_OR_CONTROL: Final = re.compile(rf"\\\\|{_CONTROL.pattern}")
_COMMENT: Final = re.compile(r'("(?:[^"\\]++|\\.)*+")|/\*.*?\*/|//[^\n]*|("|/\*)', re.DOTALL)
"""Matches a string or a comment. The last group matches the start of an unterminated string or comment."""


class ExactFloat(float):
    """A float that keeps its digits when it is written back, like Java's `BigDecimal`."""

    __slots__ = ("text",)

    def __init__(self, text: str) -> None:
        try:
            number = Decimal(text)
        except ArithmeticError:
            raise ValueError(f"the exponent of {text[:40]} is too large") from None
        self.text = str(number if number else number.copy_abs())


def read_json(text: str | bytes, *, allows_comments: bool = False, is_exact: bool = False) -> Any:
    """Parse JSON. Raises ValueError if it is invalid, contains NaN or Infinity, or is nested too deeply."""
    # The C parser holds the GIL except during Python callbacks, so long inputs get no-op hooks.
    hooks: dict[str, Any] = {"object_hook": _same, "parse_int": _parse_int_hook} if len(text) > _LONG else {}
    try:
        return json.loads(text, parse_constant=refuse_constant, parse_float=ExactFloat if is_exact else None, **hooks)
    except RecursionError:
        raise ValueError("the JSON is nested too deeply") from None
    except ValueError:
        if not allows_comments or not isinstance(text, str) or "/" not in text:
            raise
    return read_json(_COMMENT.sub(_without_comment, text))


def _same(value: Any) -> Any:
    return value


def _parse_int_hook(text: str) -> int:
    return int(text)


def _without_comment(match: re.Match[str]) -> str:
    if match[2]:  # fail now: continuing would rescan the rest of the text for each further opener
        raise ValueError("a comment has no end" if match[2] == "/*" else "a string has no end")
    return match[1] or " "


def compact_json(tree: Any) -> str:
    """Serialize a response or record, for which the formatting of numbers does not matter."""
    return json.dumps(tree, ensure_ascii=False, separators=(",", ":"))


def json_string(text: str) -> str:
    """Quote a string. Jackson writes the escapes of control characters with upper-case digits."""
    quoted = json.dumps(text, ensure_ascii=False)
    if "\\u00" in quoted:
        quoted = _BACKSLASH_OR_CONTROL.sub(_with_upper_case_digits, quoted)
    return quoted


def miscased(text: str) -> str:
    r"""Return a JSON text with the wrong escapes of the former text format (see `ParsedSchema.former_text`).

    That format treats the text after an escaped backslash as an escape, and so changes `\\u001f` to `\\u001F`.
    """
    return _CONTROL.sub(_with_upper_case_digits, text)


def _with_upper_case_digits(match: re.Match[str]) -> str:
    return match[0][:2] + match[0][2:].upper()


def write_json(value: Any, *, is_sorted: bool = False) -> str:
    """Serialize a parsed value compactly. `is_sorted` sorts the keys of all objects."""
    if isinstance(value, str):
        return json_string(value)
    if value is None:
        return "null"
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, float):
        return value.text if isinstance(value, ExactFloat) else double_text(value)
    if isinstance(value, dict):
        items = sorted(value.items()) if is_sorted else value.items()
        return "{" + ",".join(f"{json_string(k)}:{write_json(v, is_sorted=is_sorted)}" for k, v in items) + "}"
    if isinstance(value, list | tuple):
        return "[" + ",".join(write_json(item, is_sorted=is_sorted) for item in value) + "]"
    return str(value)


def double_text(value: float) -> str:
    """Format a number like Java's `Double.toString`."""
    if isnan(value):
        return '"NaN"'
    if isinf(value):
        return '"Infinity"' if value > 0 else '"-Infinity"'
    is_plain_in_java = value == 0 or 1e-3 <= abs(value) < 1e7
    if is_plain_in_java:
        return repr(value)
    sign = "-" if value < 0 else ""
    return sign + _scientific(abs(value))


def _scientific(value: float) -> str:
    """Format a positive number with one digit before the point and at least one after it, such as 1.0E7."""
    mantissa, _, exponent = repr(value).partition("e")
    whole, _, fraction = mantissa.partition(".")
    if exponent:
        return f"{whole}.{fraction or '0'}E{int(exponent)}"
    if whole == "0":
        leading_zeros = len(fraction) - len(fraction.lstrip("0"))
        power = -leading_zeros - 1
    else:
        power = len(whole) - 1
    digits = (whole + fraction).strip("0")
    return f"{digits[0]}.{digits[1:] or '0'}E{power}"
