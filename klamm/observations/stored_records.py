"""Reads records from the cluster, because the request log has no keys, and may not show what is at an offset."""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.client.offsets import log_ranges
from klamm.client.reading import Reader
from klamm.kproto.errors import KafkaError

if TYPE_CHECKING:
    from klamm.client.operation import Operation
    from klamm.kproto.records import Record
    from klamm.kproto.request import TopicPartition


def stored_records(
    partition: TopicPartition, start: int, end: int, limit: int, *, is_committed: bool = False
) -> Operation[list[Record]]:
    """Return up to `limit` records from `start` to before `end`, without values. An unreadable partition has none."""
    records: list[Record] = []
    try:
        ranges = yield from log_ranges([partition], is_committed=is_committed, is_partial=True)
        first, last = ranges.get(partition, (0, 0))
        reader = Reader({partition: max(start, first)}, {partition: min(end, last)}, is_committed=is_committed)
        while not reader.is_done and len(records) < limit:
            records += [each.record._replace(value=None) for each in (yield from reader.read(1, limit - len(records)))]
            yield
    except KafkaError:  # the topic was deleted, or the console's user may not read it
        return []
    return records
