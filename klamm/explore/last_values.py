"""Judges the last value of each key in a topic of updates, such as running totals."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import TYPE_CHECKING, Literal

from klamm.explore.words import Word, binary_number, words_of
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.schemas.record_json import DecodedRecord


class WrongValue(NamedTuple):
    """A key whose last record differs from the clean runs'. It is "low" if an update is missing from it."""

    expected: DecodedRecord
    actual: DecodedRecord
    direction: Literal["low", "high", "other"]


class LastValues:
    """The last record of each key of one topic in the clean runs. Each run must have the same keys.

    Records are compared by the fields in which all clean runs end alike, so a timestamp does not count.
    """

    def __init__(self, runs: Sequence[Sequence[DecodedRecord]]) -> None:
        histories = [by_key(records) for records in runs]
        self._last = {key: records[-1] for key, records in histories[0].items()}
        everything = [words_of(record) for records in runs for record in records]
        self._fields = {field for words in everything for field, _ in words}
        for history in histories:
            for key, records in history.items():
                self._fields -= {field for field, _ in words_of(records[-1]) ^ words_of(self._last[key])}
        # A word that all records have, such as today's date, says nothing about a total, and may change at any time.
        # But if the records have nothing else, it is the total.
        common = frozenset.intersection(*everything)
        changing = {field for words in everything for field, _ in words - common if field != "key"}
        self._fields = self._fields & changing or self._fields
        self._earlier = {
            key: {self._content(record) for history in histories for record in history[key][:-1]} for key in self._last
        }
        counters = _sequence_fields(runs[0], is_alone=len(self._fields) == 1)
        self._growing = (self._fields & _growing_fields(histories)) - counters

    @staticmethod
    def apply_to(runs: Sequence[Sequence[DecodedRecord]]) -> bool:
        """Return whether all records have a key, and all runs the same keys."""
        has_keys = all(record.key is not None for records in runs for record in records)
        return has_keys and all(by_key(records).keys() == by_key(runs[0]).keys() for records in runs)

    @property
    def can_tell_last(self) -> bool:
        """Whether a key's last record differs from its earlier ones. If none does, only timestamps or ids differ."""
        return any(earlier and self._content(self._last[key]) not in earlier for key, earlier in self._earlier.items())

    @property
    def count(self) -> int:
        return len(self._last)

    def is_intermediate_number(self, expected: DecodedRecord) -> bool:
        """Return whether a record has a number that changes, and is not the last record of its key."""
        return expected != self._last[repr(expected.key)] and not self._fields.isdisjoint(_numbers(expected))

    def missing(self, records: Sequence[DecodedRecord]) -> list[DecodedRecord]:
        """Return the last record of each key that has no record at all."""
        history = by_key(records)
        return [record for key, record in self._last.items() if key not in history]

    def unknown(self, records: Sequence[DecodedRecord]) -> list[DecodedRecord]:
        """Return the last record of each key that no clean run has."""
        return [each[-1] for key, each in by_key(records).items() if key not in self._last]

    def wrong(self, records: Sequence[DecodedRecord], *, is_merged: bool) -> Iterator[WrongValue]:
        for key, history in by_key(records).items():
            if (expected := self._last.get(key)) is None:
                continue
            contents = [self._content(record) for record in history]
            right = self._content(expected)
            if contents[-1] == right:
                continue
            if contents[-1] not in self._earlier[key]:
                yield WrongValue(expected, history[-1], self._direction(expected, history, is_merged=is_merged))
            elif right not in contents:  # otherwise two input partitions may just have been read in another order
                yield WrongValue(expected, history[-1], "low")

    def _direction(
        self, expected: DecodedRecord, history: Sequence[DecodedRecord], *, is_merged: bool
    ) -> Literal["low", "high", "other"]:
        """Compare the numbers that only grow. A balance that also falls can be low because an update counts twice."""
        right = _numbers(expected)
        found = _numbers(history[-1])
        fields = self._growing & right.keys() & found.keys()
        # A number such as the latest order id also grows, but ends lower if two partitions are read in another order.
        # An earlier record has the right id then. Merging can drop that record, so merged updates count as low only if
        # every growing number is too low.
        low = [f for f in fields if found[f] < right[f] and all(_numbers(each).get(f) != right[f] for each in history)]
        is_low = bool(low) and (not is_merged or len(low) == len(fields))
        is_high = any(found[f] > right[f] for f in fields)
        if is_low == is_high:
            return "other"
        return "low" if is_low else "high"

    def _content(self, record: DecodedRecord) -> frozenset[Word]:
        return frozenset((field, text) for field, text in words_of(record) if field in self._fields)


def by_key(records: Sequence[DecodedRecord]) -> dict[str, list[DecodedRecord]]:
    history: dict[str, list[DecodedRecord]] = {}
    for record in records:
        history.setdefault(repr(record.key), []).append(record)
    return history


def _growing_fields(histories: Sequence[dict[str, list[DecodedRecord]]]) -> set[str]:
    """Return the fields whose number has risen from one record of a key to the next, and has never fallen."""
    steps = [
        (field, later[field] - earlier[field])
        for history in histories
        for records in history.values()
        for earlier, later in pairwise(map(_numbers, records))
        for field in earlier.keys() & later.keys()
    ]
    return {field for field, step in steps if step > 0} - {field for field, step in steps if step < 0}


def _sequence_fields(records: Sequence[DecodedRecord], *, is_alone: bool) -> set[str]:
    """Return the fields that count up across all keys. Such a counter may begin anew after a restart.

    Totals can also rise across all keys, by chance. So if the records have only one changing field (`is_alone`), it
    counts as a counter only if each step is 1.
    """
    if len(by_key(records)) <= 1:
        return set()
    rows = [_numbers(record) for record in sorted(records, key=lambda each: (each.timestamp, each.offset))]
    counters = set()
    for field in set(rows[0]).intersection(*rows):
        numbers = [row[field] for row in rows]
        has_steps_of_one = all(later - earlier == 1 for earlier, later in pairwise(sorted(numbers)))
        always_rises = all(earlier < later for earlier, later in pairwise(numbers))
        if has_steps_of_one or (always_rises and not is_alone):
            counters.add(field)
    return counters


def _numbers(record: DecodedRecord) -> dict[str, float]:
    return dict(_numbers_in("value", record.value))


def _numbers_in(field: str, content: object) -> Iterator[tuple[str, float]]:
    if isinstance(content, dict):
        for name, item in content.items():
            yield from _numbers_in(f"{field}.{name}", item)
    elif isinstance(content, bytes) and (number := binary_number(content)) is not None:
        yield field, number
    elif isinstance(content, int | float) and not isinstance(content, bool):
        yield field, float(str(content))  # unlike float(content), this does not fail for a huge integer
