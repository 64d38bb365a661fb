"""Compares stored JSON with the value that a test's filter asks for. `record_json.from_python` prepares that value."""

from __future__ import annotations

import math
from contextlib import suppress
from datetime import datetime
from decimal import Decimal
from typing import Any
from uuid import UUID

from klamm.schemas.exact_json import FromDecimal, FromObject, decimal_of, read_exact
from klamm.schemas.record_json import read_json_line
from klamm.schemas.values import MismatchError


def read_like_python(text: str) -> Any:
    """Parse JSON that may contain NaN and Infinity, as `json.dumps` writes them. Raises ValueError."""
    try:
        return read_exact(text)
    except ValueError:
        if "NaN" not in text and "Infinity" not in text:
            raise
    return read_json_line(text.encode(), is_strict=False)


def container_in(text: str) -> Any:
    """Return the object or list that a string has as JSON, or None if it has neither."""
    if text.lstrip().startswith(("{", "[")):
        with suppress(ValueError):
            return read_like_python(text)
    return None


def json_matches(stored: Any, wanted: Any) -> bool:
    """Compare JSON values. An object may have more fields than the wanted one. Raises MismatchError for bytes."""
    if type(stored) is type(wanted) and type(wanted) in (int, str):  # the common case
        return bool(stored == wanted)
    if isinstance(wanted, bytes):
        raise MismatchError("JSON has no bytes, so pass a string")
    if isinstance(stored, dict) and isinstance(wanted, dict):
        for name, each in wanted.items():  # noqa: SIM110  # `all` would add a generator for each record
            if name not in stored or not json_matches(stored[name], each):
                return False
        return True
    if isinstance(stored, list) and isinstance(wanted, list):
        return len(stored) == len(wanted) and all(map(json_matches, stored, wanted))
    if isinstance(stored, bool) or isinstance(wanted, bool):
        return stored is wanted
    if isinstance(stored, int | float) and isinstance(wanted, int | float):
        return _is_same_number(stored, wanted)
    if isinstance(stored, str) and isinstance(wanted, FromObject):
        return stored == wanted or _is_spelling_of(stored, wanted.source)
    return bool(stored == wanted)


def _is_same_number(stored: float, wanted: float) -> bool:
    if decimal_of(stored) is None or decimal_of(wanted) is None:  # NaN is found by NaN, although they are not equal
        return repr(stored) == repr(wanted)
    if isinstance(wanted, FromDecimal):
        return decimal_of(stored) == decimal_of(wanted)
    return _exact_value(stored) == _exact_value(wanted)


def _exact_value(number: float) -> Decimal | None:
    """Return the double that a number's digits stand for, or the digits themselves if no double is printed that way.

    Python prints a double as 0.1, and C prints the same one as 0.10000000000000001. 0.100000000000000001 is another
    number, although it rounds to that double.
    """
    digits = decimal_of(number)
    if isinstance(number, float) and math.isfinite(number):
        double = float(number)
        if digits in (Decimal(repr(double)), Decimal(f"{double:.17g}")):
            return Decimal(double)
    return digits


def _is_spelling_of(text: str, source: object) -> bool:
    """Return whether a string is a datetime or UUID in another serializer's spelling, such as `Z` for `+00:00`."""
    try:
        if isinstance(source, datetime):
            return datetime.fromisoformat(text) == source
        return isinstance(source, UUID) and UUID(text) == source
    except ValueError:
        return False
