"""Tracks a log's transactions while a compaction pass reads the log's batches in order.

Records of aborted transactions are removed. A marker may be removed if the pass has seen no batch of the marker's
transaction, which means that an earlier pass has removed all those batches. These are the rules of Kafka's
CleanedTransactionMetadata.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.kproto import records

if TYPE_CHECKING:
    from klamm.kproto.records import Batch
    from klamm.log.segment.txn_index import AbortedTxn


class CleanedTransactions:
    """The transactions that are open at the read position. `aborted` lists all aborted transactions in the pass."""

    __slots__ = ("_aborted", "_committed", "_next", "_ongoing", "retained")

    def __init__(self, aborted: list[AbortedTxn]) -> None:
        self._aborted = sorted(aborted, key=lambda txn: txn.first_offset)
        self._next = 0
        self._ongoing: dict[int, tuple[AbortedTxn, bool]] = {}  # by producer id; True once a batch was read
        self._committed: set[int] = set()
        self.retained: list[AbortedTxn] = []
        """The aborted transactions whose marker is kept. They form the cleaned segment's transaction index."""

    def _begin_up_to(self, offset: int) -> None:
        aborted = self._aborted
        while self._next < len(aborted) and aborted[self._next].first_offset <= offset:
            txn = aborted[self._next]
            self._ongoing.setdefault(txn.producer_id, (txn, False))
            self._next += 1

    def is_aborted(self, producer_id: int, last_offset: int) -> bool:
        """Record a transactional data batch, and return whether its transaction was aborted."""
        self._begin_up_to(last_offset)
        ongoing = self._ongoing.get(producer_id)
        if ongoing is None:
            self._committed.add(producer_id)
            return False
        self._ongoing[producer_id] = ongoing[0], True
        return True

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
        txn, has_batches = self._ongoing.pop(producer_id, (None, False))
        if txn is not None and has_batches:
            self.retained.append(txn)
            return False
        return True

    def _end_commit(self, producer_id: int, last_offset: int) -> bool:
        """Apply a commit marker; returns whether its transaction has no batches left."""
        self._begin_up_to(last_offset)
        if producer_id in self._committed:
            self._committed.remove(producer_id)
            return False
        return True
