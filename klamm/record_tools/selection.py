"""Applies a filter to consumed records, for copies and for `klamm consume`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.record_tools.deserializers import Decoders, ShownRecord
from klamm.record_tools.record_filter import parse_filter

if TYPE_CHECKING:
    from collections.abc import Callable

    from klamm.client.reading import Consumed
    from klamm.runtime.steps import Work


class Selection:
    """A filter. The constructor raises FilterError if its text is invalid. For `on_doubt`, see `parse_filter`."""

    def __init__(self, text: str, decoders: Decoders, on_doubt: Callable[[str], object] = lambda _: None) -> None:
        self._test = parse_filter(text, on_doubt)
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
