"""Gives a coordinator access to a partition of its internal topic that this broker leads."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from klamm.kproto.errors import KafkaError
from klamm.kproto.schema import RecordBytes
from klamm.log.partition import validation

if TYPE_CHECKING:
    from klamm.runtime.clock import Clock
    from klamm.server.replication.partition import Partition


class LocalCoordinatorPartition:
    """Implements `CoordinatorPartition` on top of a `Partition`."""

    def __init__(self, partition: Partition, clock: Clock) -> None:
        self._partition = partition
        self._clock = clock

    def append(self, batch: bytes) -> tuple[int, int]:
        """Append one batch and return its first and last offset. Raises KafkaError."""
        buffer = memoryview(bytearray(batch))
        appended = self._partition.append(buffer, self._clock.time_ms(), origin=validation.COORDINATOR)
        return appended.base_offset, appended.last_offset

    def read(self, offset: int, max_bytes: int) -> RecordBytes:
        """Read whole batches, starting with the batch that contains `offset`.

        At least one batch is returned even if it exceeds `max_bytes`. The result is empty at the end of the log.
        """
        log = self._partition.log
        return log.read(offset, max_bytes, min_one=True, max_offset=log.log_end_offset, copied=True).data

    @property
    def leader_epoch(self) -> int:
        return self._partition.leader_epoch

    @property
    def batch_bytes_max(self) -> int:
        return self._partition.log.config.max_message_bytes

    @property
    def is_empty(self) -> bool:
        log = self._partition.log
        return log.next_offset == log.log_start_offset

    @property
    def log_start_offset(self) -> int:
        return self._partition.log.log_start_offset

    @property
    def high_watermark(self) -> int:
        return self._partition.log.high_watermark

    def on_high_watermark(self, callback: Callable[[int], None]) -> None:
        """Call `callback(high_watermark)` whenever the high watermark advances."""
        self._partition.on_high_watermark(callback)

    def delete_records(self, offset: int, failed: Callable[[Exception], None]) -> None:
        """Start deleting the records below `offset`, which later ones have replaced. Call `failed` on an error.

        The later records are synced first, or a power cut could leave neither. The new log start offset is stored at
        once, so that a startup after a kill does not load the deleted records.
        """
        partition = self._partition

        def synced(error: Exception | None) -> None:
            if partition.has_resigned:
                return
            if error is not None:
                failed(error)
                return
            try:
                partition.delete_records(offset)
            except KafkaError as refusal:
                failed(refusal)
                return
            partition.log.sync_log_start()

        partition.log.flush().then(synced)
