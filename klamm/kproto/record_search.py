"""Finds the records that may contain a word, so that a search can skip the others without deserializing them."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from klamm import native

if TYPE_CHECKING:
    from klamm.kproto.records import Record

WORDS_MAX: Final = 16
SEARCHED_BYTES_MAX: Final = 16384
"""A longer field is not searched, because the C twin's time grows with the field's size times that of the words."""
_NOT_PLAIN: Final = re.compile(rb"[^\t\n\r -~]|\\")
"""Matches a backslash, or a byte that is neither printable ASCII nor a tab or line break."""


def find_candidates(records: list[Record], words: tuple[bytes, ...]) -> list[int]:
    """Return the indexes of the records that may contain one of up to WORDS_MAX non-empty, lower-case ASCII words.

    A record is left out only if its key, value, header names and header values are all plain ASCII text without any of
    the words, in either case. Other data may show a word once it is deserialized, unescaped or case-folded.
    """
    find = native.c.find_candidates if native.IS_ON else find_candidates_in_python
    return find(records, words)


# C twin: `native_find_candidates` in native/record_search.c.
def find_candidates_in_python(records: list[Record], words: tuple[bytes, ...], /) -> list[int]:
    return [index for index, record in enumerate(records) if _is_candidate(record, words)]


def _is_candidate(record: Record, words: tuple[bytes, ...]) -> bool:
    if _may_contain(record.value, words) or _may_contain(record.key, words):
        return True
    return any(_may_contain(name.encode(), words) or _may_contain(value, words) for name, value in record.headers)


def _may_contain(data: bytes | None, words: tuple[bytes, ...]) -> bool:
    if data is None:
        return False
    if len(data) > SEARCHED_BYTES_MAX:
        return True
    lower_case = data.lower()
    for word in words:
        if word in lower_case:
            return True
    return _NOT_PLAIN.search(data) is not None
