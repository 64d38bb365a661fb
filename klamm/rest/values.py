"""The fields of requests, and their keys and values as bytes for the formats without a schema."""

from __future__ import annotations

import base64
import binascii
from collections.abc import Callable
from typing import Any, Final

from klamm.rest.errors import RestError
from klamm.schemas.exact_json import json_bytes, write_exact

Json = dict[str, Any]


def from_json(value: Any) -> bytes:
    """Raises RestError."""
    try:
        return json_bytes(write_exact(value))
    except ValueError as error:
        raise RestError(400, str(error)) from None


def from_base64(value: Any) -> bytes:
    """Raises RestError."""
    if not isinstance(value, str):
        raise RestError(400, f"data={from_json(value).decode()[:200]} is not a base64 string.")
    text = "".join(value.split()).replace("-", "+").replace("_", "/")
    try:
        return base64.b64decode(text + "=" * (-len(text) % 4), validate=True)
    except (binascii.Error, ValueError):
        raise RestError(400, f"data={from_json(value).decode()[:200]} is not a valid base64 string.") from None


def from_text(value: Any) -> bytes:
    """Raises RestError."""
    if not isinstance(value, str):
        raise RestError(400, f"data={from_json(value).decode()[:200]} is not a string.")
    try:
        return value.encode()
    except UnicodeEncodeError:
        raise RestError(400, "data has half of a surrogate pair, which is not valid Unicode.") from None


Encoder = Callable[[Any], bytes]
ENCODERS: Final[dict[str, Encoder]] = {"JSON": from_json, "BINARY": from_base64, "STRING": from_text}


def encoded(encoder: Encoder, value: Any) -> bytes | None:
    """JSON's null is a record without a key or value."""
    return None if value is None else encoder(value)


def as_object(tree: Any, name: str) -> Json:
    """Raises RestError."""
    if not isinstance(tree, dict):
        raise RestError(422, f"{name} must be a JSON object")
    return tree


def check_fields(tree: Json, known: frozenset[str]) -> None:
    """Refuse misspelt fields, which would be ignored otherwise. Raises RestError."""
    for name in tree:
        if name not in known:
            raise RestError(422, f"Unrecognized field: {name}; expected {', '.join(sorted(known))}")


def optional(tree: Json, name: str, kind: type, text: str) -> Any:
    """A field of the type `kind`, or None. A number can be a text. Raises RestError."""
    value = tree.get(name)
    if kind is int and isinstance(value, str) and value.strip().removeprefix("-").isdecimal() and len(value) < 20:
        return int(value)
    if value is None or (isinstance(value, kind) and not (kind is int and isinstance(value, bool))):
        return value
    raise RestError(422, f"{name} must be {text}")
