"""Parses the durations that users write, such as `90s` or `1h30m`."""

from __future__ import annotations

import re
from datetime import timedelta
from decimal import Decimal
from typing import Final

_UNITS_MS: Final = {"ms": 1, "s": 1000, "m": 60_000, "h": 3_600_000, "d": 86_400_000, "w": 604_800_000}
_PART: Final = rf"(\d+(?:\.\d+)?) *({'|'.join(_UNITS_MS)}) *"
_MAX_MS: Final = 36_500 * _UNITS_MS["d"]
DURATIONS: Final = f"a duration such as 90s or 8d ({', '.join(_UNITS_MS)}), from 0 to 100 years"
"""Describes the valid durations, for error messages."""
_JAVA_DURATION: Final = (
    r"(?P<sign>[-+]?)P(?!$)(?:(?P<days>[-+]?[0-9]{1,19})D)?"
    r"(?:T(?!$)(?:(?P<hours>[-+]?[0-9]{1,19})H)?(?:(?P<minutes>[-+]?[0-9]{1,19})M)?"
    r"(?:(?P<seconds>[-+]?[0-9]{1,19}(?:[.,][0-9]{0,9})?)S)?)?"
)


def parse_duration_ms(value: object, max_ms: int = _MAX_MS) -> int | None:
    """Convert seconds, a timedelta, or a string such as "1h30m" to milliseconds. Return None if it is invalid."""
    if isinstance(value, timedelta):
        total_ms = value / timedelta(milliseconds=1)
    elif isinstance(value, int | float) and not isinstance(value, bool):
        total_ms = value * 1000
    elif isinstance(value, str):
        text = value.strip().lower()
        if re.fullmatch(r"[\d.]+", text):  # a bare number means seconds
            text += "s"
        if not re.fullmatch(f"(?:{_PART})+", text, re.ASCII):
            return None
        total_ms = sum(float(number) * _UNITS_MS[unit] for number, unit in re.findall(_PART, text))
    else:
        return None
    return round(total_ms) if 0 <= total_ms <= max_ms else None


def parse_java_duration_ms(text: str) -> int | None:
    """Parse a `java.time.Duration`, such as `PT30M` or `P1DT-23H`. Return None if it is invalid."""
    match = re.fullmatch(_JAVA_DURATION, text, re.IGNORECASE)
    if match is None:
        return None
    days, hours, minutes = (int(match[name] or 0) for name in ("days", "hours", "minutes"))
    seconds = Decimal((match["seconds"] or "0").replace(",", "."))
    total_ms = int((((days * 24 + hours) * 60 + minutes) * 60 + seconds) * 1000)
    return -total_ms if match["sign"] == "-" else total_ms
