"""Interns equal values to save memory: thousands of groups may have the same topics and timeouts."""

from __future__ import annotations

from collections.abc import Iterable
from functools import lru_cache
from typing import Any, Final, TypeVar

T = TypeVar("T")

_KEPT: Final = 1000
_SMALL_SET: Final = 32
"""The maximum size of a set that is interned.

Larger sets are not interned because they are rarely equal, and the cache would keep them in memory.
"""


def shared_set(items: Iterable[T]) -> frozenset[T]:
    """Return a frozenset of `items`.

    A small set is interned to save memory, because even the smallest frozenset takes 216 bytes.
    """
    frozen = frozenset(items)
    return shared(frozen) if len(frozen) <= _SMALL_SET else frozen


@lru_cache(_KEPT, typed=True)
def shared(value: Any) -> Any:
    """Return a recently seen object that equals `value`, or else `value` itself."""
    return value
