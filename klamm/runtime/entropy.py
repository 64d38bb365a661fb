"""Randomness. No other module draws random numbers, so that simulations and tests can repeat a run from its seed."""

from __future__ import annotations

import os
import random
from typing import Final, Protocol

_GENERATOR: Final = random.Random()
"""A private generator, because a test in this process may have seeded the global one."""


class Entropy(Protocol):
    """A node's source of randomness."""

    def uuid(self) -> bytes:
        """Return a version 4 UUID as 16 bytes, never one that Kafka reserves."""
        ...

    def random(self) -> float:
        """Return a float in [0, 1)."""
        ...

    def randrange(self, stop: int) -> int:
        """Return an int in [0, stop)."""
        ...


def uuid4_bytes(raw: bytes) -> bytes:
    """Return the 16 bytes of `raw` with the version 4 and variant bits of RFC 9562 set."""
    b = bytearray(raw)
    b[6] = b[6] & 0x0F | 0x40
    b[8] = b[8] & 0x3F | 0x80
    return bytes(b)


def _starts_with_dash(raw: bytes) -> bool:
    """Return whether the base64 form begins with '-'. Kafka avoids that because tools would read it as an option."""
    return raw[0] >> 2 == 62


class SystemEntropy:
    """The operating system's randomness."""

    def uuid(self) -> bytes:
        while _starts_with_dash(raw := uuid4_bytes(os.urandom(16))):
            pass
        return raw

    def random(self) -> float:
        return _GENERATOR.random()

    def randrange(self, stop: int) -> int:
        return _GENERATOR.randrange(stop)


class SeededEntropy:
    """Randomness that is reproducible with a seed, for simulations and tests."""

    def __init__(self, seed: int) -> None:
        self._random = random.Random(seed)

    def uuid(self) -> bytes:
        while _starts_with_dash(raw := uuid4_bytes(self._random.randbytes(16))):
            pass
        return raw

    def random(self) -> float:
        return self._random.random()

    def randrange(self, stop: int) -> int:
        return self._random.randrange(stop)
