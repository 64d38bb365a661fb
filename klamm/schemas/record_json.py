"""Records as lines of JSON, which `klamm consume` writes and `klamm produce` reads.

A key, value or header value is a string if it is UTF-8, otherwise `{"base64": "..."}`, or null. So nothing is lost.
"""

from __future__ import annotations

import binascii
import json
from typing import TYPE_CHECKING, Any, Final

from klamm.client.producing import NewRecord

if TYPE_CHECKING:
    from klamm.client.reading import Consumed
    from klamm.kproto.records import Headers

_FIELDS: Final = ("topic", "partition", "offset", "timestamp", "key", "value", "headers")


def to_json(consumed: Consumed) -> str:
    (topic, partition), (offset, timestamp, key, value, headers, _), _ = consumed
    return _compact(as_json(topic, partition, offset, timestamp, key, value, headers))


def as_json(
    topic: str, partition: int, offset: int, timestamp: int, key: bytes | None, value: bytes | None, headers: Headers
) -> dict[str, Any]:
    shown = [{"name": name, "value": _shown(data)} for name, data in headers]
    return dict(zip(_FIELDS, (topic, partition, offset, timestamp, _shown(key), _shown(value), shown), strict=True))


def from_json(line: bytes) -> NewRecord:
    """The record of a line, without its topic and offset. Other JSON as a key or value is sent as its text.

    Raises ValueError.
    """
    try:
        row = json.loads(line.decode())
    except (ValueError, RecursionError) as error:
        raise ValueError(f"invalid JSON: {getattr(error, 'msg', error)}") from None
    return from_object(row)


def from_object(row: Any) -> NewRecord:
    """The same for a parsed line."""
    if not isinstance(row, dict) or "value" not in row or row.keys() - _FIELDS:
        raise ValueError(f'expected an object with "value", and no other fields than {", ".join(_FIELDS)}')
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


def _shown(data: bytes | None) -> Any:
    if data is None:
        return None
    try:
        return data.decode()
    except UnicodeDecodeError:
        return {"base64": binascii.b2a_base64(data, newline=False).decode()}


def _data(shown: Any) -> bytes | None:
    if shown is None:
        return None
    if isinstance(shown, dict) and shown.keys() == {"base64"}:
        try:
            return binascii.a2b_base64(shown["base64"], strict_mode=True)
        except (ValueError, TypeError) as error:
            raise ValueError(f"invalid base64: {error}") from None
    return (shown if isinstance(shown, str) else _compact(shown)).encode()


_compact: Final = json.JSONEncoder(ensure_ascii=False, separators=(",", ":")).encode
