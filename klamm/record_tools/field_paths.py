"""Follows a filter's path, such as `.items[0].sku`, through a JSON value."""

from __future__ import annotations

import re
from typing import Any, Final

MISSING: Final = object()
"""Stands for a field that does not exist, because None is JSON's null."""
_STEP: Final = re.compile(r"\.?([^.\[\]]+)|\[(\d+)\]")


def route_of(path: str) -> list[str]:
    """Split a path into its names and indexes."""
    return [index or name for name, index in _STEP.findall(path)]


def value_at(value: Any, route: list[str]) -> Any:
    """Return the value at `route` in a JSON value, or `MISSING`.

    A name can contain dots, as in the console's columns: `http.status` also finds `{"http.status": 200}`.
    """
    if not route:
        return value
    if isinstance(value, list):
        step = route[0]
        if step.isdecimal() and len(step) < 10 and int(step) < len(value):
            return value_at(value[int(step)], route[1:])
    elif isinstance(value, dict):
        if len(route) == 1:
            return value.get(route[0], MISSING)
        for count in range(1, len(route) + 1):
            name = ".".join(route[:count])
            if name in value and (found := value_at(value[name], route[count:])) is not MISSING:
                return found
    return MISSING
