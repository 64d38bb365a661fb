"""Converts Kafka's UUIDs between their two forms: 16 bytes in messages, and unpadded URL-safe base64 in text."""

from __future__ import annotations

import binascii

ZERO = bytes(16)
METADATA_TOPIC_ID = bytes(15) + b"\x01"
"""The topic id of `__cluster_metadata`."""
MIGRATING_DIR = ZERO
UNASSIGNED_DIR = bytes(15) + b"\x01"
LOST_DIR = bytes(15) + b"\x02"
"""The reserved directory id for a replica whose log directory is lost (KIP-858)."""


def uuid_text(value: bytes) -> str:
    """Format a UUID as Kafka does, in 22 characters of URL-safe base64."""
    return binascii.b2a_base64(value, newline=False).rstrip(b"=").replace(b"+", b"-").replace(b"/", b"_").decode()


def uuid_hex(value: bytes) -> str:
    """Format a UUID as in RFC 9562, like Java's `UUID`. This avoids the `uuid` module, which is slow to import."""
    digits = value.hex()
    return f"{digits[:8]}-{digits[8:12]}-{digits[12:16]}-{digits[16:20]}-{digits[20:]}"


def uuid_bytes(text: str) -> bytes:
    """Parse a UUID in Kafka's base64 form into 16 bytes. Raises ValueError."""
    try:
        raw = binascii.a2b_base64(text.replace("-", "+").replace("_", "/") + "=" * (-len(text) % 4), strict_mode=True)
    except (binascii.Error, UnicodeEncodeError) as error:
        raise ValueError(f"{text!r} is not a UUID: {error}") from None
    if len(raw) != 16:
        raise ValueError(f"{text!r} is not a UUID: it has {len(raw)} bytes, not 16")
    return raw
