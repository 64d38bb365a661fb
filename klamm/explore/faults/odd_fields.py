"""Makes well-formed copies of a JSON value, each with one field that the application may not expect."""

from __future__ import annotations

import json
from collections.abc import Iterator
from itertools import islice
from typing import Final

ODD_TEXT: Final = "zzz"
"""It is no number, date or UUID, and probably no member of an enumeration."""
_FIELDS_MAX: Final = 8


def odd_copies(value: bytes | None) -> list[bytes]:
    """Return a copy of a JSON object for each of its first fields. Any other value has no copies."""
    try:
        content = json.loads(value or b"")
        if isinstance(content, dict):
            return [json.dumps(each).encode() for each in islice(_copies(content), _FIELDS_MAX)]
    except (ValueError, RecursionError):
        pass
    return []


def _copies(content: dict[str, object]) -> Iterator[dict[str, object]]:
    for name, item in content.items():
        if isinstance(item, dict):
            for inner in _copies(item):
                yield content | {name: inner}
        else:
            yield content | {name: ODD_TEXT}
