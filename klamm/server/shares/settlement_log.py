"""Records how share groups have settled their records, for the `settlements` control.

The share coordinator cannot tell: it stores rejected and dropped records alike, and forgets all that lie before a
group's start offset. Only a cluster with controls keeps this log.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import Counter, defaultdict, deque
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import groupby
from operator import attrgetter
from typing import TYPE_CHECKING, Final, Literal, TypeAlias

from klamm.coordinators.shares.state_batches import ARCHIVING, AVAILABLE
from klamm.kproto.errors import KafkaError
from klamm.kproto.records import batches, iter_records
from klamm.server.shares.delivery import ACCEPT, REJECT, RELEASE
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.coordinators.shares.share_state import SharePartitionKey
    from klamm.coordinators.shares.state_batches import StateBatch
    from klamm.kproto.records import Batch
    from klamm.runtime.clock import Clock
    from klamm.server.shares.delivery import Acknowledgement

Outcome: TypeAlias = Literal["accepted", "rejected", "dropped"]

KEPT_MAX: Final = 20_000
"""The number of records that a log keeps of each outcome, so that accepted records never displace a dropped one."""
_OUTCOMES: Final[dict[int, Outcome]] = {ACCEPT: "accepted", REJECT: "rejected", RELEASE: "dropped"}

_first = attrgetter("first")


class Settled(NamedTuple):
    """Consecutive records that were settled together."""

    key: SharePartitionKey
    offsets: range
    outcome: Outcome
    deliveries: int
    is_dead_letter: bool
    time_ms: int


class SettlementLog:
    """The latest settlements of one broker. It holds only plain data, so it can be sent to another process."""

    def __init__(self) -> None:
        self._rows: defaultdict[Outcome, deque[Settled]] = defaultdict(deque)
        self._sizes = Counter[Outcome]()
        self.truncated_groups: set[str] = set()
        """The groups whose oldest settlements have been discarded."""

    def add(self, row: Settled) -> None:
        rows = self._rows[row.outcome]
        rows.append(row)
        self._sizes[row.outcome] += len(row.offsets)
        while (excess := self._sizes[row.outcome] - KEPT_MAX) > 0:
            oldest = rows.popleft()
            self.truncated_groups.add(oldest.key.group_id)
            self._sizes[row.outcome] -= min(excess, len(oldest.offsets))
            if rest := oldest.offsets[excess:]:
                rows.appendleft(oldest._replace(offsets=rest))

    def of_group(self, group_id: str, outcomes: Collection[Outcome]) -> list[Settled]:
        return [row for outcome in outcomes for row in self._rows[outcome] if row.key.group_id == group_id]

    @property
    def groups(self) -> set[str]:
        return self.truncated_groups.union(row.key.group_id for rows in self._rows.values() for row in rows)

    def clear(self) -> None:
        self._rows.clear()
        self._sizes.clear()
        self.truncated_groups.clear()


class SettlementRecorder:
    """Adds one share partition's settlements to the log, without the offsets that have no record.

    Members also acquire transaction markers and the gaps that compaction has left. The recorder finds those when they
    are fetched, because the partition may have lost the batches by the time that a test asks.

    A record of an aborted transaction counts if the group has received it. `share.isolation.level=read_committed`
    prevents that.
    """

    def __init__(self, log: SettlementLog, key: SharePartitionKey, clock: Clock) -> None:
        self._log, self._key, self._clock = log, key, clock
        self._records: list[int] = []
        """The in-flight offsets that have a record, in ascending order. A gap can have millions of offsets."""

    def fetched(self, data: memoryview, start_offset: int) -> None:
        """Note the batches of what a member has acquired. `start_offset` is the group's."""
        offsets = set(self._records)
        for batch in batches(data):
            if not batch.is_control:
                offsets.update(_record_offsets(batch))
        self._records = sorted(offset for offset in offsets if offset >= start_offset)

    def settled(self, changed: Iterable[StateBatch], acknowledgements: Sequence[Acknowledgement] = ()) -> None:
        """Record new states. Without `acknowledgements`, the broker has released the records itself."""
        for first, last, state, deliveries in changed:
            index = bisect_right(acknowledgements, first, key=_first) - 1
            outcome = _OUTCOMES.get(acknowledgements[index].type if acknowledgements else RELEASE)
            if outcome is None or state == AVAILABLE:  # a gap, or a record that has attempts left
                continue
            for offsets in self._with_records(range(first, last + 1)):
                self._log.add(
                    Settled(self._key, offsets, outcome, deliveries, state == ARCHIVING, self._clock.time_ms())
                )

    def _with_records(self, offsets: range) -> Iterator[range]:
        first, end = bisect_left(self._records, offsets.start), bisect_left(self._records, offsets.stop)
        for _, group in groupby(range(first, end), lambda index: self._records[index] - index):  # consecutive offsets
            run = list(group)
            yield range(self._records[run[0]], self._records[run[-1]] + 1)


def _record_offsets(batch: Batch) -> Iterable[int]:
    offsets = range(batch.base_offset, batch.next_offset)
    if batch.count < len(offsets):  # only a compacted batch must be decoded
        with suppress(KafkaError):  # the member reports a damaged batch
            return [record.offset for record in iter_records(batch)]
    return offsets
