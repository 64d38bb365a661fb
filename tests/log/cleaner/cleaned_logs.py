"""A whole log with its cleaner, and the keys that a reader gets from it."""

from __future__ import annotations

from typing import Any

from klamm.kproto import records
from klamm.kproto.records import Record, build_batch
from klamm.log.cleaner.log_cleaner import LogCleaner
from klamm.log.cleaner.plan import CleanerSettings
from klamm.log.dirs.log_dirs import LogDirs
from klamm.log.log_config import LogConfig
from klamm.log.partition.partition_log import PartitionLog
from klamm.runtime.io_thread import InlineIo, IoThread
from tests.log.conftest import LogHarness

CONFIG: dict[str, Any] = {
    "cleanup.policy": "compact",
    "internal.segment.bytes": 1000,
    "min.cleanable.dirty.ratio": 0.1,
    "file.delete.delay.ms": 60_000,
    "segment.ms": 1 << 60,
}
SETTINGS = CleanerSettings(backoff_ms=1000)
TOPIC_ID = bytes(15) + b"\1"


class Cleaning:
    """Log directories with a cleaner whose thread runs inline, unless another is given."""

    def __init__(
        self, harness: LogHarness, config: dict[str, Any] | None = None, *, thread: IoThread | None = None,
        settings: CleanerSettings = SETTINGS, paths: tuple[str, ...] = ("/data",),
    ) -> None:  # fmt: skip
        self.harness = harness
        self.dirs: LogDirs = harness.dirs(*paths)
        self.dirs.open()
        self.dirs.load(lambda topic: LogConfig(CONFIG | (config or {})))
        for log in self.dirs.logs.values():
            log.advance_high_watermark()
        self.config = CONFIG | (config or {})
        self.threads: list[str] = []
        """The names of all threads that the cleaner has started."""

        def new_thread(name: str) -> IoThread:
            self.threads.append(name)
            return InlineIo() if thread is None else thread

        self.cleaner = self.dirs.cleaner = LogCleaner(self.dirs, settings, new_thread)
        self.cleaner.start()

    def log(self, topic: str = "t", **config: Any) -> PartitionLog:
        found = self.dirs.get(topic, 0)
        return found or self.dirs.create(topic, 0, TOPIC_ID, LogConfig(self.config | config))

    def write(self, log: PartitionLog, keys: str, *, size: int = 200, **fields: Any) -> None:
        """A batch of one record for each letter."""
        for key in keys:
            now_ms = self.harness.clock.time_ms()
            record = Record(0, now_ms, key.encode(), key.encode() * size)
            batch = memoryview(bytearray(build_batch([record], base_offset=0, **fields)))
            self.harness.append(log, batch)

    def pass_over(self) -> None:
        self.harness.clock.advance(1000)


def keys(log: PartitionLog, start: int = 0) -> str:
    """The keys that a consumer reads from the start."""
    found = []
    offset = max(start, log.log_start_offset)
    while offset < log.high_watermark:
        data = log.read(offset, 1 << 20).data
        if not data:
            break
        for batch in records.batches(data):
            found += [r for r in records.iter_records(batch) if r.offset >= offset]
            offset = batch.next_offset
    return "".join((r.key or b"?").decode() for r in found)
