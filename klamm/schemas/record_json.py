"""The JSON Lines format for records, which `klamm consume` writes and `klamm produce` reads.

A key, value or header value is null, a string if it is valid UTF-8, or else `{"base64": "..."}`. So the format is
lossless.
"""

from __future__ import annotations

import binascii
import json
import math
import re
from collections.abc import Mapping
from contextlib import suppress
from datetime import date, datetime, time
from decimal import Decimal
from typing import TYPE_CHECKING, Any, Final
from uuid import UUID

from klamm.client.producing import NewRecord
from klamm.schemas.exact_json import (
    FromDecimal,
    FromObject,
    FromTuple,
    ListWithBytes,
    Number,
    ObjectWithBytes,
    json_bytes,
    parse_integer,
    read_exact,
    write_exact,
)
from klamm.schemas.wire_prefix import read_id
from klamm.system.iso_times import parse_iso_time
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.client.reading import Consumed
    from klamm.kproto.records import Headers

PARTS: Final = ("key", "value")
SCHEMA_TYPES: Final = {".avsc": "AVRO", ".proto": "PROTOBUF", ".json": "JSON"}
"""Schema types by file extension."""
_OF_SCHEMAS: Final = ("key_schema", "value_schema", "key_fingerprint", "value_fingerprint", "error")
_FIELDS: Final = ("topic", "partition", "offset", "timestamp", "key", "value", "headers")
KNOWN_FIELDS: Final = frozenset((*_FIELDS, *_OF_SCHEMAS))
SCHEMA_FIELDS: Final = {f"{part}_schema": part for part in PARTS}
_AS_PARSED: Final = frozenset(
    {type(None), str, int, bool, Number, FromDecimal, FromObject, ObjectWithBytes, ListWithBytes}
)
"""The types that a parsed line has too, and that need no conversion."""
_BINARY_NUMBER_BYTES: Final = (2, 4, 8)
RECENT_SECONDS: Final = range(10**9, 4 * 10**9)
"""The years 2001 to 2096 in seconds. As milliseconds, they are five weeks of 1970, which a test hardly means."""


def to_json(consumed: Consumed) -> str:
    (topic, partition), (offset, timestamp, key, value, headers, _), _ = consumed
    return _compact(as_json(topic, partition, offset, timestamp, key, value, headers))


def as_json(
    topic: str, partition: int, offset: int, timestamp: int, key: bytes | None, value: bytes | None, headers: Headers
) -> dict[str, Any]:
    shown = [{"name": name, "value": as_shown(data)} for name, data in headers]
    return dict(zip(_FIELDS, (topic, partition, offset, timestamp, as_shown(key), as_shown(value), shown), strict=True))


class DecodedRecord(NamedTuple):
    """A record whose key and value are deserialized if they have a schema, and are raw bytes otherwise.

    With `decode="json"`, plain JSON is deserialized too. `error` says why a key or value could not be deserialized.
    """

    topic: str
    partition: int
    offset: int
    timestamp: int
    key: Any
    value: Any
    headers: Headers
    key_schema: dict[str, Any] | None
    value_schema: dict[str, Any] | None
    error: str | None

    def to_json(self, space: str = "") -> bytes:
        return json_bytes(write_exact(decoded_fields(self), space))


def decoded_fields(record: DecodedRecord) -> dict[str, Any]:
    row = as_json(record.topic, record.partition, record.offset, record.timestamp, None, None, record.headers)
    for part, content, schema in (("key", record.key, record.key_schema), ("value", record.value, record.value_schema)):
        row |= {part: as_shown(content) if isinstance(content, bytes) else content, f"{part}_schema": schema}
    return row | {"error": record.error} if record.error else row


def with_plain_json(record: DecodedRecord) -> DecodedRecord:
    """Deserialize a key and value that have no schema as JSON.

    A key must be an object or array, so that the keys `a` and `1` both stay bytes. The value `null` becomes None
    like a tombstone, so `error` tells them apart.
    """
    if record.key_schema is None and record.key is not None and record.key.lstrip()[:1] in (b"{", b"["):
        with suppress(ValueError):
            record = record._replace(key=read_exact(json_text_of(record.key)))
    if record.value_schema is None and record.value is not None:
        try:
            value = read_exact(json_text_of(record.value))
        except ValueError as error:
            return record._replace(error=record.error or f"the value is not JSON: {error}")
        if value is None:
            return record._replace(
                value=None, error=record.error or "the value is JSON's null, which is not a tombstone"
            )
        return record._replace(value=value)
    return record


def json_text_of(data: bytes) -> str:
    """Decode JSON from UTF-8, UTF-16 or UTF-32. Raises ValueError.

    Data that may be a binary number is read as UTF-8: the 32-bit integer 49 is also "1" in UTF-32.
    """
    encoding = json.detect_encoding(data)
    text = data.decode(encoding)
    lacks_byte_order_mark = encoding.endswith(("-le", "-be"))
    if lacks_byte_order_mark and len(data) in _BINARY_NUMBER_BYTES and not text.startswith(("{", "[")):
        return data.decode()
    return text


def from_python(fields: Mapping[str, Any], *, is_filter: bool = False) -> dict[str, Any]:
    """Convert a record's fields from Python's types to those of a parsed line. Raises ValueError.

    A key, value or header value may be bytes. Inside JSON, dates, times and UUIDs become strings. A key or value can
    contain bytes only if it has a schema, or belongs to a filter, which may meet records that have one.
    """
    row = dict(fields)
    try:
        for field, part in SCHEMA_FIELDS.items():
            if part in row:
                has_schema = row.get(field) not in (None, "none")
                row[part] = _shown_data(row[part], part, allows_bytes=has_schema or is_filter)
        if "headers" in row and isinstance(headers := row["headers"], Mapping | list | tuple):
            row["headers"] = [_header(each) for each in (headers.items() if isinstance(headers, Mapping) else headers)]
    except RecursionError:
        raise ValueError("the JSON is nested too deeply, or contains itself") from None
    if isinstance(row.get("timestamp"), (str, datetime)):
        row["timestamp"] = time_ms(row["timestamp"])
    return row


def time_ms(moment: str | datetime) -> int:
    """Convert a datetime or an ISO 8601 string to milliseconds since the epoch. Raises ValueError.

    As in Python, a datetime without a time zone is in local time. A string without one is in UTC.
    """
    if isinstance(moment, str):
        moment = parse_iso_time(moment)
    return math.floor(round(moment.timestamp() * 1000, 3))


def doubt_about_unit(name: str, value: object) -> str:
    """Return a warning if a time in milliseconds would be a recent time in seconds, or else "".

    It is not refused, because a test may use any number as a timestamp.
    """
    number = int(value) if isinstance(value, str) and re.fullmatch("[0-9]{1,19}", value) else value
    if type(number) is not int or number not in RECENT_SECONDS:
        return ""
    return f"{name} takes milliseconds since the epoch, but {number} looks like seconds; multiply it by 1000"


def _header(header: Any) -> Any:
    if isinstance(header, list | tuple) and len(header) == 2:
        name, value = header
        header = {"name": name, "value": value}
    return header | {"value": _shown_data(header["value"], "a header")} if _is_header(header) else header


def _shown_data(data: object, place: str, *, allows_bytes: bool = False) -> Any:
    if isinstance(data, (bytes, bytearray, memoryview)):
        return bytes(data)
    if isinstance(data, (list, tuple)) and data and isinstance(data[0], bytes) and not allows_bytes:
        raise ValueError(
            f"{place} contains {data[0]!r:.80}, which JSON cannot express; for several records, use values"
        )
    return _json_value(data, place, allows_bytes)


def _json_value(value: object, place: str, allows_bytes: bool) -> Any:
    if type(value) in _AS_PARSED:
        return value
    if type(value) is float and math.isfinite(value):
        return Number(repr(value))
    if isinstance(value, (list, tuple)):
        items = [item if type(item) in _AS_PARSED else _json_value(item, place, allows_bytes) for item in value]
        return FromTuple(items) if isinstance(value, (tuple, FromTuple)) else items
    if isinstance(value, (dict, Mapping)):  # the check for a dict is much faster
        for name in value:
            if not isinstance(name, str):
                raise ValueError(f"{place} has the field name {name!r:.80}, but JSON needs strings")
        return {
            name: item if type(item) in _AS_PARSED else _json_value(item, place, allows_bytes)
            for name, item in value.items()
        }
    if isinstance(value, Decimal):
        return FromDecimal(str(value))
    if isinstance(value, str | int | float):  # also enums
        return LENIENT.decode(json.dumps(value))
    if isinstance(value, date | time | UUID):
        text = FromObject(value if isinstance(value, UUID) else value.isoformat())
        text.source = value
        return text
    hint = "serialize it first"
    if isinstance(value, bytes | bytearray | memoryview):
        if allows_bytes:
            return bytes(value)
        hint = "pass a string, or use an Avro or Protobuf schema"
    raise ValueError(f"{place} contains {value!r:.80}, which JSON cannot express; {hint}")


def read_json_line(line: bytes, *, is_strict: bool) -> Any:
    """Parse a line without reformatting numbers. `is_strict` rejects NaN and Infinity. Raises ValueError."""
    try:
        return read_exact(line.decode()) if is_strict else LENIENT.decode(line.decode())
    except RecursionError:
        raise ValueError("invalid JSON: it is nested too deeply") from None
    except ValueError as error:
        raise ValueError(f"invalid JSON: {getattr(error, 'msg', error)}") from None


def from_object(row: Any) -> NewRecord:
    """Convert a parsed line into a record, ignoring its topic and offset. Raises ValueError.

    Keys and values that are objects, arrays or numbers are sent as JSON.
    """
    if not isinstance(row, dict) or "value" not in row or not KNOWN_FIELDS.issuperset(row):
        raise ValueError(f'expected an object with "value", and no other fields than {", ".join(_FIELDS)}')
    for field, part in SCHEMA_FIELDS.items():
        if row.get(field) not in (None, "none"):
            raise ValueError(f'"{field}" needs --registry, or for Protobuf without a schema id --{part}-proto')
    headers = _header_pairs(row["headers"]) if row.get("headers") else ()
    partition = _number(row, "partition", 0, 1 << 31) if "partition" in row else None
    timestamp = _timestamp(row) if "timestamp" in row else None
    return NewRecord(partition, as_bytes(row.get("key")), as_bytes(row["value"]), headers, timestamp)


def _header_pairs(headers: Any) -> Headers:
    if isinstance(headers, dict):
        headers = [{"name": name, "value": value} for name, value in headers.items()]
    if not isinstance(headers, list) or not all(map(_is_header, headers)):
        raise ValueError('"headers" must be a list of objects with "name" and "value"')
    return tuple([(header["name"].encode().decode(), as_bytes(header["value"])) for header in headers])


def _timestamp(row: dict[str, Any]) -> int | None:
    text = row.get("timestamp")
    if not isinstance(text, str):
        return _number(row, "timestamp", -1, 1 << 63)
    with suppress(ValueError):
        if not text.isdigit() and (number := time_ms(text)) >= 0:  # Python reads some strings of digits as dates
            return number
    raise ValueError('"timestamp" must be a whole number of milliseconds, or a time such as "2026-12-24T18:00Z"')


def _is_header(header: Any) -> bool:
    return isinstance(header, dict) and header.keys() == {"name", "value"} and isinstance(header["name"], str)


def _number(row: dict[str, Any], name: str, low: int, stop: int) -> int | None:
    number = row.get(name)
    if number is None or (type(number) is int and low <= number < stop):
        return number
    raise ValueError(f'"{name}" must be a whole number from {low}')


def apparent_schema_id(data: bytes) -> int | None:
    """Return the schema id with which data seems to begin, without asking a registry.

    Registries count from 1 or 100,001. A long that is small would have the id 0, and a timestamp one of about 107,000.
    """
    schema_id = read_id(data)
    limit = 10_000 if len(data) == 8 else 1 << 24
    return schema_id if schema_id and schema_id < limit else None


def as_shown(data: bytes | None) -> Any:
    if data is None:
        return None
    try:
        return data.decode()
    except UnicodeDecodeError:
        return {"base64": as_base64(data)}


def as_base64(data: bytes) -> str:
    return binascii.b2a_base64(data, newline=False).decode()


def from_base64(text: Any) -> bytes:
    try:
        return binascii.a2b_base64(text, strict_mode=True)
    except (ValueError, TypeError) as error:
        raise ValueError(f"invalid base64: {error}") from None


def as_bytes(shown: Any) -> bytes | None:
    """Return the bytes of a key, value or header value of a parsed line. Raises ValueError."""
    if shown is None or isinstance(shown, bytes):
        return shown
    if isinstance(shown, dict) and shown.keys() == {"base64"}:
        return from_base64(shown["base64"])
    return shown.encode() if isinstance(shown, str) else json_bytes(write_exact(shown))


LENIENT: Final = json.JSONDecoder(parse_float=Number, parse_int=parse_integer, parse_constant=Number)
_compact: Final = json.JSONEncoder(ensure_ascii=False, separators=(",", ":")).encode
