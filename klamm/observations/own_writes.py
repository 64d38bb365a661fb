"""Describes the records that the `produce` control and seeds write, because the request log has only clients."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final

from klamm.kproto.errors import KafkaError
from klamm.observations.facts import Write
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Sequence

    from klamm.client.producing import Appended, NewRecord

_KEPT: Final = 1000
"""The maximum number of records to describe for each call, and of writes to keep."""


class OwnWrites(deque[Write]):
    """klamm's latest writes. They can be out of date, for example after a reset, so compare them with the log."""

    def __init__(self) -> None:
        super().__init__(maxlen=_KEPT)


class StampedRecord(NamedTuple):
    """The place and timestamp of a record that was written."""

    topic: str
    partition: int
    offset: int
    timestamp_ms: int


class StampedRecords(deque[StampedRecord]):
    """klamm's latest records since the last reset that were given a timestamp, which retention may find too old."""

    def __init__(self) -> None:
        super().__init__(maxlen=_KEPT)

    async def forget(self, _call: object) -> None:
        self.clear()


def stamped(topic: str, records: Sequence[NewRecord], outcomes: Sequence[Appended | KafkaError]) -> list[StampedRecord]:
    """Return the written records that were given a timestamp."""
    return [
        StampedRecord(topic, outcome.partition, outcome.offset, outcome.timestamp_ms)
        for record, outcome in zip(records[:_KEPT], outcomes, strict=False)
        if record.timestamp_ms is not None and not isinstance(outcome, KafkaError)
    ]


def placed_by_key(topic: str, records: Sequence[NewRecord], outcomes: Sequence[Appended | KafkaError]) -> list[Write]:
    """Return the writes of the records whose partition klamm has chosen by their key."""
    runs: dict[tuple[int, int], Write] = {}  # by partition and next offset
    for record, outcome in zip(records[:_KEPT], outcomes, strict=False):
        if record.key and record.partition is None and not isinstance(outcome, KafkaError):
            index, offset = outcome.partition, outcome.offset
            run = runs.pop((index, offset), None) or Write(0.0, None, topic, index, offset, 0, outcome.timestamp_ms)
            runs[index, offset + 1] = run._replace(records=run.records + 1)
    return list(runs.values())
