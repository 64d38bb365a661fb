"""Reads and writes the bytes with which Confluent's serializers name a schema.

They begin a key or value, or are in a header: the byte 0 and the id, or, only in a header, the byte 1 and the GUID. For
Protobuf, the message indexes follow (`lookup.py`).
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final
from uuid import UUID

ID_BYTES: Final = 5
_GUID_BYTES: Final = 17
_ID_MAGIC: Final = 0
_GUID_MAGIC: Final = 1


def header_name(part: str) -> str:
    """Return the name of the schema id header for `part`, which is "key" or "value"."""
    return f"__{part}_schema_id"


def naming_header(part: str, headers: Iterable[tuple[str, bytes | None]]) -> bytes | None:
    """Return the value of the schema id header for `part`, or None."""
    return dict(headers).get(header_name(part)) if headers else None


def read_id(data: bytes) -> int | None:
    """Return the schema id with which data begins, or None."""
    return int.from_bytes(data[1:ID_BYTES], "big") if len(data) >= ID_BYTES and data[0] == _ID_MAGIC else None


def read_header(header: bytes) -> int | UUID | None:
    """Return the id or GUID in the value of a schema id header, or None."""
    if len(header) >= _GUID_BYTES and header[0] == _GUID_MAGIC:
        return UUID(bytes=header[1:_GUID_BYTES])
    return read_id(header)


def prefix_length(name: int | UUID) -> int:
    return ID_BYTES if isinstance(name, int) else _GUID_BYTES


def id_prefix(schema_id: int) -> bytes:
    return bytes([_ID_MAGIC]) + schema_id.to_bytes(ID_BYTES - 1, "big")


def with_id(data: bytes, schema_id: int) -> bytes:
    """Replace the schema id with which data begins."""
    return id_prefix(schema_id) + data[ID_BYTES:]
