"""The encoding of Protobuf messages, as far as descriptors need it."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, TypeAlias

from klamm.kproto.codec_writer import write_uvarint
from klamm.schemas.parsed import InvalidSchemaError

Fields: TypeAlias = dict[int, list[Any]]
"""Number -> values in order: an int, or bytes for texts and messages."""


def encode(fields: Iterable[tuple[int, int | str | bytes]]) -> bytes:
    """Encode fields in the given order."""
    data = bytearray()
    for number, value in fields:
        if isinstance(value, int):
            data += write_uvarint(number << 3) + write_uvarint(value & 0xFFFFFFFFFFFFFFFF)
        else:
            raw = value.encode("utf-8", "replace") if isinstance(value, str) else value
            data += write_uvarint(number << 3 | 2) + write_uvarint(len(raw)) + raw
    return bytes(data)


def read(data: Any) -> Fields:
    """The fields of a message. Raises InvalidSchemaError."""
    fields: Fields = {}
    position = 0
    if not isinstance(data, bytes):
        raise InvalidSchemaError("invalid descriptor: a message was expected")
    while position < len(data):
        tag, position = _read_varint(data, position)
        kind = tag & 7
        value: int | bytes
        if kind == 0:
            value, position = _read_varint(data, position)
        elif kind in (1, 5):
            end = position + (8 if kind == 1 else 4)
            value, position = int.from_bytes(data[position:end], "little"), end
        elif kind == 2:
            size, position = _read_varint(data, position)
            value, position = data[position : position + size], position + size
        else:
            raise InvalidSchemaError(f"invalid descriptor: wire type {kind}")
        if position > len(data):
            raise InvalidSchemaError("invalid descriptor: it is cut off")
        fields.setdefault(tag >> 3, []).append(value)
    return fields


def _read_varint(data: bytes, position: int) -> tuple[int, int]:
    value = shift = 0
    while position < len(data) and shift < 70:
        byte = data[position]
        position += 1
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            return value, position
        shift += 7
    raise InvalidSchemaError("invalid descriptor: it is cut off")


def text_of(fields: Fields, number: int) -> str:
    values = fields.get(number)
    return values[-1].decode("utf-8", "replace") if values and isinstance(values[-1], bytes) else ""


def int_of(fields: Fields, number: int, default: int = 0) -> int:
    values = fields.get(number)
    value = values[-1] if values and isinstance(values[-1], int) else default
    return value - (1 << 64) if value >> 63 else value
