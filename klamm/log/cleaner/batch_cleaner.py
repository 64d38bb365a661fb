"""Decides for each batch whether compaction removes it, copies it unchanged, or rewrites it with fewer records.

Begin with `BatchCleaner.clean`. The rules are those of Kafka's cleaner:

- A batch's offsets and sequence numbers never change.
- The last batch of a live producer and the last batch of the pass are kept, even if they become empty.
- The first pass that keeps a tombstone, or a marker whose transaction has no batches left, sets the batch's delete
  horizon. That is the time after which a later pass removes the tombstone or marker (KIP-534).
- A batch with a wrong CRC makes the pass fail, because rewriting the batch would hide the damage.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from klamm.kproto.record_compaction import read_keys, with_records, without_records
from klamm.kproto.records import MAGIC, check_crc, read_header

if TYPE_CHECKING:
    from klamm.kproto.record_compaction import BatchKeys
    from klamm.kproto.records import Batch
    from klamm.log.cleaner.cleaned_segment import CleanedSegment
    from klamm.log.cleaner.metrics import CleaningStats
    from klamm.log.cleaner.offset_map import OffsetMap
    from klamm.log.cleaner.plan import CleaningPlan
    from klamm.log.cleaner.txns import CleanedTransactions

_TIMESTAMP_MAX: Final = (1 << 63) - 1


class BatchCleaner:
    """Writes what remains of a log's batches to one cleaned segment, using the finished offset map.

    It must get the batches in order, because `transactions` follows them.
    """

    def __init__(
        self,
        plan: CleaningPlan,
        offset_map: OffsetMap,
        transactions: CleanedTransactions,
        output: CleanedSegment,
        stats: CleaningStats,
    ) -> None:
        self._plan = plan
        self._map = offset_map
        self._transactions = transactions
        self._output = output
        self._stats = stats
        self._new_horizon_ms = min(plan.now_ms + plan.delete_retention_ms, _TIMESTAMP_MAX)

    def clean(self, batch: Batch, keeps_legacy_tombstones: bool) -> None:
        """Write what remains of the batch, if anything. Raises CorruptBatch or CompressionError.

        Message formats 0 and 1 cannot store a delete horizon, so the caller decides whether their tombstones are kept.
        """
        if batch.magic != MAGIC:
            self._clean_legacy(batch, keeps_legacy_tombstones)
        elif batch.is_control:
            self._clean_marker(batch)
        else:
            self._clean_data(batch)

    # -- the kinds of batches --

    def _clean_data(self, batch: Batch) -> None:
        """Keep the selected records of a data batch, unless its transaction was aborted."""
        is_aborted = False
        if batch.is_transactional:
            self._transactions.note_batch(batch.producer_id, batch.last_offset)
            is_aborted = self._transactions.is_aborted(batch.producer_id)
        if is_aborted or batch.count == 0:
            self._discard_unread(batch)
            return
        # `KeyMapper` has checked the CRC of each batch whose keys it has read.
        has_checked_crc = self._plan.first_dirty_offset <= batch.base_offset <= self._map.latest_offset
        if not has_checked_crc:
            check_crc(batch)
        contents = read_keys(batch)
        is_kept = self._select_records(contents, keeps_tombstones=not self._is_past_horizon(batch))
        self._stats.messages_read += batch.count
        if any(is_kept):
            self._keep(batch, contents, is_kept, needs_horizon=_keeps_a_tombstone(contents, is_kept))
        else:
            self._discard(batch)

    def _clean_marker(self, batch: Batch) -> None:
        """Keep a transaction marker until its transaction has no batches left and its delete horizon has passed."""
        is_obsolete = self._transactions.apply_marker(batch)
        if is_obsolete and (batch.count == 0 or self._is_past_horizon(batch)):
            self._discard_unread(batch)
            return
        check_crc(batch)
        contents = read_keys(batch)
        self._stats.messages_read += batch.count
        is_kept = [True] * batch.count
        # A broker's markers have a value. A control record without one gets a horizon like any other tombstone.
        needs_horizon = is_obsolete or _keeps_a_tombstone(contents, is_kept)
        self._keep(batch, contents, is_kept, needs_horizon=needs_horizon)

    def _clean_legacy(self, batch: Batch, keeps_tombstones: bool) -> None:
        """Clean a message in format 0 or 1. A compressed message set is kept whole if any of its messages is kept."""
        check_crc(batch)
        is_kept = self._select_records(read_keys(batch), keeps_tombstones)
        self._stats.messages_read += len(is_kept)
        if any(is_kept):
            self._stats.messages_written += len(is_kept)
            self._copy(batch)

    # -- the rules --

    def _select_records(self, contents: BatchKeys, keeps_tombstones: bool) -> list[bool]:
        """Return for each record of a batch whether it is kept."""
        last_mapped_offset = self._map.latest_offset
        latest_offsets = self._map.get_all(contents.keys)
        is_kept = []
        for offset, key, is_tombstone, latest_offset_of_key in zip(
            contents.offsets, contents.keys, contents.is_tombstone, latest_offsets, strict=True
        ):
            if offset > last_mapped_offset:  # left for a later pass
                is_kept.append(True)
            elif key is None:
                self._stats.invalid_messages += 1
                is_kept.append(False)
            elif offset < latest_offset_of_key:  # replaced by a later record
                is_kept.append(False)
            else:
                is_kept.append(keeps_tombstones or not is_tombstone)
        return is_kept

    def _is_past_horizon(self, batch: Batch) -> bool:
        """Return whether the batch has a delete horizon that has passed.

        If a test has called `advance` since the horizon was set, the skipped time counts as elapsed.
        """
        plan = self._plan
        horizon_ms = batch.delete_horizon_ms
        if horizon_ms is None or plan.keeps_tombstones:
            return False
        set_at_ms = horizon_ms - plan.delete_retention_ms
        return horizon_ms <= plan.now_ms + plan.advances.added_ms(set_at_ms)

    def _is_kept_when_empty(self, batch: Batch) -> bool:
        """Return whether the batch's header is still needed when the batch has no records left."""
        is_last_of_pass = batch.next_offset == self._plan.upper_bound_offset  # it tells consumers where to continue
        return is_last_of_pass or self._is_last_of_producer(batch)

    def _is_last_of_producer(self, batch: Batch) -> bool:
        """Return whether the batch holds the state of a live producer.

        That is the producer's last data batch, which has its last sequence number. If the producer has no data batch,
        it is a transaction marker with the producer's last epoch.
        """
        producer = self._plan.producers.get(batch.producer_id)
        if producer is None:
            return False
        if producer.last_data_offset is not None:
            return batch.last_offset == producer.last_data_offset
        return batch.is_control and batch.producer_epoch == producer.producer_epoch

    # -- the outcomes --

    def _keep(self, batch: Batch, contents: BatchKeys, is_kept: list[bool], needs_horizon: bool) -> None:
        """Write the batch with its kept records. It is rewritten only if it loses records or gets a delete horizon."""
        self._stats.messages_written += is_kept.count(True)
        if needs_horizon and batch.delete_horizon_ms is None:
            self._write(with_records(batch, contents.payload, is_kept, self._new_horizon_ms))
        elif all(is_kept):
            self._copy(batch)
        else:
            self._write(with_records(batch, contents.payload, is_kept, batch.delete_horizon_ms))

    def _discard(self, batch: Batch) -> None:
        """Remove all records of the batch, and also its header unless that is still needed."""
        if self._is_kept_when_empty(batch):
            self._write(without_records(batch))

    def _discard_unread(self, batch: Batch) -> None:
        """Discard a batch without looking at its records. They count as read only if the header stays."""
        check_crc(batch)  # a damaged header can make a batch look empty or aborted
        if self._is_kept_when_empty(batch):
            self._stats.messages_read += batch.count
        self._discard(batch)

    def _copy(self, batch: Batch) -> None:
        self._output.append(batch.view, batch.last_offset, batch.max_timestamp)

    def _write(self, rebuilt: bytes) -> None:
        header = read_header(rebuilt)
        self._output.append(rebuilt, header.last_offset, header.max_timestamp)


def _keeps_a_tombstone(contents: BatchKeys, is_kept: list[bool]) -> bool:
    if not any(contents.is_tombstone):  # the usual case, which needs no loop in Python
        return False
    return any(is_tombstone and kept for is_tombstone, kept in zip(contents.is_tombstone, is_kept, strict=True))
