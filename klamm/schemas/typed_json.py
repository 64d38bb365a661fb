"""Restores the times and bytes that a test in another language has sent as JSON, which lacks these types.

A package lists their JSON strings, as in `{"times": ["2026-03-04T12:00:00.000Z"], "bytes": ["/w=="]}`. It cannot mark
them in place, because the project's own serializer may have written the JSON.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from datetime import datetime
from typing import Any

from klamm.schemas.exact_json import FromBase64, FromObject, ListWithBytes, ObjectWithBytes
from klamm.schemas.record_json import PARTS, from_base64


def with_types(arguments: dict[str, Any], types: object) -> dict[str, Any]:
    """Return the arguments of `produce` or `records`, with the types in their keys and values. Raises ValueError."""
    if not isinstance(types, dict) or types.keys() - {"times", "bytes"} or not all(map(_is_strings, types.values())):
        raise ValueError('types must be such as {"times": ["2026-03-04T12:00:00Z"], "bytes": ["/w=="]}')
    times = {text: _time(text) for text in types.get("times", ())}
    binary = {text: _bytes(text) for text in types.get("bytes", ())}

    def as_time(item: Any) -> Any:
        return times.get(item, item) if isinstance(item, str) else item

    def as_bytes(item: Any) -> Any:
        if isinstance(item, dict) and item.keys() == {"base64"} and isinstance(item["base64"], str):
            return binary.get(item["base64"], item)
        # An empty string also stands for empty bytes as it is, and may be a real string in another field.
        return binary.get(item, item) if item and isinstance(item, str) else item

    def typed(data: Any) -> Any:
        if times:
            data = _replaced(data, as_time)
        if not binary:
            return data
        native = _replaced(data, as_bytes)
        if not isinstance(native, dict | list) or native == data:
            return data
        marked = ObjectWithBytes(data) if isinstance(data, dict) else ListWithBytes(data)
        marked.native = native
        return marked

    def typed_parts(fields: Any) -> Any:
        if not isinstance(fields, dict):
            return fields
        return fields | {part: typed(fields[part]) for part in fields.keys() & PARTS}

    result: dict[str, Any] = typed_parts(arguments)
    for name, convert in ("values", typed), ("records", typed_parts):
        if isinstance(result.get(name), list):
            result[name] = [convert(item) for item in result[name]]
    if "where" in result:
        result["where"] = typed_parts(result["where"])
    return result


def _is_strings(items: object) -> bool:
    return isinstance(items, list) and all(isinstance(item, str) for item in items)


def _bytes(text: str) -> bytes:
    data = FromBase64(from_base64(text))
    data.text = text
    return data


def _time(text: str) -> str:
    with suppress(ValueError):  # another spelling, such as Java's with a zone's name, stays a string
        moment = FromObject(text)
        moment.source, moment.is_from_package = datetime.fromisoformat(text), True
        return moment
    return text


def _replaced(value: Any, replace: Callable[[Any], Any]) -> Any:
    value = replace(value)
    if isinstance(value, dict):
        return {name: _replaced(item, replace) for name, item in value.items()}
    return [_replaced(item, replace) for item in value] if isinstance(value, list) else value
