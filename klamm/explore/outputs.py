"""Compares a run's output with that of the clean runs, although records may contain timestamps and random ids.

A word of a record (`words.py`) is *significant* if all clean runs have it equally often, but not in every record. An
order id is significant. A timestamp or a UUID is not, because it differs between runs, and neither is today's date,
because all records have it. Records are equal if they have the same significant words.

Two kinds of topics are compared differently. If each record has the number of an item of `--input`, that number alone
identifies it. If the application merges updates, only the last value of each key counts (`last_values.py`).
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final, TypeAlias

from klamm.explore.last_values import LastValues, WrongValue
from klamm.explore.order import KeyOrder
from klamm.explore.origins import Origins
from klamm.explore.words import Word, words_of
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.schemas.record_json import DecodedRecord

Output: TypeAlias = "Mapping[str, Sequence[DecodedRecord]]"
"""The committed records that an application has written, by topic."""
_Signature: TypeAlias = frozenset[Word]

ROWS: Final = "the rows of --output"
"""Stands for a topic's name in the records that are made from the lines of `--output`."""


class Doubts(NamedTuple):
    """The items of `--input` that need not arrive, and those that may arrive twice because klamm has repeated them."""

    unacknowledged: Collection[str] = ()
    repeated: Collection[str] = ()


NO_DOUBTS: Final = Doubts()


class RecordId(NamedTuple):
    """Identifies an expected record by its place in the first clean run."""

    topic: str
    partition: int
    offset: int


def id_of(record: DecodedRecord) -> RecordId:
    return RecordId(record.topic, record.partition, record.offset)


def record_count(output: Output) -> int:
    return sum(map(len, output.values()))


class Difference(NamedTuple):
    """How an output differs from the expected one.

    - `missing` has expected records, as a clean run has written them.
    - `repeated` has the surplus copies of expected records.
    - `unknown` has the records that equal no expected one, such as a dead letter or a running total that is off.
    - `wrong` has the keys whose last value is off.
    - `reworded` counts the missing records whose content is in unknown ones, for example in a larger batch.
    - `unjudged` has the topics that could not be judged in this run.
    - `overtaken` has the records that first appear after a newer record of their key.
    """

    missing: list[DecodedRecord]
    repeated: list[DecodedRecord]
    unknown: list[DecodedRecord]
    wrong: list[WrongValue]
    unjudged: list[str]
    reworded: int = 0
    overtaken: Sequence[DecodedRecord] = ()

    def wrong_values(self, *directions: str) -> list[WrongValue]:
        return [each for each in self.wrong if each.direction in directions]

    @property
    def is_empty(self) -> bool:
        return not any((self.missing, self.repeated, self.unknown, self.wrong, self.unjudged, self.overtaken))

    @property
    def outstanding(self) -> set[RecordId]:
        """The expected records that are missing, or that are not the last of their key as they should be."""
        return {id_of(each) for each in self.missing} | {id_of(each.expected) for each in self.wrong}

    def without(self, not_due: Collection[RecordId]) -> Difference:
        return self._replace(
            missing=[each for each in self.missing if id_of(each) not in not_due],
            wrong=[each for each in self.wrong if id_of(each.expected) not in not_due],
        )


class Expectation:
    """The output of the clean runs.

    `topics` can be compared, and `varying` has the other output topics. In the `merged` topics only the last values
    count. `items` has the numbers of the items of `--input`, and `without_items` the topics whose records lack them.
    With `may_merge`, the application is known to merge updates at times, even if its clean runs have not shown that.
    `inputs` has the input records of the first run. `totals` and `events` are the user's options.
    """

    def __init__(
        self,
        outputs: Sequence[Output],
        items: Collection[str] = (),
        *,
        may_merge: bool = False,
        inputs: Sequence[DecodedRecord] = (),
        totals: Collection[str] = (),
        events: Collection[str] = (),
    ) -> None:
        names = sorted({name for output in outputs for name, records in output.items() if records})
        runs = {name: [output.get(name, ()) for output in outputs] for name in names}
        self._items = frozenset(items)
        self._may_merge = may_merge
        self._events = events
        self._origins = Origins(inputs)
        self._last_values = {name: LastValues(runs[name]) for name in names if LastValues.apply_to(runs[name])}
        uneven = [name for name in names if len({len(records) for records in runs[name]}) > 1]
        self.merged: list[str] = []
        for name, values in self._last_values.items():
            has_merged = name in uneven and values.can_tell_last and name not in events
            if has_merged or name in totals:
                self.merged.append(name)
        self.varying = [name for name in uneven if name not in self.merged]
        self.topics = [name for name in names if name not in self.varying]
        self._by_items = {name for name in names if items and all(map(self.items_in, runs[name][0]))}
        self.without_items = [name for name in self.topics if items and name not in self._by_items]
        arrived = {item for name in names for record in runs[name][0] for item in self.items_in(record)}
        self.absent_items = sorted(self._items - arrived) if arrived else []
        """The items that are acknowledged in a clean run, but are in none of its output."""
        self._significant: dict[str, set[Word]] = {}
        self._unique: dict[str, set[Word]] = {}
        """The stable words that only one record has, by topic."""
        self._records: dict[str, dict[_Signature, list[DecodedRecord]]] = {}
        self._orders: dict[str, KeyOrder] = {}
        self.possible_totals: set[str] = set()
        """The topics whose records do not identify their input."""
        for name in self.topics:
            if name not in self.merged:
                self._learn(name, runs[name])

    def _learn(self, name: str, runs: Sequence[Sequence[DecodedRecord]]) -> None:
        first, *others = (Counter(word for each in records for word in words_of(each)) for records in runs)
        stable = {word for word, count in first.items() if all(other[word] == count for other in others)}
        significant = {word for word in stable if first[word] < len(runs[0])}
        self._significant[name] = self._origins.without_offsets(significant, runs[0])
        self._unique[name] = {word for word in stable if first[word] == 1}
        groups = [self._grouped(name, records) for records in runs]
        if any(_counts(each) != _counts(groups[0]) for each in groups):  # for example, a sequence number
            self._significant[name] = set()
        self._records[name] = self._grouped(name, runs[0])
        self._orders[name] = KeyOrder(runs, partial(self._signature, name), self._origins.has_one_source)
        if self._items:
            are_events = name in self._by_items
        else:
            are_events = self._origins.is_named_by_each(runs[0], self._unique[name])
        if not are_events:
            self.possible_totals.add(name)

    @property
    def ordered(self) -> list[str]:
        """The topics in which klamm can judge the order of at least one key."""
        return [name for name, order in self._orders.items() if order.is_known]

    def is_intermediate(self, record: DecodedRecord) -> bool:
        """Return whether an expected record may be a total that a later record of its key replaces."""
        values = self._last_values.get(record.topic)
        if values is None or record.topic in self._events or record.topic in self._by_items:
            return False
        return values.is_intermediate_number(record)

    @property
    def count(self) -> int:
        """The number of records that a run must write."""
        whole = sum(len(records) for groups in self._records.values() for records in groups.values())
        return whole + sum(self._last_values[name].count for name in self.merged)

    def may_merge(self, topic: str) -> bool:
        return topic in self.merged or (self._may_merge and topic not in self._events)

    def copies_of(self, record: DecodedRecord, records: Sequence[DecodedRecord]) -> list[DecodedRecord]:
        """Return the records of a topic that count as equal to one of them."""
        return next((each for each in self._grouped(record.topic, records).values() if record in each), [])

    def items_in(self, record: DecodedRecord) -> frozenset[str]:
        """Return the items whose number is in a record, also as part of a word such as `order-900001`."""
        words = (word for _, word in words_of(record) if self._items)
        return self._items.intersection(number for word in words for number in re.findall(r"\d+", word))

    def marks_of(self, record: DecodedRecord) -> frozenset[Word]:
        """Return the words that tell an expected record from the others in its topic. There may be none."""
        if record.topic in self.merged:
            return frozenset((field, text) for field, text in words_of(record) if field.startswith("key"))
        own = words_of(record) & self._significant.get(record.topic, set())
        # Two records for one order may have no unique word, so a shared word must do.
        return own & self._unique.get(record.topic, set()) or own

    def compare(self, output: Output, doubts: Doubts = NO_DOUBTS) -> Difference:
        difference = Difference([], [], [], [], [])
        for name in sorted({*output, *self.topics}.difference(self.varying)):
            records = output.get(name, ())
            if doubts.unacknowledged and (name in self.without_items or name in self.merged):
                difference.unjudged.append(name)  # klamm cannot tell which records these items would have caused
                continue
            part = self._by_last_values(name, records) if name in self.merged else self._by_records(name, records)
            difference.missing.extend(self._except(part.missing, doubts.unacknowledged))
            difference.unknown.extend(self._except(part.unknown, doubts.unacknowledged))
            if not doubts.repeated or name not in self.without_items:
                difference.repeated.extend(self._except(part.repeated, doubts.repeated))
            # A total changes with each item that is left out or sent again.
            excused = {"high", "other"} if doubts.repeated else set()
            if not doubts.unacknowledged:
                difference.wrong.extend(each for each in part.wrong if each.direction not in excused)
            difference.unjudged.extend(part.unjudged)
        overtaken = []
        for name, order in self._orders.items():
            if name in self._by_items or not doubts.repeated:  # klamm sends a failed item again after newer ones
                overtaken += order.overtaken(self._except(output.get(name, ()), doubts.repeated))
        return difference._replace(reworded=self._count_reworded(difference), overtaken=overtaken)

    def found_in(self, output: Output) -> set[RecordId]:
        """Return the expected records that an output has."""
        return self.compare({}).outstanding - self.compare(output).outstanding

    def _except(self, records: Sequence[DecodedRecord], items: Collection[str]) -> list[DecodedRecord]:
        return [record for record in records if not items or self.items_in(record).isdisjoint(items)]

    def _by_last_values(self, name: str, records: Sequence[DecodedRecord]) -> Difference:
        values = self._last_values[name]
        return Difference(
            values.missing(records), [], values.unknown(records), [*values.wrong(records, is_merged=True)], []
        )

    def _by_records(self, name: str, records: Sequence[DecodedRecord]) -> Difference:
        difference = Difference([], [], [], [], [])
        actual = self._grouped(name, records)
        for signature, expected in self._records.get(name, {}).items():
            found = actual.pop(signature, [])
            difference.missing.extend(expected[len(found) :])
            difference.repeated.extend(found[len(expected) :])
        difference.unknown.extend(record for found in actual.values() for record in found)
        if name not in self._last_values:
            return difference
        if self.may_merge(name):
            # A missing earlier value may have been merged or lost. Further earlier values are right either way.
            last = self._by_last_values(name, records)
            if len(difference.missing) > len(difference.unknown) and not last.outstanding:
                last.unjudged.append(name)
            return last._replace(repeated=difference.repeated)
        # Each record counts in this topic, so the last values only add what the records cannot tell: whether an
        # unknown record is a total that is too low or too high.
        for each in self._last_values[name].wrong(records, is_merged=False):
            if name in self._by_items:  # no record is unknown then. A high number may be an id from a database.
                is_wrong = each.direction == "low" and not difference.missing
            else:
                is_wrong = each.direction != "other" and each.actual in difference.unknown
            if is_wrong:
                difference.wrong.append(each)
        return difference

    def _count_reworded(self, difference: Difference) -> int:
        """Count the missing records that have most of their unique words in the topic's unknown records."""
        found = {(each.topic, word) for each in difference.unknown for word in words_of(each)}
        count = 0
        for record in difference.missing:
            unique = words_of(record) & self._unique.get(record.topic, set())
            present = [word for word in unique if (record.topic, word) in found]
            if len(present) > len(unique) / 2:
                count += 1
        return count

    def _grouped(self, topic: str, records: Sequence[DecodedRecord]) -> dict[_Signature, list[DecodedRecord]]:
        groups: dict[_Signature, list[DecodedRecord]] = {}
        for record in records:
            groups.setdefault(self._signature(topic, record), []).append(record)
        return groups

    def _signature(self, topic: str, record: DecodedRecord) -> _Signature:
        if topic in self._by_items:
            return frozenset(("item", item) for item in self.items_in(record))
        return words_of(record) & self._significant.get(topic, set())


def _counts(groups: Mapping[_Signature, Sequence[object]]) -> dict[_Signature, int]:
    return {signature: len(records) for signature, records in groups.items()}
