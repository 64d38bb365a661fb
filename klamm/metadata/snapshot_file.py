"""Snapshots of the metadata log, `<end offset>-<epoch>.checkpoint`, and `bootstrap.checkpoint` in the same format.

A file consists of record batches with offsets from 0: a control batch that begins with a header, the records, and a
control batch with a footer. A file without a footer is incomplete and is ignored.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence

from klamm.kproto import records
from klamm.kproto.errors import ProtocolError
from klamm.kproto.formats.control_records import (
    KRaftVersionRecord,
    SnapshotFooterRecord,
    SnapshotHeaderRecord,
    VotersRecord,
)
from klamm.kproto.schema import Message
from klamm.log.disk.disk import Disk, InvalidFile
from klamm.metadata.raft.log_index import OffsetAndEpoch
from klamm.metadata.raft.voters import VoterSet
from klamm.metadata.record_codec import control_batch, data_batch, decode_record
from klamm.tuples import NamedTuple

BOOTSTRAP_FILE = "bootstrap.checkpoint"
_NAME = re.compile(r"(\d{20})-(\d{10})\.checkpoint\Z")
_UNFINISHED = r"\d{20}-\d{10}.*\.checkpoint\.(?:part|deleted)\Z"
_RECORDS_PER_BATCH = 2000


class Snapshot(NamedTuple):
    """The content of a snapshot. If the voters are static or the file is bootstrap.checkpoint, `kraft_version` is 0 and
    `voters` is None.
    """

    last_contained_log_timestamp: int
    kraft_version: int
    voters: VoterSet | None
    records: Sequence[Message]


def file_name(snapshot_id: OffsetAndEpoch) -> str:
    return f"{snapshot_id.offset:020d}-{snapshot_id.epoch:010d}.checkpoint"


def find_snapshots(disk: Disk, directory: str) -> list[OffsetAndEpoch]:
    """Return the ids of the snapshots in the metadata log's directory, oldest first."""
    matches = (_NAME.match(name) for name in disk.list_directory(directory))
    return sorted(OffsetAndEpoch(int(m[1]), int(m[2])) for m in matches if m is not None)


def remove_unfinished(disk: Disk, directory: str) -> None:
    """Remove the files of snapshots that were being fetched, written or deleted during a crash."""
    for name in disk.list_directory(directory):
        if name.endswith((".part", ".deleted")) and re.match(_UNFINISHED, name):
            disk.remove(f"{directory}/{name}")


def encode_snapshot(
    messages: Iterable[Message],
    metadata_version: int,
    *,
    timestamp_ms: int,
    last_contained_log_timestamp: int = 0,
    kraft_version: int = 0,
    voters: VoterSet | None = None,
) -> bytes:
    """Encode a snapshot file.

    `voters` can be None even if `kraft_version` is 1, because this node may not know the voters yet.
    """
    header = SnapshotHeaderRecord(version=0, last_contained_log_timestamp=last_contained_log_timestamp)
    control: list[tuple[int, Message]] = [(records.CONTROL_SNAPSHOT_HEADER, header)]
    if kraft_version or voters is not None:
        version = KRaftVersionRecord(version=0, k_raft_version=kraft_version)
        control.append((records.CONTROL_KRAFT_VERSION, version))
    if voters is not None:
        control.append((records.CONTROL_KRAFT_VOTERS, voters.to_record()))
    parts = [control_batch(control, base_offset=0, leader_epoch=0, timestamp_ms=timestamp_ms)]
    offset = len(control)
    rows = list(messages)
    for start in range(0, len(rows), _RECORDS_PER_BATCH):
        chunk = rows[start : start + _RECORDS_PER_BATCH]
        parts.append(data_batch(chunk, metadata_version, base_offset=offset, leader_epoch=0, timestamp_ms=timestamp_ms))
        offset += len(chunk)
    footer = (records.CONTROL_SNAPSHOT_FOOTER, SnapshotFooterRecord(version=0))
    parts.append(control_batch([footer], base_offset=offset, leader_epoch=0, timestamp_ms=timestamp_ms))
    return b"".join(parts)


class IncompleteSnapshot(InvalidFile, ProtocolError):
    """A snapshot file that lacks its header or footer."""


def decode_snapshot(data: bytes, path: str) -> Snapshot:
    """Parse a snapshot file. Raises ProtocolError if it is damaged or lacks its header or footer."""
    messages: list[Message] = []
    timestamp, kraft_version, voters, footer = None, 0, None, False
    for batch in records.batches(data):
        records.validate_batch(batch.view)
        for record in records.iter_records(batch):
            if not batch.is_control:
                message, _ = decode_record(record.value)
                messages.append(message)
                continue
            kind, value = records.control_type(record.key), record.value or b""
            if kind == records.CONTROL_SNAPSHOT_HEADER:
                timestamp = SnapshotHeaderRecord.decode(value, 0).last_contained_log_timestamp
            elif kind == records.CONTROL_KRAFT_VERSION:
                kraft_version = KRaftVersionRecord.decode(value, 0).k_raft_version
            elif kind == records.CONTROL_KRAFT_VOTERS:
                voters = VoterSet.from_record(VotersRecord.decode(value, 0))
            elif kind == records.CONTROL_SNAPSHOT_FOOTER:
                footer = True
    if timestamp is None or not footer:
        part = "header" if timestamp is None else "footer"
        raise IncompleteSnapshot(path, f"is an incomplete snapshot: the {part} is missing")
    return Snapshot(timestamp, kraft_version, voters, messages)
