"""Exports records as JSON Lines, or as CSV that is safe to open in a spreadsheet."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable
from datetime import UTC, datetime
from functools import partial
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import unquote

from klamm.console.errors import ConsoleError
from klamm.kproto.records import Record
from klamm.record_tools.field_paths import MISSING, route_of, value_at
from klamm.record_tools.formats import NUMBERS
from klamm.schemas.exact_json import is_json, read_exact, write_exact
from klamm.schemas.exported_records import SCHEMA_KINDS, raw_entry
from klamm.schemas.fingerprints import fingerprint_field
from klamm.schemas.record_json import PARTS

if TYPE_CHECKING:
    from klamm.runtime.steps import Work
    from klamm.schemas.lookup import Schemas

Json = dict[str, Any]

_FORMULA: Final = re.compile(r"'*(\s*[=+\-@＝＋－＠]|[\t\r\n])")  # noqa: RUF001  # spreadsheets accept full-width signs
_NUMBER: Final = re.compile(r"[-+]?\d+(\.\d+)?")
_FIELD: Final = re.compile(r"(key|value)[.\[].+|headers\..*", re.DOTALL)
COLUMNS: Final = (
    "partition",
    "offset",
    "timestamp",
    "key",
    "value",
    "headers",
    "key_kind",
    "value_kind",
    "header_kinds",
    "transaction",
)


def writer(kind: str, columns: str = "") -> tuple[str, str, Callable[[Iterable[Json]], str]]:
    """Return a format's content type, file header and row formatter. Raises ConsoleError for an unknown format.

    `columns` names further fields for CSV, such as `value.id,headers.trace`. A name's own commas are percent-encoded.
    """
    fields = [unquote(name) for name in columns.split(",") if name]
    if fields and (kind != "csv" or not all(map(_FIELD.fullmatch, fields))):
        raise ConsoleError(400, "columns is for the format csv, and takes fields such as value.id,headers.trace")
    if kind == "csv":
        head = ",".join([*COLUMNS, *map(csv_cell, fields)])
        return "text/csv; charset=utf-8", f"\ufeff{head}\r\n", partial(_csv, fields)
    if kind == "jsonl":
        return "application/x-ndjson; charset=utf-8", "", _json_lines
    raise ConsoleError(400, f"unknown format {kind!r}: use csv or jsonl")


def raw_field(row: Json, record: Record, schemas: Schemas) -> Work[Json]:
    """Return the field `raw` for a record's row, if it needs one."""
    entries = {part: raw_entry(row[part]["kind"], row[part]["text"], getattr(record, part)) for part in PARTS}
    for part in PARTS:
        shown, entry = row[part], entries[part]
        if entry is not None and "schema" in shown:
            entry["fingerprint"] = yield from fingerprint_field(schemas, shown["schema"], shown.get("subject", ""))
            if "message" in shown:
                entry["message"] = shown["message"]
    for index, kind in enumerate(row.get("header_kinds", ())):
        _, text = row["headers"][index]
        _, value = record.headers[index]
        entries[f"header {index}"] = raw_entry(kind, text, value)
    needed = {name: entry for name, entry in entries.items() if entry is not None}
    return {"raw": needed} if needed else {}


def csv_cell(text: str) -> str:
    """Quote a CSV cell, and prefix it with an apostrophe if a spreadsheet would run it as a formula.

    A cell that already looks escaped, such as `'=1`, gets another apostrophe, so the escaping is reversible.
    """
    if _FORMULA.match(text) and not _NUMBER.fullmatch(text):
        text = f"'{text}"
    return '"' + text.replace('"', '""') + '"'


def _field(row: Json, name: str) -> str:
    """Return a field as a record list shows it. A repeated header is a JSON array, and a missing field is empty."""
    if name.startswith("headers."):
        values = [value for key, value in row["headers"] if key == name.removeprefix("headers.")]
        found = values if len(values) > 1 else next(iter(values), MISSING)
    else:
        part, *route = route_of(name)
        try:
            found = value_at(read_exact(row[part]["text"]), route)
        except ValueError:
            found = MISSING
    return "" if found is MISSING else found if isinstance(found, str) else write_exact(found)


def _csv(fields: list[str], rows: Iterable[Json]) -> str:
    return "".join(
        f"{row['partition']},{row['offset']},{_time(row['timestamp'])},"
        f"{csv_cell(row['key']['text'])},{csv_cell(row['value']['text'])},"
        f"{csv_cell(json.dumps(row['headers'], ensure_ascii=False) if row['headers'] else '')},"
        f"{row['key']['kind']},{row['value']['kind']},{' '.join(row.get('header_kinds', ()))},"
        f"{row.get('transaction', '')}{''.join(f',{csv_cell(_field(row, name))}' for name in fields)}\r\n"
        for row in rows
    )


def _time(time_ms: int) -> str:
    """Format a timestamp as ISO 8601, or as a plain number if it is out of range."""
    try:
        return datetime.fromtimestamp(time_ms / 1000, UTC).isoformat(timespec="milliseconds")
    except (ValueError, OverflowError, OSError):
        return str(time_ms)


def _json_lines(rows: Iterable[Json]) -> str:
    return "".join(f"{_line(row)}\n" for row in rows)


def _line(row: Json) -> str:
    """Format a row as one JSON line. JSON keys and values are embedded as JSON, not as strings."""
    fields = {name: _value(value) if name in PARTS else _dumped(value) for name, value in row.items()}
    fields |= {f"{name}_kind": _dumped(row[name]["kind"]) for name in PARTS}
    return "{" + ", ".join(f'"{name}": {text}' for name, text in fields.items()) + "}"


def _value(part: Json) -> str:
    kind, text = part["kind"], str(part["text"])
    if kind == "null":
        return "null"
    if kind == "json" or kind in SCHEMA_KINDS.values() or (kind in (*NUMBERS, "internal") and is_json(text)):
        # Copy the JSON verbatim, so that numbers stay exact. Line breaks can only occur between tokens.
        return text.replace("\r", " ").replace("\n", " ")
    return _dumped(json.loads(text, parse_constant=str) if kind == "internal" else text)


def _dumped(value: Any) -> str:
    return json.dumps(value, ensure_ascii=False)
