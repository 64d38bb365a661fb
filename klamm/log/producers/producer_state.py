"""The producer state of one log: each producer's epoch, last five batches and open transaction.

The state is derived only from the log's batches (snapshots merely save reading them), so all replicas agree on it.
`check` validates a batch against the state, and `append` updates the state. The rules and error codes are those of
Kafka's idempotent and transactional producers (KIP-98, KIP-360, KIP-890).
"""

from __future__ import annotations

import struct
from collections import deque
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Final

from klamm.kproto import errors, records
from klamm.kproto.errors import KafkaError
from klamm.kproto.records import NO_PRODUCER_EPOCH, NO_SEQUENCE, BatchHeader
from klamm.log.producers.producer_entry import BATCHES_KEPT, NO_TXN, BatchMetadata, BatchRow, ProducerStateEntry
from klamm.log.segment.txn_index import AbortedTxn
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.log.disk.disk import Buffer

STEPS_KEPT: Final = 512
"""The maximum number of uncommitted batches whose effect on the producer state can be undone without
reading the log.
"""
_STEPS_LOOKED_AT: Final = 64
EPOCH_RISES_SINCE: Final = 2
"""The first transaction version in which every transaction bumps the producer epoch (KIP-890)."""
_EPOCH_MAX: Final = 32767
_UNKNOWN: Final = (NO_PRODUCER_EPOCH, NO_SEQUENCE)

_ENDS: Final = (records.CONTROL_ABORT, records.CONTROL_COMMIT)
_MARKER: Final = struct.Struct(">h38x7sh3sib").unpack_from
"""A function that unpacks a transaction marker batch from its attributes field on.

It handles only the layout that all brokers write.
"""
_MARKER_SIZE: Final = 78
_FORM: Final = (b"\x20\0\0\0\x08\0\0", b"\x0c\0\0", 0)
"""The bytes that are the same in every marker that `_MARKER` unpacks.

They encode the lengths, the timestamp and offset deltas, the key and value versions, and a header count of 0.
"""


class CompletedTxn(NamedTuple):
    """A transaction that a marker has ended. Offsets are inclusive; the last one is the marker's."""

    producer_id: int
    first_offset: int
    last_offset: int
    is_aborted: bool


_new = tuple.__new__
_Step = tuple[int, int, ProducerStateEntry | None]
"""The undo information for one batch: its offset, its producer id, and the producer's previous entry."""


class Verification:
    """The state of verifying a transaction with its coordinator before its first batch is appended (KIP-890).

    Without verification, a delayed batch could open a transaction that never ends. The code that asks the coordinator
    holds this object and stores the result in it. When a marker or the first batch is appended, the log drops its
    reference to the object, so that a late result has no effect. `lowest_sequence` is the lowest sequence number seen
    so far in the producer's epoch.
    """

    __slots__ = ("begins_at_zero", "begun_ms", "lowest_sequence", "producer_epoch", "verified_epoch")

    def __init__(self, producer_epoch: int, sequence: int, begun_ms: int, begins_at_zero: bool = False) -> None:
        self.producer_epoch = producer_epoch
        self.lowest_sequence = sequence
        self.begun_ms = begun_ms
        self.begins_at_zero = begins_at_zero
        """Whether each transaction has a new epoch, and so begins with sequence number 0 (transaction version 2)."""
        self.verified_epoch: int | None = None
        """The producer epoch for which the coordinator has confirmed that the transaction includes this partition."""

    def add_batch(self, producer_epoch: int, sequence: int) -> None:
        """Record another batch that waits for this verification. Requests may arrive out of order."""
        if producer_epoch > self.producer_epoch:
            self.producer_epoch, self.lowest_sequence = producer_epoch, sequence
        elif producer_epoch == self.producer_epoch:
            self.lowest_sequence = min(self.lowest_sequence, sequence)


class ProducerState:
    """All producers of one log, and its first unstable offset, like Kafka's ProducerStateManager.

    It keeps undo steps for the latest uncommitted batches, so a truncation usually does not have to read the log.
    """

    __slots__ = (
        "_known_from",
        "_ongoing",
        "_prune_at",
        "_steps",
        "_unreplicated",
        "former",
        "high_watermark",
        "map_end_offset",
        "must_verify",
        "producers",
        "restored_offset",
        "verifications",
    )

    def __init__(self) -> None:
        self.producers: dict[int, ProducerStateEntry] = {}
        self.former: dict[int, tuple[int, int]] = {}
        """The state of the producers whose batches a test has deleted with the `reset` or `restore` control.

        It maps each producer id to the (epoch, last sequence number) that the producer had before the deletion.
        """
        self.restored_offset = 0
        """The log end offset right after a test has restored an earlier state of the log with the `restore` control.

        A producer whose last batch is below this offset may have sent later batches that the restore has deleted.
        """
        self.map_end_offset = 0
        """The next offset after the last batch in this state."""
        self._ongoing: dict[int, int] = {}  # first offset -> producer id, oldest first
        self._unreplicated: dict[int, int] = {}  # first offset -> marker's offset, oldest first
        self.must_verify = False
        """Whether a transaction needs a `Verification` before its first batch is appended.

        This is true for a broker's logs.
        """
        self.verifications: dict[int, Verification] = {}
        self.high_watermark = 0
        """The log's high watermark. Records below it cannot be truncated, so their undo steps are dropped."""
        self._steps: deque[_Step] = deque()
        self._prune_at = _STEPS_LOOKED_AT
        self._known_from = 0  # the lowest offset that the undo steps can rewind to

    # C twin: `check_producer` in native/producers.c.
    def check(
        self, producer_id: int, producer_epoch: int, first_sequence: int, last_sequence: int, is_transactional: bool
    ) -> BatchMetadata | None:
        """Validate a client's batch. Return the original batch if this one is a duplicate, or else None.

        Raises KafkaError: INVALID_PRODUCER_EPOCH, OUT_OF_ORDER_SEQUENCE_NUMBER, DUPLICATE_SEQUENCE_NUMBER,
        INVALID_TXN_STATE.
        """
        entry = self.producers.get(producer_id)
        if is_transactional and self.must_verify:
            if entry is not None and (duplicate := entry.duplicate(producer_epoch, first_sequence, last_sequence)):
                return duplicate
            self._check_verified(producer_id, producer_epoch, first_sequence)
        if entry is None:
            if producer_epoch < NO_PRODUCER_EPOCH:  # Kafka treats an unknown producer as having epoch -1
                message = f"producer {producer_id} has epoch {producer_epoch}, but the lowest valid epoch is -1"
                raise KafkaError(errors.INVALID_PRODUCER_EPOCH, message)
            # Unknown producers may start with any sequence number, as retention may have removed their state.
            if producer_id in self.former:
                last = self._last_before(producer_id, producer_epoch)
                if first_sequence > last + 1:
                    raise _out_of_order(producer_id, first_sequence, last)
            return None
        rows = entry.rows
        if producer_epoch == entry.producer_epoch:
            if rows:
                last = entry.last_sequence
                if first_sequence != (last + 1) & 0x7FFFFFFF:
                    duplicate = entry.duplicate(producer_epoch, first_sequence, last_sequence)
                    if duplicate is not None:
                        return duplicate
                    if not self._follows_deleted(entry, producer_epoch, first_sequence, last_sequence):
                        raise _out_of_order(producer_id, first_sequence, last)
            elif first_sequence != 0 and not self._follows_deleted(
                entry, producer_epoch, first_sequence, last_sequence
            ):
                raise _out_of_order(producer_id, first_sequence, NO_SEQUENCE)
        elif producer_epoch < entry.producer_epoch:
            raise _fenced(entry, producer_epoch)
        elif (
            first_sequence != 0
            and entry.producer_epoch != NO_PRODUCER_EPOCH
            and not self._follows_deleted(entry, producer_epoch, first_sequence, last_sequence)
        ):
            raise KafkaError(
                errors.OUT_OF_ORDER_SEQUENCE_NUMBER,
                f"producer {producer_id} begins epoch {producer_epoch} with sequence number {first_sequence}",
            )
        self._check_txn(entry, is_transactional)
        return None

    def _last_before(self, producer_id: int, producer_epoch: int) -> int:
        """Return the last sequence number that a producer had used with this epoch before a test's `reset` or `restore`
        deleted its batches.
        """
        epoch, last = self.former.get(producer_id, _UNKNOWN)
        return last if epoch == producer_epoch else NO_SEQUENCE

    def _follows_deleted(
        self, entry: ProducerStateEntry, producer_epoch: int, first_sequence: int, last_sequence: int
    ) -> bool:
        """Return whether a sequence gap after `entry` is explained by batches that a test's `reset` or `restore` has
        deleted.

        Raises DUPLICATE_SEQUENCE_NUMBER if the retry of a deleted batch arrives after later batches. This error is used
        because the batch was already stored once before the deletion, and clients treat the error as a success.
        """
        is_from_snapshot = bool(entry.rows) and entry.last_offset < self.restored_offset
        if entry.producer_id not in self.former:
            return is_from_snapshot
        last = self._last_before(entry.producer_id, producer_epoch)
        if is_from_snapshot or producer_epoch != entry.producer_epoch or first_sequence > entry.last_sequence:
            return first_sequence <= last + 1
        if first_sequence and last_sequence <= last:  # 0 may be a new batch of a client that counts from 0 again
            raise KafkaError(errors.DUPLICATE_SEQUENCE_NUMBER)
        return False

    def has_open_transaction(self, producer_id: int, producer_epoch: int) -> bool:
        """Return whether the producer has an open transaction with this epoch in this log."""
        entry = self.producers.get(producer_id)
        return entry is not None and entry.producer_epoch == producer_epoch and entry.current_txn_first_offset != NO_TXN

    def begin_verification(
        self, producer_id: int, producer_epoch: int, sequence: int, now_ms: int, *, begins_at_zero: bool = False
    ) -> Verification | None:
        """Start or join the verification for a transactional batch. Return None if the transaction is already open."""
        if self.has_open_transaction(producer_id, producer_epoch):
            return None
        verification = self.verifications.get(producer_id)
        if verification is None:
            verification = self.verifications[producer_id] = Verification(
                producer_epoch, sequence, now_ms, begins_at_zero
            )
        else:
            verification.add_batch(producer_epoch, sequence)
        return verification

    # C twin: `check_verified` in native/producers.c.
    def _check_verified(self, producer_id: int, producer_epoch: int, first_sequence: int) -> None:
        if self.has_open_transaction(producer_id, producer_epoch):
            return
        entry = self.producers.get(producer_id)
        if entry is not None and producer_epoch < entry.producer_epoch:
            raise _fenced(entry, producer_epoch)
        verification = self.verifications.get(producer_id)
        if verification is None or verification.verified_epoch != producer_epoch:
            raise KafkaError(
                errors.INVALID_TXN_STATE, f"producer {producer_id} writes to a transaction that has not been verified"
            )
        if verification.begins_at_zero and first_sequence > 0 and (entry is None or not entry.rows):
            raise _out_of_order(producer_id, first_sequence, NO_SEQUENCE)
        if first_sequence > verification.lowest_sequence:
            raise _out_of_order(producer_id, first_sequence, verification.lowest_sequence)

    def check_epoch(self, producer_id: int, producer_epoch: int, is_transactional: bool) -> None:
        """Check a coordinator's data batch, which has no sequence numbers. Raises KafkaError."""
        entry = self.producers.get(producer_id)
        if is_transactional and self.must_verify:
            self._check_verified(producer_id, producer_epoch, NO_SEQUENCE)
        if entry is not None:
            if producer_epoch < entry.producer_epoch:
                raise _fenced(entry, producer_epoch)
            self._check_txn(entry, is_transactional)

    # C twin: `check_producer` in native/producers.c.
    def check_marker(
        self, producer_id: int, producer_epoch: int, coordinator_epoch: int, transaction_version: int = 0
    ) -> None:
        """Validate a coordinator's end-of-transaction marker. Raises KafkaError.

        Since transaction version 2, every marker bumps the producer epoch. So if a marker has the same epoch as the
        open transaction, it is a late retry of the previous transaction's marker. The exception is an epoch that is
        already at its maximum.
        """
        entry = self.producers.get(producer_id)
        if entry is not None:
            is_late = (
                transaction_version >= EPOCH_RISES_SINCE
                and producer_epoch == entry.producer_epoch < _EPOCH_MAX
                and entry.current_txn_first_offset != NO_TXN
            )
            if producer_epoch < entry.producer_epoch or is_late:
                raise _fenced(entry, producer_epoch)
            if coordinator_epoch < entry.coordinator_epoch:
                raise KafkaError(
                    errors.TRANSACTION_COORDINATOR_FENCED,
                    f"marker of coordinator epoch {coordinator_epoch}, {entry.coordinator_epoch} has been seen",
                )

    @staticmethod
    def _check_txn(entry: ProducerStateEntry, is_transactional: bool) -> None:
        if entry.current_txn_first_offset != NO_TXN and not is_transactional:
            raise KafkaError(
                errors.INVALID_TXN_STATE,
                f"producer {entry.producer_id} writes outside of its transaction, which is open",
            )

    def append_batch(self, header: BatchHeader, first_offset: int) -> None:
        """Call `append` for the data batch that the log stores at `first_offset`."""
        self.append(
            header.producer_id,
            header.producer_epoch,
            header.last_sequence,
            first_offset,
            first_offset + header.last_offset_delta,
            header.max_timestamp,
            header.is_transactional,
        )

    # C twin: `count_in_producer` in native/producers.c.
    def append(
        self,
        producer_id: int,
        producer_epoch: int,
        last_sequence: int,
        first_offset: int,
        last_offset: int,
        timestamp: int,
        is_transactional: bool,
    ) -> None:
        """Apply a producer's data batch. The batch is already in the log, so it is not validated."""
        entry = self.producers.get(producer_id)
        steps = self._steps
        steps.append((first_offset, producer_id, entry))
        if len(steps) >= self._prune_at:
            self.prune()
        row = last_sequence, last_offset, last_offset - first_offset, timestamp
        rows: tuple[BatchRow, ...]
        if entry is None:
            coordinator_epoch, txn_first_offset, rows = -1, NO_TXN, (row,)
            if last_sequence == last_offset - first_offset:  # some clients count from 0 again for a recreated topic
                self.former.pop(producer_id, None)
        else:
            _, epoch, coordinator_epoch, _, txn_first_offset, rows = entry
            rows = (*rows[1 - BATCHES_KEPT :], row) if epoch == producer_epoch else (row,)
        if is_transactional and txn_first_offset == NO_TXN:
            txn_first_offset = first_offset
            self._ongoing[first_offset] = producer_id
            self.verifications.pop(producer_id, None)
        self.producers[producer_id] = _new(
            ProducerStateEntry, (producer_id, producer_epoch, coordinator_epoch, timestamp, txn_first_offset, rows)
        )
        self.map_end_offset = last_offset + 1

    # C twin: `count_in_producer` in native/producers.c.
    def append_marker(
        self,
        producer_id: int,
        producer_epoch: int,
        coordinator_epoch: int,
        offset: int,
        timestamp: int,
        is_abort: bool,
    ) -> CompletedTxn | None:
        """Apply a transaction marker.

        Return the transaction that it ends, or None if that transaction has no records in this log.
        """
        known = self.producers.get(producer_id)
        self._steps.append((offset, producer_id, known))
        if len(self._steps) >= self._prune_at:
            self.prune()
        verification = self.verifications.get(producer_id)
        # In transaction version 2 a marker has the epoch of the next transaction, which may be waiting for it.
        if verification is not None and not (
            verification.begins_at_zero and verification.producer_epoch >= producer_epoch
        ):
            del self.verifications[producer_id]
        first_offset = NO_TXN
        rows: tuple[BatchRow, ...] = ()
        if known is not None:
            first_offset = known.current_txn_first_offset
            rows = known.rows if known.producer_epoch == producer_epoch else ()
        self.producers[producer_id] = ProducerStateEntry(
            producer_id, producer_epoch, coordinator_epoch, timestamp, NO_TXN, rows
        )
        self.map_end_offset = offset + 1
        if first_offset == NO_TXN:
            return None
        self._ongoing.pop(first_offset, None)
        self._unreplicated[first_offset] = offset
        return CompletedTxn(producer_id, first_offset, offset, is_abort)

    @property
    def has_transactions(self) -> bool:
        """Whether any transaction is open or has an unreplicated marker, and so may limit `read_committed` reads."""
        return bool(self._ongoing or self._unreplicated)

    @property
    def first_unstable_offset(self) -> int | None:
        """The first offset of the oldest transaction that is open, or whose marker is not below the high watermark."""
        if not self._ongoing and not self._unreplicated:
            return None
        return min(*self._ongoing.keys(), *self._unreplicated.keys(), 1 << 63)

    # C twin: `update_last_stable_offset` in native/producers.c.
    def last_stable_offset(self, high_watermark: int, log_start_offset: int) -> int:
        """Return the first offset of the oldest undecided transaction, or else the high watermark."""
        self.high_watermark = high_watermark
        if self._ongoing or self._unreplicated:
            self.on_high_watermark(high_watermark)
            unstable = self.first_unstable_offset
            if unstable is not None and unstable < high_watermark:
                return max(unstable, log_start_offset)
        return high_watermark

    def last_stable_offset_after(self, completed: CompletedTxn) -> int:
        """Return what the last stable offset will be once the marker of `completed` is replicated.

        The transaction index stores this value.
        """
        others = [first for first in self._ongoing if first != completed.first_offset]
        return min(others, default=completed.last_offset + 1)

    # C twin: `update_last_stable_offset` in native/producers.c.
    def on_high_watermark(self, high_watermark: int) -> None:
        """Forget the transactions whose marker is below the high watermark, so that they no longer limit reads."""
        if self._unreplicated:
            for first, last in list(self._unreplicated.items()):
                if last < high_watermark:
                    del self._unreplicated[first]

    def remove_expired(
        self, forget_before_ms: int, added_ms: Callable[[ProducerStateEntry], int] | None = None
    ) -> None:
        """Forget expired producers (see `ProducerStateEntry.is_alive`).

        The callback `added_ms` returns the artificial age that tests have added to a producer's last record.
        """
        known = self.producers
        self.producers = {
            producer_id: entry for producer_id, entry in known.items() if entry.is_alive(forget_before_ms)
        }
        if added_ms is not None:
            entries = self.producers.values()
            self.producers = {
                each.producer_id: each for each in entries if each.is_alive(forget_before_ms + added_ms(each))
            }
        for producer_id in (self.former.keys() & known.keys()) - self.producers.keys():
            del self.former[producer_id]
        self.verifications = {
            producer_id: pending
            for producer_id, pending in self.verifications.items()
            if pending.begun_ms > forget_before_ms
        }

    def load(self, entries: Iterator[ProducerStateEntry] | list[ProducerStateEntry], end_offset: int) -> None:
        """Replace the state by a snapshot taken at `end_offset`."""
        self.clear()
        self._fill(entries, end_offset)

    def prune(self) -> None:
        """Drop the undo steps below the high watermark, and the oldest ones beyond STEPS_KEPT."""
        steps, high_watermark = self._steps, self.high_watermark
        while steps:
            offset, _, _ = steps[0]
            if offset >= high_watermark and len(steps) <= STEPS_KEPT:
                break
            steps.popleft()
            self._known_from = offset + 1
        self._prune_at = max(_STEPS_LOOKED_AT, min(2 * len(steps), STEPS_KEPT + _STEPS_LOOKED_AT))

    def drop_undo_steps(self) -> None:
        """Make `go_back` refuse the offsets so far, because some of their batches were not applied."""
        self._steps.clear()
        self._known_from = self.map_end_offset

    def go_back(self, offset: int, forget_before_ms: int) -> bool:
        """Rewind the state to what it was when the log ended at `offset`, and drop expired producers.

        Return False if the undo steps do not reach back that far.
        """
        if offset < self._known_from:
            return False
        steps, producers = self._steps, self.producers
        while steps:
            step_offset, producer_id, before = steps[-1]
            if step_offset < offset:
                break
            steps.pop()
            after = producers.pop(producer_id, None)
            if after is not None and after.current_txn_first_offset != NO_TXN:
                self._ongoing.pop(after.current_txn_first_offset, None)
            if before is None or not before.is_alive(forget_before_ms):
                continue
            producers[producer_id] = before
            if (first_offset := before.current_txn_first_offset) != NO_TXN:
                self._ongoing[first_offset] = producer_id
                self._unreplicated.pop(first_offset, None)
        self.map_end_offset = offset
        return True

    def replace_by(self, other: ProducerState) -> None:
        """Replace this state with `other`, which was rebuilt from the log.

        Verifications that are in progress are kept.
        """
        self.producers, self._ongoing, self._unreplicated = other.producers, other._ongoing, other._unreplicated
        self._steps, self._known_from = other._steps, other._known_from
        self.map_end_offset = other.map_end_offset

    def _fill(self, entries: Iterator[ProducerStateEntry] | list[ProducerStateEntry], end_offset: int) -> None:
        for entry in entries:
            self.producers[entry.producer_id] = entry
        open_txns = [e for e in self.producers.values() if e.current_txn_first_offset != NO_TXN]
        for entry in sorted(open_txns, key=lambda e: e.current_txn_first_offset):
            self._ongoing[entry.current_txn_first_offset] = entry.producer_id
        self.map_end_offset = self._known_from = end_offset

    def on_log_start_offset(self, log_start_offset: int) -> None:
        """Forget the transactions that ended below the log start offset, so that they no longer limit reads."""
        for first, last in list(self._unreplicated.items()):
            if last < log_start_offset:
                del self._unreplicated[first]
        self.map_end_offset = max(self.map_end_offset, log_start_offset)

    def clear(self) -> None:
        self.producers.clear()
        self._ongoing.clear()
        self._unreplicated.clear()
        self._steps.clear()
        self.map_end_offset = self._known_from = 0


def aborted_txn(completed: CompletedTxn, last_stable_offset: int) -> AbortedTxn:
    """Return the transaction index entry for an aborted transaction."""
    return AbortedTxn(completed.producer_id, completed.first_offset, completed.last_offset, last_stable_offset)


class Marker(NamedTuple):
    """The control record that ends a transaction."""

    is_abort: bool
    coordinator_epoch: int


def read_marker(batch: Buffer) -> Marker | None:
    """Read a transaction marker, or return None for any other control batch.

    Raises KafkaError or ProtocolError for an invalid marker.
    """
    if len(batch) == _MARKER_SIZE:
        attributes, begin, kind, middle, epoch, end = _MARKER(batch, records.ATTRIBUTES_AT)
        if (begin, middle, end) == _FORM and not attributes & records.COMPRESSION_MASK and kind in _ENDS:
            return Marker(kind == records.CONTROL_ABORT, epoch)
    record = next(records.iter_records(next(records.batches(batch))), None)
    if record is None:
        return None
    kind = records.control_type(record.key)
    if kind not in _ENDS:
        return None
    if record.value is None or len(record.value) < 6:
        raise KafkaError(errors.INVALID_RECORD, "an end-of-transaction marker without a coordinator epoch")
    return Marker(kind == records.CONTROL_ABORT, int.from_bytes(record.value[2:6], "big", signed=True))


def _out_of_order(producer_id: int, first_sequence: int, known: int) -> KafkaError:
    return KafkaError(
        errors.OUT_OF_ORDER_SEQUENCE_NUMBER,
        f"producer {producer_id} sent sequence number {first_sequence}, {known} has been seen",
    )


def _fenced(entry: ProducerStateEntry, producer_epoch: int) -> KafkaError:
    # Since KIP-588 INVALID_PRODUCER_EPOCH and not PRODUCER_FENCED, so that the client can abort and continue.
    return KafkaError(
        errors.INVALID_PRODUCER_EPOCH,
        f"producer {entry.producer_id} has epoch {producer_epoch}, {entry.producer_epoch} has been seen",
    )
