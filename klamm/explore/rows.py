"""Turns the lines that the command of `--output` prints into records, so that they can be compared like a topic."""

from __future__ import annotations

import json
import re

from klamm.explore.outputs import ROWS
from klamm.schemas.record_json import DecodedRecord


def records_of_rows(text: str) -> list[DecodedRecord]:
    """Return a record for each line. It has no key, because the order of the lines is no history of updates."""
    values = [_value_of(line) for line in text.splitlines() if line.strip()]
    return [DecodedRecord(ROWS, 0, index, 0, None, value, (), None, None, None) for index, value in enumerate(values)]


def _value_of(line: str) -> dict[str, object]:
    """Parse a JSON object, or split a line into numbered columns as psql, mysql and sqlite3 print them."""
    if isinstance(value := _parsed(line), dict):
        return value
    return {f"column{number}": _parsed(each.strip()) for number, each in enumerate(re.split("[|\t,;]", line), 1)}


def _parsed(text: str) -> object:
    try:
        return json.loads(text)
    except (ValueError, RecursionError):
        return text
