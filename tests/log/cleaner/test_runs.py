"""The log cleaner on whole logs: which log it chooses, what reads return, what aborts a pass, what is stored."""

from __future__ import annotations

import gc
import logging
from collections.abc import Callable
from typing import Any

import pytest

from klamm.kproto.records import Record, build_batch
from klamm.log.cleaner.log_cleaner import LogCleaner
from klamm.log.cleaner.plan import dirtiness, is_due
from klamm.log.disk import checkpoint
from klamm.log.log_config import LogConfig
from klamm.log.partition.partition_log import PartitionLog
from klamm.runtime.io_thread import InlineIo
from tests.clock import START_MS, FakeTimer
from tests.deferred_io import DeferredIo
from tests.log.cleaner.cleaned_logs import CONFIG, SETTINGS, Cleaning, keys
from tests.log.conftest import LogHarness

OFFSETS = "/data/cleaner-offset-checkpoint"


@pytest.fixture
def cleaning(harness: LogHarness) -> Cleaning:
    return Cleaning(harness)


def test_reads_continue_while_a_log_is_compacted(cleaning: Cleaning, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO)
    log = cleaning.log()
    cleaning.write(log, "abcabcabcabcxyz")
    before = log.read(0, 1 << 20).data
    held = bytes(before)
    size = log.size_bytes
    cleaning.pass_over()
    end = cleaning.cleaner.offsets["t", 0]
    assert end == log.active_segment.base_offset == 12
    assert keys(log) == "abcxyz"
    assert log.log_start_offset == 0 and log.log_end_offset == 15
    assert log.size_bytes < size
    assert bytes(before) == held, "data of an earlier read does not change"
    assert keys(log, 3) == keys(log, 9) == "abcxyz"
    assert cleaning.harness.disk.read(OFFSETS) == b"0\n1\nt 0 12\n"
    assert "t-0: cleaned offsets 0 to 12" in caplog.text
    metrics = cleaning.cleaner.metrics
    assert metrics.runs == 1 and metrics.bytes_read == 4 * metrics.bytes_written > 0
    assert metrics.max_dirty_percent == 0, "the last check found no dirty log"
    assert metrics.last_run_ms == cleaning.harness.clock.time_ms()


def test_files_after_a_swap(cleaning: Cleaning) -> None:
    log = cleaning.log()
    cleaning.write(log, "abcabcabcabcxyz")
    cleaning.pass_over()
    disk = cleaning.harness.disk
    names = disk.list_directory("/data/t-0")
    assert not [name for name in names if name.endswith((".cleaned", ".swap"))]
    assert [name for name in names if name.endswith(".deleted")]
    stems = {f"{segment.base_offset:020d}" for segment in log.segments}
    assert {name[:20] for name in names if name.endswith((".log", ".index", ".timeindex", ".snapshot"))} == stems
    cleaning.harness.clock.advance(60_000)
    assert not [name for name in disk.list_directory("/data/t-0") if name.endswith(".deleted")]
    assert keys(log) == "abcxyz"


def test_a_start_continues_from_the_checkpoint(cleaning: Cleaning) -> None:
    log = cleaning.log()
    cleaning.write(log, "abcabcabcabcxyz")
    cleaning.pass_over()
    cleaning.dirs.close()
    again = Cleaning(cleaning.harness)
    log = again.log()
    assert again.cleaner.offsets == {("t", 0): 12}
    assert keys(log) == "abcxyz"
    again.pass_over()
    assert again.cleaner.metrics.runs == 0
    again.write(log, "abcabcabc")
    again.pass_over()
    assert again.cleaner.metrics.runs == 1
    assert keys(log) == "xyzabcabc", "the last three are in the active segment"
    assert len(log.segments) == 5, "the empty segments were combined"


def test_a_start_after_a_crash_finds_the_compacted_log(cleaning: Cleaning) -> None:
    log = cleaning.log()
    cleaning.write(log, "abcabcabcabcxyz")
    cleaning.pass_over()
    cleaning.dirs.directories[0].release()
    again = Cleaning(cleaning.harness)
    assert keys(again.log()) == "abcxyz"
    assert again.log().log_end_offset == 15


# -- the choice of logs, and the part to clean --


def test_the_dirtiest_first_and_one_after_another(harness: LogHarness) -> None:
    thread = DeferredIo()
    cleaning = Cleaning(harness, thread=thread)
    for topic, dirty in (("a", "abcabc" * 2), ("b", "ab" * 8), ("c", "abcd" * 2)):
        cleaning.write(cleaning.log(topic), dirty + "zzzzzzzz")
        cleaning.cleaner.offsets[topic, 0] = {"a": 6, "b": 2, "c": 7}[topic]
    order = []
    for _ in range(100):
        harness.clock.advance(1000)
        order += [key for key, _ in cleaning.cleaner.in_progress if key not in order]
        thread.run_all()
    assert order == ["b", "a", "c"]
    assert cleaning.cleaner.metrics.runs == 3


def test_two_cleaners_take_two_logs(harness: LogHarness) -> None:
    thread = DeferredIo()
    cleaning = Cleaning(harness, thread=thread, settings=SETTINGS._replace(threads=2))
    for topic in ("a", "b", "c"):
        cleaning.write(cleaning.log(topic), "ab" * 8)
    harness.clock.advance(1000)
    assert len(cleaning.cleaner.in_progress) == 2


def test_only_the_synced_part_of_a_log_is_cleaned(harness: LogHarness) -> None:
    """Under load some segment has always just been sealed, and its sync is pending."""
    harness.flusher = flusher = DeferredIo()
    cleaning = Cleaning(harness)
    log = cleaning.log()
    for _ in range(10):
        cleaning.write(log, "ababababab")
        assert log.synced_offset < log.active_segment.base_offset
        cleaning.pass_over()
        flusher.run_all()
    assert cleaning.cleaner.metrics.runs and len(keys(log)) < 80


def test_many_logs_are_checked_in_steps(harness: LogHarness, monkeypatch: pytest.MonkeyPatch) -> None:
    """Heartbeats also wait for the event loop."""
    checks: list[int] = []
    """How many logs are checked in each turn of the event loop."""
    call_later = harness.clock.call_later

    def in_a_turn(delay_ms: float, callback: Callable[[], None]) -> FakeTimer:
        def turn() -> None:
            checks.append(0)
            callback()

        return call_later(delay_ms, turn)

    def slow(function: Callable[..., Any]) -> Callable[..., Any]:
        def taking_a_while(*args: Any, **kwargs: Any) -> Any:
            checks[-1] += 1
            harness.clock.now_ms += 2
            return function(*args, **kwargs)

        return taking_a_while

    monkeypatch.setattr(harness.clock, "call_later", in_a_turn)
    cleaning = Cleaning(harness)
    for number in range(60):
        cleaning.write(cleaning.log(f"t{number}"), "abababababab")
    monkeypatch.setattr("klamm.log.cleaner.candidates.dirtiness", slow(dirtiness))
    monkeypatch.setattr(PartitionLog, "delete_old_segments", slow(PartitionLog.delete_old_segments))
    for _ in range(300):
        harness.clock.advance(10)
    assert cleaning.cleaner.metrics.runs == 60 and max(checks) <= 6
    assert sum(checks) < 60 * 15, "all logs are not checked again for each that is cleaned"


@pytest.mark.settings("min.cleanable.dirty.ratio", of="topic")
@pytest.mark.parametrize(
    ("ratio", "clean_to", "due"),
    [(0.5, None, True), (1.0, None, False), (0.0, 15, False), (0.49, 8, True), (0.51, 8, False), (0.0, 12, True)],
)
def test_the_dirty_ratio(cleaning: Cleaning, ratio: float, clean_to: int | None, due: bool) -> None:
    log = cleaning.log(**{"min.cleanable.dirty.ratio": ratio})
    cleaning.write(log, "a" * 17)  # segments of four: sixteen that can be cleaned, one in the active segment
    assert [segment.base_offset for segment in log.segments] == [0, 3, 6, 9, 12, 15]
    dirt = dirtiness(log, clean_to, START_MS)
    assert dirt is not None
    assert is_due(log, dirt) == due


@pytest.mark.settings("min.compaction.lag.ms", of="topic")
def test_limits_of_what_is_cleaned(cleaning: Cleaning) -> None:
    log = cleaning.log(**{"min.compaction.lag.ms": 500})
    cleaning.write(log, "a" * 9)
    cleaning.harness.clock.advance(400)
    cleaning.write(log, "a" * 3)
    cleaning.harness.clock.advance(200)
    cleaning.write(log, "a")
    now_ms = cleaning.harness.clock.time_ms()

    def bounds() -> tuple[int, int]:
        dirt = dirtiness(log, None, now_ms)
        assert dirt is not None
        return dirt.first_dirty_offset, dirt.upper_bound_offset

    assert bounds() == (0, 9), "the records from 9 on are too young"
    log.configure(LogConfig(cleaning.config))
    assert bounds() == (0, 12), "the active segment is never cleaned"
    log.last_stable_offset = 7
    assert bounds() == (0, 6), "nor the segment with the start of the first open transaction"
    log.last_stable_offset = 0
    assert dirtiness(log, None, now_ms) is None


@pytest.mark.parametrize(("checkpointed", "first_dirty"), [(None, 6), (3, 6), (6, 6), (9, 9), (13, 13), (14, 6)])
def test_a_clean_offset_outside_the_log_is_ignored(
    cleaning: Cleaning, checkpointed: int | None, first_dirty: int
) -> None:
    log = cleaning.log()
    cleaning.write(log, "a" * 13)
    log.increment_log_start_offset(6)
    dirt = dirtiness(log, checkpointed, START_MS)
    assert dirt is not None and dirt.first_dirty_offset == first_dirty


@pytest.mark.settings("max.compaction.lag.ms", of="topic")
def test_max_compaction_lag_forces(cleaning: Cleaning) -> None:
    log = cleaning.log(**{"min.cleanable.dirty.ratio": 1, "max.compaction.lag.ms": 5000})
    cleaning.write(log, "aaaaaaaa")
    cleaning.harness.clock.advance(4999)
    assert cleaning.cleaner.metrics.runs == 0
    cleaning.harness.clock.advance(2000)
    assert cleaning.cleaner.metrics.runs == 1
    assert cleaning.cleaner.metrics.max_compaction_delay_secs == 0, "no longer"
    # It also rolls the active segment in time, where a log without compaction waits for segment.ms.
    base_offset = log.active_segment.base_offset
    cleaning.write(log, "a", size=1)
    assert log.active_segment.base_offset > base_offset


@pytest.mark.settings("cleanup.policy", of="topic")
def test_policy_changes_live(cleaning: Cleaning) -> None:
    log = cleaning.log(**{"cleanup.policy": "delete"})
    cleaning.write(log, "abcabcabcabcxyz")
    cleaning.pass_over()
    assert cleaning.cleaner.metrics.runs == 0
    log.configure(LogConfig(cleaning.config))
    cleaning.pass_over()
    assert keys(log) == "abcxyz"
    log.configure(LogConfig(cleaning.config | {"cleanup.policy": "delete", "retention.ms": 10}))
    cleaning.harness.clock.advance(100)
    assert keys(log) == "abcxyz"
    cleaning.dirs.check_retention(cleaning.harness.clock.time_ms())
    assert keys(log) == ""


def test_compact_and_delete(cleaning: Cleaning) -> None:
    log = cleaning.log(**{"cleanup.policy": "compact,delete", "retention.ms": 60_000})
    cleaning.write(log, "abcabcabcabcxyz")
    cleaning.dirs.check_retention(START_MS + 10**9)
    assert keys(log) == "abcabcabcabcxyz", "the cleaner does its retention"
    cleaning.pass_over()
    assert keys(log) == "abcxyz"
    cleaning.harness.clock.advance(62_000)
    cleaning.write(log, "new", size=1)
    cleaning.pass_over()
    assert keys(log) == "new"
    assert log.log_start_offset == 15


def test_segments_below_the_log_start_of_compacted_logs_are_deleted(cleaning: Cleaning) -> None:
    log = cleaning.log(**{"min.cleanable.dirty.ratio": 1})
    cleaning.write(log, "abcabcabcabcxyz")
    log.increment_log_start_offset(8)
    cleaning.pass_over()
    assert log.segments[0].base_offset == 6


def test_a_disabled_cleaner_does_nothing(harness: LogHarness) -> None:
    cleaning = Cleaning(harness, settings=SETTINGS._replace(is_enabled=False))
    log = cleaning.log()
    cleaning.write(log, "abcabcabcabcxyz")
    cleaning.pass_over()
    assert keys(log) == "abcabcabcabcxyz"


# -- what aborts a pass --


def _delete(cleaning: Cleaning) -> None:
    cleaning.dirs.delete("t", 0)


def _delete_and_create(cleaning: Cleaning) -> None:
    cleaning.dirs.delete("t", 0)
    cleaning.write(cleaning.log(), "ABCABCABC")


def _cut(cleaning: Cleaning) -> None:
    cleaning.log().truncate_to(5)


def _cut_all(cleaning: Cleaning) -> None:
    cleaning.log().truncate_fully(3)


def _fail(cleaning: Cleaning) -> None:
    cleaning.log().log_dir.fail(OSError(5, "broken"))


def _stop(cleaning: Cleaning) -> None:
    cleaning.cleaner.close()


@pytest.mark.parametrize("event", [_delete, _delete_and_create, _cut, _cut_all, _fail, _stop])
@pytest.mark.parametrize("steps", [0, 1, 2])
def test_changes_of_a_log_end_its_pass(harness: LogHarness, event: Callable[[Cleaning], None], steps: int) -> None:
    thread = DeferredIo()
    cleaning = Cleaning(harness, {"internal.segment.bytes": 600, "segment.index.bytes": 0}, thread=thread)
    log = cleaning.log()
    cleaning.write(log, "abcabcabcabcxyz")
    harness.clock.advance(1)
    for _ in range(steps):
        thread.run_one()
        harness.clock.advance(1)
    assert list(cleaning.cleaner.in_progress) == [("t", 0)]
    event(cleaning)
    thread.run_all()
    if event is not _fail:
        harness.clock.advance(1)
        thread.run_all()
    assert not cleaning.cleaner.in_progress and not cleaning.cleaner.uncleanable
    assert cleaning.cleaner.metrics.runs == 0
    gc.collect()  # nothing of the old pass may reappear
    left = [d for d in harness.disk.list_directory("/data") if d.startswith("t-0")]
    assert not [name for d in left for name in harness.disk.list_directory(f"/data/{d}") if name.endswith(".cleaned")]
    if event is _delete_and_create:
        assert keys(cleaning.log()) == "ABCABCABC"
        harness.clock.advance(1000)
        gc.collect()
        for _ in range(20):
            thread.run_all()
            harness.clock.advance(1)
        assert cleaning.cleaner.metrics.runs == 1 and keys(cleaning.log()) == "CABC"
    if event in (_cut, _cut_all):
        assert keys(log) == ("" if event is _cut_all else {0: "abcab", 1: "cab", 2: "b"}[steps])
        assert log.log_end_offset == (3 if event is _cut_all else 5)


def test_a_truncation_lowers_the_cleaners_checkpoint(cleaning: Cleaning) -> None:
    log = cleaning.log()
    cleaning.write(log, "abcabcabcabcxyz")
    cleaning.pass_over()
    log.truncate_to(10)
    assert cleaning.cleaner.offsets["t", 0] == 10
    assert cleaning.harness.disk.read(OFFSETS) == b"0\n1\nt 0 10\n"


def test_an_older_checkpoint_does_not_replace_that_of_a_truncation(harness: LogHarness) -> None:
    thread = DeferredIo()
    harness.flusher = flusher = DeferredIo()
    cleaning = Cleaning(harness, thread=thread)
    log = cleaning.log()
    cleaning.write(log, "abcabcabcabcxyz")
    for _ in range(20):
        harness.clock.advance(1000)
        if cleaning.cleaner.offsets:
            break
        flusher.run_all()
        if len(thread):
            thread.run_one()
    assert cleaning.cleaner.offsets == {("t", 0): 12}
    log.truncate_to(10)
    thread.run_all()
    flusher.run_all()
    assert harness.disk.read(OFFSETS) == b"0\n1\nt 0 10\n"


def test_the_checkpoint_waits_for_synced_names(cleaning: Cleaning, monkeypatch: pytest.MonkeyPatch) -> None:
    """The checkpoint has all logs, no matter which task writes it, including one that was just cleaned."""
    cleaning.write(cleaning.log(), "abcabcabcabcxyz")
    told: list[dict[tuple[str, int], int]] = []
    monkeypatch.setattr(
        cleaning.harness.disk,
        "fsync_directory",
        lambda path: path == "/data/t-0" and told.append(dict(cleaning.cleaner.offsets)),
    )
    cleaning.pass_over()
    assert cleaning.cleaner.offsets == {("t", 0): 12}
    assert told and not any(told)


def test_a_deleted_partition_is_forgotten(cleaning: Cleaning) -> None:
    cleaning.write(cleaning.log(), "abcabcabcabcxyz")
    cleaning.pass_over()
    cleaning.dirs.delete("t", 0)
    assert cleaning.harness.disk.read(OFFSETS) == b"0\n0\n"
    log = cleaning.log()
    cleaning.write(log, "defdefdefdefxyz")
    cleaning.pass_over()
    assert keys(log) == "defxyz"


def test_retention_skips_a_log_that_is_being_cleaned(harness: LogHarness) -> None:
    thread = DeferredIo()
    cleaning = Cleaning(harness, thread=thread)
    log = cleaning.log()
    cleaning.write(log, "abcabcabcabcxyz")
    harness.clock.advance(1)
    log.configure(LogConfig(cleaning.config | {"cleanup.policy": "delete", "retention.ms": 0}))
    cleaning.dirs.check_retention(harness.clock.time_ms() + 10)
    assert len(log.segments) == 5
    for _ in range(9):
        thread.run_all()
        harness.clock.advance(1)
    cleaning.dirs.check_retention(harness.clock.time_ms() + 10)
    assert keys(log) == ""


# -- damage --


def test_other_logs_are_cleaned_if_one_cannot_be(cleaning: Cleaning) -> None:
    bad, good = cleaning.log("bad"), cleaning.log("good")
    cleaning.write(bad, "abababababababababab")
    cleaning.write(good, "abcabcabcabcxyz")
    file = bad.segments[1].open_or_create()
    file.pwrite(b"?", bad.segments[1].size - 20)
    held = [bytes(segment.peek(0, segment.size)) for segment in bad.segments]
    cleaning.harness.clock.advance(5000)
    assert keys(good) == "abcxyz"
    assert list(cleaning.cleaner.uncleanable) == [("bad", 0)]
    assert [bytes(segment.peek(0, segment.size)) for segment in bad.segments] == held
    metrics = cleaning.cleaner.metrics
    assert metrics.uncleanable_partitions_count == {"/data": 1}
    assert metrics.uncleanable_bytes["/data"] == sum(segment.size for segment in list(bad.segments)[:-1])
    cleaning.dirs.delete("bad", 0)
    assert metrics.uncleanable_partitions_count == {}


def test_other_logs_are_cleaned_if_one_cannot_be_measured(cleaning: Cleaning) -> None:
    bad, good = cleaning.log("bad"), cleaning.log("good")
    cleaning.write(bad, "abababababababababab")
    cleaning.write(good, "abcabcabcabcxyz")
    bad.configure(LogConfig(cleaning.config | {"max.compaction.lag.ms": 60_000}))
    bad.segments[1].rolling_timestamp = None  # as after a restart
    bad.segments[1].open_or_create().truncate(10)
    cleaning.harness.clock.advance(5000)
    assert keys(good) == "abcxyz"
    metrics = cleaning.cleaner.metrics
    assert (metrics.dead_thread_count, metrics.uncleanable_partitions_count) == (0, {"/data": 1})


def test_an_error_of_the_disk_takes_the_directory_offline(cleaning: Cleaning, monkeypatch: pytest.MonkeyPatch) -> None:
    log = cleaning.log()
    cleaning.write(log, "abcabcabcabcxyz")

    def refuse(path: str, time_ms: int) -> None:
        raise OSError(5, "Input/output error", path)

    monkeypatch.setattr(cleaning.harness.disk, "set_modified_ms", refuse)
    cleaning.pass_over()
    assert log.log_dir.failure is not None


# -- settings --


def test_settings_change_live(harness: LogHarness) -> None:
    cleaning = Cleaning(harness)
    cleaning.cleaner.reconfigure(SETTINGS)
    assert cleaning.threads == ["klamm-cleaner-0"], "nothing has changed"
    cleaning.cleaner.reconfigure(SETTINGS._replace(threads=2, backoff_ms=400, io_bytes_per_second_max=100.0))
    assert cleaning.threads[1:] == ["klamm-cleaner-0", "klamm-cleaner-1"]
    harness.clock.advance(0)  # the threads find nothing to do
    log = cleaning.log()
    cleaning.write(log, "abcabcabcabcxyz")
    harness.clock.advance(399)
    assert keys(log) == "abcabcabcabcxyz"
    harness.clock.advance(30_000)
    assert cleaning.cleaner.in_progress, "thousands of bytes at 100 a second, and the event loop runs meanwhile"
    harness.clock.advance(60_000)
    assert keys(log) == "abcxyz" and not cleaning.cleaner.in_progress
    cleaning.cleaner.close()
    cleaning.dirs.directories[0].release()  # cancels the delayed deletes
    assert harness.clock.pending == 0


@pytest.mark.parametrize(
    "change", [{"cleanup.policy": "delete"}, {"min.compaction.lag.ms": 10**9}, {"min.cleanable.dirty.ratio": 1}]
)
def test_a_running_pass_keeps_what_a_new_setting_keeps(harness: LogHarness, change: dict[str, Any]) -> None:
    thread = DeferredIo()
    cleaning = Cleaning(harness, thread=thread)
    log = cleaning.log()
    cleaning.write(log, "abcabcabcabcxyz")
    cleaning.pass_over()
    assert cleaning.cleaner.in_progress
    log.configure(LogConfig(cleaning.config | change))
    for _ in range(10):
        thread.run_all()
        cleaning.pass_over()
    assert keys(log) == "abcabcabcabcxyz" and not cleaning.cleaner.in_progress


def test_a_running_pass_gives_tombstones_their_new_retention(harness: LogHarness) -> None:
    thread = DeferredIo()
    cleaning = Cleaning(harness, {"delete.retention.ms": 0}, thread=thread)
    log = cleaning.log()
    harness.append(log, memoryview(bytearray(build_batch([Record(0, START_MS, b"t", None)], base_offset=0))))
    log.roll()
    cleaning.pass_over()
    log.configure(LogConfig(cleaning.config | {"delete.retention.ms": 10**9}))
    for _ in range(20):
        cleaning.write(log, "a")
        thread.run_all()
        cleaning.pass_over()
    assert cleaning.cleaner.metrics.runs > 2 and keys(log).startswith("t")


@pytest.mark.parametrize("paused_ms", [1000, 250_000], ids=["while mapping", "while writing"])
def test_lifting_the_throttle_ends_a_pause(harness: LogHarness, paused_ms: int) -> None:
    slow = SETTINGS._replace(io_bytes_per_second_max=1000.0)
    cleaning = Cleaning(harness, {"internal.segment.bytes": 1 << 20}, settings=slow)
    log = cleaning.log()
    cleaning.write(log, "ab" * 10, size=10_000)
    log.roll()
    harness.clock.advance(paused_ms)
    assert cleaning.cleaner.in_progress and keys(log) == "ab" * 10
    cleaning.cleaner.reconfigure(SETTINGS)
    assert not [name for name in harness.disk.list_directory(log.directory) if name.endswith(".cleaned")]
    harness.clock.advance(0)
    assert keys(log) == "ab"


def test_the_gaps_of_an_interrupted_pass_are_not_taken_for_lost_records(harness: LogHarness) -> None:
    thread = DeferredIo()
    cleaning = Cleaning(harness, thread=thread)
    cleaning.write(cleaning.log(), "abcabcabcabcxyz")
    cleaning.pass_over()
    thread.run_one()
    cleaning.dirs.directories[0].release()
    log = Cleaning(harness).log()
    assert (keys(log), log.take_gap()) == ("abcabcabcxyz", None)


def test_a_cleaner_that_dies_is_counted_and_replaced_by_a_change(
    cleaning: Cleaning, monkeypatch: pytest.MonkeyPatch
) -> None:
    log = cleaning.log()
    cleaning.write(log, "abcabcabcabcxyz")
    with monkeypatch.context() as patch:
        patch.setattr("klamm.log.cleaner.candidates.is_due", lambda log, dirt: 1 // 0)
        cleaning.pass_over()
    assert cleaning.cleaner.metrics.dead_thread_count == 1
    cleaning.pass_over()
    assert cleaning.cleaner.metrics.runs == 0
    cleaning.cleaner.reconfigure(SETTINGS._replace(backoff_ms=10))
    assert cleaning.cleaner.metrics.dead_thread_count == 0
    cleaning.pass_over()
    assert keys(log) == "abcxyz"


def test_a_map_without_room_for_a_key_stops_the_cleaners(cleaning: Cleaning) -> None:
    cleaning.cleaner.reconfigure(SETTINGS._replace(load_factor=1e-9))
    assert cleaning.cleaner.metrics.dead_thread_count == 1
    log = cleaning.log()
    cleaning.write(log, "abcabcabcabcxyz")
    cleaning.pass_over()
    assert cleaning.cleaner.metrics.runs == 0
    cleaning.cleaner.reconfigure(SETTINGS)
    cleaning.pass_over()
    assert keys(log) == "abcxyz"


def test_checkpoints_of_other_directories_are_ignored(harness: LogHarness) -> None:
    first = Cleaning(harness, paths=("/data", "/more"))
    first.log()
    first.dirs.close()
    checkpoint.write_offsets(harness.disk, "/more/cleaner-offset-checkpoint", {("t", 0): 5, ("gone", 1): 3})
    assert Cleaning(harness, paths=("/data", "/more")).cleaner.offsets == {}


def test_a_truncation_before_the_cleaners_start_keeps_the_checkpoint(harness: LogHarness) -> None:
    """Followers truncate their logs while the broker registers."""
    first = Cleaning(harness)
    for topic in ("t", "u"):
        first.write(first.log(topic), "abcabcabcabcxyz")
    first.pass_over()
    first.pass_over()
    assert first.cleaner.offsets == {("t", 0): 12, ("u", 0): 12}
    first.dirs.close()
    dirs = harness.dirs()
    dirs.open()
    dirs.load(lambda _: LogConfig(CONFIG))
    cleaner = dirs.cleaner = LogCleaner(dirs, SETTINGS, lambda _: InlineIo())
    dirs.logs["t", 0].truncate_to(10, wait=False)
    assert harness.disk.read(OFFSETS) == b"0\n2\nt 0 10\nu 0 12\n"
    cleaner.start()
    assert cleaner.offsets == {("t", 0): 10, ("u", 0): 12}
