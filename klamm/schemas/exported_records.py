"""Converts a line of the console's export, REST's binary format, `kcat -J` or rpk to the format of `record_json.py`.

An export shows keys, values and headers decoded. Wherever that may not give the bytes back, the field `raw` has them in
base64. They are used unless the decoded form has been edited. For example, a binary value is exported as

    {"value": "ff 00", "value_kind": "bytes", "raw": {"value": {"base64": "/wA=", "shown_crc32": ...}}}

Here `shown_crc32` is the checksum of the decoded form, which reveals an edit. The entries of `raw` are named `key`,
`value`, `header 0`, `header 1` and so on. The entry of a key or value with a schema also has that schema's
`fingerprint`, and for Protobuf the `message`.
"""

from __future__ import annotations

import re
import zlib
from collections.abc import Collection
from contextlib import suppress
from typing import Any, Final
from uuid import UUID

from klamm.schemas.exact_json import write_exact
from klamm.schemas.fingerprints import Fingerprint
from klamm.schemas.record_json import LENIENT, PARTS, as_base64, as_shown, from_base64, read_json_line

SCHEMA_KINDS: Final = {"AVRO": "avro", "PROTOBUF": "protobuf", "JSON": "json schema"}
CSV_HEADER: Final = "partition,offset,timestamp,key,value,headers"
"""The start of an export in CSV, which cannot be read back."""
KCAT_START: Final = re.compile(rb'\{"topic": ?"[^"]+", ?"partition": ?\d+, ?"offset": ?\d+, ?"(tstype|ts|broker)"')
_KCAT_FIELDS: Final = ("tstype", "ts", "broker", "payload")
_RPK_FIELDS: Final = frozenset({"topic", "partition", "offset", "timestamp"})
_LITERAL_KINDS: Final = ("text", "null")
_BINARY_KINDS: Final = ("bytes", "base64", "internal")
_WAY_OUT: Final = "edit the output of `klamm consume --json` instead"
_OWN_FIELDS: Final = ("key_kind", "value_kind", "header_kinds", "raw")


def raw_entry(kind: str, text: str, data: bytes | None) -> dict[str, object] | None:
    """Return the entry in `raw` for data that is shown as `text`, or None if it needs none."""
    if data is None or kind == "text":
        return None
    if kind == "json":
        return {"base64": as_base64(data)}
    return {"base64": as_base64(data), "shown_crc32": _checksum(text)}


def from_export(row: Any, parts_to_encode: Collection[str] = ()) -> Any:
    """Convert a parsed line if it comes from an export, and return any other unchanged. Raises ValueError.

    The key or value stays decoded if it is among `parts_to_encode`, or if the line selects a schema for it.
    """
    if not isinstance(row, dict):
        return row
    if row.get("encoding") == "base64":
        return _from_rest_binary(row)
    if "value_kind" in row:
        return _from_console(row, parts_to_encode)
    if "payload" in row and "offset" in row and "value" not in row:
        return _from_kcat(row)
    return _from_rpk(row) if is_from_rpk(row) else row


def source_digests(row: dict[str, Any], part: str, written: int | UUID) -> frozenset[str] | None:
    """Return the hashes that a valid line has for a part's schema in the source, if any.

    `written` is the id or GUID in the line's record. Returns None if that is not the source's: the line selects a
    subject, its id was edited, or the fingerprint has already led to the target's id.
    """
    choice = row.get(f"{part}_schema")
    if choice is not None and not (isinstance(choice, dict) and "id" in choice):
        return None
    entry = _optional_field(_optional_field(row, "raw", dict), part, dict) if part in row else {}
    fingerprint = Fingerprint.parse(row.get(f"{part}_fingerprint") or entry.get("fingerprint"))
    if fingerprint is None:
        return frozenset()
    has_other_id = isinstance(written, int) and written != fingerprint.source_id
    if has_other_id or (choice is not None and not fingerprint.is_for(choice)):
        return None
    return frozenset({fingerprint.digest, fingerprint.normal_digest} - {""})


def read_record_line(line: bytes, *, is_strict: bool) -> Any:
    """Parse a record's line like `read_json_line`, but accept kcat's strings, which need not be UTF-8."""
    try:
        return read_json_line(line, is_strict=is_strict)
    except ValueError:
        if KCAT_START.match(line):
            with suppress(ValueError, RecursionError):
                return LENIENT.decode(line.decode(errors="surrogateescape"))
        raise


def _from_kcat(row: dict[str, Any]) -> dict[str, Any]:
    """Convert a line of `kcat -J`. Its headers are one list, in which names and values alternate."""
    converted = {name: value for name, value in row.items() if name not in _KCAT_FIELDS}
    converted |= {"timestamp": row.get("ts"), "key": _kcat_data(row.get("key")), "value": _kcat_data(row["payload"])}
    items = row.get("headers") or []
    if not isinstance(items, list) or len(items) % 2:
        raise ValueError('"headers" must be a list of alternating names and values in a dump of kcat')
    pairs = zip(items[::2], items[1::2], strict=True)
    return converted | {"headers": [{"name": name, "value": _kcat_data(value)} for name, value in pairs]}


def is_from_rpk(row: dict[str, Any]) -> bool:
    """Return whether a line has rpk's fields. rpk leaves out an empty list of headers, and calls their name `key`."""
    if not _RPK_FIELDS <= row.keys() <= {*_RPK_FIELDS, *PARTS, "headers"} or row.keys().isdisjoint(PARTS):
        return False
    if "headers" not in row:
        return True
    headers = row["headers"] if isinstance(row["headers"], list) else []
    return bool(headers) and all(isinstance(each, dict) and each.keys() - {"value"} == {"key"} for each in headers)


def _from_rpk(row: dict[str, Any]) -> dict[str, Any]:
    """Convert a record of `rpk topic consume`, in which a tombstone has no value."""
    headers = [{"name": each["key"], "value": each.get("value")} for each in row.get("headers", ())]
    return {"value": None} | row | {"headers": headers}


def _kcat_data(content: object) -> object:
    return as_shown(content.encode(errors="surrogateescape")) if isinstance(content, str) else content


def _from_console(row: dict[str, Any], parts_to_encode: Collection[str]) -> dict[str, Any]:
    """Convert a line of the console's export."""
    if "transaction" in row:
        raise ValueError(f'the record\'s transaction is {row["transaction"]}: remove the line, or its "transaction"')
    converted = {name: value for name, value in row.items() if name not in _OWN_FIELDS}
    raw = _optional_field(row, "raw", dict)
    for part in row.keys() & PARTS:
        kind = row.get(f"{part}_kind", "text")
        entry = _optional_field(raw, part, dict)
        schema_field = f"{part}_schema"
        selects_schema = row.get(schema_field) not in (None, "none")
        will_be_encoded = part in parts_to_encode or selects_schema
        if not will_be_encoded:
            converted[part] = _restore(f"the {part}", row[part], kind, entry)
            if "fingerprint" in entry:
                converted[f"{part}_fingerprint"] = entry["fingerprint"]
        elif kind in SCHEMA_KINDS.values() and schema_field not in row:
            # As in the output of `consume`, the bytes are reused if neither the content nor the schema has changed.
            converted[schema_field] = {name: entry[name] for name in ("base64", "message") if name in entry}
        elif kind in _BINARY_KINDS:
            raise ValueError(f"the {part} ({kind}) cannot be encoded with a schema: export it with a decoder that fits")
    converted["headers"] = _restore_headers(row, raw)
    return converted


def _restore_headers(row: dict[str, Any], raw: dict[str, Any]) -> list[dict[str, object]]:
    """Convert the headers of an exported line, which are pairs of a name and a decoded value."""
    kinds = _optional_field(row, "header_kinds", list)
    pairs = _optional_field(row, "headers", list)
    if not kinds:
        kinds = ["text"] * len(pairs)
    if len(kinds) != len(pairs):  # the kinds and the entries of `raw` are matched to the headers by position
        raise ValueError(f"a header was added or removed beside a binary one: {_WAY_OUT}")
    headers = []
    for index, pair in enumerate(pairs):
        if not isinstance(pair, list) or len(pair) != 2:
            raise ValueError('"headers" must be a list of pairs in an export')
        name, shown = pair
        entry = _optional_field(raw, f"header {index}", dict)
        headers.append({"name": name, "value": _restore(f"header {name}", shown, kinds[index], entry)})
    return headers


def _from_rest_binary(row: dict[str, Any]) -> dict[str, Any]:
    """Convert a line of the REST API's `format=binary`, whose key, value and header values are base64 strings."""
    converted = {name: value for name, value in row.items() if name != "encoding"}
    for part in row.keys() & PARTS:
        converted[part] = _as_binary(row[part])
    converted["headers"] = []
    for header in _optional_field(row, "headers", list):
        if not isinstance(header, dict):
            raise ValueError('with "encoding", each header must be an object with "name" and "value"')
        converted["headers"].append(header | {"value": _as_binary(header.get("value"))})
    return converted


def _as_binary(text: object) -> object:
    return None if text is None else {"base64": text}


def _optional_field(row: dict[str, Any], name: str, container: type) -> Any:
    """Return a field that must be a `container` (list or dict), or an empty one if it is missing. Raises ValueError."""
    value = row.get(name)
    if not value:
        return container()
    if not isinstance(value, container):
        raise ValueError(f'"{name}" does not have the form that the console exports')
    return value


def _restore(place: str, shown: object, kind: object, entry: dict[str, Any]) -> object:
    """Return a key, value or header value in a form that gives its exact bytes. Raises ValueError if there is none.

    `shown` is its decoded form, `entry` is its entry in `raw` (or empty), and `place` names it in error messages.
    """
    if entry and _is_unchanged(shown, kind, entry):
        return {"base64": entry.get("base64")}
    if shown is None or kind in _LITERAL_KINDS:
        return shown
    if kind == "json":
        return write_exact(shown)
    if entry:
        raise ValueError(f"{place} ({kind}) was edited after the export: {_WAY_OUT}")
    raise ValueError(f'{place} ({kind}) has no bytes in "raw": export the records again')


def _is_unchanged(shown: object, kind: object, entry: dict[str, Any]) -> bool:
    """Return whether the decoded form is still what the export wrote."""
    shown_json = write_exact(shown, " ")
    if kind == "json":  # it has no checksum, because the bytes can be decoded again
        original = read_json_line(from_base64(entry.get("base64")), is_strict=False)
        return write_exact(original, " ") == shown_json
    # A string is shown with its quotes if it has a schema, and without them if it is hexadecimal, for example.
    return entry.get("shown_crc32") in (_checksum(shown_json), _checksum(str(shown)))


def _checksum(text: str) -> int:
    return zlib.crc32(text.encode(errors="backslashreplace"))
