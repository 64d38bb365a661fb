"""Finds the differences of two JSON values. Each has a path such as `.topics[0].errorCode`."""

from __future__ import annotations

from collections.abc import Iterator

from klamm.proxy.normalize import Json, identity

ABSENT = "<absent>"


def walk(path: str, left: Json, right: Json) -> Iterator[tuple[str, Json, Json]]:
    """Yield (path, left, right) for each difference.

    If two lists have different lengths, their items are paired by their identifying fields, such as a topic's name,
    instead of by position.
    """
    if isinstance(left, dict) and isinstance(right, dict):
        for key in [*left, *(key for key in right if key not in left)]:
            yield from walk(f"{path}.{key}", left.get(key, ABSENT), right.get(key, ABSENT))
    elif isinstance(left, list) and isinstance(right, list) and len(left) == len(right):
        for i, (a, b) in enumerate(zip(left, right, strict=True)):
            yield from walk(f"{path}[{i}]", a, b)
    elif isinstance(left, list) and isinstance(right, list) and _distinct(left) and _distinct(right):
        yield from walk(path, {identity(item): item for item in left}, {identity(item): item for item in right})
    elif left != right or type(left) is not type(right):
        yield path, left, right


def _distinct(items: list[Json]) -> bool:
    """Return whether no two items have the same identifying fields (see `identity`)."""
    return len({identity(item) for item in items}) == len(items)


def short(value: Json, length: int) -> str:
    """Format a value as a string, truncated to `length`."""
    text = value if isinstance(value, str) else repr(value)
    return text if len(text) <= length else f"{text[:length]}…"
