"""The fields of requests, and their keys and values as bytes for the formats without a schema."""

from __future__ import annotations

import base64
import binascii
from collections.abc import Callable
from typing import Any, Final

from klamm.rest.errors import RestError
from klamm.schemas.json_text import compact_json

Json = dict[str, Any]


def from_json(value: Any) -> bytes:
    return compact_json(value).encode("utf-8", "replace")


def from_base64(value: Any) -> bytes:
    """Raises RestError."""
    if not isinstance(value, str):
        raise RestError(400, f"data={compact_json(value)[:200]} is not a base64 string.")
    text = "".join(value.split()).replace("-", "+").replace("_", "/")
    try:
        return base64.b64decode(text + "=" * (-len(text) % 4), validate=True)
    except (binascii.Error, ValueError):
        raise RestError(400, f"data={compact_json(value)[:200]} is not a valid base64 string.") from None


def as_base64(data: bytes) -> str:
    return base64.b64encode(data).decode("ascii")


def from_text(value: Any) -> bytes:
    """Raises RestError."""
    if not isinstance(value, str):
        raise RestError(400, f"data={compact_json(value)[:200]} is not a string.")
    return value.encode("utf-8", "replace")


Encoder = Callable[[Any], bytes]
ENCODERS: Final[dict[str, Encoder]] = {"JSON": from_json, "BINARY": from_base64, "STRING": from_text}


def encoded(encoder: Encoder | None, value: Any) -> bytes | None:
    """JSON's null is a record without a key or value, which needs no encoder."""
    return None if value is None or encoder is None else encoder(value)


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
