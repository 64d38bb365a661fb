"""Parses the ISO 8601 times that users write in positions, records and filters."""

from __future__ import annotations

import re
from datetime import UTC, datetime, tzinfo
from typing import Final

_DATE_WITH_OFFSET: Final = r"(\d{4}-\d\d-\d\d|\d{8})([+-]\d\d(?::?\d\d)?)"
_FRACTION_WITHOUT_SECONDS: Final = r"[T ]\d\d(:?\d\d)?[.,]\d"


def parse_iso_time(text: str, default_zone: tzinfo | None = UTC) -> datetime:
    """Parse a date or a time, which is in `default_zone` unless it has its own. Raises ValueError.

    A date means its midnight. So `2024-06-15+09:00` is the start of that day in Tokyo, as in XML Schema and Java.
    """
    text = text.strip()
    # Python would take the sign for a "T", and the offset for the time.
    if day := re.fullmatch(_DATE_WITH_OFFSET, text):
        text = f"{day[1]}T00:00{day[2]}"
    if re.search(_FRACTION_WITHOUT_SECONDS, text):  # Python would take 18.30 for 0.3 seconds after 18:00
        raise ValueError(f"{text!r} has a fraction, but no seconds")
    moment = datetime.fromisoformat(text)
    return moment if moment.tzinfo else moment.replace(tzinfo=default_zone)
