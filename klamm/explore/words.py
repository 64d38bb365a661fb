"""Splits a record into words, each with the JSON field that it stands in, so that records can be compared in part."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final, TypeAlias

if TYPE_CHECKING:
    from klamm.schemas.record_json import DecodedRecord

Word: TypeAlias = tuple[str, str]
"""A field, such as `value.order.id`, and a word in it."""

_WORD: Final = re.compile(r"[^\W_]+(?:[.:+-][^\W_]+)*")
"""Matches a word. A UUID, a decimal number and an ISO 8601 time are one word each."""


def words_of(record: DecodedRecord) -> frozenset[Word]:
    return frozenset([*_words_in("key", record.key), *_words_in("value", record.value)])


def _words_in(field: str, content: object) -> Iterator[Word]:
    if isinstance(content, dict):
        for name, item in content.items():
            yield field, name
            yield from _words_in(f"{field}.{name}", item)
    elif isinstance(content, list):
        for item in content:
            yield from _words_in(field, item)
    elif isinstance(content, bytes):
        yield from _words_in_bytes(field, content)
    else:
        yield from ((field, word) for word in _WORD.findall(str(content)) or [""])


def _words_in_bytes(field: str, content: bytes) -> Iterator[Word]:
    if (number := binary_number(content)) is not None:
        yield field, str(number)
        return
    try:
        yield from _words_in(field, content.decode())
    except UnicodeDecodeError:
        yield field, content.hex()


def binary_number(content: bytes) -> int | None:
    """Return the number that Kafka's serializer for int or long has written. Text never begins with a zero byte."""
    return int.from_bytes(content) if len(content) in (4, 8) and content[0] == 0 else None
