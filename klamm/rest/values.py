"""Validates request fields, and serializes keys and values in the formats that have no schema."""

from __future__ import annotations

import base64
import binascii
from collections.abc import Callable, Collection
from typing import Any, Final

from klamm.rest.errors import RestError
from klamm.schemas.exact_json import json_bytes, write_exact

Json = dict[str, Any]

_DESCRIPTIVE: Final = frozenset({
    "kind", "metadata", "cluster_id", "topic_name", "broker_id", "is_default", "is_read_only", "is_sensitive", "source",
    "synonyms", "size",
})  # fmt: skip
"""The fields with which Confluent's responses only describe a resource."""


def from_json(value: Any) -> bytes:
    """Serialize a value as JSON. Raises RestError if it is nested too deeply."""
    try:
        return json_bytes(write_exact(value))
    except ValueError as error:
        raise RestError(400, str(error)) from None


def from_base64(value: Any) -> bytes:
    """Decode standard or URL-safe base64, with or without padding. Raises RestError if it is invalid."""
    if not isinstance(value, str):
        raise RestError(400, f"data={from_json(value).decode()[:200]} is not a base64 string.")
    parts = value.split()
    text = "".join(parts).replace("-", "+").replace("_", "/")
    try:
        if " " in value.strip() and any(len(part) % 4 for part in parts[:-1]):
            raise ValueError("this is plain text, such as 'hello world', and not wrapped base64")
        return base64.b64decode(text + "=" * (-len(text) % 4), validate=True)
    except (binascii.Error, ValueError):
        raise RestError(400, f"data={from_json(value).decode()[:200]} is not a valid base64 string.") from None


def from_text(value: Any) -> bytes:
    """Encode a string as UTF-8. Raises RestError for other values."""
    if not isinstance(value, str):
        raise RestError(400, f"data={from_json(value).decode()[:200]} is not a string.")
    try:
        return value.encode()
    except UnicodeEncodeError:
        raise RestError(400, "data contains a lone surrogate, which is not valid Unicode.") from None


Encoder = Callable[[Any], bytes]
ENCODERS: Final[dict[str, Encoder]] = {"JSON": from_json, "BINARY": from_base64, "STRING": from_text}


def encoded(encoder: Encoder, value: Any) -> bytes | None:
    """Serialize a value with `encoder`. JSON null becomes a null key or value."""
    return None if value is None else encoder(value)


def as_object(tree: Any, name: str) -> Json:
    """Return `tree` if it is a JSON object, and raise RestError otherwise."""
    if not isinstance(tree, dict):
        raise RestError(422, f"{name} must be a JSON object")
    return tree


def check_fields(tree: Json, known: frozenset[str]) -> None:
    """Raise RestError for unknown fields, so that misspelled ones are not silently ignored."""
    for name in tree:
        if name not in known:
            raise RestError(422, f"Unrecognized field: {name}; expected {', '.join(sorted(known))}")


def refuse_unused(tree: Json, used: Collection[str], place: str = "the body") -> None:
    """Raise RestError for a field that would have no effect.

    Generated clients send every field, with null for those that are not set, and may return what they have read.
    """
    for name, value in tree.items():
        if name not in used and name not in _DESCRIPTIVE and value is not None:
            effective = ", ".join(sorted(used))
            raise RestError(400, f"Bad Request: the field {name[:200]!r} of {place} has no effect; use {effective}")


def optional(tree: Json, name: str, kind: type, text: str) -> Any:
    """Return the field `name` of a JSON object, or None if it is missing. The value must have the type `kind`.

    An integer can also be given as a string. A value of any other type raises RestError, whose message uses `text` to
    describe the expected type.
    """
    value = tree.get(name)
    if kind is int and isinstance(value, str) and value.strip().removeprefix("-").isdecimal() and len(value) < 20:
        return int(value)
    if value is None or (isinstance(value, kind) and not (kind is int and isinstance(value, bool))):
        return value
    raise RestError(422, f"{name} must be {text}")
