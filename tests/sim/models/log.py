"""Simulates one node's logs on a faulty disk, with seeded random operations and a check after each crash.

Between crashes, it runs the operations of a real node on `LogDirs`: appends, flushes, rolls, retention, truncation,
checkpoints and clock changes. Slow jobs run in random order. The ledgers say what must be true after a crash.
"""

from __future__ import annotations

import errno
import random
from collections import Counter, deque
from collections.abc import Callable, Hashable
from contextlib import suppress
from itertools import pairwise
from typing import Any
from unittest import mock

from klamm.kproto import errors, records
from klamm.kproto.errors import KafkaError
from klamm.kproto.records import Record, build_batch
from klamm.log.dirs.log_dirs import LogDirs
from klamm.log.disk import checkpoint
from klamm.log.disk.log_dir import CLEAN_SHUTDOWN, FileInUse
from klamm.log.log_config import LogConfig
from klamm.log.partition import partition_log, validation
from klamm.log.partition.partition_log import PartitionLog
from klamm.log.producers.producer_entry import NO_TXN
from klamm.runtime.entropy import SeededEntropy
from klamm.runtime.io_thread import Done, InlineIo, IoThread, Work
from klamm.runtime.reply import Reply
from klamm.runtime.runtime import Runtime
from tests.clock import FakeClock
from tests.disk.disk_faults import Fault, PowerCut
from tests.disk.faulty_disk import FaultyDisk
from tests.sim.checks.log_ledger import Ledger

TOPIC_ID = bytes(range(16))
LARGE_WRITE_BYTES = 700
"""The writer thread writes batches from this size on. Small, so that both kinds of writes are mixed."""

Action = Callable[[str, PartitionLog, Ledger], None]

_FAULTS = ("write", "fsync", "fsync", "space", "rename", "create", "fsync_directory", "truncate", "list", "everything")


class ShuffledIo:
    """Jobs wait for `run_one`, which takes the next job of a random lane, like several threads."""

    def __init__(self, rng: random.Random) -> None:
        self._rng = rng
        self._lanes: dict[Hashable, deque[tuple[Work, Done]]] = {}

    def __len__(self) -> int:
        return len(self._lanes)

    def submit(self, work: Work, done: Done, lane: Hashable = None) -> None:
        self._lanes.setdefault(lane, deque()).append((work, done))

    def run_one(self) -> None:
        self._run(self._rng.choice(list(self._lanes)))

    def _run(self, lane: Hashable) -> None:
        work, done = self._lanes[lane].popleft()
        if not self._lanes[lane]:
            del self._lanes[lane]
        InlineIo().submit(work, done)

    def drain(self) -> None:
        while self._lanes:
            self.run_one()

    def drain_lane(self, lane: Hashable) -> None:
        while lane in self._lanes:
            self._run(lane)

    def close(self) -> None:
        self.drain()


class World:
    """A disk, and the logs on it, over several lives. `run` raises Violation."""

    kinds: tuple[str, ...] = ("plain", "idempotent", "idempotent", "transactional", "marker")
    """What is appended."""

    def __init__(self, seed: int) -> None:
        self.seed = seed
        self.rng = rng = random.Random(seed)
        self.clock = FakeClock()
        sector_bytes, self.is_ordered = rng.choice((512, 4096)), rng.random() < 0.4
        self.disk = FaultyDisk(seed, sector_bytes=sector_bytes, is_ordered=self.is_ordered)
        self.paths = ["/data/a", "/data/b"][: rng.choice((1, 1, 2))]
        self.configs = {f"t{n}": LogConfig(self._config()) for n in range(rng.choice((1, 2, 3)))}
        self.ledgers = {topic: Ledger(topic) for topic in self.configs}
        self.epochs = dict.fromkeys(self.configs, 0)
        self.epochs_begun = dict.fromkeys(self.configs, 0)
        self.counts: Counter[str] = Counter()
        self.is_deferred = rng.random() < 0.6
        self.entropy = SeededEntropy(seed)
        self._faults: list[Fault] = []
        self._resent: dict[str, deque[bytes]] = {topic: deque(maxlen=3) for topic in self.configs}
        self.dirs: LogDirs
        self.writer: IoThread
        self.flusher: IoThread

    def _config(self) -> dict[str, Any]:
        rng = self.rng
        return {
            "internal.segment.bytes": rng.choice((400, 1500, 6000)),
            "index.interval.bytes": rng.choice((50, 300)),
            "flush.messages": rng.choice((1, 1, 4, 1 << 60)),
            "retention.bytes": rng.choice((-1, -1, 3000)),
            "preallocate": rng.random() < 0.1,
            "file.delete.delay.ms": rng.choice((0, 1000)),
        }

    def run(self, lives: int) -> None:
        usual = partition_log.LARGE_WRITE_BYTES
        partition_log.LARGE_WRITE_BYTES = LARGE_WRITE_BYTES  # type: ignore[misc]
        try:
            for _ in range(lives):
                self.counts["rounds"] += 1
                self._life()
            self._cut_power_after_a_restart()
        finally:
            partition_log.LARGE_WRITE_BYTES = usual  # type: ignore[misc]

    # -- a life --

    def _life(self) -> None:
        rng = self.rng
        self._faults = []
        try:
            if rng.random() < 0.15:
                self.disk.cut_power_after(rng.randrange(60))  # within the start
            self._start()
            self.disk.heal()
            steps = rng.choice((10, 30, 80))
            if rng.random() < 0.35:
                self._plan_fault()
            if rng.random() < 0.4:
                self.disk.cut_power_after(rng.randrange(steps * 5))
            for _ in range(steps):
                self._step()
            self._end()
        except PowerCut:
            self._power_cut("cuts within an operation")

    def _cut_power_after_a_restart(self) -> None:
        """Kill the process inside an operation, append after the restart, and cut the power before much is synced."""
        rng = self.rng
        self._faults = []
        self._start()
        for _ in range(30):
            self._step()
        for action in (self._begin_segment, self._append, self._flush):  # for the truncation to remove
            self._do_for_all(action)
        self.writer.drain()
        self.flusher.drain()
        sync_directory = self.disk.fsync_directory

        def stop_before_the_sync(path: str) -> None:
            if path not in self.paths and rng.random() < 0.7:
                self.disk.cut_power_after(0)
            sync_directory(path)

        self.disk.cut_power_after(rng.randrange(100))
        with suppress(PowerCut), mock.patch.object(self.disk, "fsync_directory", stop_before_the_sync):
            for _ in range(20):
                self._step_to_interrupt()
        self.disk.heal()
        self.disk.process_kill()
        for config in self.configs.values():
            config.flush_messages = 1 << 60
        self._start()
        for _ in range(rng.choice((1, 2, 4))):
            self._do_for_all(self._append)
        self._power_cut("cuts after a restart")
        self._start()

    def _do_for_all(self, action: Action) -> None:
        for topic in self.configs:
            self._do(topic, action)

    def _begin_segment(self, topic: str, log: PartitionLog, ledger: Ledger) -> None:
        if log.active_segment.size:
            self._roll(log)

    def _step_to_interrupt(self) -> None:
        self._do_for_all(self._cut)
        self.flusher.drain()

    def _end(self) -> None:
        luck = self.rng.random()
        if luck < 0.25:
            self.disk.heal()
            self._close()
            self.counts["clean stops"] += 1
            if luck < 0.12 or self._has_lost_pages():
                self._power_cut("cuts after a clean stop")
            else:
                self.disk.process_kill()
        elif luck < 0.45 and not self._has_lost_pages():
            self.disk.heal()
            self.disk.process_kill()
            self.counts["kills"] += 1
        else:
            self._power_cut("cuts")

    def _has_lost_pages(self) -> bool:
        """After a failed sync, the page cache has data that is not on the disk, also for a new process. Only a restart
        of the machine shows what is there (docs/reference/storage.md).
        """
        return any(fault.operation == "fsync" and fault.met for fault in self._faults)

    def _power_cut(self, kind: str) -> None:
        self.disk.power_cut()
        self.disk.heal()
        self.counts[kind] += 1

    def _close(self) -> None:
        self.writer.close()
        self.flusher.close()
        was_synced = {topic: log for topic in self.configs if (log := self.dirs.get(topic, 0)) is not None}
        for topic, log in was_synced.items():
            self.ledgers[topic].is_cut_given_up = bool(log.truncation.cuts)
        self.dirs.close()
        for topic, log in was_synced.items():
            if log.log_dir.failure is None and self.disk.exists(f"{log.log_dir.path}/{CLEAN_SHUTDOWN}"):
                self.ledgers[topic].is_cut_given_up = False
                self.ledgers[topic].flushed(log.log_end_offset)

    def _start(self) -> None:
        self.counts["starts"] += 1
        self.clock = FakeClock(self.clock.now_ms)  # the timers of the last life have ended with its process
        self.writer = ShuffledIo(self.rng) if self.is_deferred else InlineIo()
        self.flusher = ShuffledIo(self.rng) if self.is_deferred else InlineIo()
        self.dirs = LogDirs(
            self.paths,
            disk=self.disk,
            runtime=Runtime(self.clock),
            entropy=self.entropy,
            writer=self.writer,
            flusher=self.flusher,
            default_config=next(iter(self.configs.values())),
        )
        self.dirs.open()
        self.dirs.format("cluster", 1)
        points: dict[str, int] = {}
        for directory in self.dirs.directories:
            stored = directory.read_checkpoint(checkpoint.RECOVERY_POINT)
            points |= {topic: offset for (topic, _), offset in stored.items()}
        self._load()
        for topic, ledger in self.ledgers.items():
            log = self.dirs.get(topic, 0)
            ledger.check_restarted(log, points.get(topic, 0), self.is_ordered)
            if log is None:
                log = self.dirs.create(topic, 0, TOPIC_ID, self.configs[topic])
            log.advance_high_watermark()
            ledger.restarted_end = log.log_end_offset
            ledger.check_facts(log, self.rng)
            self._begin_epoch(topic)  # a leader begins a new epoch after a restart

    def _load(self) -> None:
        self.dirs.load(lambda topic: self.configs[topic])

    def _plan_fault(self) -> None:
        rng, disk = self.rng, self.disk
        kind = rng.choice(_FAULTS)
        self.counts[f"fault: {kind}"] += 1
        if kind == "everything":
            operations = ("open", "create", "read", "write", "truncate", "fsync", "fsync_directory", "rename", "remove",
                          "list")  # fmt: skip
            skip = rng.randrange(30)
            for operation in operations:
                self._faults.append(disk.fail(operation, skip=skip, times=None))
            return
        if kind == "space":
            disk.capacity_bytes = disk.used_bytes + rng.randrange(6000)
            return
        place = rng.choice(self.paths)
        error = rng.choice((errno.EIO, errno.ENOSPC)) if kind == "write" else errno.EIO
        skip = rng.randrange(20)
        self._faults.append(
            disk.fail(kind, error, path=f"{place}/*", skip=skip, after_bytes=rng.randrange(400))  # type: ignore[arg-type]
        )

    # -- steps --

    def _step(self) -> None:
        self._do(self.rng.choice(list(self.configs)))

    def _do(self, topic: str, action: Action | None = None) -> None:
        """Apply an action, by default a random one, to the log of a topic."""
        rng = self.rng
        log = self.dirs.get(topic, 0)
        if log is None or log.log_dir.failure is not None:
            self.clock.advance(1)
            return
        ledger = self.ledgers[topic]
        actions = self._append, self._run_io, self._flush, self._look, self._checkpoint, self._upkeep, self._cut
        action = action or rng.choices(actions, _WEIGHTS)[0]
        try:
            action(topic, log, ledger)
        except KafkaError as error:
            if isinstance(error, FileInUse):
                self.counts["requests that met a file in use"] += 1
            elif error.code != errors.KAFKA_STORAGE_ERROR or log.log_dir.failure is None:
                raise
            else:
                self.counts["directories failed"] += 1
        self._check_bounds(topic, log, ledger)

    def _check_bounds(self, topic: str, log: PartitionLog, ledger: Ledger) -> None:
        ledger.start_max = max(ledger.start_max, log.log_start_offset)
        synced = max(log.log_start_offset, ledger.flushed_end, ledger.restarted_end)
        if log.config.flush_messages == 1 and log.log_dir.failure is None and log.high_watermark > synced:
            ledger.fail(f"readers see up to {log.high_watermark}, synced is what is below {synced}")
        is_in_order = log.log_start_offset <= log.high_watermark <= log.log_end_offset <= log.next_offset
        if log.log_dir.failure is None and not is_in_order:
            offsets = log.log_start_offset, log.high_watermark, log.log_end_offset, log.next_offset
            ledger.fail(f"offsets out of order: start, high watermark, end, next {offsets}")

    def _begin_epoch(self, topic: str) -> None:
        self.epochs_begun[topic] += 1
        self.epochs[topic] = self.epochs_begun[topic]

    def _append(self, topic: str, log: PartitionLog, ledger: Ledger) -> None:
        rng = self.rng
        if rng.random() < 0.05:
            self._begin_epoch(topic)
        if log.truncation.cuts:
            log.truncation.settle()  # as an append does: what is sent depends on the producers
        resent = self._resent[topic]
        if resent and rng.random() < 0.06:
            self._append_again(log, ledger, rng.choice(resent))
            return
        data, origin = self._batch(topic, log)
        if len(data) > log.config.segment_bytes:
            return
        sent = bytes(data)
        before = log.next_offset
        is_appended = False
        try:
            appended = log.append_as_leader(data, self.epochs[topic], now_ms=self.clock.time_ms(), origin=origin)
            is_appended = True
        finally:
            # A failed write may still have reached the disk.
            if is_appended or (bytes(data) != sent and int.from_bytes(data[:8], "big") == before):
                ledger.add(bytes(data))
        self.counts["appends"] += 1
        if origin == validation.CLIENT:
            resent.append(sent)
        self._wait_for_sync(log, ledger, appended.written, appended.last_offset + 1)
        log.advance_high_watermark()

    def _wait_for_sync(self, log: PartitionLog, ledger: Ledger, written: Reply[None] | None, end: int) -> None:
        """What is acknowledged with `flush.messages=1` is synced."""
        life, cuts = self.counts["starts"], len(ledger.cut_ends)

        def done(error: Exception | None) -> None:
            if error is None and self.counts["starts"] == life:
                if log.config.flush_messages == 1:
                    ledger.flushed(end, cuts)
                log.advance_high_watermark()

        if written is not None:
            written.then(done)
        elif log.config.flush_messages == 1:
            ledger.fail(f"the append up to {end} is answered without a sync")

    def _append_again(self, log: PartitionLog, ledger: Ledger, sent: bytes) -> None:
        """A batch that a producer sends again is a duplicate, or new if a crash has lost the first one."""
        batch = next(records.batches(sent))
        known = log.producers.producers.get(batch.producer_id)
        if batch.producer_id < 0 or known is None or known.producer_epoch != batch.producer_epoch:
            return
        last = batch.base_sequence + batch.last_offset - batch.base_offset
        stored = next((b for b in known.batches if b.last_sequence == last), None)
        if stored is None or stored.first_sequence != batch.base_sequence:
            return
        appended = log.append_as_leader(memoryview(bytearray(sent)), 0, now_ms=self.clock.time_ms())
        if not appended.is_duplicate or appended.last_offset != stored.last_offset:
            ledger.fail(f"the batch at {stored.last_offset} was appended twice, at {appended.last_offset}")
        self.counts["duplicates"] += 1
        if log.config.flush_messages == 1 and stored.last_offset >= max(ledger.flushed_end, log.synced_offset):
            self._wait_for_sync(log, ledger, appended.written, stored.last_offset + 1)

    def _batch(self, topic: str, log: PartitionLog) -> tuple[memoryview, int]:
        rng = self.rng
        kind = rng.choice(self.kinds)
        fields: dict[str, Any] = {}
        origin = validation.CLIENT
        now_ms = self.clock.time_ms() - rng.choice((0, 0, 0, 5000))
        count = rng.choice((1, 1, 2, 5))
        if kind == "idempotent" or kind == "transactional":
            producer_id = rng.randrange(3) + (10 if kind == "transactional" else 0)
            known = log.producers.producers.get(producer_id)
            epoch = max(0, known.producer_epoch if known else 0)
            sequence = known.last_sequence + 1 if known and known.batches else 0
            if rng.random() < 0.05:
                epoch, sequence = epoch + 1, 0
                if known is not None and known.current_txn_first_offset != NO_TXN:
                    epoch, sequence = epoch - 1, known.last_sequence + 1
            fields = {"producer_id": producer_id, "producer_epoch": epoch, "base_sequence": sequence}
            fields["transactional"] = kind == "transactional"
        if kind == "marker":
            open_ids = [p for p, entry in log.producers.producers.items() if entry.current_txn_first_offset != NO_TXN]
            if open_ids:
                entry = log.producers.producers[rng.choice(open_ids)]
                type_id = rng.choice((records.CONTROL_ABORT, records.CONTROL_COMMIT))
                value = b"\0\0" + max(entry.coordinator_epoch, 0).to_bytes(4, "big")
                data = build_batch(
                    [Record(0, now_ms, records.control_key(type_id), value)],
                    base_offset=0,
                    producer_id=entry.producer_id,
                    producer_epoch=entry.producer_epoch,
                    transactional=True,
                    control=True,
                )
                return memoryview(bytearray(data)), validation.COORDINATOR
        value = rng.randbytes(rng.choice((0, 10, 60, 200, 900)))
        rows = [Record(n, now_ms + n, b"%d" % rng.randrange(20), value) for n in range(count)]
        return memoryview(bytearray(build_batch(rows, base_offset=0, **fields))), origin

    def _run_io(self, topic: str, log: PartitionLog, ledger: Ledger) -> None:
        io = self.rng.choice((self.writer, self.flusher))
        if isinstance(io, ShuffledIo) and len(io):
            io.run_one()

    def _flush(self, topic: str, log: PartitionLog, ledger: Ledger) -> None:
        end = log.next_offset
        life, cuts = self.counts["starts"], len(ledger.cut_ends)

        def done(error: Exception | None) -> None:
            if error is None and self.counts["starts"] == life:
                ledger.flushed(ledger.records_end(end), cuts)
                self.counts["flushes"] += 1

        log.flush().then(done)

    def _look(self, topic: str, log: PartitionLog, ledger: Ledger) -> None:
        if not log.has_pending_writes and not log.truncation.cuts:
            ledger.check_facts(log, self.rng)

    def _checkpoint(self, topic: str, log: PartitionLog, ledger: Ledger) -> None:
        dirs = self.dirs
        self.rng.choice(
            (
                dirs.checkpoint_recovery_points,
                dirs.checkpoint_recovery_points,
                dirs.checkpoint_high_watermarks,
                dirs.checkpoint_log_start_offsets,
            )
        )()

    def _upkeep(self, topic: str, log: PartitionLog, ledger: Ledger) -> None:
        rng = self.rng
        luck = rng.random()
        if luck < 0.3:
            self.clock.advance(rng.choice((1, 500, 5000)))
        elif luck < 0.5:
            self._check_retention()
            for name, other in self.ledgers.items():
                if (its_log := self.dirs.get(name, 0)) is not None:
                    self._check_size(its_log, other)
        elif luck < 0.65 and log.high_watermark > log.log_start_offset:
            log.delete_records(rng.randrange(log.log_start_offset, log.high_watermark + 1))
        elif log.active_segment.size:
            self._roll(log)

    def _check_retention(self) -> None:
        """A deletion that fails or is interrupted by a power cut may have removed segments that the log still has."""
        is_interrupted = True
        try:
            self.dirs.check_retention(self.clock.time_ms())
            is_interrupted = False
        finally:
            for topic, ledger in self.ledgers.items():
                if (log := self.dirs.get(topic, 0)) is not None:
                    is_unsure = is_interrupted or log.is_offline
                    ledger.start_max = max(
                        ledger.start_max, _start_after_retention(log) if is_unsure else log.log_start_offset
                    )

    def _check_size(self, log: PartitionLog, ledger: Ledger) -> None:
        """Retention by size was just enforced, also if jobs other than a truncation are running."""
        limit = log.config.retention_bytes
        # Segments below the log start offset may stay only while the name of a later one is not synced.
        kept = log.segments.from_offset(log.log_start_offset) if log.is_deletion_waiting else list(log.segments)
        if limit < 0 or len(kept) < 2 or log.log_dir.failure is not None or log.truncation.cuts:
            return
        size = sum(segment.size for segment in kept)
        if kept[1].base_offset <= log.high_watermark and size - kept[0].size >= limit:
            ledger.fail(f"{size} bytes are kept, retention.bytes is {limit}")
        self.counts["retention by size"] += 1

    def _roll(self, log: PartitionLog) -> None:
        log.roll()

    def _cut(self, topic: str, log: PartitionLog, ledger: Ledger) -> None:
        """Like a follower whose log differs from its leader's."""
        self.writer.drain()
        if log.log_dir.failure is not None or log.log_end_offset <= log.log_start_offset or log.has_pending_writes:
            return
        offset = self.rng.randrange(max(log.log_start_offset, log.log_end_offset - 12), log.log_end_offset + 1)
        with ledger.truncating(log, offset):
            try:
                is_cut = log.truncate_to(offset, wait=self.rng.random() < 0.5)
            except FileInUse:  # the files are cut later
                is_cut = True
        if is_cut:
            self.counts["truncations"] += 1
            if self.rng.random() < 0.5:
                self._begin_epoch(topic)  # there is another leader
            else:
                # Its records from here on are older than the truncated ones.
                self.epochs[topic] = ledger.latest_epoch
            # Batches sent before the truncation are not known any more.
            self._resent[topic].clear()
            if self.rng.random() < 0.5:
                self._follow(topic, log, ledger)
        log.advance_high_watermark()

    def _follow(self, topic: str, log: PartitionLog, ledger: Ledger) -> None:
        """Append records of another leader, sometimes after a gap from compaction."""
        gap = self.rng.choice((0, 0, 3, 1 << 31))
        record = Record(0, self.clock.time_ms(), b"%d" % self.rng.randrange(20), self.rng.randbytes(60))
        batch = bytearray(build_batch([record], base_offset=0))
        records.set_offset_and_epoch(batch, log.next_offset + gap, self.epochs[topic])
        ledger.add(bytes(batch))
        appended = log.append_as_follower(bytes(batch))
        assert appended is not None
        self._wait_for_sync(log, ledger, appended.written, appended.last_offset + 1)
        self.counts["follower appends"] += 1


def _start_after_retention(log: PartitionLog) -> int:
    """The log start offset if all segments are deleted that `retention.bytes` allows to."""
    start, excess = log.log_start_offset, log.size_bytes - log.config.retention_bytes
    for segment, following in pairwise(log.segments):
        excess -= segment.size
        if log.config.retention_bytes >= 0 and excess >= 0 and following.base_offset <= log.high_watermark:
            start = max(start, following.base_offset)
    return start


_WEIGHTS = (60, 16, 6, 5, 6, 6, 2)
"""The weights of the actions of a step, in their order."""
