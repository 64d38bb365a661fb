"""Reads Java key stores of the types JKS and JCEKS."""

from __future__ import annotations

import hashlib
import hmac
import struct
from typing import Final

from klamm.tuples import NamedTuple

_MAGICS: Final = (b"\xfe\xed\xfe\xed", b"\xce\xce\xce\xce")
_PRIVATE_KEY, _TRUSTED, _SECRET_KEY = 1, 2, 3
_DIGEST: Final = 20
_WHITENER: Final = b"Mighty Aphrodite"


class JksEntry(NamedTuple):
    """A key store entry. `key` is a still encrypted PKCS #8 private key, or None for a trusted certificate."""

    alias: str
    key: bytes | None
    chain: list[bytes]


class _Reader:
    def __init__(self, data: bytes) -> None:
        self._data, self.position = data, 0

    def take(self, size: int) -> bytes:
        end = self.position + size
        if size < 0 or end > len(self._data):
            raise ValueError("the key store is truncated")
        taken, self.position = self._data[self.position : end], end
        return taken

    def number(self) -> int:
        return int(struct.unpack(">I", self.take(4))[0])

    def text(self) -> str:
        return self.take(struct.unpack(">H", self.take(2))[0]).decode("utf-8", "replace")


def is_jks(data: bytes) -> bool:
    return data.startswith(_MAGICS)


def read_jks(data: bytes, password: str | None) -> list[JksEntry]:
    """Parse a key store. Its integrity is checked unless `password` is None. Raises ValueError."""
    reader = _Reader(data)
    if reader.take(4) not in _MAGICS or reader.number() not in (1, 2):
        raise ValueError("the file is not a Java key store")
    entries = []
    for _ in range(reader.number()):
        kind, alias = reader.number(), reader.text()
        reader.take(8)  # the date
        if kind == _PRIVATE_KEY:
            key = reader.take(reader.number())
            entries.append(JksEntry(alias, key, [_certificate(reader) for _ in range(reader.number())]))
        elif kind == _TRUSTED:
            entries.append(JksEntry(alias, None, [_certificate(reader)]))
        elif kind == _SECRET_KEY:
            raise ValueError(f"the entry {alias!r} is a secret key, which klamm cannot read: remove it with keytool")
        else:
            raise ValueError(f"the key store has an entry of the unknown kind {kind}")
    if password is not None:
        expected = hashlib.sha1(password.encode("utf-16-be") + _WHITENER + data[: reader.position]).digest()
        if not hmac.compare_digest(expected, reader.take(_DIGEST)):
            raise ValueError("the password is wrong, or the key store is damaged")
    return entries


def _certificate(reader: _Reader) -> bytes:
    reader.text()  # the type
    return reader.take(reader.number())
