"""Decrypts RC2 (RFC 2268).

This module is needed because Java 8 and OpenSSL 1 use RC2 with 40-bit keys in PKCS #12 files, but `cryptography`
supports only 128-bit keys.
"""

from __future__ import annotations

import struct
from typing import Final

_PI_TABLE: Final = bytes.fromhex(
    "d978f9c419ddb5ed28e9fd794aa0d89dc67e37832b76538e624c6488448bfba2179a59f587b34f1361456d8d09817d32"
    "bd8f40eb86b77b0bf09521225c6b4e8254d66593ce60b21c7356c014a78cf1dc1275ca1f3bbee4d1423dd430a33cb626"
    "6fbf0eda4669075727f21d9bbc944303f811c7f690ef3ee706c3d52fc8661ed708e8eade8052eef784aa72ac354d6a2a"
    "961ad2715a1549744b9fd05e0418a4ecc2e0416e0f51cbcc2491af50a1f47039997c3a8523b8b47afc02365b25559731"
    "2d5dfa98e38a92ae05df2910676cbac9d300e6cfe19ea82c6316013f58e289a90d38341bab33ffb0bb480c5fb9b1cd2e"
    "c5f3db47e5a59c770aa62068fe7fc1ad"
)
_ROTATIONS: Final = (1, 2, 3, 5)


def decrypt_rc2(key: bytes, iv: bytes, data: bytes) -> bytes:
    """Decrypt RC2 in CBC mode, with all key bits effective. Padding is not removed."""
    subkeys, plain = _expand(key), bytearray()
    for start in range(0, len(data) - 7, 8):
        block = data[start : start + 8]
        words = list(struct.unpack("<4H", block))
        for step in range(15, -1, -1):
            for i in (3, 2, 1, 0):
                rotated = words[i] >> _ROTATIONS[i] | words[i] << 16 - _ROTATIONS[i]
                mixed = (words[i - 1] & words[i - 2]) + (~words[i - 1] & words[i - 3])
                words[i] = (rotated - subkeys[4 * step + i] - mixed) & 0xFFFF
            if step in (11, 5):
                for i in (3, 2, 1, 0):
                    words[i] = (words[i] - subkeys[words[i - 1] & 63]) & 0xFFFF
        plain += bytes(a ^ b for a, b in zip(struct.pack("<4H", *words), iv, strict=True))
        iv = block
    return bytes(plain)


def _expand(key: bytes) -> tuple[int, ...]:
    size, table = len(key), bytearray(key)
    while len(table) < 128:
        table.append(_PI_TABLE[(table[-1] + table[-size]) & 0xFF])
    table[-size] = _PI_TABLE[table[-size]]
    for i in range(127 - size, -1, -1):
        table[i] = _PI_TABLE[table[i + 1] ^ table[i + size]]
    return struct.unpack("<64H", table)
