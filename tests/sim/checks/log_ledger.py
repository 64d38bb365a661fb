"""An independent record of what was appended to one partition, against which its log is checked.

A log may lose only unsynced records. All that it contains must have been appended, at the same offsets.
"""

from __future__ import annotations

import random
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import pairwise
from typing import Any, NamedTuple

from klamm.kproto import records
from klamm.kproto.records import Batch
from klamm.log.partition import timestamps
from klamm.log.partition.partition_log import PartitionLog
from klamm.log.producers import producer_snapshot
from klamm.log.producers.producer_replay import take_batch
from klamm.log.producers.producer_state import ProducerState

EVERYTHING = 1 << 30


class Violation(AssertionError):
    """The log broke a promise."""


class Entry(NamedTuple):
    """A batch as it was given its place, `data` with the offset and epoch in it."""

    base_offset: int
    next_offset: int
    data: bytes

    @property
    def batch(self) -> Batch:
        return next(records.batches(self.data))


class Ledger:
    """The batches of one partition. `flushed_end`: all below was said to be synced."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.entries: list[Entry] = []
        self._deleted: list[Entry] = []
        self._cut: list[Entry] = []
        self.is_cut_given_up = False
        """The node has stopped while a file of a truncation was in use."""
        self._cut_log: PartitionLog | None = None
        self._unsynced_cut: list[Entry] = []
        """What an interrupted truncation has cut without a sync. A power cut can bring it back, in place of newer
        records but never after them."""
        self.flushed_end = 0
        self.cut_ends: list[int] = []
        """Where each truncation has left the end: what is said to be synced after it may be what was there before."""
        self.restarted_end = 0
        """Where the log ended at the last start. What a start finds is shown to readers, as in Kafka."""
        self.start_max = 0
        """The highest start that the log has had: retention and DeleteRecords may be undone by a crash, never done."""

    def fail(self, what: str) -> None:
        raise Violation(f"{self.name}: {what}")

    @property
    def end_offset(self) -> int:
        return self.entries[-1].next_offset if self.entries else 0

    def records_end(self, end_offset: int) -> int:
        """Return the end of the last batch below `end_offset`. Recovery may drop a gap that no record follows."""
        return max((entry.next_offset for entry in self.entries if entry.next_offset <= end_offset), default=0)

    def add(self, data: bytes) -> None:
        batch = next(records.batches(data))
        if batch.base_offset < self.end_offset:
            self.fail(f"offset {batch.base_offset} is given again, the log ended at {self.end_offset}")
        self.entries.append(Entry(batch.base_offset, batch.next_offset, data))

    def flushed(self, end_offset: int, cuts_before: int | None = None) -> None:
        """A sync has ended that was asked for when there had been so many truncations."""
        later = [] if cuts_before is None else self.cut_ends[cuts_before:]
        self.flushed_end = max(self.flushed_end, min([end_offset, *later]))

    @contextmanager
    def truncating(self, log: PartitionLog, offset: int) -> Iterator[None]:
        """All from `offset` on is cut away; if that does not come to its end it may be there, or not."""
        before = self.entries
        self.entries = [entry for entry in before if entry.next_offset <= offset]
        self._cut = [*self._maybe_there(), *before[len(self.entries) :]]
        self._cut_log, self.is_cut_given_up = log, False
        end_offset = self.end_offset
        self.cut_ends.append(end_offset)
        try:
            yield
        except BaseException:
            self.entries = before
            raise
        finally:
            self.flushed_end = min(self.flushed_end, end_offset)

    def _maybe_there(self) -> list[Entry]:
        """What was cut from a log whose files are not cut yet, or never were as the disk has failed."""
        log = self._cut_log
        is_uncut = log is not None and (log.truncation.cuts or log.log_dir.failure is not None or self.is_cut_given_up)
        return self._cut if is_uncut else []

    # -- after a restart --

    def check_restarted(self, log: PartitionLog | None, recovery_point: int, is_ordered: bool) -> None:
        """Compare a log with all that is known of it; what was not synced and is gone is forgotten.

        `recovery_point` is what the checkpoint said before the start. `is_ordered`: the disk keeps the order of
        renames.
        """
        if log is None:
            if self.flushed_end > 0:
                self.fail(f"the log is gone, all below {self.flushed_end} was flushed")
            self.entries.clear()
            return
        end, start = log.log_end_offset, log.log_start_offset
        if not is_ordered and start < end < self.flushed_end <= self.start_max:
            # Retention was undone for older segments only. The offsets of deleted records are reused then, a limit that
            # klamm/log/README.md names.
            self.flushed_end = self.start_max = end
            self.entries = [entry for entry in self.entries if entry.next_offset <= end]
            self._deleted = [entry for entry in self._deleted if entry.next_offset <= end]
        if end < self.flushed_end:
            self.fail(f"the log ends at {end}, all below {self.flushed_end} was flushed")
        if end < recovery_point:
            self.fail(f"the log ends at {end}, the recovery point was {recovery_point}")
        if any(self.start_max < entry.next_offset <= min(start, self.flushed_end) for entry in self.entries):
            self.fail(f"the log starts at {start}, it never started above {self.start_max}")
        self.start_max = max(self.start_max, start)
        if not start <= log.last_stable_offset <= log.high_watermark <= end or log.recovery_point > end:
            self.fail(
                f"offsets out of order: start {start}, stable {log.last_stable_offset}, high watermark "
                f"{log.high_watermark}, recovery point {log.recovery_point}, end {end}"
            )
        for segment, following in pairwise(log.segments):
            if segment.next_offset() > following.base_offset:
                self.fail(f"segment {following.base_offset} overlaps the previous one")
        self._survived(self._read_all(log), start, end)

    def _read_all(self, log: PartitionLog) -> list[bytes]:
        batches = []
        offset = log.log_start_offset
        while offset < log.log_end_offset:
            data = bytes(log.read(offset, EVERYTHING, max_offset=log.log_end_offset).data)
            found = [bytes(batch.view) for batch in records.batches(data)]
            if not found:
                break  # a roll has come through a crash, what was written before it has not
            batches += found
            offset = next(records.batches(found[-1])).next_offset
        return batches

    def _survived(self, batches: list[bytes], start: int, end: int) -> None:
        cut = [*self._maybe_there(), *(entry for entry in self._unsynced_cut if entry.base_offset >= self.flushed_end)]
        known = {entry.data: entry for entry in (*self._deleted, *cut, *self.entries)}
        gone_before, self._cut_log = set(self._unsynced_cut) - set(self.entries), None
        self._unsynced_cut = [entry for entry in cut if entry.base_offset >= end]
        kept = []
        for data in batches:
            entry = known.get(data)
            if entry is None:
                stranger = next(records.batches(data))
                epoch = stranger.partition_leader_epoch
                raise Violation(f"{self.name}: the batch at {stranger.base_offset} (epoch {epoch}) was not given there")
            kept.append(entry)
        for earlier, entry in pairwise(kept):
            if entry in gone_before and earlier not in gone_before and earlier.base_offset >= self.restarted_end:
                self.fail(f"the truncated batch at {entry.base_offset} is back, after newer records")
        if kept and kept[-1].next_offset > end:
            self.fail(f"the last batch ends at {kept[-1].next_offset}, the log at {end}")
        there = {entry.base_offset for entry in kept}
        for entry in self.entries:
            # What was deleted may be back, in part.
            if self.start_max < entry.next_offset <= self.flushed_end and entry.base_offset not in there:
                self.fail(f"the batch at {entry.base_offset} is lost, all below {self.flushed_end} was flushed")
        below = [entry for entry in self.entries if entry.base_offset not in there]
        starts_in_cut = kept[0] in cut if kept else any(entry.next_offset == start for entry in cut)
        if starts_in_cut:  # a power cut has kept only the removal of a truncated log's first segments
            below += [entry for entry in cut if entry.next_offset <= start and entry not in below]
        # What was deleted has left its traces in producers and transactions.
        self._deleted = [entry for entry in self._deleted if entry not in kept]
        self._deleted += [entry for entry in below if entry.next_offset <= max(start, self.start_max)]
        self.entries = kept

    # -- at any time --

    def check_facts(self, log: PartitionLog, rng: random.Random) -> None:
        """Producers, epochs, indexes, aborted transactions of a log that holds exactly the entries."""
        start = log.log_start_offset
        entries = [entry for entry in self.entries if entry.next_offset > start]
        self._check_producers(log, start)
        self._check_epochs(log, entries)
        for entry in rng.sample(entries, min(4, len(entries))):
            self._check_read(log, entry, rng.randrange(max(start, entry.base_offset), entry.next_offset))
        self._check_times(log, entries, start, rng)
        self._check_aborted(log, start)

    def _check_epochs(self, log: PartitionLog, entries: list[Entry]) -> None:
        """Every batch stands in its own epoch. Below the first one known a crash may have taken the log start back."""
        known = log.epochs.entries()
        first = known[0][1] if known else log.log_end_offset
        for entry in entries:
            epoch = entry.batch.partition_leader_epoch
            if log.epochs.epoch_for(entry.next_offset - 1) != epoch and entry.base_offset >= min(first, self.start_max):
                self.fail(f"the batch at {entry.base_offset} has epoch {epoch}, the epochs begin at {known}")

    def _check_read(self, log: PartitionLog, entry: Entry, offset: int) -> None:
        data = bytes(log.read(offset, 1, max_offset=log.log_end_offset).data)
        if data != entry.data:
            self.fail(f"offset {offset} is read as something else than the batch at {entry.base_offset}")

    def _check_times(self, log: PartitionLog, entries: list[Entry], start: int, rng: random.Random) -> None:
        rows = [
            (record.timestamp, record.offset)
            for entry in entries
            for record in records.iter_records(entry.batch)
            if record.offset >= start
        ]
        for wanted, _ in rng.sample(rows, min(2, len(rows))):
            expected = next(offset for timestamp, offset in rows if timestamp >= wanted)
            found = timestamps.offset_for_timestamp(log, wanted)
            if found is None or found.offset != expected:
                self.fail(f"the first record at {wanted} or later is {expected}, found is {found}")

    def replay(self) -> tuple[ProducerState, list[tuple[int, int, int]]]:
        """The producers that all batches make, deleted ones too; (id, first, last) of what was aborted."""
        state = ProducerState()
        aborted = []
        for entry in self._ever():
            batch = entry.batch
            if batch.producer_id >= 0:
                completed = take_batch(state, records.read_header(entry.data), memoryview(entry.data))
                if completed is not None and completed.is_aborted:
                    aborted.append((completed.producer_id, completed.first_offset, completed.last_offset))
        return state, aborted

    @property
    def latest_epoch(self) -> int:
        """That of the last batch, also if it is deleted; 0 without any."""
        return max((entry.batch.partition_leader_epoch for entry in self._ever()), default=0)

    def _ever(self) -> list[Entry]:
        return sorted([*self._deleted, *self.entries])

    def _check_producers(self, log: PartitionLog, start: int) -> None:
        expected, _ = self.replay()
        got = log.producers.producers
        for producer_id, entry in expected.producers.items():
            if not self._is_derivable(producer_id, max(start, self.start_max)):
                continue  # known from snapshots only, which may be lost with the segments they stood for
            found = got.get(producer_id)
            if found is None or producer_snapshot.row(found) != producer_snapshot.row(entry):
                self.fail(f"producer {producer_id} is {_told(found)}, its batches say {_told(entry)}")
        strangers = set(got) - set(expected.producers)
        if strangers:
            self.fail(f"producers {sorted(strangers)} have no batch")

    def _is_derivable(self, producer_id: int, start: int) -> bool:
        """Whether all that the log knows of a producer follows from batches that are still there."""
        batches = [entry.batch for entry in self._ever()]
        return all(batch.base_offset >= start for batch in batches if batch.producer_id == producer_id)

    def _check_aborted(self, log: PartitionLog, start: int) -> None:
        _, expected = self.replay()
        found: set[tuple[int, int, int]] = set()
        offset = start
        while offset < log.log_end_offset:
            fetched = log.read(offset, EVERYTHING, max_offset=log.log_end_offset, aborted=True)
            rows = [(row.producer_id, row.first_offset, row.last_offset) for row in fetched.aborted or ()]
            if len(rows) != len(set(rows)):
                self.fail(f"an aborted transaction is told twice: {rows}")
            found.update(rows)
            if not fetched.data:
                break
            *_, last = records.batches(bytes(fetched.data))
            offset = last.next_offset
        start = max(start, self.start_max)
        wanted = {row for row in expected if row[1] >= start and self._is_derivable(row[0], start)}
        if not wanted <= found:
            self.fail(f"aborted transactions {sorted(wanted - found)} are not told")
        if extra := {row for row in found if row not in expected and self._is_derivable(row[0], start)}:
            self.fail(f"transactions {sorted(extra)} are told as aborted and were not")


def _told(entry: Any) -> str:
    if entry is None:
        return "unknown"
    names = ("producer_epoch", "last_sequence", "last_offset", "coordinator_epoch", "current_txn_first_offset")
    return ", ".join(f"{name} {getattr(entry, name)}" for name in names)
