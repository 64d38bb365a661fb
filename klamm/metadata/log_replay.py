"""Replays the metadata log: applies its batches to an image, and loads the snapshot and log at startup.

The records of a metadata transaction are applied when the transaction ends (KIP-868). If the log ends within a
transaction, `is_transaction_open` reports that. The transaction's records are not applied, because the next controller
will abort it.
"""

from __future__ import annotations

from collections.abc import Iterable

from klamm.kproto import records
from klamm.kproto.errors import ProtocolError
from klamm.kproto.formats import metadata_records as m
from klamm.kproto.schema import Message
from klamm.log.disk.disk import Disk
from klamm.log.partition.partition_log import PartitionLog
from klamm.metadata.image.image import EMPTY, MetadataDelta, MetadataImage
from klamm.metadata.raft.history import BOOTSTRAP_OFFSET, QuorumHistory, quorum_records
from klamm.metadata.raft.log_index import BOOTSTRAP_SNAPSHOT_ID, OffsetAndEpoch
from klamm.metadata.record_codec import decode_record
from klamm.metadata.snapshot_file import Snapshot, decode_snapshot, file_name, find_snapshots, remove_unfinished
from klamm.tuples import NamedTuple

_READ_BYTES = 1 << 22


class LogReplay:
    """Applies batches to `delta`, in the order of their offsets."""

    def __init__(self, image: MetadataImage = EMPTY) -> None:
        self.delta = MetadataDelta(image)
        self.offset, self.epoch = image.offset, image.epoch
        """Offset and epoch of the last record."""
        self._transaction: list[Message] | None = None
        self._before_transaction = self.offset, self.epoch

    @property
    def is_transaction_open(self) -> bool:
        return self._transaction is not None

    def load_snapshot(self, snapshot_id: OffsetAndEpoch, snapshot: Snapshot) -> None:
        """Start from a snapshot. Raises ProtocolError.

        The bootstrap snapshot's records are skipped, because the first controller writes them to the log.
        """
        if snapshot_id != BOOTSTRAP_SNAPSHOT_ID:
            for record in snapshot.records:
                self.delta.apply(record)
        self.offset, self.epoch = snapshot_id.offset - 1, snapshot_id.epoch

    def add_batch(self, batch: records.Batch) -> None:
        """Apply a batch. Raises ProtocolError for an unknown record, because skipping it would corrupt the image."""
        if batch.last_offset <= self.offset:
            return
        if not batch.is_control:
            for record in records.iter_records(batch):
                if record.offset > self.offset:
                    self._apply(decode_record_at(record))
        self.offset, self.epoch = batch.last_offset, batch.partition_leader_epoch

    def build(self) -> MetadataImage:
        """Return the image of all records so far, and start a new delta.

        The records of an open transaction are not included.
        """
        offset, epoch = self._before_transaction if self.is_transaction_open else (self.offset, self.epoch)
        image = self.delta.build(offset, epoch)
        self.delta = MetadataDelta(image)
        return image

    def _apply(self, record: Message) -> None:
        kind = type(record)
        if kind is m.BeginTransactionRecord:
            if self._transaction is not None:
                raise ProtocolError("a metadata transaction begins before the previous one ends")
            self._transaction, self._before_transaction = [], (self.offset, self.epoch)
        elif kind is m.EndTransactionRecord or kind is m.AbortTransactionRecord:
            if self._transaction is None:
                raise ProtocolError("a metadata transaction ends without a beginning")
            pending, self._transaction = self._transaction, None
            if kind is m.EndTransactionRecord:
                for row in pending:
                    self.delta.apply(row)
        elif self._transaction is not None:
            self._transaction.append(record)
        else:
            self.delta.apply(record)


def decode_record_at(record: records.Record) -> Message:
    """Decode a metadata record. Raises ProtocolError with its offset."""
    try:
        message, _ = decode_record(record.value)
    except ProtocolError as error:
        raise ProtocolError(f"__cluster_metadata-0 at offset {record.offset}: {error}") from None
    return message


def log_batches(log: PartitionLog, offset: int) -> Iterable[records.Batch]:
    """Yield the batches from the one that contains `offset` to the log end, committed or not."""
    while offset < log.log_end_offset:
        data = log.read(offset, _READ_BYTES, max_offset=log.log_end_offset, copied=True).data
        for batch in records.batches(data):
            yield batch
            offset = batch.next_offset


class ReplayedLog(NamedTuple):
    """The metadata found on disk at startup.

    - `snapshots` maps snapshot ids to their sizes in bytes, oldest first.
    - `replay` has the metadata that is known to be committed. Normally that is only the newest snapshot.
    - `is_whole` is True if the whole log counts as committed too, because the log's latest voter set has only this
      replica.
    """

    replay: LogReplay
    is_whole: bool
    snapshots: dict[OffsetAndEpoch, int]
    unsnapshotted_bytes: int
    """The size of the log after the newest snapshot."""


def _ends_after(snapshot_id: OffsetAndEpoch, log: PartitionLog) -> bool:
    """Return whether the snapshot ends after the log does.

    That happens if a crash has truncated the log, or has interrupted the replacement of the log by the snapshot. As in
    Kafka, such a log is deleted instead of being filled up from the leader, because the leader may have only a snapshot
    of the missing records.
    """
    epoch = log.epochs.latest_epoch
    if epoch < 0:  # without records only the offset is known
        return snapshot_id.offset > log.next_offset
    return (snapshot_id.epoch, snapshot_id.offset) > (epoch, log.next_offset)


def _check_crc(batch: records.Batch, log: PartitionLog) -> None:
    """Raise ProtocolError for a damaged batch, which could rename a topic. Recovery reads only the log's end."""
    try:
        records.check_crc(batch)
    except records.CorruptBatch as error:
        advice = "`klamm log repair --dry-run` on the data directory shows what a repair would remove"
        raise ProtocolError(f"{log.directory} is damaged: {error.message}; {advice}") from None


def replay_log(log: PartitionLog, disk: Disk, history: QuorumHistory, node_id: int, directory_id: bytes) -> ReplayedLog:
    """Load the newest snapshot and the log after it, and add the voter sets to `history`. Raises ProtocolError."""
    replay = LogReplay()
    remove_unfinished(disk, log.directory)
    names = find_snapshots(disk, log.directory)
    path = f"{log.directory}/{file_name(names[-1])}" if names else ""
    newest = decode_snapshot(disk.read(path), path) if names else None
    # Only a snapshot that has proved readable may replace the log.
    if names and _ends_after(names[-1], log):
        log.truncate_fully(names[-1].offset)
        names = names[-1:]
    if newest is not None:
        replay.load_snapshot(names[-1], newest)
        if newest.voters is not None:
            offset = BOOTSTRAP_OFFSET if names[-1] == BOOTSTRAP_SNAPSHOT_ID else replay.offset
            history.load(offset, newest.kraft_version, newest.voters)
    if replay.offset + 1 < log.log_start_offset:
        raise ProtocolError(f"{log.directory} begins at offset {log.log_start_offset}, but no snapshot ends there")
    start = replay.offset + 1
    is_whole = history.voters.is_only(node_id, directory_id)
    size_bytes = 0
    for batch in log_batches(log, start):
        _check_crc(batch, log)
        size_bytes += batch.size_bytes
        if batch.is_control:
            history.add(control for control in quorum_records(batch) if control.offset >= start)
            is_whole = is_whole and history.voters.is_only(node_id, directory_id)
        if is_whole:
            replay.add_batch(batch)
    if not is_whole and history.voters.is_only(node_id, directory_id):
        # The other voters were removed again: this one commits its whole log when it elects itself.
        is_whole = True
        for batch in log_batches(log, replay.offset + 1):
            replay.add_batch(batch)
    elif not is_whole and replay.offset >= start:
        # With other voters, the records in the log are not necessarily committed.
        replay = LogReplay()
        if newest is not None:
            replay.load_snapshot(names[-1], newest)
    sizes = {name: disk.size(f"{log.directory}/{file_name(name)}") for name in names}
    return ReplayedLog(replay, is_whole, sizes, size_bytes)
