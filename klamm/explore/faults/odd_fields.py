"""Makes well-formed copies of a JSON value, each with one field that is odd or missing."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Final

from klamm.tuples import NamedTuple

ODD_TEXT: Final = "zzz"
"""It is no number, date or UUID, and probably no member of an enumeration."""
FIELDS_MAX: Final = 12
"""An application may retry each copy for a few seconds before it gives up."""
_LONG_TEXT: Final = "z" * 300 + "\0"
"""It is too long for VARCHAR(255), and PostgreSQL refuses its last character in any column."""
_HUGE_NUMBER: Final = 9_000_000_000_000
"""It overflows INTEGER and NUMERIC(12, 2), but fits into a parser's 64-bit integer and into a JavaScript number."""
_UNKNOWN_UUID: Final = "00000000-0000-4000-8000-000000000000"
"""No foreign key has it."""
_UUID: Final = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", re.IGNORECASE)
_ID_FIELD: Final = re.compile(r"(?i:(^|[_-])(id|uuid))$|I[dD]$")
_NEW_IDS_FROM: Final = 7_000_000
"""Above the ids of a seed and the numbers of items, and small enough for an INTEGER column."""


class OddCopies(NamedTuple):
    """A validator should refuse the `invalid` copies. The `unstorable` ones may fail only in a database."""

    invalid: Sequence[bytes] = ()
    unstorable: Sequence[bytes] = ()
    has_further_fields: bool = False


def copies_of(value: bytes | None) -> OddCopies:
    """Return up to two copies of a JSON object for each of its first fields. Any other value has no copies."""
    content = _object_in(value)
    try:
        invalid = list(islice(_invalid_copies(content), FIELDS_MAX + 1))
        unstorable = list(islice(_unstorable_copies(content), FIELDS_MAX + 1))
        with_ids = [_with_new_id(copy, content, number) for number, copy in enumerate(unstorable)]
        return OddCopies(
            invalid=[json.dumps(each).encode() for each in invalid[:FIELDS_MAX]],
            unstorable=[json.dumps(each).encode() for each in with_ids[:FIELDS_MAX]],
            has_further_fields=max(len(invalid), len(unstorable)) > FIELDS_MAX,
        )
    except RecursionError:
        return OddCopies()


def incomplete_copies(value: bytes | None) -> list[bytes]:
    """Return copies of a JSON object that each lack one of its first fields. Any other value has no copies.

    For example, one copy of {"user": {"name": "ann"}} lacks `user`, and another lacks only `name`.
    """
    content = _object_in(value)
    try:
        innermost = islice(_paths_in(content), FIELDS_MAX)
        paths = dict.fromkeys(each for path in innermost for each in (path[:1], path))
        copies = [_with_new_id(_without(content, path), content, number) for number, path in enumerate(paths)]
        return [json.dumps(each).encode() for each in copies]
    except RecursionError:
        return []


def has_other_fields(value: bytes | None, first: bytes | None) -> bool:
    """Return whether a JSON object has a field that the first one lacks, as another type of event does."""
    return not _object_in(value).keys() <= _object_in(first).keys()


def _object_in(value: bytes | None) -> dict[str, object]:
    try:
        content = json.loads(value or b"")
    except (ValueError, RecursionError):
        return {}
    return content if isinstance(content, dict) else {}


def _paths_in(content: dict[str, object]) -> Iterator[tuple[str, ...]]:
    """Yield the path of each field that has no fields of its own."""
    for name, item in content.items():
        if isinstance(item, dict) and item:
            yield from ((name, *path) for path in _paths_in(item))
        else:
            yield (name,)


def _without(content: dict[str, object], path: tuple[str, ...]) -> dict[str, object]:
    name, item = path[0], content[path[0]]
    if len(path) > 1 and isinstance(item, dict):
        return content | {name: _without(item, path[1:])}
    return {key: each for key, each in content.items() if key != name}


def _invalid_copies(content: dict[str, object]) -> Iterator[dict[str, object]]:
    for name, item in content.items():
        if isinstance(item, dict):
            for inner in _invalid_copies(item):
                yield content | {name: inner}
        else:
            yield content | {name: ODD_TEXT}


def _unstorable_copies(content: dict[str, object]) -> Iterator[dict[str, object]]:
    for name, item in content.items():
        for odd in _unstorable_values(item):
            yield content | {name: odd}


def _unstorable_values(item: object) -> Iterator[object]:
    """Yield values of the same type and form as `item`."""
    if isinstance(item, dict):
        yield from _unstorable_copies(item)
    elif isinstance(item, list) and item:
        for odd in _unstorable_values(item[0]):
            yield [odd, *item[1:]]
    elif isinstance(item, str):
        yield _UNKNOWN_UUID if _UUID.fullmatch(item) else item + _LONG_TEXT
    elif isinstance(item, int | float) and not isinstance(item, bool):
        yield type(item)(_HUGE_NUMBER)


def _with_new_id(copy: dict[str, object], original: dict[str, object], number: int) -> dict[str, object]:
    """Give a copy its own id. An application that skips repeated records would otherwise never try to store it."""
    name = next((each for each in original if _ID_FIELD.search(each)), None)
    if name is None or copy.get(name) != original[name]:
        return copy
    old = original[name]
    new = _NEW_IDS_FROM + number
    if isinstance(old, str) and _UUID.fullmatch(old):
        return copy | {name: f"{old[:-12]}{new:012}"}
    if isinstance(old, str):
        return copy | {name: f"{old.rstrip('0123456789')}{new}"}
    if isinstance(old, int):
        return copy | {name: new}
    return copy
