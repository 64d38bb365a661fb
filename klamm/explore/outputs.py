"""Compares a run's output with that of the clean runs, although records may contain timestamps and random ids.

A record is split into words, each with the JSON field that it stands in. A word is *significant* if all clean runs have
it equally often, but not in every record. An order id is significant. A timestamp or a UUID is not, because it differs
between runs, and neither is today's date, because all records have it. Records are equal if they have the same
significant words.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Final, TypeAlias

from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.schemas.record_json import DecodedRecord

Output: TypeAlias = "Mapping[str, Sequence[DecodedRecord]]"
"""The committed records that an application has written, by topic."""
_Word: TypeAlias = tuple[str, str]
_Signature: TypeAlias = frozenset[_Word]

_WORD: Final = re.compile(r"[^\W_]+(?:[.:+-][^\W_]+)*")
"""Matches a word. A UUID, a decimal number and an ISO 8601 time are one word each."""


class Difference(NamedTuple):
    """How an output differs from the expected one.

    - `missing` has expected records, as a clean run has written them.
    - `repeated` has the surplus copies of expected records.
    - `unknown` has the records that equal no expected one, such as a dead letter or a running total that is off.
    - `reworded` counts the missing records whose content is in unknown ones, for example in a larger batch.
    """

    missing: list[DecodedRecord]
    repeated: list[DecodedRecord]
    unknown: list[DecodedRecord]
    reworded: int = 0


class Expectation:
    """The output of the clean runs. `topics` can be compared, and `varying` has the other output topics."""

    def __init__(self, outputs: Sequence[Output]) -> None:
        names = sorted({name for output in outputs for name, records in output.items() if records})
        self.varying = [name for name in names if len({len(output.get(name, ())) for output in outputs}) > 1]
        self.topics = [name for name in names if name not in self.varying]
        self._significant: dict[str, set[_Word]] = {}
        self._unique: dict[str, set[_Word]] = {}
        """The stable words that only one record has, by topic."""
        self._records: dict[str, dict[_Signature, list[DecodedRecord]]] = {}
        for name in self.topics:
            first, *others = (Counter(word for each in output[name] for word in _words(each)) for output in outputs)
            stable = {word for word, count in first.items() if all(other[word] == count for other in others)}
            self._significant[name] = {word for word in stable if first[word] < len(outputs[0][name])}
            self._unique[name] = {word for word in stable if first[word] == 1}
            groups = [self._grouped(name, output[name]) for output in outputs]
            if any(_counts(each) != _counts(groups[0]) for each in groups):  # for example, a sequence number
                self._significant[name] = set()
            self._records[name] = self._grouped(name, outputs[0][name])

    @property
    def count(self) -> int:
        return sum(len(records) for groups in self._records.values() for records in groups.values())

    def compare(self, output: Output) -> Difference:
        difference = Difference([], [], [])
        for name in sorted({*output, *self.topics}.difference(self.varying)):
            expected = self._records.get(name, {})
            actual = self._grouped(name, output.get(name, ()))
            for signature, records in expected.items():
                count = len(actual.get(signature, ()))
                difference.missing.extend(records[count:])
                difference.repeated.extend(actual.pop(signature, [])[len(records) :])
            difference.unknown.extend(record for records in actual.values() for record in records)
        return difference._replace(reworded=self._count_reworded(difference))

    def _count_reworded(self, difference: Difference) -> int:
        """Count the missing records that have most of their unique words in the topic's unknown records."""
        found = {(each.topic, word) for each in difference.unknown for word in _words(each)}
        count = 0
        for record in difference.missing:
            unique = _words(record) & self._unique[record.topic]
            count += 2 * sum((record.topic, word) in found for word in unique) > len(unique)
        return count

    def _grouped(self, topic: str, records: Sequence[DecodedRecord]) -> dict[_Signature, list[DecodedRecord]]:
        groups: dict[_Signature, list[DecodedRecord]] = {}
        for record in records:
            groups.setdefault(_words(record) & self._significant.get(topic, set()), []).append(record)
        return groups


def _counts(groups: Mapping[_Signature, Sequence[object]]) -> dict[_Signature, int]:
    return {signature: len(records) for signature, records in groups.items()}


def _words(record: DecodedRecord) -> frozenset[_Word]:
    return frozenset([*_words_in("key", record.key), *_words_in("value", record.value)])


def _words_in(field: str, content: object) -> Iterator[_Word]:
    if isinstance(content, dict):
        for name, item in content.items():
            yield field, name
            yield from _words_in(f"{field}.{name}", item)
    elif isinstance(content, list):
        for item in content:
            yield from _words_in(field, item)
    elif isinstance(content, bytes):
        try:
            yield from _words_in(field, content.decode())
        except UnicodeDecodeError:
            yield field, content.hex()
    else:
        yield from ((field, word) for word in _WORD.findall(str(content)) or [""])
