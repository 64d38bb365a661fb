"""Counts the records of a partition that a group has not processed, for `wait(group=..., lag=...)`.

The count is an upper bound: a record counts unless it is known to be processed, or known not to be committed.
Subtracting offsets is not enough, because transaction markers, aborted records and compacted records take up offsets
too.
"""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from typing import TYPE_CHECKING, Final

from klamm.client import offsets
from klamm.client.completeness import partition_names
from klamm.client.groups import Committed
from klamm.client.operation import Operation
from klamm.client.reading import Reader, fetch_marked, open_batch
from klamm.client.transactions import list_ongoing, list_open
from klamm.control.errors import NotYet
from klamm.control.waiting.counting import count_records
from klamm.findings import Finding, Kind, in_test
from klamm.kproto import records
from klamm.kproto.errors import KafkaError
from klamm.kproto.request import TopicPartition
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.control.call import ControlCall
    from klamm.control.node_context import NodeContext
    from klamm.runtime.steps import Work

_FETCH_BYTES: Final = 1024 * 1024


class Lag(NamedTuple):
    """The unprocessed records of one partition.

    - `offset` is the group's committed offset, or None.
    - `position` is the offset from which records are counted.
    - `log_start` and `log_end` are the leader's log start and end offsets.
    - `readable` counts the records that can be fetched now.
    - `blocked` counts the records after an open transaction, or in a transaction whose markers are still being written.
    - `unreplicated` counts the records above the high watermark. A producer with acks=1 considers them written.
    """

    offset: int | None
    position: int
    log_start: int
    log_end: int
    readable: int
    blocked: int
    unreplicated: int

    @property
    def total(self) -> int:
        return self.readable + self.blocked + self.unreplicated


def lags_of(
    partitions: Collection[TopicPartition],
    committed: Mapping[TopicPartition, Committed],
    finished: Mapping[TopicPartition, Sequence[range]],
    limit: int | None,
) -> Operation[dict[TopicPartition, Lag]]:
    """Return the lag of each partition. Counting stops soon after `limit` readable records of a partition.

    `finished` has the offsets that a share group has processed beyond its committed one, in ascending order.
    """
    # The last stable offset, high watermark and log end only grow, so reading them in this order misses no record.
    ranges = yield from offsets.log_ranges(partitions, is_committed=True)
    watermarks = yield from offsets.list_offsets(partitions, offsets.LATEST)
    log_ends = yield from offsets.list_offsets(partitions, offsets.LATEST, is_replicated=False)
    has_transactions = any(watermarks[partition].offset > stable_end for partition, (_, stable_end) in ranges.items())
    ongoing = set((yield from list_ongoing()).values()) if has_transactions else set()
    lags = {}
    for partition, (start, stable_end) in sorted(ranges.items()):
        offset = committed[partition].offset if partition in committed else None
        watermark, log_end = watermarks[partition].offset, log_ends[partition].offset
        # A consumer without a valid offset may start from the beginning.
        is_beyond_end = offset is not None and offset > log_end
        position = start if offset is None or is_beyond_end else max(offset, start)
        processed = () if is_beyond_end else finished.get(partition, ())
        readable = blocked = 0
        for part in _without(range(position, watermark), processed):
            reader = Reader({partition: part.start}, {partition: min(part.stop, stable_end)}, is_committed=True)
            readable += yield from count_records(reader, limit)
            blocked += yield from _count_blocked(partition, max(part.start, stable_end), part.stop, ongoing)
        unreplicated = max(log_end - max(position, watermark), 0)
        lags[partition] = Lag(offset, position, start, log_end, readable, blocked, unreplicated)
    return lags


def _without(whole: range, removed: Sequence[range]) -> list[range]:
    """Return the parts of `whole` that lie outside the `removed` ranges, which are in ascending order."""
    parts, start = [], whole.start
    for each in removed:
        parts.append(range(start, min(each.start, whole.stop)))
        start = max(start, each.stop)
    parts.append(range(start, whole.stop))
    return [part for part in parts if part]


async def hidden_records(call: ControlCall, partitions: Collection[TopicPartition]) -> dict[TopicPartition, int]:
    """Raise NotYet if committed records lie behind an open transaction. Return the ends of the partitions with one.

    The open transaction's own records are no reason to wait: a test may be checking that they are invisible.
    """
    ends, hiding = await call.run_on_any_broker(_behind_transactions, list(partitions))
    if hiding and Kind.HIDDEN_RECORDS not in call.allowed:
        text = f"an open transaction holds back committed records in {partition_names(set(hiding))}"
        raise NotYet(in_test(Finding(Kind.HIDDEN_RECORDS, text)))
    return ends


def _behind_transactions(
    context: NodeContext, partitions: list[TopicPartition]
) -> Work[tuple[dict[TopicPartition, int], list[TopicPartition]]]:
    watermarks = yield from context.run(offsets.list_offsets(partitions, offsets.LATEST))
    stable = yield from context.run(offsets.list_offsets(partitions, offsets.LATEST, is_committed=True))
    ends, hiding = {key: end.offset for key, end in watermarks.items() if stable[key].offset < end.offset}, []
    # A transaction that has ended, but lacks its markers, is waiting for a broker. Catching up has warned of that.
    with contextlib.suppress(KafkaError):
        ongoing = set((yield from context.retrying_for(0).run(list_ongoing())).values()) if ends else set()
        for key, producer_id, first in sorted((yield from context.run(list_open(ends)))) if ongoing else ():
            if producer_id in ongoing and (yield from context.run(_count_blocked(key, first, ends[key], ongoing))):
                hiding.append(key)
    return ends, hiding


def _count_blocked(partition: TopicPartition, offset: int, end: int, ongoing: set[int]) -> Operation[int]:
    """Count the records from `offset` to `end` that are committed, or may be committed.

    A transaction without a marker counts as committed, because EndTxn returns before the markers are written. The
    exception is a transaction whose producer the coordinator has listed as `ongoing`.

    An ongoing producer can also have earlier, finished transactions whose markers lie beyond `end`. So the search for
    markers continues to the end of the log.
    """
    count, undecided = 0, Counter[int]()
    while offset < end or undecided:
        before = offset
        for batch, _ in (yield from fetch_marked(partition, offset, _FETCH_BYTES)).batches():
            offset = max(offset, batch.next_offset)
            if batch.is_control:
                marker = next((yield from open_batch(batch)), None)
                size = undecided.pop(batch.producer_id, 0)
                count += size if marker is None or records.control_type(marker.key) != records.CONTROL_ABORT else 0
            elif batch.base_offset < end:
                size = min(batch.count, batch.next_offset - before)
                if batch.is_transactional:
                    undecided[batch.producer_id] += size
                else:
                    count += size
            yield
        if offset == before:
            break
    return count + sum(size for producer_id, size in undecided.items() if producer_id not in ongoing)


def explanations(
    lags: Mapping[TopicPartition, Lag], received: Collection[TopicPartition], *, is_share: bool
) -> list[str]:
    """Return the reasons, other than a slow consumer, why these lags may never reach zero.

    `received` has the partitions from which the group is known to have got records that it has not committed.
    """
    behind = {partition: lag for partition, lag in lags.items() if lag.total}
    no_offset = (
        "there is no committed offset in {}, so all records there count. If the consumer "
        "starts at latest, it commits only after it has read a record in that partition"
    )
    if is_share:
        no_offset = (
            "there is no stored start offset in {}, so all records there count. A share group skips earlier records "
            "unless its share.auto.offset.reset is earliest"
        )
    not_committed = (
        "the group has fetched records of {}, but has not committed them. If it commits at intervals, wait longer or "
        "lower the interval: the default is 5 s for auto.commit.interval.ms, and 30 s for Streams' commit.interval.ms"
    )
    if is_share:
        not_committed = "the group has fetched records of {}, but has not accepted or rejected all of them"
    offset_name = "start offset" if is_share else "committed offset"
    reasons = {
        "an open transaction holds back records in {}": [partition for partition, lag in behind.items() if lag.blocked],
        no_offset: [partition for partition, lag in behind.items() if lag.offset is None and partition not in received],
        not_committed: [partition for partition in behind if partition in received],
        f"the {offset_name} is beyond the end of {{}}, so all records there count": [
            partition for partition, lag in behind.items() if lag.offset is not None and lag.offset > lag.log_end
        ],
        "the followers of {} have not replicated all records": [
            partition for partition, lag in behind.items() if lag.unreplicated
        ],
    }
    return [text.format(partition_names(partitions)) for text, partitions in reasons.items() if partitions]
