"""Tells a dead letter, which keeps a record that the application could not process, from a mere alert."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING, Final

from klamm.explore.words import Word, words_of

if TYPE_CHECKING:
    from klamm.explore.outputs import Difference, Expectation
    from klamm.schemas.record_json import DecodedRecord

_ID: Final = "_?(?:id|number)"
"""Matches the end of the name of a field with an id, such as `order_id`."""


class _Content:
    """A record's words and text. `subjects` are further names that an id may have, such as `order`."""

    def __init__(self, record: DecodedRecord, subjects: Collection[str]) -> None:
        self.record = record
        self.words = words_of(record)
        self._subjects = subjects
        self.bare_words = {word for _, word in self.words}
        self.value = frozenset(word for field, word in self.words if word and not field.startswith("key"))
        self.key = {word for field, word in self.words if word and field.startswith("key") and record.key is not None}
        self._text = f"{record.key} {record.value}".lower()

    def mentions(self, field: str, word: str) -> bool:
        """Return whether the record has a word from another record's field.

        A small number may be equal by chance, as in `"attempt": 1`. So it must be the whole key or value, or follow a
        matching name: `order 2`, `"order_id": 2` or `"id": 2` for the field `order`.
        """
        if word not in self.bare_words or not _is_small_number(word):
            return word in self.bare_words
        own = re.sub(f"{_ID}$", "", field.rpartition(".")[2].lower())
        names = "|".join(re.escape(name) for name in (own, *self._subjects) if name)
        pattern = rf"(?:(?:{names or 'id'})(?:{_ID})?|(?<![a-z_])id)\W{{1,5}}{word}(?!\w)"
        return {word} in (self.key, self.value) or re.search(pattern, self._text) is not None


def are_all_kept(difference: Difference, expectation: Expectation, inputs: Sequence[DecodedRecord]) -> bool:
    """Return whether each missing record has a dead letter among the records in new topics.

    A dead letter names the missing record, or keeps an input record from which that record may have come.
    """
    subjects = {each.topic.lower().removesuffix("s") for each in inputs}
    letters = [_Content(each, subjects) for each in difference.unknown if each.topic not in expectation.topics]
    unnamed = [each for each in difference.missing if not any(_names(letter, each, expectation) for letter in letters)]
    if not unnamed or any(map(expectation.items_in, unnamed)):
        return not unnamed
    sources = [_Content(each, subjects) for each in inputs]
    keepers = _keepers(sources, letters)
    # A repeated letter keeps only one input, and so stands for no further record.
    kept = min(len({letter for each in keepers.values() for letter in each}), sum(map(bool, keepers.values())))
    kept = max(kept, len({expectation.items_in(letter.record) for letter in letters} - {frozenset()}))
    if max(Counter(each.topic for each in difference.missing).values()) > kept:
        return False

    def has_kept_source(missing: DecodedRecord) -> bool:
        marks = expectation.marks_of(missing)
        possible = [each for each in sources if any(each.mentions(*mark) for mark in marks)]
        return not possible or any(keepers[each] for each in possible)

    return all(map(has_kept_source, unnamed))


def _names(letter: _Content, missing: DecodedRecord, expectation: Expectation) -> bool:
    if items := expectation.items_in(missing):
        return bool(expectation.items_in(letter.record) & items)
    return any(letter.mentions(*mark) for mark in expectation.marks_of(missing))


def _keepers(sources: Sequence[_Content], letters: Sequence[_Content]) -> dict[_Content, list[_Content]]:
    """Return the letters that keep each input record: they have its id, its unique key, or its whole content."""
    word_counts = Counter(word for each in sources for word in each.words)
    value_counts = Counter(each.value for each in sources)

    def keepers_of(source: _Content) -> list[_Content]:
        ids = [word for word in source.words if word_counts[word] == 1 and _is_id(word, source)]
        content = source.value | (source.key if value_counts[source.value] > 1 else set())
        field_names = {field.rpartition(".")[2] for field, _ in source.words}
        words = [word for word in content - field_names if not _is_small_number(word)]
        # An alert can have a single ordinary word by chance, such as "failed".
        is_telling = len(words) > 1 or any(re.search(r"\d", word) for word in words)
        return [
            letter
            for letter in letters
            if (content <= letter.bare_words and (is_telling or letter.value == source.value))
            or any(letter.mentions(*word) for word in ids)
        ]

    return {source: keepers_of(source) for source in sources}


def _is_id(word: Word, source: _Content) -> bool:
    """Return whether a word is the record's whole key, or stands in a field such as `order_id` or `order`."""
    field, text = word
    name = field.rpartition(".")[2].lower()
    is_id_field = re.search(f"{_ID}$", name) or name == source.record.topic.lower().removesuffix("s")
    return {text} == source.key or bool(is_id_field and re.search(r"\d", text))


def _is_small_number(word: str) -> bool:
    return word.isdigit() and len(word) <= 2
