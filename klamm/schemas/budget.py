"""Limits the work for values: a few bytes can stand for millions of items, and a schema for as many attempts."""

from __future__ import annotations

from collections.abc import Callable
from contextvars import ContextVar
from typing import Final, TypeVar

R = TypeVar("R")

ITEMS_FREE: Final = 200_000
ITEMS_PER_BYTE: Final = 32
ITEMS_MAX: Final = 2_000_000
"""Of one value, whatever its size."""
LEVELS_MAX: Final = 100
CHARACTERS_PER_ITEM: Final = 64
"""Names and defaults come from the schema, so their length counts too."""


class TooMuchWorkError(ValueError):
    """The budget is used up."""


class Budget:
    """For the values of one request, or for one record. `size`: their bytes."""

    def __init__(self, size: int) -> None:
        self.left = ITEMS_FREE + ITEMS_PER_BYTE * size

    def run(self, work: Callable[[], R], most: int = ITEMS_MAX) -> R:
        """Convert one value. Only `work` may call `spend` and `enter`. Raises ValueError."""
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
"""The libraries call klamm back without an argument that could carry it."""


def spend(items: int = 1) -> None:
    meter = _meter.get()
    meter.spent += items
    if meter.spent > meter.limit:
        raise TooMuchWorkError(
            f"the value has too many items, or its schema needs too many checks: the limit is {ITEMS_FREE:,} and "
            f"{ITEMS_PER_BYTE} for each byte, at most {ITEMS_MAX:,}"
        )


def enter(most: int = LEVELS_MAX) -> None:
    """Begin a nested part."""
    meter = _meter.get()
    meter.level += 1
    if meter.level > most:
        raise ValueError(f"the value is nested too deeply: the limit is {LEVELS_MAX} levels")


def leave() -> None:
    _meter.get().level -= 1
