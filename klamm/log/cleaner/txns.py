"""Tracks a log's transactions while a compaction pass reads the log's batches in order.

Records of aborted transactions are removed. A marker may be removed if the pass has seen no batch of the marker's
transaction, which means that an earlier pass has removed all those batches. These are the rules of Kafka's
CleanedTransactionMetadata.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.kproto import records
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.kproto.records import Batch
    from klamm.log.segment.txn_index import AbortedTxn


class _OpenAbort(NamedTuple):
    """An aborted transaction whose marker the pass has not reached yet."""

    txn: AbortedTxn
    has_batches: bool
    """Whether the pass has read one of its batches."""


class CleanedTransactions:
    """The transactions that are open at the read position. `aborted` lists all aborted transactions in the pass."""

    __slots__ = ("_aborted", "_next", "_open_aborts", "_open_commits", "retained")

    def __init__(self, aborted: list[AbortedTxn]) -> None:
        self._aborted = sorted(aborted, key=lambda txn: txn.first_offset)
        self._next = 0
        self._open_aborts: dict[int, _OpenAbort] = {}  # by producer id
        self._open_commits: set[int] = set()
        """The producers of the open transactions that were not aborted, and of which the pass has read a batch."""
        self.retained: list[AbortedTxn] = []
        """The aborted transactions whose marker is kept. They form the cleaned segment's transaction index."""

    def _begin_up_to(self, offset: int) -> None:
        aborted = self._aborted
        while self._next < len(aborted) and aborted[self._next].first_offset <= offset:
            txn = aborted[self._next]
            self._open_aborts.setdefault(txn.producer_id, _OpenAbort(txn, has_batches=False))
            self._next += 1

    def note_batch(self, producer_id: int, last_offset: int) -> None:
        """Record that the pass has read a transactional data batch."""
        self._begin_up_to(last_offset)
        abort = self._open_aborts.get(producer_id)
        if abort is None:
            self._open_commits.add(producer_id)
        else:
            self._open_aborts[producer_id] = _OpenAbort(abort.txn, has_batches=True)

    def is_aborted(self, producer_id: int) -> bool:
        """Return whether the producer's open transaction was aborted. Call `note_batch` first."""
        return producer_id in self._open_aborts

    def apply_marker(self, batch: Batch) -> bool:
        """Record a control batch, and return whether it is obsolete: empty, or its transaction has no batches left."""
        if batch.count == 0:
            return True
        marker = next(records.iter_records(batch))
        control_type = records.control_type(marker.key)
        if control_type == records.CONTROL_ABORT:
            return self._end_abort(batch.producer_id, batch.last_offset)
        if control_type == records.CONTROL_COMMIT:
            return self._end_commit(batch.producer_id, batch.last_offset)
        return False

    def _end_abort(self, producer_id: int, last_offset: int) -> bool:
        """Apply an abort marker; returns whether its transaction has no batches left."""
        self._begin_up_to(last_offset)
        abort = self._open_aborts.pop(producer_id, None)
        if abort is not None and abort.has_batches:
            self.retained.append(abort.txn)
            return False
        return True

    def _end_commit(self, producer_id: int, last_offset: int) -> bool:
        """Apply a commit marker; returns whether its transaction has no batches left."""
        self._begin_up_to(last_offset)
        if producer_id in self._open_commits:
            self._open_commits.remove(producer_id)
            return False
        return True
