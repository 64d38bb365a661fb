"""Applies a filter to many records, for copies, `klamm consume` and the console's search."""

from __future__ import annotations

from itertools import groupby
from operator import attrgetter
from typing import TYPE_CHECKING, Final

from klamm.findings import Finding, Kind
from klamm.kproto.record_search import find_candidates
from klamm.record_tools.deserializers import ALL_AUTO, Decoders, ShownRecord
from klamm.record_tools.field_paths import MISSING
from klamm.record_tools.filter_warnings import Doubt, Stage, judge, judge_words

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from klamm.client.reading import Consumed
    from klamm.kproto.records import Record
    from klamm.kproto.request import TopicPartition
    from klamm.record_tools.filter_compiler import RecordFilter
    from klamm.record_tools.term_facts import FilterFacts
    from klamm.runtime.steps import Work

_SCHEMA_HEADER: Final = b"_schema_id"
"""The end of the header names that give a key or value its schema.

It is searched for like a filter's word, so that a record with such a header is always decoded and tested.
"""
EARLIER_OFFSETS: Final = 100
"""How far before a group's position a filter's trial begins. The few records since the last run prove little."""
_SURVEYED_RECORDS: Final = 1000
"""How many records are searched for a field that a term has not found in the records that reached it."""


class Selection:
    """Selects the records that match `record_filter`, a result of `parse_filter`, and warns of what it cannot compare.

    Each warning is added to `warnings` and passed to `on_warning`, once. Most have to wait until the reader calls
    `review`, because a field that is missing so far may still appear.
    """

    def __init__(
        self,
        record_filter: RecordFilter | None,
        decoders: Decoders,
        on_warning: Callable[[str], object] = lambda text: None,
    ) -> None:
        self._filter = record_filter
        self.decoders = decoders
        self.warnings: list[str] = []
        self._on_warning = on_warning
        self._warned_subjects: set[str] = set()
        self._surveys_left = _SURVEYED_RECORDS
        self._word_surveys_left = _SURVEYED_RECORDS
        if record_filter is not None:
            record_filter.facts.has_registry = decoders.schemas.has_registry
            record_filter.facts.has_proto_file = bool(decoders.schemas.plain_forms)
            for text in (*record_filter.mistakes, *record_filter.doubts):
                self._warn(text)

    @property
    def has_filter(self) -> bool:
        return self._filter is not None

    @property
    def has_undecoded(self) -> bool:
        """Whether a record may have been misjudged, because the filter needed its schema and could not apply it."""
        return self._filter is not None and bool(self._filter.facts.first_undecoded)

    def review(self, *, is_done: bool) -> None:
        """Give the warnings that are due now that the reader is done, or else has reached a limit or is waiting."""
        self._judge(Stage.DONE if is_done else Stage.PAUSED)

    def verdict(self, *, is_done: bool) -> tuple[list[Finding], list[str]]:
        """Return the filter's evident mistakes, and its other warnings, by all records so far."""
        if self._filter is None:
            return [], []
        doubts = [Doubt(text, text, is_evident=True) for text in self._filter.mistakes]
        doubts += [Doubt(text, text) for text in self._filter.doubts]
        doubts += judge(self._filter.facts, Stage.DONE if is_done else Stage.PAUSED)
        doubts += judge_words(self._filter.facts)
        mistakes = [Finding(Kind.FILTER, each.text) for each in doubts if each.is_evident]
        return mistakes, [each.text for each in doubts if not each.is_evident]

    def _judge(self, stage: Stage) -> None:
        if self._filter is None:
            return
        for doubt in judge(self._filter.facts, stage, self._warned_subjects):
            self._warned_subjects.add(doubt.subject)
            self._warn(doubt.text)

    def _warn(self, text: str) -> None:
        self.warnings.append(text)
        self._on_warning(text)

    def matching(self, consumed: list[Consumed], limit: int | None = None) -> Work[list[Consumed]]:
        """Return the matches. The records after the match that reaches `limit` are not tested."""
        if self._filter is None:
            return consumed[:limit]
        chosen: list[Consumed] = []
        for partition, group in groupby(consumed, attrgetter("partition")):
            of_partition = list(group)
            room = None if limit is None else limit - len(chosen)
            indexes = yield from self.matching_indexes(partition, [each.record for each in of_partition], room)
            chosen += [of_partition[index] for index in indexes]
            if len(chosen) == limit:
                break
        return chosen

    def study(self, consumed: list[Consumed]) -> Work[None]:
        """Count records for the verdict only. They are not chosen, so it does no harm if one cannot be decoded."""
        if self._filter is not None:
            undecoded = self._filter.facts.first_undecoded
            yield from self.matching(consumed)
            self._filter.facts.first_undecoded = undecoded

    def matching_indexes(
        self, partition: TopicPartition, records: list[Record], limit: int | None = None
    ) -> Work[Sequence[int]]:
        """Return the indexes of up to `limit` matches among records of one partition."""
        if self._filter is None:
            return range(len(records))[:limit]
        topic, number = partition
        test, facts = self._filter.test, self._filter.facts
        matches = []
        tested_count = len(records)
        for index in self._candidates(topic, records, self._filter.words):
            shown = ShownRecord(topic, number, records[index], self.decoders)
            is_match = shown.test_now(test)  # most records need no waiting, and so no generator
            if is_match is None:
                is_match = yield from shown.evaluate(test)
            if shown.undecoded and not facts.first_undecoded and any(map(self._filter.needs_schema, shown.undecoded)):
                facts.first_undecoded = shown.place
            if is_match:
                matches.append(index)
                if len(matches) == limit:
                    tested_count = index + 1
                    break
        facts.records += tested_count
        if facts.words:
            yield from self._survey_words(facts, partition, records)
        if facts.terms or facts.first_undecoded:
            yield from self._survey(facts, partition, records, has_tested_all=tested_count == len(records))
            self._judge(Stage.READING)
        return matches

    def _survey(
        self, facts: FilterFacts, partition: TopicPartition, records: list[Record], *, has_tested_all: bool
    ) -> Work[None]:
        """Look for the fields that their terms have never found, in the records that have not reached these terms.

        In `key=a value.error=timeout`, `error` is no typo if only records with other keys have it.
        """
        unfound = [
            term
            for term in facts.terms
            if term.absent and not term.is_field_known and not (has_tested_all and term.tested == facts.records)
        ]
        if not unfound:
            return
        surveyed = records[: self._surveys_left]
        self._surveys_left -= len(surveyed)
        for record in surveyed:
            shown = ShownRecord(*partition, record, self.decoders)
            for term in unfound:
                if not term.exists_elsewhere:
                    term.exists_elsewhere = (yield from shown.evaluate(term.find)) is not MISSING

    def _survey_words(self, facts: FilterFacts, partition: TopicPartition, records: list[Record]) -> Work[None]:
        """Find out whether a text such as `status=done` occurs in the records, or names one of their fields."""
        for record in records:
            # Once a word seems to be mistaken, every record counts, because a single one can prove it right.
            unfound = [
                each for each in facts.words if not each.has_been_found and (each.comparison or self._word_surveys_left)
            ]
            if not unfound:
                return
            self._word_surveys_left = max(self._word_surveys_left - 1, 0)
            shown = ShownRecord(*partition, record, self.decoders)
            for each in unfound:
                yield from shown.evaluate(each.observe)

    def _candidates(self, topic: str, records: list[Record], words: tuple[bytes, ...]) -> Sequence[int]:
        """Return the indexes of the records that need the test. The others are plain text without any of `words`."""
        is_text_shown_as_is = self.decoders.names == ALL_AUTO and not topic.startswith("__")
        if words and is_text_shown_as_is:
            return find_candidates(records, (*words, _SCHEMA_HEADER))
        return range(len(records))
