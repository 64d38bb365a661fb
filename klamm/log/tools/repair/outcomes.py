"""Decides how the transactions end that were open where a log has a hole. This module does no I/O.

A hole may have held a transaction's marker. If a repair only closed the hole, the transaction would stay open, and the
producer's next marker would decide it: a commit would expose aborted records. So the repair writes a new marker, unless
there is evidence that the transaction went on. If nothing shows the outcome, the new marker is an abort.

A missing entry in the transaction index is no evidence of a commit, because a broker that rebuilds the index skips a
damaged marker.
"""

from __future__ import annotations

import struct
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from itertools import product
from typing import TYPE_CHECKING, Final

from klamm.kproto import records
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.log.producers.producer_state import read_marker
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.kproto.records import Batch
    from klamm.log.segment.txn_index import AbortedTxn
    from klamm.log.tools.verify.findings import Hole

MARKER_BYTES: Final = len(records.build_marker(records.CONTROL_ABORT, 0, 0, 0, 0))
_TIMESTAMPS: Final = struct.Struct(">27xqq")
"""The two copies of a marker's timestamp."""
_COORDINATOR_EPOCH: Final = struct.Struct(">73xix")
_DATA_HEADER: Final = struct.Struct(">qi4xb4xhi")
"""A batch's base offset, length, magic, attributes and last offset delta."""


class Marker(NamedTuple):
    """The fields of a transaction marker. `is_guess` is True for the abort of a transaction whose outcome is lost."""

    is_abort: bool
    producer_id: int
    producer_epoch: int
    coordinator_epoch: int
    timestamp: int
    is_guess: bool = False

    def encode(self) -> bytes:
        kind = records.CONTROL_ABORT if self.is_abort else records.CONTROL_COMMIT
        return records.build_marker(kind, self.coordinator_epoch, self.timestamp, self.producer_id, self.producer_epoch)


class Evidence(NamedTuple):
    """What a partition's files show besides its valid batches."""

    aborted: Sequence[AbortedTxn]
    snapshots: Mapping[int, Mapping[int, int]]
    """The first offsets of the open transactions, by a snapshot's offset and then by producer id."""
    remains: Mapping[Hole, Sequence[bytes]]
    """The first and the last `MARKER_BYTES` of each damaged range in a hole."""
    lost: set[Hole]
    """The holes that have lost data. Compaction may have made the others."""


@dataclass
class Interruption:
    """An open transaction that meets holes before its producer's next batch."""

    first_offset: int
    """The first offset of the transaction's records after its previous interruption, if that has got a marker."""
    last_offset: int
    abort: Marker
    """The marker that would abort the transaction."""
    holes: list[Hole] = field(default_factory=list)
    next_offset: int | None = None
    """The offset of the producer's next batch."""
    has_new_epoch: bool = False
    """Whether that batch has records of a higher producer epoch, and so belongs to another transaction."""
    marker: Marker | None = None
    """The marker that the repair must write, or None if the transaction goes on."""
    place: Hole | None = None
    """The hole for `marker`, or None if no hole has a free offset."""


@dataclass
class Transaction:
    """A producer's transactional batches up to its next valid marker. With lost markers, these are several."""

    first_offset: int
    last_offset: int
    abort: Marker
    interruptions: list[Interruption] = field(default_factory=list)
    marker: Marker | None = None

    def outcome_after(self, interruption: Interruption) -> Marker | None:
        """Return the marker that decides the records before `interruption`, or None if they are undecided."""
        later = self.interruptions[self.interruptions.index(interruption) :]
        return next((each.marker for each in later if each.marker is not None), self.marker)


class TransactionTracker:
    """Collects the transactions that meet a hole. The caller passes in a log's valid batches and holes in order."""

    def __init__(self) -> None:
        self.interrupted: list[Transaction] = []
        self._open: dict[int, Transaction] = {}
        self._coordinator_epochs: dict[int, int] = {}

    def on_hole(self, hole: Hole) -> None:
        for txn in self._open.values():
            if not txn.interruptions:
                self.interrupted.append(txn)
            if not txn.interruptions or txn.interruptions[-1].next_offset is not None:
                txn.interruptions.append(Interruption(txn.first_offset, txn.last_offset, txn.abort))
            txn.interruptions[-1].holes.append(hole)

    def on_batch(self, batch: Batch) -> None:
        if not batch.is_transactional:
            return
        producer_id = batch.producer_id
        txn = self._open.get(producer_id)
        if txn is not None and txn.interruptions and txn.interruptions[-1].next_offset is None:
            txn.interruptions[-1].next_offset = batch.base_offset
            txn.interruptions[-1].has_new_epoch = (
                not batch.is_control and batch.producer_epoch > txn.abort.producer_epoch
            )
        if not batch.is_control:
            coordinator_epoch = self._coordinator_epochs.get(producer_id, 0)
            abort = Marker(True, producer_id, batch.producer_epoch, coordinator_epoch, batch.max_timestamp)
            txn = self._open.setdefault(producer_id, Transaction(batch.base_offset, batch.last_offset, abort))
            txn.last_offset, txn.abort = batch.last_offset, abort
        elif (marker := _marker_of(batch)) is not None:
            self._coordinator_epochs[producer_id] = marker.coordinator_epoch
            if txn is not None:
                self._open.pop(producer_id).marker = marker


def _marker_of(batch: Batch) -> Marker | None:
    try:
        fields = read_marker(batch.view)
    except (KafkaError, ProtocolError):
        return None  # recovery ignores it too
    if fields is None:
        return None
    is_abort, coordinator_epoch = fields
    return Marker(is_abort, batch.producer_id, batch.producer_epoch, coordinator_epoch, batch.max_timestamp)


def decide(transactions: Sequence[Transaction], evidence: Evidence) -> None:
    """Set `marker` and `place` of each interruption. Each offset of a hole can take one marker."""
    taken: dict[Hole, int] = {}
    """How many offsets of each hole are known to have been markers."""
    doubts: list[tuple[Interruption, list[Hole]]] = []
    for txn in transactions:
        for each in txn.interruptions:
            each.marker, each.place = _known_marker(each, evidence)
            suspects = [] if each.marker else _suspects(txn, each, evidence)
            if len(suspects) == 1 and _has_ended(each, evidence):
                each.marker, each.place = each.abort._replace(is_guess=True), suspects[0]
            elif suspects:
                doubts.append((each, suspects))
            if each.place is not None:
                taken[each.place] = taken.get(each.place, 0) + 1
    used = dict(taken)
    for each, suspects in doubts:
        if any(hole.has_room(taken.get(hole, 0)) for hole in suspects):
            each.marker = each.abort._replace(is_guess=True)
            each.place = next((hole for hole in suspects if hole.has_room(used.get(hole, 0))), None)
        if each.place is not None:
            used[each.place] = used.get(each.place, 0) + 1
    for txn in transactions:
        first_offset = txn.first_offset
        for each in txn.interruptions:
            each.first_offset = first_offset
            if each.marker is not None and each.next_offset is not None:
                first_offset = each.next_offset


def _known_marker(interruption: Interruption, evidence: Evidence) -> tuple[Marker | None, Hole | None]:
    """Return the transaction's lost marker and its hole, if the damaged bytes or the transaction index show it."""
    for hole in interruption.holes:
        if not hole.has_room(0):
            continue
        for remains in evidence.remains[hole]:
            if (marker := _restored(remains, interruption.abort)) is not None:
                return marker, hole
        if any(hole.first_offset <= end < hole.end_offset for end in _indexed_aborts(interruption, evidence)):
            return interruption.abort, hole
    return None, None


def _indexed_aborts(interruption: Interruption, evidence: Evidence) -> list[int]:
    """Return the offsets of the abort markers that the transaction indexes have for the interrupted records."""
    return [
        entry.last_offset
        for entry in evidence.aborted
        if entry.producer_id == interruption.abort.producer_id
        and entry.first_offset <= interruption.last_offset < entry.last_offset
    ]


def _restored(damaged: bytes, abort: Marker) -> Marker | None:
    """Return the marker of this producer that has either the CRC or all the checksummed bytes of a damaged batch."""
    if len(damaged) != MARKER_BYTES:
        return None
    timestamps = _TIMESTAMPS.unpack_from(damaged)
    coordinator_epochs = (abort.coordinator_epoch, *_COORDINATOR_EPOCH.unpack(damaged))
    producer_epochs = (abort.producer_epoch, min(abort.producer_epoch + 1, 0x7FFF))  # a marker may bump the epoch
    candidates = [
        Marker(is_abort, abort.producer_id, epoch, coordinator_epoch, timestamp)
        for is_abort, epoch, coordinator_epoch, timestamp in product(
            (True, False), producer_epochs, coordinator_epochs, timestamps
        )
    ]
    # The CRC comes first, because one flipped bit turns the checksummed bytes of an abort into those of a commit.
    for part in (slice(records.CRC_AT, records.ATTRIBUTES_AT), slice(records.ATTRIBUTES_AT, None)):
        for marker in candidates:
            if marker.encode()[part] == damaged[part]:
                return marker
    return None


def _suspects(txn: Transaction, interruption: Interruption, evidence: Evidence) -> list[Hole]:
    """Return the holes that may have held the transaction's marker."""
    is_aborted_later = txn.marker is not None and txn.marker.is_abort
    if is_aborted_later and any(
        end >= interruption.holes[-1].end_offset for end in _indexed_aborts(interruption, evidence)
    ):
        return []
    open_until = max(
        (offset for offset in evidence.snapshots if _is_open_at(offset, interruption, evidence)), default=-1
    )
    has_ended = _has_ended(interruption, evidence)
    return [
        hole
        for hole in interruption.holes
        if hole.end_offset > open_until
        and (hole in evidence.lost or has_ended)
        and _may_hold_marker(hole, evidence.remains[hole])
    ]


def _is_open_at(offset: int, interruption: Interruption, evidence: Evidence) -> bool:
    first_offset = evidence.snapshots[offset].get(interruption.abort.producer_id)
    return first_offset is not None and first_offset <= interruption.last_offset


def _has_ended(interruption: Interruption, evidence: Evidence) -> bool:
    """Return whether the transaction is known to have ended before its producer's next batch."""
    if interruption.has_new_epoch:
        return True
    next_offset = interruption.next_offset
    return any(
        not _is_open_at(offset, interruption, evidence)
        for offset in evidence.snapshots
        if offset > interruption.last_offset and (next_offset is None or offset <= next_offset)
    )


def _may_hold_marker(hole: Hole, remains: Sequence[bytes]) -> bool:
    """Return False for a hole without offsets, and for one that is a single data batch."""
    if not hole.has_room(0):
        return False
    if len(hole.damages) != 1:
        return True
    size = hole.damages[0].end - hole.damages[0].position
    # No file shows that the log was longer, so a crash may have interrupted this write. If it was a marker, the
    # coordinator sends it again.
    is_last_write = hole.is_log_end and hole.end_offset == hole.first_offset
    if size < MARKER_BYTES and is_last_write:
        return False
    if size < _DATA_HEADER.size:
        return True
    base_offset, length, magic, attributes, delta = _DATA_HEADER.unpack_from(remains[0])
    batch_size = length + records.LOG_OVERHEAD
    if magic != records.MAGIC or attributes & records.CONTROL or batch_size == MARKER_BYTES:
        return True
    has_all_offsets = (base_offset, base_offset + delta + 1) == (hole.first_offset, hole.end_offset)
    has_all_bytes = batch_size == size and not hole.damages[0].is_tail
    return not (has_all_offsets or has_all_bytes or (is_last_write and batch_size >= size))
