"""Tells a dead letter, which keeps a record that the application could not process, from a mere alert."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence
from typing import TYPE_CHECKING

from klamm.explore.words import Word, words_of

if TYPE_CHECKING:
    from klamm.explore.outputs import Difference, Expectation
    from klamm.schemas.record_json import DecodedRecord


def are_all_kept(difference: Difference, expectation: Expectation, inputs: Sequence[DecodedRecord]) -> bool:
    """Return whether each missing record has a dead letter among the records in new topics.

    A dead letter names the missing record, or keeps an input record from which that record may have come.
    """
    letters = [each for each in difference.unknown if each.topic not in expectation.topics]
    counts = Counter(word for each in inputs for word in words_of(each))
    kept = [each for each in inputs if any(_keeps(letter, each, counts, len(inputs)) for letter in letters)]
    has_any_input = bool(kept) or any(map(expectation.items_in, letters))

    def has_letter(missing: DecodedRecord) -> bool:
        if items := expectation.items_in(missing):
            return any(expectation.items_in(each) & items for each in letters)
        marks = expectation.marks_of(missing)
        if any(_mentions(each, mark) for each in letters for mark in marks):
            return True
        sources = [each for each in inputs if any(_mentions(each, mark) for mark in marks)]
        return any(each in kept for each in sources) if sources else has_any_input

    return all(map(has_letter, difference.missing))


def _keeps(letter: DecodedRecord, record: DecodedRecord, counts: Counter[Word], input_count: int) -> bool:
    """Return whether a letter has the whole value of an input record, or a word that identifies that record."""
    value = {word for field, word in words_of(record) if field != "key"}
    if any(word and not _is_small_number(word) for word in value) and value <= {word for _, word in words_of(letter)}:
        return True
    # Each word of a single input record is unique, even a field's name. An id has a digit.
    unique = (word for word in words_of(record) if word[1] and counts[word] == 1)
    return any(_mentions(letter, word) for word in unique if input_count > 1 or re.search(r"\d", word[1]))


def _mentions(record: DecodedRecord, word: Word) -> bool:
    """Return whether a record has a word of a record with other fields, as an order has the id in its invoice.

    A small number may be equal by chance, as in `"attempt": 1`. So it counts only in a plain key or value, or under a
    matching name, such as `id`, `order`, `orderId` or `failed_order` for the field `order`.
    """
    words, own_name = words_of(record), _name_parts(word[0])
    fields = [field for field, each in words if each == word[1]]
    if not _is_small_number(word[1]):
        return bool(fields)

    def is_matching(name: str) -> bool:
        parts = _name_parts(name)
        return not parts or not parts.isdisjoint(own_name)

    # JSON inside a string has its field names as words.
    named = {field for field, each in words if each and not each.isdigit() and is_matching(each)}
    return any(field in named or field in ("key", "value") or is_matching(field) for field in fields)


def _name_parts(field: str) -> set[str]:
    """Return the words of a field's name, without `id`. For `value.failedOrderId`, they are `failed` and `order`."""
    name = re.sub("(?<=[a-z])(?=[A-Z])", "_", field.rpartition(".")[2]).lower()
    return {*re.sub("id$", "", name).split("_")} - {""}


def _is_small_number(word: str) -> bool:
    return word.isdigit() and len(word) <= 2
