"""Shows records in the message of a failed check, in the form of a `where` mapping."""

from __future__ import annotations

import json
from decimal import Decimal
from typing import TYPE_CHECKING, Any, Final

from klamm.schemas.record_json import PARTS, as_shown
from klamm.system.plain_text import plain

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Mapping, Sequence

    from klamm.schemas.record_json import DecodedRecord

_LINES_MAX: Final = 10
_PART_MAX: Final = 1000
_HEADER_MAX: Final = 300
"""A dead letter's header can have a whole stack trace, whose beginning says enough."""
_HEADERS_MAX: Final = 30


def comparison(expected: Sequence[Mapping[str, Any]], received: Sequence[DecodedRecord], paired: Sequence[int]) -> str:
    """List filters from `checked_filter` and records. As in a diff, "-" marks what is missing, and "+" a surplus.

    `paired` has the index in `expected` for each of the first records.
    """
    missing = set(range(len(expected))).difference(paired)
    surplus = range(len(paired), len(received))
    lines = [
        *_section("expected", len(expected), lambda index: _filter_line(expected[index]), "-", missing),
        *_section("received", len(received), lambda index: _record_line(received[index]), "+", surplus[:1]),
    ]
    return "\n".join(lines)


def listing(title: str, records: Sequence[DecodedRecord]) -> str:
    """List records that are all a surplus."""
    return "\n".join(
        _section(title, len(records), lambda index: _record_line(records[index]), "+", range(len(records)))
    )


def _section(title: str, count: int, line: Callable[[int], str], mark: str, marked: Collection[int]) -> list[str]:
    if not count:
        return [f"{title}: no records"]
    chosen = sorted(sorted(range(count), key=lambda index: index not in marked)[:_LINES_MAX])
    excerpt = f" ({len(chosen)} of {count} are shown)" if len(chosen) < count else ""
    return [f"{title}{excerpt}:", *(f"  {mark if index in marked else ' '} {line(index)}" for index in chosen)]


def _filter_line(where: Mapping[str, Any]) -> str:
    fields = {part: where[part].content for part in PARTS if part in where}
    fields |= {name: each for name, each in where.items() if isinstance(each, int)}
    return _mapping(fields, where["headers"])


def _record_line(record: DecodedRecord) -> str:
    fields = _mapping({"key": record.key, "value": record.value}, record.headers)
    return f"{fields} at offset {record.offset} of {record.topic}-{record.partition}"


def _mapping(fields: Mapping[str, Any], headers: Sequence[tuple[str, bytes | None]]) -> str:
    items = [(name, _json(each, _PART_MAX)) for name, each in fields.items()]
    if headers:
        items.append(("headers", _object((name, _json(data, _HEADER_MAX)) for name, data in headers[:_HEADERS_MAX])))
    return _object(items)


def _object(items: Iterable[tuple[str, str]]) -> str:
    return "{" + ", ".join(f"{_json(name, _HEADER_MAX)}: {text}" for name, text in items) + "}"


def _json(value: object, limit: int) -> str:
    text = json.dumps(value, ensure_ascii=False, default=_convertible)
    return plain(text if len(text) <= limit else f"{text[:limit]}...")


def _convertible(value: object) -> object:
    if isinstance(value, bytes):
        return as_shown(value)
    return float(value) if isinstance(value, Decimal) else str(value)
