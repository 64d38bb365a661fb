"""Unseeded 64-bit XXH3, which Kafka uses for the topic hashes in group records.

Pure Python is fast enough, because inputs are short and results are cached.
"""

from __future__ import annotations

import struct
from typing import Final

_SECRET: Final = bytes.fromhex(
    "b8fe6c3923a44bbe7c01812cf721ad1cded46de9839097db7240a4a4b7b3671fcb79e64eccc0e578825ad07dccff7221b8084674f743248e"
    "e03590e6813a264c3c2852bb91c300cb88d0658b1b532ea371644897a20df94e3819ef46a9deacd8a8fa763fe39c343ff9dcbbc7c70b4f1d"
    "8a51e04bcdb45931c89f7ec9d9787364eac5ac8334d3ebc3c581a0fffa1363eb170ddd51b7f0da49d316552629d4689e2b16be587d47a1fc"
    "8ff8b8d17ad031ce45cb3a8f95160428afd7fbcabb4b407e"
)
_32_1: Final = 0x9E3779B1
_32_2: Final = 0x85EBCA77
_32_3: Final = 0xC2B2AE3D
_64_1: Final = 0x9E3779B185EBCA87
_64_2: Final = 0xC2B2AE3D27D4EB4F
_64_3: Final = 0x165667B19E3779F9
_64_4: Final = 0x85EBCA77C2B2AE63
_64_5: Final = 0x27D4EB2F165667C5
_MASK: Final = 0xFFFFFFFFFFFFFFFF
_MASK32: Final = 0xFFFFFFFF
_STRIPE: Final = 64
_STRIPES_PER_BLOCK: Final = 16
_LANES: Final = struct.Struct("<8Q")


def xxh3_64(data: bytes) -> int:
    """Return the hash of `data` as a signed number, like a Java `long`."""
    size = len(data)
    if size <= 16:
        result = _short(data)
    elif size <= 240:
        result = _medium(data)
    else:
        result = _long(data)
    return result - (1 << 64) if result >> 63 else result


def _read(data: bytes, at: int, size: int = 8) -> int:
    return int.from_bytes(data[at : at + size], "little")


def _key(at: int) -> int:
    return _read(_SECRET, at)


def _fold(a: int, b: int) -> int:
    product = a * b
    return (product ^ product >> 64) & _MASK


def _avalanche(h: int) -> int:
    h ^= h >> 37
    h = h * 0x165667919E3779F9 & _MASK
    return h ^ h >> 32


def _old_avalanche(h: int) -> int:
    h = (h ^ h >> 33) * _64_2 & _MASK
    h = (h ^ h >> 29) * _64_3 & _MASK
    return h ^ h >> 32


def _short(data: bytes) -> int:
    size = len(data)
    if size > 8:
        low = _read(data, 0) ^ _key(24) ^ _key(32)
        high = _read(data, size - 8) ^ _key(40) ^ _key(48)
        swapped = int.from_bytes(low.to_bytes(8, "little"), "big")
        return _avalanche(size + swapped + high + _fold(low, high) & _MASK)
    if size > 3:
        h = (_read(data, size - 4, 4) + (_read(data, 0, 4) << 32)) ^ _key(8) ^ _key(16)
        h ^= (h << 49 | h >> 15) & _MASK ^ (h << 24 | h >> 40) & _MASK
        h = h * 0x9FB21C651E98DF25 & _MASK
        h = (h ^ (h >> 35) + size) * 0x9FB21C651E98DF25 & _MASK
        return h ^ h >> 28
    if size:
        combined = data[0] << 16 | data[size >> 1] << 24 | data[-1] | size << 8
        return _old_avalanche(combined ^ _read(_SECRET, 0, 4) ^ _read(_SECRET, 4, 4))
    return _old_avalanche(_key(56) ^ _key(64))


def _medium(data: bytes) -> int:
    size = len(data)

    def mix(at: int, key: int) -> int:
        return _fold(_read(data, at) ^ _key(key), _read(data, at + 8) ^ _key(key + 8))

    total = size * _64_1
    if size <= 128:
        for pair in range((size - 1) // 32 + 1):
            total += mix(16 * pair, 32 * pair) + mix(size - 16 * (pair + 1), 32 * pair + 16)
        return _avalanche(total & _MASK)
    total = _avalanche((total + sum(mix(16 * i, 16 * i) for i in range(8))) & _MASK)
    total += sum(mix(16 * i, 16 * (i - 8) + 3) for i in range(8, size // 16))
    return _avalanche((total + mix(size - 16, 119)) & _MASK)


def _long(data: bytes) -> int:
    size = len(data)
    lanes = [_32_3, _64_1, _64_2, _64_3, _64_4, _32_2, _64_5, _32_1]

    def accumulate(at: int, key: int) -> None:
        values = _LANES.unpack_from(data, at)
        for lane, (value, secret) in enumerate(zip(values, _LANES.unpack_from(_SECRET, key), strict=True)):
            mixed = value ^ secret
            lanes[lane ^ 1] = lanes[lane ^ 1] + value & _MASK
            lanes[lane] = lanes[lane] + (mixed & _MASK32) * (mixed >> 32) & _MASK

    last_key = len(_SECRET) - _STRIPE
    for stripe in range((size - 1) // _STRIPE):
        position = stripe % _STRIPES_PER_BLOCK
        accumulate(stripe * _STRIPE, 8 * position)
        if position == _STRIPES_PER_BLOCK - 1:
            for lane, secret in enumerate(_LANES.unpack_from(_SECRET, last_key)):
                lanes[lane] = (lanes[lane] ^ lanes[lane] >> 47 ^ secret) * _32_1 & _MASK
    accumulate(size - _STRIPE, last_key - 7)
    folded = sum(_fold(lanes[i] ^ _key(11 + 8 * i), lanes[i + 1] ^ _key(19 + 8 * i)) for i in range(0, 8, 2))
    return _avalanche(size * _64_1 + folded & _MASK)
