"""Applies a filter to many records, for copies, `klamm consume` and the console's search."""

from __future__ import annotations

from itertools import groupby
from operator import attrgetter
from typing import TYPE_CHECKING, Final

from klamm.kproto.record_search import find_candidates
from klamm.record_tools.deserializers import ALL_AUTO, Decoders, ShownRecord

if TYPE_CHECKING:
    from collections.abc import Sequence

    from klamm.client.reading import Consumed
    from klamm.kproto.records import Record
    from klamm.kproto.request import TopicPartition
    from klamm.record_tools.filter_compiler import RecordFilter
    from klamm.runtime.steps import Work

_SCHEMA_HEADER: Final = b"_schema_id"
"""The end of the header names that give a key or value its schema.

It is searched for like a filter's word, so that a record with such a header is always decoded and tested.
"""


class Selection:
    """Selects the records that match `record_filter`, a result of `parse_filter`."""

    def __init__(self, record_filter: RecordFilter | None, decoders: Decoders) -> None:
        self._filter = record_filter
        self.decoders = decoders
        self.warnings: list[str] = []

    @property
    def has_filter(self) -> bool:
        return self._filter is not None

    def matching(self, consumed: list[Consumed]) -> Work[list[Consumed]]:
        if self._filter is None:
            return consumed
        chosen = []
        for partition, group in groupby(consumed, attrgetter("partition")):
            of_partition = list(group)
            indexes = yield from self.matching_indexes(partition, [each.record for each in of_partition])
            chosen += [of_partition[index] for index in indexes]
        return chosen

    def matching_indexes(self, partition: TopicPartition, records: list[Record]) -> Work[Sequence[int]]:
        """Return the indexes of the matches among records of one partition."""
        if self._filter is None:
            return range(len(records))
        topic, number = partition
        test = self._filter.test
        matches = []
        for index in self._candidates(topic, records, self._filter.words):
            shown = ShownRecord(topic, number, records[index], self.decoders)
            is_match = shown.test_now(test)  # most records need no waiting, and so no generator
            if is_match is None:
                is_match = yield from shown.evaluate(test)
            if is_match:
                matches.append(index)
            if shown.is_undecoded and not self.warnings:
                self._warn_of_undecoded(shown)
        return matches

    def _candidates(self, topic: str, records: list[Record], words: tuple[bytes, ...]) -> Sequence[int]:
        """Return the indexes of the records that need the test. The others are plain text without any of `words`."""
        is_text_shown_as_is = self.decoders.names == ALL_AUTO and not topic.startswith("__")
        if words and is_text_shown_as_is:
            return find_candidates(records, (*words, _SCHEMA_HEADER))
        return range(len(records))

    def _warn_of_undecoded(self, shown: ShownRecord) -> None:
        warning = f"the filter could not decode {shown.topic}-{shown.partition}, offset {shown.record.offset}"
        if not self.decoders.schemas.has_registry:
            warning += ". If it has a schema, pass --registry to klamm"
        self.warnings.append(warning)
