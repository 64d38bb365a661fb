"""Limits the work of converting one key or value. Work is measured in "items", such as fields and array elements.

The limit is needed because a few bytes can expand to millions of items, and a schema can require millions of checks.
"""

from __future__ import annotations

from collections.abc import Callable
from contextvars import ContextVar
from typing import Final, TypeVar

R = TypeVar("R")

ITEMS_FREE: Final = 200_000
ITEMS_PER_BYTE: Final = 32
ITEMS_MAX: Final = 2_000_000
"""The maximum number of items that converting a single key or value may process, regardless of its size in bytes."""
LEVELS_MAX: Final = 100
CHARACTERS_PER_ITEM: Final = 64
"""The number of characters in a string that cost as much as one item.

Strings are charged by length, because long names and defaults from the schema can be repeated in the output.
"""
_TOO_MUCH: Final = (
    f"the value has too many items, or its schema needs too many checks: the limit is {ITEMS_FREE:,} and "
    f"{ITEMS_PER_BYTE} for each byte, at most {ITEMS_MAX:,}"
)


class TooMuchWorkError(ValueError):
    """The budget is used up."""


class Budget:
    """The work budget for the values of one request or one record. `size` is their total size in bytes."""

    def __init__(self, size: int) -> None:
        self.left = ITEMS_FREE + ITEMS_PER_BYTE * size

    def run(self, work: Callable[[], R], most: int = ITEMS_MAX) -> R:
        """Run `work`, which converts one value, with a limit of `most` items. Raises ValueError.

        `spend` and `enter` may only be called from within `work`.
        """
        meter = _Meter(min(self.left, most))
        token = _meter.set(meter)
        try:
            return work()
        except RecursionError:
            raise ValueError("the value or its schema is nested too deeply") from None
        finally:
            _meter.reset(token)
            self.left -= min(meter.spent, meter.limit)


class _Meter:
    __slots__ = ("level", "limit", "spent")

    def __init__(self, limit: int) -> None:
        self.limit, self.spent, self.level = limit, 0, 0


_meter: Final = ContextVar[_Meter]("meter")
"""The `_Meter` that counts the work of the running conversion.

It is a context variable, because the libraries' callbacks have no argument through which to pass it.
"""


def spend(items: int = 1) -> None:
    """Charge `items` to the running budget. Raises TooMuchWorkError if it is exhausted."""
    meter = _meter.get()
    meter.spent += items
    if meter.spent > meter.limit:
        raise TooMuchWorkError(_TOO_MUCH)


def enter(items: int = 0, most: int = LEVELS_MAX) -> None:
    """Charge `items` like `spend`, and enter a nested value. Raises ValueError beyond `most` levels."""
    meter = _meter.get()
    meter.spent += items
    if items and meter.spent > meter.limit:
        raise TooMuchWorkError(_TOO_MUCH)
    meter.level += 1
    if meter.level > most:
        raise ValueError(f"the value is nested too deeply: the limit is {LEVELS_MAX} levels")


def leave() -> None:
    _meter.get().level -= 1
