"""Turns the lines that the command of `--output` prints into records, so that they can be compared like a topic."""

from __future__ import annotations

import json
import re

from klamm.explore.outputs import ROWS
from klamm.schemas.record_json import DecodedRecord


def records_of_rows(text: str) -> list[DecodedRecord]:
    """Return a record for each line. If no two lines have the same first column, that column is the key."""
    values = [_value_of(line) for line in text.splitlines() if line.strip()]
    keys = [next(iter(value.values()), None) for value in values]
    has_keys = len({*map(repr, keys)}) == len(keys)
    return [
        DecodedRecord(ROWS, 0, index, 0, key if has_keys else None, value, [], None, None, None)
        for index, (key, value) in enumerate(zip(keys, values, strict=True))
    ]


def _value_of(line: str) -> dict[str, object]:
    """Parse a JSON object, or split a line into numbered columns as psql, mysql and sqlite3 print them."""
    if isinstance(value := _parsed(line), dict):
        return value
    return {str(number): _parsed(column.strip()) for number, column in enumerate(re.split("[|\t,;]", line), 1)}


def _parsed(text: str) -> object:
    try:
        return json.loads(text)
    except (ValueError, RecursionError):
        return text
