"""Applies a filter to consumed records, for copies and for `klamm consume`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.record_tools.deserializers import Decoders, ShownRecord

if TYPE_CHECKING:
    from klamm.client.reading import Consumed
    from klamm.record_tools.record_filter import RecordPredicate
    from klamm.runtime.steps import Work


class Selection:
    """Selects the records that pass `test`, a result of `parse_filter`."""

    def __init__(self, test: RecordPredicate | None, decoders: Decoders) -> None:
        self._test = test
        self.decoders = decoders
        self.warnings: list[str] = []

    def matching(self, records: list[Consumed]) -> Work[list[Consumed]]:
        if self._test is None:
            return records
        chosen = []
        for each in records:
            topic, index = each.partition
            candidate = ShownRecord(topic, index, each.record, self.decoders)
            if (yield from candidate.evaluate(self._test)):
                chosen.append(each)
            if candidate.is_undecoded and not self.warnings:
                hint = "" if self.decoders.schemas.has_registry else ". If it has a schema, pass --registry to klamm"
                self.warnings.append(f"the filter could not decode {topic}-{index}, offset {each.record.offset}{hint}")
        return chosen
