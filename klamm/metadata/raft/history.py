"""The history of voter sets and kraft.version levels in the log (KIP-853).

The latest entry takes effect as soon as it is appended, even before it is committed. If it is truncated, the previous
entry applies again.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TypeVar

from klamm.kproto import records
from klamm.kproto.formats.control_records import KRaftVersionRecord, VotersRecord
from klamm.kproto.schema import Message
from klamm.metadata.raft.voters import ReplicaKey, VoterSet
from klamm.tuples import NamedTuple

BOOTSTRAP_OFFSET = -1
"""The offset that stands for the voter set in the bootstrap snapshot, which precedes the log's first record."""


class Control(NamedTuple):
    """A control record with voters or kraft.version."""

    offset: int
    type_id: int
    body: Message


class _VotersEntry(NamedTuple):
    offset: int
    voters: VoterSet


class _VersionEntry(NamedTuple):
    offset: int
    kraft_version: int


_Entry = TypeVar("_Entry", _VotersEntry, _VersionEntry)


class QuorumHistory:
    """The voter sets and kraft.version levels by offset. `static_voters` applies while the log has no voter set."""

    def __init__(self, static_voters: VoterSet | None = None) -> None:
        self.static_voters = VoterSet(()) if static_voters is None else static_voters
        self._voters: list[_VotersEntry] = []
        self._versions: list[_VersionEntry] = []

    @property
    def voters(self) -> VoterSet:
        return self._voters[-1].voters if self._voters else self.static_voters

    @property
    def voters_offset(self) -> int | None:
        """The offset of the record with the current voter set, or None if the voters are static."""
        return self._voters[-1].offset if self._voters else None

    @property
    def kraft_version(self) -> int:
        return self._versions[-1].kraft_version if self._versions else 0

    def was_voter(self, key: ReplicaKey, high_watermark: int) -> bool:
        """Return whether `key` was a voter before the latest change of the voter set.

        Once that change is known to be committed, the result is always False.
        """
        if len(self._voters) < 2 or self._voters[-1].offset < high_watermark:
            return False
        return self._voters[-2].voters.is_voter(key)

    def add_voters(self, offset: int, voters: VoterSet) -> None:
        self._voters.append(_VotersEntry(offset, voters))

    def add_version(self, offset: int, kraft_version: int) -> None:
        self._versions.append(_VersionEntry(offset, kraft_version))

    def add(self, control: Iterable[Control]) -> bool:
        """Add control records. Returns whether the voters or the version changed."""
        changed = False
        for offset, type_id, body in control:
            if type_id == records.CONTROL_KRAFT_VOTERS and isinstance(body, VotersRecord):
                self.add_voters(offset, VoterSet.from_record(body))
                changed = True
            elif type_id == records.CONTROL_KRAFT_VERSION and isinstance(body, KRaftVersionRecord):
                self.add_version(offset, body.k_raft_version)
                changed = True
        return changed

    def at(self, end_offset: int) -> tuple[int, VoterSet | None]:
        """Return the (kraft.version, voters or None) for a snapshot that ends at `end_offset`."""
        version = next((value for offset, value in reversed(self._versions) if offset < end_offset), 0)
        return version, next((value for offset, value in reversed(self._voters) if offset < end_offset), None)

    def truncate(self, end_offset: int) -> None:
        """Drop the entries from `end_offset` on."""
        self._voters = [entry for entry in self._voters if entry.offset < end_offset]
        self._versions = [entry for entry in self._versions if entry.offset < end_offset]

    def load(self, offset: int, kraft_version: int, voters: VoterSet | None) -> None:
        """Replace everything with the content of a snapshot, whose last record has `offset`."""
        self._voters = [] if voters is None else [_VotersEntry(offset, voters)]
        self._versions = [_VersionEntry(offset, kraft_version)] if kraft_version else []

    def forget_before(self, start_offset: int) -> None:
        """Drop the entries before `start_offset`, except for the newest one, which is still in effect at
        that offset.
        """
        self._voters = _from(self._voters, start_offset)
        self._versions = _from(self._versions, start_offset)


def _from(entries: list[_Entry], start_offset: int) -> list[_Entry]:
    older = sum(offset < start_offset for offset, _ in entries)
    return entries[max(older - 1, 0) :]


def quorum_records(batch: records.Batch) -> list[Control]:
    """Return the voter set and kraft.version records of a control batch. Raises ProtocolError."""
    control: list[Control] = []
    for record in records.iter_records(batch):
        kind = records.control_type(record.key)
        if kind == records.CONTROL_KRAFT_VERSION:
            control.append(Control(record.offset, kind, KRaftVersionRecord.decode(record.value or b"", 0)))
        elif kind == records.CONTROL_KRAFT_VOTERS:
            control.append(Control(record.offset, kind, VotersRecord.decode(record.value or b"", 0)))
    return control
