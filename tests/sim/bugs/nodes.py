"""Bugs to inject into whole nodes. Each violates one guarantee, and the ledgers must detect it.

Bugs in the Raft core and in the log are reused from the simulations of those components.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import Any
from unittest import mock

from klamm.kproto.uuids import UNASSIGNED_DIR
from klamm.log.dirs import log_dirs
from klamm.log.disk.log_dir import LogDir
from klamm.log.partition import validation
from klamm.metadata.image.partition import PartitionRegistration
from klamm.metadata.raft import election_state
from klamm.server.replication import following
from klamm.server.replication.partition import Partition
from tests.disk.faulty_disk import FaultyDisk
from tests.sim.bugs import log as log_bugs
from tests.sim.bugs import raft as raft_bugs

Injection = Callable[[], AbstractContextManager[object]]


def _metadata_is_not_synced() -> AbstractContextManager[object]:
    """What the metadata log tells to be synced is only written."""
    fsync = FaultyDisk.open

    def open_(self: FaultyDisk, path: str, *, create: bool = False) -> object:
        file = fsync(self, path, create=create)
        return _Unsyncable(file) if "__cluster_metadata" in path and path.endswith(".log") else file

    return mock.patch.object(FaultyDisk, "open", open_)


class _Unsyncable:
    """A file whose syncs do nothing."""

    def __init__(self, file: object) -> None:
        self._file = file

    def __getattr__(self, name: str) -> object:
        return getattr(self._file, name)

    def fsync(self) -> None:
        pass


def _quorum_state_is_not_synced() -> AbstractContextManager[object]:
    """The file of epochs and votes is written and renamed, and nothing of it synced."""
    usual = FaultyDisk.write_atomic

    def write_atomic(self: FaultyDisk, path: str, data: bytes) -> None:
        if not path.endswith("/" + election_state.FILE):
            usual(self, path, data)
            return
        file = self.open(path + ".tmp", create=True)
        file.truncate(0)
        file.pwrite(data, 0)
        self.rename(path + ".tmp", path)

    return mock.patch.object(FaultyDisk, "write_atomic", write_atomic)


def _acknowledged_before_the_isr_has_it() -> AbstractContextManager[object]:
    """acks=all is answered when the leader has the records."""
    return mock.patch.object(Partition, "when_replicated", lambda self, end_offset, done: done(0))


def _no_epoch_bump() -> AbstractContextManager[object]:
    """Another leader leads in the same epoch."""
    usual = PartitionRegistration.merge

    def merge(self: PartitionRegistration, change: Any) -> PartitionRegistration:
        return usual(self, change)._replace(leader_epoch=self.leader_epoch)

    return mock.patch.object(PartitionRegistration, "merge", merge)


def _truncate_too_little() -> AbstractContextManager[object]:
    """A follower keeps what its new leader does not have."""

    def truncation(log: Any, epoch: int, end_offset: int, fetch_offset: int) -> following.Truncation:
        return following.Truncation(log.log_end_offset, True)

    return mock.patch.object(following, "truncation", truncation)


def _a_lost_directory_stays_lost() -> AbstractContextManager[object]:
    """A replica whose log directory was replaced has no place on its broker."""
    usual = log_dirs.LogDirs._candidates

    def candidates(dirs: log_dirs.LogDirs, topic: str, partition: int, directory_id: bytes | None) -> list[LogDir]:
        found = usual(dirs, topic, partition, directory_id)
        if directory_id in (None, UNASSIGNED_DIR):
            return found
        return [directory for directory in found if dirs.directory_ids[directory.path] == directory_id]

    return mock.patch.object(log_dirs.LogDirs, "_candidates", candidates)


def _a_header_is_believed() -> AbstractContextManager[object]:
    """The header of a produced batch is stored as it came, whatever its records are."""
    return mock.patch.object(validation, "stored_form", lambda batch, view, *_, **__: view)


INJECTED_BUGS: dict[str, tuple[str, Injection]] = {
    "skip the fsync": ("1", log_bugs.skip_the_fsync),
    "answer before the fsync": ("1", log_bugs.answer_before_the_fsync),
    "skip the fsync of the metadata": ("1", _metadata_is_not_synced),
    "skip the fsync of quorum-state": ("3", _quorum_state_is_not_synced),
    "acknowledge before the ISR has it": ("3", _acknowledged_before_the_isr_has_it),
    "vote twice": ("3", lambda: raft_bugs.injected_bug("vote twice")),
    "no epoch bump": ("3", _no_epoch_bump),
    "apply beyond the high watermark": ("3", lambda: raft_bugs.injected_bug("apply beyond the high watermark")),
    "truncate too little": ("3", _truncate_too_little),
    "a lost directory stays lost": ("3", _a_lost_directory_stays_lost),
    "believe a producer's header": ("3", _a_header_is_believed),
    "truncate the metadata too little": ("3", lambda: raft_bugs.injected_bug("truncate too little")),
}
"""Bug: the layout in which it shows, and what injects it."""


def injected_bug(name: str) -> AbstractContextManager[object]:
    """The nodes with that bug."""
    return INJECTED_BUGS[name][1]()


def layout_of(name: str) -> str:
    """The name of the layout in which the bug shows."""
    return INJECTED_BUGS[name][0]
