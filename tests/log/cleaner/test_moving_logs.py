"""The cleaner leaves a log alone while it moves to another directory."""

from __future__ import annotations

from klamm.kproto import records
from klamm.kproto.records import Record, build_batch
from klamm.log.dirs import future_log
from tests.log.cleaner.cleaned_logs import Cleaning
from tests.log.conftest import LogHarness


def test_a_move_does_not_bring_a_deleted_key_back(harness: LogHarness) -> None:
    cleaning = Cleaning(harness, {"delete.retention.ms": 1}, paths=("/a", "/b"))
    log = cleaning.log()
    cleaning.write(log, "a")
    future = future_log.create(cleaning.dirs, log, cleaning.dirs.directories[1])
    future_log.catch_up(log, future, 1000)
    tombstone = Record(0, harness.clock.time_ms(), b"a", None)
    harness.append(log, memoryview(bytearray(build_batch([tombstone], base_offset=0))))
    for _ in range(3):
        cleaning.write(log, "bbbbbbbb")
        cleaning.pass_over()
    future_log.catch_up(log, future, 1000)
    moved = future_log.take_place(cleaning.dirs, log, future)
    batches = records.batches(moved.read(0, 1 << 20, copied=True).data)
    latest = {bytes(row.key or b""): row.value for batch in batches for row in records.iter_records(batch)}
    assert latest[b"a"] is None
