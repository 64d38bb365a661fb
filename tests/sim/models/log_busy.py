"""The log simulation on a Windows-like drive, where open files cannot be renamed or deleted.

Other programs open files at random, slow consumers hold views of them, and a partition is repeatedly deleted and
recreated. Only an injected fault may take a directory offline. Once all files are closed, the postponed work must
complete.
"""

from __future__ import annotations

from unittest import mock

from klamm.kproto.errors import KafkaError
from klamm.kproto.records import Record, build_batch
from klamm.kproto.uuids import UNASSIGNED_DIR
from klamm.log.disk.log_dir import FileInUse
from klamm.log.segment import segment_file
from klamm.log.segment.open_segments import OPENED
from tests.sim.checks.log_ledger import Violation
from tests.sim.models.log import ShuffledIo, World
from tests.sim.models.log_compaction import CompactingWorld

PASSING = "passing"
"""The topic that is deleted and created again. It has no ledger."""


class BusyWorld(World):
    def __init__(self, seed):
        super().__init__(seed)
        self.disk.keeps_open_names = True
        self.disk.ignores_case = self.rng.random() < 0.5
        self.disk.has_mappings = self.rng.random() < 0.7
        self._held_files, self._held_views = [], []
        self._config_of_passing = next(iter(self.configs.values()))

    def run(self, lives):
        with mock.patch.object(segment_file, "_MAP_FROM_BYTES", 200), mock.patch.object(OPENED, "may_map", True):
            super().run(lives)
        self.counts["refusals"] += self.disk.refusals

    def _load(self):
        """What a crash has left of the passing topic becomes a stray."""
        self.dirs.load(
            self.configs.get, assigned_directory=lambda topic, *_: None if topic == PASSING else UNASSIGNED_DIR
        )

    def _start(self):
        self._held_files, self._held_views = [], []
        self._has_planned_fault = False
        super()._start()

    def _plan_fault(self):
        self._has_planned_fault = True
        super()._plan_fault()

    def _step(self):
        luck = self.rng.random()
        try:
            if luck < 0.1:
                self._hold_file()
            elif luck < 0.13:
                self._hold_view()
            elif luck < 0.18:
                self._release_one()
            elif luck < 0.28:
                self._use_passing()
            elif luck < 0.33:
                self.clock.advance(250)
        except (KafkaError, OSError):
            if not self._has_planned_fault:
                raise
        super()._step()
        self._check_online()

    def _check_online(self):
        if not self._has_planned_fault and self.dirs.failed:
            raise Violation(f"{self.dirs.failed[0].path} is offline: {self.dirs.failed[0].failure!r}")

    def _files(self, path):
        for name in self.disk.list_directory(path):
            inner = f"{path}/{name}"
            yield from self._files(inner) if self.disk.is_directory(inner) else [inner]

    def _hold_file(self):
        self._held_files.append(self.disk.open(self.rng.choice(list(self._files("/data")))))
        self.counts["files held"] += 1

    def _hold_view(self):
        log = self.dirs.get(self.rng.choice([*self.configs, PASSING]), 0)
        if log is not None and log.log_end_offset > log.log_start_offset:
            offset = self.rng.randrange(log.log_start_offset, log.log_end_offset)
            self._held_views.append(log.read(offset, 5000, max_offset=log.log_end_offset).data)
            self.counts["views held"] += 1

    def _release_one(self):
        if self._held_files:
            self._held_files.pop(self.rng.randrange(len(self._held_files))).close()
        del self._held_views[:1]

    def _use_passing(self):
        log = self.dirs.get(PASSING, 0)
        if log is None:
            self._create_passing()
        elif self.rng.random() < 0.4:
            self.dirs.delete(PASSING, 0)
            self.counts["deletions"] += 1
        else:
            now_ms = self.clock.time_ms()
            batch = build_batch([Record(0, now_ms, b"k", self.rng.randbytes(self.rng.choice((10, 250))))])
            log.append_as_leader(memoryview(bytearray(batch)), 0, now_ms=now_ms)
            log.advance_high_watermark()

    def _create_passing(self):
        try:
            log = self.dirs.create(PASSING, 0, self.rng.randbytes(16), self._config_of_passing)
        except FileInUse:
            self.counts["creations postponed"] += 1
            return None
        if log.log_end_offset:
            raise Violation("a new partition has the records of a deleted one")
        return log

    def _check_size(self, log, ledger):
        """Retention can wait for a file in use; `_catch_up` checks it."""

    def _end(self):
        if not self._has_planned_fault and self.rng.random() < 0.5:
            self._catch_up()
        super()._end()

    def _catch_up(self):
        while self._held_files or self._held_views:
            self._release_one()
        self.dirs.delete(PASSING, 0)
        for _ in range(4):
            self._let_time_pass()
        self._check_retention()
        self._let_time_pass()
        self._check_online()
        for topic, ledger in self.ledgers.items():
            log = self.dirs.get(topic, 0)
            if log.truncation.cuts or log.jobs.waiting is not None or log.flushing.waiters:
                ledger.fail("its work still waits, although no file is in use")
            super()._check_size(log, ledger)
        if left := [path for path in self._files("/data") if f"/{PASSING}-" in path and "-stray/" not in path]:
            raise Violation(f"a deleted partition still has {left}")
        if self._create_passing() is None:
            raise Violation("a partition cannot be created, although no file is in use")
        self.counts["caught up"] += 1

    def _let_time_pass(self):
        self.clock.advance(6000)
        for io in (getattr(self, "cleaning", None), self.writer, self.flusher):
            if isinstance(io, ShuffledIo):
                io.drain()


class BusyCompactingWorld(BusyWorld, CompactingWorld):
    pass
