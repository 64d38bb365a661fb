"""Recognizes one value in the forms that different serializers give it, such as 12.5 and "12.50"."""

from __future__ import annotations

import re
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Any, Final

from klamm.schemas.exact_json import decimal_of
from klamm.schemas.json_matching import container_in, json_matches
from klamm.schemas.values import MismatchError
from klamm.system.iso_times import parse_iso_time

_NUMBER: Final = re.compile(r"-?(0|[1-9][0-9]{0,99})(\.[0-9]{1,99})?([eE][-+]?[0-9]{1,3})?")
"""A number without leading zeros, because "007" is an id."""
_TIME: Final = re.compile(r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d.{0,30}")
_UUID: Final = re.compile(r"[0-9a-fA-F]{8}(-?[0-9a-fA-F]{4}){3}-?[0-9a-fA-F]{12}")
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)


def has_spellings(value: Any) -> bool:
    """Return whether a value is a string that serializers write in several ways: a time, a UUID or JSON."""
    return isinstance(value, str) and bool(_TIME.fullmatch(value) or _UUID.fullmatch(value) or container_in(value))


def json_type(value: Any) -> type:
    if isinstance(value, bool):
        return bool
    if isinstance(value, int | float):
        return float
    return next((kind for kind in (str, list, dict) if isinstance(value, kind)), type(value))


def is_json_match(stored: Any, wanted: Any) -> bool:
    try:
        return json_matches(stored, wanted)
    except MismatchError:  # the filter has bytes
        return False


def means_the_same(stored: Any, wanted: Any) -> bool:
    """Return whether two values are the same, or differ only as the output of two serializers may."""
    if is_json_match(stored, wanted):
        return True
    if isinstance(stored, dict | list):
        return isinstance(wanted, str) and (inner := container_in(wanted)) is not None and is_json_match(stored, inner)
    if isinstance(stored, str) and isinstance(wanted, str):
        return _is_same_text(stored, wanted)
    text, other = (stored, wanted) if isinstance(stored, str) else (wanted, stored)
    if not isinstance(text, str):
        return False
    if isinstance(other, bool):
        return text.lower() == str(other).lower()
    if (number := decimal_of(other)) is None:
        return False
    if _NUMBER.fullmatch(text):
        return decimal_of(text) == number
    if (micros := _epoch_micros(text)) is None:
        return False
    return number in (micros, micros // 1000, micros // 10**6, Decimal(micros).scaleb(-6))


def _is_same_text(stored: str, wanted: str) -> bool:
    if stored == f'"{wanted}"':  # a JSON serializer has written a header, or has run twice
        return True
    if stored.lower() == wanted.lower():  # such as an enum's name for its value
        return True
    if _UUID.fullmatch(wanted):
        return stored.lower().replace("-", "") == wanted.lower().replace("-", "")
    if (micros := _epoch_micros(wanted)) is not None:
        return _epoch_micros(stored) in (micros, micros - micros % 1000)  # JavaScript has only milliseconds
    return (inner := container_in(wanted)) is not None and is_json_match(container_in(stored), inner)


def _epoch_micros(text: str) -> int | None:
    """Parse a time in ISO 8601, which is in UTC unless it has a zone. Returns None for any other text."""
    if _TIME.fullmatch(text):
        with suppress(ValueError):
            return (parse_iso_time(text) - _EPOCH) // timedelta(microseconds=1)
    return None
