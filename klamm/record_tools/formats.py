"""The formats in which a key or value without a schema can be shown, with one decoder for each.

A decoder takes bytes and returns a `Shown`. It raises ValueError if the bytes do not fit its format.
"""

from __future__ import annotations

import re
import struct
from functools import partial
from typing import TYPE_CHECKING, Final
from uuid import UUID

from klamm.schemas.exact_json import is_json, read_exact
from klamm.schemas.record_json import as_base64
from klamm.schemas.values import shown_real
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable

    from klamm.schemas.lookup import Form

NUMBERS: Final = {"short": ">h", "int": ">i", "long": ">q", "float": ">f", "double": ">d"}
"""The `struct` formats of Kafka's numeric serializers."""
JSON_OPENING: Final = re.compile(r"\s*+[{\[]")
_CONTROL: Final = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1f\x7f]")


class Shown(NamedTuple):
    """A deserialized key or value.

    `kind` is null, text, json, uuid, bytes, base64, internal, a key of `NUMBERS` or a value of `SCHEMA_KINDS`.
    """

    kind: str
    text: str
    form: Form | None = None
    problem: str | None = None
    """Why the schema or the selected decoder could not decode the data."""


NULL: Final = Shown("null", "")


def decode(data: bytes, decoder: str) -> Shown:
    """Decode `data` with one of `DECODERS`. If it does not fit, fall back to `auto`, and give the reason."""
    try:
        return DECODERS[decoder](data)
    except ValueError as error:
        return _auto(data)._replace(problem=f"this is not {decoder}: {error}")


def guess_scalar(data: bytes) -> Shown:
    """Show `data` as text if it is printable, as a number if it has the size of one, and otherwise as hex."""
    try:
        if not _CONTROL.search(text := data.decode()):
            return Shown("text", text)
    except UnicodeDecodeError:
        pass
    return DECODERS[{4: "int", 8: "long"}.get(len(data), "hex")](data)


def _auto(data: bytes) -> Shown:
    shown = guess_scalar(data)
    is_document = shown.kind == "text" and JSON_OPENING.match(shown.text) and is_json(shown.text)
    return Shown("json", shown.text) if is_document else shown


def _text(data: bytes) -> Shown:
    return Shown("text", data.decode())


def _json(data: bytes) -> Shown:
    text = data.decode()
    read_exact(text)  # for its error message
    return Shown("json", text)


def _number(name: str, data: bytes) -> Shown:
    size = struct.calcsize(NUMBERS[name])
    if len(data) != size:
        raise ValueError(f"it has {len(data)} bytes, not {size}")
    (number,) = struct.unpack(NUMBERS[name], data)
    return Shown(name, str(shown_real(number, is_single=size == 4) if isinstance(number, float) else number))


def _uuid(data: bytes) -> Shown:
    """Decode 16 raw bytes, or the text that Kafka's UUIDSerializer writes."""
    if len(data) == 16:
        return Shown("uuid", str(UUID(bytes=data)))
    text = data.decode()
    UUID(text)  # for its error message
    return Shown("text", text)


def _hex(data: bytes) -> Shown:
    return Shown("bytes", data.hex(" "))


def _base64(data: bytes) -> Shown:
    return Shown("base64", as_base64(data))


DECODERS: Final[dict[str, Callable[[bytes], Shown]]] = {
    "auto": _auto,
    "text": _text,
    "json": _json,
    **{name: partial(_number, name) for name in NUMBERS},
    "uuid": _uuid,
    "hex": _hex,
    "base64": _base64,
}
