"""Derives the keys that a cluster stores instead of a SCRAM password (RFC 5802)."""

from __future__ import annotations

import hashlib
import hmac
from typing import Final

MECHANISMS: Final = {"SCRAM-SHA-256": 1, "SCRAM-SHA-512": 2}
"""Kafka's mechanism codes in requests and metadata records."""
HASHES: Final = {1: "sha256", 2: "sha512"}
ITERATIONS_MIN: Final = 4096
ITERATIONS_MAX: Final = 16384


def salted_password(mechanism: int, password: str, salt: bytes, iterations: int) -> bytes:
    """Derive the salted password with PBKDF2, which takes milliseconds."""
    return hashlib.pbkdf2_hmac(HASHES[mechanism], password.encode(), salt, iterations)


def keys_of(mechanism: int, salted: bytes) -> tuple[bytes, bytes]:
    """Return the (stored key, server key) for a salted password."""
    name = HASHES[mechanism]
    client_key = hmac.digest(salted, b"Client Key", name)
    return hashlib.new(name, client_key).digest(), hmac.digest(salted, b"Server Key", name)
