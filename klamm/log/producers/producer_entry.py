"""A log's state for one producer: its epoch, its last batches, and the first offset of its open transaction."""

from __future__ import annotations

from typing import Final

from klamm.kproto.records import NO_PRODUCER_EPOCH, NO_SEQUENCE, NO_TIMESTAMP
from klamm.tuples import NamedTuple

BATCHES_KEPT: Final = 5
NO_TXN: Final = -1


class BatchMetadata(NamedTuple):
    """A batch that a producer has appended.

    `offset_delta` is the batch's last offset minus its first offset. Its last and first sequence numbers differ by the
    same amount.
    """

    last_sequence: int
    last_offset: int
    offset_delta: int
    timestamp: int

    @property
    def first_sequence(self) -> int:
        return (self.last_sequence - self.offset_delta) & 0x7FFFFFFF

    @property
    def first_offset(self) -> int:
        return self.last_offset - self.offset_delta


BatchRow = tuple[int, int, int, int]
"""The fields of `BatchMetadata` as a plain tuple of numbers.

Such tuples are cheaper, because the garbage collector does not track them.
"""


class ProducerStateEntry(NamedTuple):
    """The state of one producer id. `last_timestamp` is in ms.

    Entries are immutable and an append replaces them, so a list of entries is a consistent snapshot.
    """

    producer_id: int
    producer_epoch: int = NO_PRODUCER_EPOCH
    coordinator_epoch: int = -1
    last_timestamp: int = NO_TIMESTAMP
    current_txn_first_offset: int = NO_TXN
    rows: tuple[BatchRow, ...] = ()
    """The producer's last batches as plain tuples. The `batches` property returns them as `BatchMetadata`."""

    @property
    def batches(self) -> list[BatchMetadata]:
        """The producer's last five batches, oldest first."""
        return [BatchMetadata(*row) for row in self.rows]

    @property
    def last_sequence(self) -> int:
        if not self.rows:
            return NO_SEQUENCE
        last_sequence, _, _, _ = self.rows[-1]
        return last_sequence

    @property
    def last_offset(self) -> int:
        """The offset of the last data record; -1 if only markers are known."""
        if not self.rows:
            return -1
        _, last_offset, _, _ = self.rows[-1]
        return last_offset

    @property
    def last_offset_delta(self) -> int:
        """The offset delta of the last data batch; 0 if only markers are known."""
        if not self.rows:
            return 0
        _, _, offset_delta, _ = self.rows[-1]
        return offset_delta

    def is_alive(self, forget_before_ms: int) -> bool:
        """Return whether the producer has an open transaction or a record newer than `forget_before_ms`."""
        return self.last_timestamp > forget_before_ms or self.current_txn_first_offset != NO_TXN

    def duplicate(self, producer_epoch: int, first_sequence: int, last_sequence: int) -> BatchMetadata | None:
        """Return the recent batch with this epoch and these sequence numbers, or None."""
        if producer_epoch == self.producer_epoch:
            for batch in self.batches:
                if batch.first_sequence == first_sequence and batch.last_sequence == last_sequence:
                    return batch
        return None
