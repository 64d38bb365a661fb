"""Compaction statistics per pass, their log line, and the log cleaner's metrics under Kafka's names."""

from __future__ import annotations

from typing import Final

_MB: Final = 1 << 20


class CleaningStats:
    """Statistics of a pass. Sizes are in bytes, times in ms of the monotonic clock."""

    __slots__ = (
        "buffer_utilization",
        "bytes_read",
        "bytes_written",
        "ended_ms",
        "invalid_messages",
        "map_bytes_read",
        "map_ended_ms",
        "map_messages_read",
        "messages_read",
        "messages_written",
        "started_ms",
    )

    def __init__(self, started_ms: float = 0.0) -> None:
        self.started_ms = self.map_ended_ms = self.ended_ms = started_ms
        self.bytes_read = self.bytes_written = self.map_bytes_read = 0
        self.messages_read = self.messages_written = self.map_messages_read = 0
        self.invalid_messages = 0
        """The number of records without a key. A compacted log cannot keep such records."""
        self.buffer_utilization = 0.0

    @property
    def elapsed_ms(self) -> float:
        return self.ended_ms - self.started_ms


class CleanerMetrics:
    """Totals since startup and values from the last pass.

    Sizes are in bytes, and percentages are defined as in Kafka.
    """

    __slots__ = (
        "bytes_read",
        "bytes_written",
        "clean_time_secs",
        "dead_thread_count",
        "last_run_ms",
        "max_compaction_delay_secs",
        "max_dirty_percent",
        "runs",
        "uncleanable_bytes",
        "uncleanable_partitions_count",
    )

    def __init__(self) -> None:
        self.runs = self.bytes_read = self.bytes_written = 0
        self.clean_time_secs = 0.0
        self.dead_thread_count = 0
        self.last_run_ms = 0
        """When a cleaner thread last checked all logs, in ms since 1970."""
        self.max_compaction_delay_secs = 0
        self.max_dirty_percent = 0
        self.uncleanable_bytes: dict[str, int] = {}
        """The number of uncleanable bytes in each log directory, by path."""
        self.uncleanable_partitions_count: dict[str, int] = {}

    def ran(self, stats: CleaningStats) -> None:
        """Add the statistics of a finished pass to the totals."""
        self.runs += 1
        self.bytes_read += stats.bytes_read
        self.bytes_written += stats.bytes_written
        self.clean_time_secs += stats.elapsed_ms / 1000


def describe(name: str, first_offset: int, end_offset: int, segments: int, stats: CleaningStats) -> str:
    """Format the log line for a finished pass. `segments` is the number of segments after the pass."""
    seconds = max(stats.elapsed_ms, 1) / 1000
    map_seconds = (stats.map_ended_ms - stats.started_ms) / 1000
    return (
        f"{name}: cleaned offsets {first_offset} to {end_offset} in {seconds:.2f} s"
        f" ({stats.bytes_read / _MB / seconds:.1f} MB/s; {map_seconds:.2f} s for the map,"
        f" {stats.map_bytes_read / _MB:.1f} MB, {100 * stats.buffer_utilization:.1f} % full):"
        f" {stats.bytes_read / _MB:.1f} MB and {stats.messages_read} records compacted to"
        f" {stats.bytes_written / _MB:.1f} MB and {stats.messages_written} records in {segments} segments"
        + (f", {stats.invalid_messages} records had no key" if stats.invalid_messages else "")
    )
