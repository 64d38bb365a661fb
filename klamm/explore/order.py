"""Judges the order of the records within each key. Only a record's first copy counts, so a replay is no reordering."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Hashable, Sequence
from typing import TYPE_CHECKING

from klamm.explore.last_values import by_key

if TYPE_CHECKING:
    from klamm.schemas.record_json import DecodedRecord


class KeyOrder:
    """The order of each key in one topic, where all clean runs agree on it.

    `signature` is equal for copies of a record. `has_one_source` says whether the input fixes the order of a key.
    """

    def __init__(
        self,
        runs: Sequence[Sequence[DecodedRecord]],
        signature: Callable[[DecodedRecord], Hashable],
        has_one_source: Callable[[object], bool],
    ) -> None:
        self._signature = signature
        self._ranks: dict[str, dict[Hashable, int]] = {}
        first, *others = map(_histories, runs)
        for key, records in first.items():
            signatures = list(map(signature, records))
            is_stable = all(list(map(signature, other.get(key, ()))) == signatures for other in others)
            distinct = [each for each, count in Counter(signatures).items() if count == 1]
            if is_stable and len(distinct) > 1 and has_one_source(records[0].key):
                self._ranks[key] = {each: rank for rank, each in enumerate(distinct)}

    @property
    def is_known(self) -> bool:
        return bool(self._ranks)

    def overtaken(self, records: Sequence[DecodedRecord]) -> list[DecodedRecord]:
        """Return the records that first appear after a newer record of their key."""
        found = []
        histories = _histories(records)
        for key, ranks in self._ranks.items():
            unseen = dict(ranks)
            newest = -1
            for record in histories.get(key, ()):
                rank = unseen.pop(self._signature(record), None)
                if rank is None:
                    continue
                if rank < newest:
                    found.append(record)
                newest = max(newest, rank)
        return found


def _histories(records: Sequence[DecodedRecord]) -> dict[str, list[DecodedRecord]]:
    """Return the records of each key that is in a single partition, oldest first."""
    keyed = sorted((each for each in records if each.key is not None), key=lambda each: each.offset)
    return {key: history for key, history in by_key(keyed).items() if len({each.partition for each in history}) == 1}
