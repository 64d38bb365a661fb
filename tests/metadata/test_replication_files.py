"""The effects of replication on the files of the metadata log."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any, cast

from klamm.kproto.records import Record, build_batch
from klamm.log.dirs.log_dirs import LogDirs
from klamm.log.disk.memory_disk import MemoryDisk
from klamm.log.partition.validation import RAFT_LEADER
from klamm.metadata.metadata_log import metadata_log_config
from klamm.metadata.raft.replica_events import Truncate
from klamm.metadata.replication import MetadataReplication
from klamm.runtime.entropy import SeededEntropy
from klamm.runtime.io_thread import InlineIo
from klamm.runtime.runtime import Runtime
from tests.clock import FakeClock
from tests.deferred_io import DeferredIo


def test_the_log_of_a_former_leader_with_pending_writes_is_truncated() -> None:
    writer = DeferredIo()
    dirs = LogDirs(
        ["/data"],
        disk=MemoryDisk(),
        runtime=Runtime(FakeClock()),
        entropy=SeededEntropy(1),
        writer=writer,
        flusher=InlineIo(),
    )
    dirs.open()
    log = dirs.open_metadata_log(metadata_log_config())
    for size in (1, 300_000):
        batch = memoryview(bytearray(build_batch([Record(0, 1, None, bytes(size))], base_offset=0)))
        log.append_as_leader(batch, 1, now_ms=1, origin=RAFT_LEADER)
    assert (log.log_end_offset, log.next_offset) == (1, 2)
    raft = SimpleNamespace(node_id=1, settings=None)
    replication = MetadataReplication(cast(Any, SimpleNamespace(log=log, raft=raft)), cast(Any, None), "c", _never)
    replication.perform(Truncate(1))
    assert (log.log_end_offset, log.next_offset, len(writer)) == (1, 1, 0)


def _never(*_: object) -> None:
    raise AssertionError("no snapshot was fetched")
