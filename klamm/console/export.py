"""Records as files: JSON Lines, or CSV that a spreadsheet shows as text."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable
from datetime import UTC, datetime
from typing import Any, Final

from klamm.console.errors import ConsoleError
from klamm.schemas.json_text import read_json

Json = dict[str, Any]

_FORMULA: Final = re.compile(r"\s*[=+\-@＝＋－＠]|[\t\r\n]")  # noqa: RUF001  # spreadsheets accept full-width signs
_NUMBER: Final = re.compile(r"[-+]?\d+(\.\d+)?")
_LINE_ENDS: Final = str.maketrans("\r\n", "  ")
COLUMNS: Final = ("partition", "offset", "timestamp", "key", "value", "headers")


def writer(kind: str) -> tuple[str, str, Callable[[Iterable[Json]], str]]:
    """The content type, the head of the file, and a function that formats rows. Raises ConsoleError."""
    if kind == "csv":
        return "text/csv; charset=utf-8", "\ufeff" + ",".join(COLUMNS) + "\r\n", _csv
    if kind == "jsonl":
        return "application/x-ndjson; charset=utf-8", "", _json_lines
    raise ConsoleError(400, f"unknown format {kind!r}: use csv or jsonl")


def csv_cell(text: str) -> str:
    """A quoted text. One that a spreadsheet would execute as a formula begins with an apostrophe."""
    if _FORMULA.match(text) and not _NUMBER.fullmatch(text):
        text = f"'{text}"
    return '"' + text.replace('"', '""') + '"'


def _csv(rows: Iterable[Json]) -> str:
    return "".join(
        f"{row['partition']},{row['offset']},{_time(row['timestamp'])},"
        f"{csv_cell(row['key']['text'])},{csv_cell(row['value']['text'])},"
        f"{csv_cell(json.dumps(row['headers'], ensure_ascii=False) if row['headers'] else '')}\r\n"
        for row in rows
    )


def _time(time_ms: int) -> str:
    """ISO 8601, or the number if there is no such date."""
    try:
        return datetime.fromtimestamp(time_ms / 1000, UTC).isoformat(timespec="milliseconds")
    except (ValueError, OverflowError, OSError):
        return str(time_ms)


def _json_lines(rows: Iterable[Json]) -> str:
    return "".join(f"{_line(row)}\n" for row in rows)


def _line(row: Json) -> str:
    """Keys and values are JSON, not texts with JSON."""
    fields = {name: _dumped(value) for name, value in row.items()}
    fields |= {name: _value(row[name]) for name in ("key", "value")}
    return "{" + ", ".join(f'"{name}": {text}' for name, text in fields.items()) + "}"


def _value(part: Json) -> str:
    kind, text = part["kind"], str(part["text"])
    if kind == "null":
        return "null"
    if kind in ("text", "bytes"):
        return _dumped(text)
    try:
        read_json(text)
    except ValueError:
        return _with_texts(text)
    # As it is, so that numbers of any size stay exact. Line ends can only be between its tokens.
    return text.translate(_LINE_ENDS)


def _with_texts(text: str) -> str:
    """JSON with NaN and infinite numbers as texts, as in Avro's JSON; all of it as a text if it is no JSON."""
    try:
        return _dumped(json.loads(text, parse_constant=str))
    except (ValueError, RecursionError):
        return _dumped(text)


def _dumped(value: Any) -> str:
    return json.dumps(value, ensure_ascii=False)
