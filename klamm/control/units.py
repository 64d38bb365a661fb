"""Finds bare numbers that are probably in another unit than their argument's. A string with a unit is never doubted."""

from __future__ import annotations

from contextlib import suppress
from typing import Final

_HOUR_S: Final = 3600
_DAY_S: Final = 24 * _HOUR_S
_DURING_MAX_S: Final = 100
_RECENT_MS: Final = 5 * 365 * _DAY_S * 1000


def bare_number(value: object) -> float | None:
    """Return a number that has no unit, also from a command line's string, or else None."""
    if isinstance(value, int | float | str) and not isinstance(value, bool):
        with suppress(ValueError, OverflowError):
            return float(value)
    return None


def doubt_about_seconds(name: str, value: object) -> str:
    """Return a warning if a duration is a round number as milliseconds, and an odd one as seconds, or else ""."""
    number = bare_number(value)
    if not number or number % 1000:
        return ""
    # 36000 is 10 hours, and 432000 is 5 days. But 900000 is 15 minutes as milliseconds, and 86400000 is one day.
    is_hours = number % _HOUR_S == 0 and number < 100 * _HOUR_S
    is_days = number % _DAY_S == 0 and number < 1000 * _DAY_S
    return "" if is_hours or is_days else _in_seconds(name, number)


def refusal_of_during(value: object) -> str:
    """Return why `during` is refused, or "". A warning would only come after the test has waited that long."""
    number = bare_number(value)
    return _in_seconds("during", number) if number is not None and number >= _DURING_MAX_S else ""


def refusal_of_offset(offset: int, now_ms: int) -> str:
    """Return why an offset is refused as a time since the epoch, or "". Round numbers such as 10**12 are not recent."""
    if any(abs(offset * unit_ms - now_ms) < _RECENT_MS for unit_ms in (1, 1000)):
        return f"to={offset} is an offset, but looks like a time. Write a time as 2026-12-24T18:00:00Z"
    return ""


def doubt_about_delay(value: object) -> str:
    """Return a warning if a rule's `ms` is a small fraction, as a number of seconds would be, or else ""."""
    number = bare_number(value)
    if number is None or number >= 10 or number.is_integer():
        return ""
    return f'ms={number:g} is in milliseconds. Write "{number:g}s" if you mean seconds'


def _in_seconds(name: str, number: float) -> str:
    return f'{name}={number:.15g} is in seconds. Write "{number:.15g}ms" or "{number:.15g}s" to say which you mean'
