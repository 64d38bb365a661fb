"""The first phase of a compaction pass: adds the keys of the dirty batches to the offset map."""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.kproto.record_compaction import read_keys
from klamm.kproto.records import MAGIC, check_crc

if TYPE_CHECKING:
    from klamm.kproto.record_compaction import BatchKeys
    from klamm.kproto.records import Batch
    from klamm.log.cleaner.metrics import CleaningStats
    from klamm.log.cleaner.offset_map import OffsetMap
    from klamm.log.cleaner.txns import CleanedTransactions


class MapFull(Exception):
    """The offset map has no room for the next key. It is complete up to its `latest_offset`."""


class KeyMapper:
    """Adds keys to the offset map. It must get the batches in order, because `transactions` follows them."""

    def __init__(
        self, offset_map: OffsetMap, first_dirty_offset: int, transactions: CleanedTransactions, stats: CleaningStats
    ) -> None:
        self._map = offset_map
        self._first_dirty_offset = first_dirty_offset
        self._transactions = transactions
        self._stats = stats

    def add(self, batch: Batch) -> None:
        """Add the keys of the batch's dirty records. Raises MapFull, CorruptBatch or CompressionError."""
        last_offset = batch.last_offset
        is_dirty = last_offset >= self._first_dirty_offset
        record_count = batch.count
        if batch.magic != MAGIC:
            check_crc(batch)
            contents = read_keys(batch)
            record_count = len(contents.keys)  # formats 0 and 1 have no count in their header
            self._put_one_by_one(contents, last_offset)
        elif batch.is_control:
            self._transactions.apply_marker(batch)
        else:
            is_aborted = False
            if batch.is_transactional:
                self._transactions.note_batch(batch.producer_id, last_offset)
                is_aborted = self._transactions.is_aborted(batch.producer_id)
            # An aborted record must not replace an earlier one.
            if is_dirty and record_count != 0 and not is_aborted:
                self._put_batch(batch)
        if is_dirty:
            self._map.latest_offset = last_offset
        self._stats.map_messages_read += record_count

    def _put_batch(self, batch: Batch) -> None:
        check_crc(batch)
        contents = read_keys(batch)
        # Produce does not check the offset deltas of an uncompressed batch, so an offset can be outside of its batch.
        is_wholly_dirty = min(contents.offsets) >= self._first_dirty_offset
        if is_wholly_dirty and self._map.has_room_for(batch.count):
            self._map.put_all(contents.keys, contents.offsets)
        else:
            self._put_one_by_one(contents, batch.last_offset)

    def _put_one_by_one(self, contents: BatchKeys, last_offset: int) -> None:
        """Add the keys of a batch in which the dirty range may begin, or the map may fill up."""
        for key, offset in zip(contents.keys, contents.offsets, strict=True):
            if key is None or offset < self._first_dirty_offset:
                continue
            if not self._map.has_room_for(1):
                raise MapFull
            self._map.put_all([key], [offset])
            self._map.latest_offset = min(offset, last_offset)  # the next pass must not skip other batches
