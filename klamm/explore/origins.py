"""What the output of a clean run has taken from its input: offsets, ids and keys."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from klamm.explore.words import Word, words_of

if TYPE_CHECKING:
    from klamm.schemas.record_json import DecodedRecord

_LAST_NUMBER: Final = re.compile(r"(?<!\d)\d+$")


class Origins:
    def __init__(self, inputs: Sequence[DecodedRecord]) -> None:
        self._offsets = Counter(str(each.offset) for each in inputs)
        self._texts = {text for each in inputs for _, text in words_of(each)}
        self._partition_count = len({(each.topic, each.partition) for each in inputs})
        self._partitions_by_key: dict[str, set[tuple[str, int]]] = {}
        for each in inputs:
            self._partitions_by_key.setdefault(repr(each.key), set()).add((each.topic, each.partition))

    def has_one_source(self, key: object) -> bool:
        """Return whether an output key comes from one input partition. Two partitions can be read in any order."""
        return self._partition_count <= 1 or len(self._partitions_by_key.get(repr(key), ())) == 1

    def is_named_by_each(self, records: Sequence[DecodedRecord], unique: set[Word]) -> bool:
        """Return whether each record has a `unique` word from the input, such as an order id in `INV-101`.

        The rows of an outbox are unknown, so they count as named.
        """
        if not self._texts:
            return True
        ids = {(field, text) for field, text in unique if self._texts.intersection([text, *_LAST_NUMBER.findall(text)])}
        return all(words_of(each) & ids for each in records)

    def without_offsets(self, significant: set[Word], records: Sequence[DecodedRecord]) -> set[Word]:
        """Leave out the fields that have the input's offset, as in `3` or `orders-0-3`, because faults shift offsets.

        The fields stay if nothing else tells the records apart.
        """
        contents = [words_of(each) for each in records]
        numbers: dict[str, Counter[str]] = {}
        for words in contents:
            for field, text in words:
                numbers.setdefault(field, Counter()).update(_LAST_NUMBER.findall(text))
        fields = {field for field, found in numbers.items() if self._are_offsets(field, found)}
        remaining = {(field, text) for field, text in significant if field not in fields}
        if len({words & remaining for words in contents}) < len({words & significant for words in contents}):
            return significant
        return remaining

    def _are_offsets(self, field: str, numbers: Counter[str]) -> bool:
        if "offset" in field.lower():  # the application may filter its input, or write several records for one
            return bool(numbers) and numbers.keys() <= self._offsets.keys()
        return bool(numbers) and numbers == self._offsets
