"""The JSON Lines format for records, which `klamm consume` writes and `klamm produce` reads.

A key, value or header value is null, a string if it is valid UTF-8, or else `{"base64": "..."}`. So the format is
lossless.
"""

from __future__ import annotations

import binascii
import json
from typing import TYPE_CHECKING, Any, Final

from klamm.client.producing import NewRecord
from klamm.schemas.exact_json import Number, json_bytes, parse_integer, read_exact, write_exact
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.client.reading import Consumed
    from klamm.kproto.records import Headers

PARTS: Final = ("key", "value")
SCHEMA_TYPES: Final = {".avsc": "AVRO", ".proto": "PROTOBUF", ".json": "JSON"}
"""Schema types by file extension."""
_OF_SCHEMAS: Final = ("key_schema", "value_schema", "error")
_FIELDS: Final = ("topic", "partition", "offset", "timestamp", "key", "value", "headers")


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

    `error` says why a key or value with a schema id could not be deserialized.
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
        row = as_json(self.topic, self.partition, self.offset, self.timestamp, None, None, self.headers)
        for part, content, schema in (("key", self.key, self.key_schema), ("value", self.value, self.value_schema)):
            row |= {part: content if schema else as_shown(content), f"{part}_schema": schema}
        return json_bytes(write_exact(row | {"error": self.error} if self.error else row, space))


def from_json(line: bytes) -> NewRecord:
    """Parse a line into a record, ignoring its topic and offset. Raises ValueError.

    Keys and values that are objects, arrays or numbers are sent as JSON.
    """
    return from_object(read_json_line(line, is_strict=False))


def read_json_line(line: bytes, *, is_strict: bool) -> Any:
    """Parse a line without reformatting numbers. `is_strict` rejects NaN and Infinity. Raises ValueError."""
    try:
        return read_exact(line.decode()) if is_strict else LENIENT.decode(line.decode())
    except (ValueError, RecursionError) as error:
        raise ValueError(f"invalid JSON: {getattr(error, 'msg', error)}") from None


def from_object(row: Any) -> NewRecord:
    """Convert a parsed line into a record, like `from_json`."""
    if not isinstance(row, dict) or "value" not in row or row.keys() - {*_FIELDS, *_OF_SCHEMAS}:
        raise ValueError(f'expected an object with "value", and no other fields than {", ".join(_FIELDS)}')
    for part in PARTS:
        if row.get(f"{part}_schema") not in (None, "none"):
            raise ValueError(f'"{part}_schema" needs --registry')
    headers = row.get("headers") or []
    if isinstance(headers, dict):
        headers = [{"name": name, "value": value} for name, value in headers.items()]
    if not isinstance(headers, list) or not all(_is_header(header) for header in headers):
        raise ValueError('"headers" must be a list of objects with "name" and "value"')
    pairs = tuple((header["name"].encode().decode(), _data(header["value"])) for header in headers)
    partition, timestamp = _number(row, "partition", 0, 1 << 31), _number(row, "timestamp", -1, 1 << 63)
    return NewRecord(partition, _data(row.get("key")), _data(row["value"]), pairs, timestamp)


def _is_header(header: Any) -> bool:
    return isinstance(header, dict) and header.keys() == {"name", "value"} and isinstance(header["name"], str)


def _number(row: dict[str, Any], name: str, low: int, stop: int) -> int | None:
    number = row.get(name)
    if number is None or (type(number) is int and low <= number < stop):
        return number
    raise ValueError(f'"{name}" must be a whole number from {low}')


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


def _data(shown: Any) -> bytes | None:
    if shown is None:
        return None
    if isinstance(shown, dict) and shown.keys() == {"base64"}:
        return from_base64(shown["base64"])
    return shown.encode() if isinstance(shown, str) else json_bytes(write_exact(shown))


LENIENT: Final = json.JSONDecoder(parse_float=Number, parse_int=parse_integer, parse_constant=Number)
_compact: Final = json.JSONEncoder(ensure_ascii=False, separators=(",", ":")).encode
