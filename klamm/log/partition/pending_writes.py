"""Writes of a log that the writer thread does, as they are large or follow a large one."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from klamm.runtime.reply import Reply

if TYPE_CHECKING:
    from klamm.log.disk.buffers import Buffer
    from klamm.log.partition.partition_log import PartitionLog
    from klamm.log.segment.segment import LogSegment


class PendingWrites(list[tuple[int, "LogSegment", int, Reply[None]]]):
    """(end offset, segment, end position, reply) of each write, the oldest first."""

    __slots__ = ()

    def submit(
        self, log: PartitionLog, segment: LogSegment, position: int, data: Buffer, size: int, end_offset: int
    ) -> Reply[None]:
        """Write batches at their position. `data` must not change until the write is done."""
        reply: Reply[None] = Reply()
        self.append((end_offset, segment, position + size, reply))
        log.log_dir.writer.submit(partial(segment.file.pwrite, data, position), partial(self._finished, log))
        return reply

    def _finished(self, log: PartitionLog, error: Exception | None) -> None:
        """The oldest write has finished. On the event loop, in the order of the writes."""
        end_offset, segment, end, reply = self.pop(0)
        log_dir, flushing = log.log_dir, log.flushing
        if error is not None or log_dir.failure is not None:
            reply.resolve(log_dir.fail(error) if isinstance(error, OSError) else error or log_dir.storage_error())
            flushing.start(log)  # fails the requested flushes
            return
        log.written_to(end_offset)
        segment.written_size = end
        if segment.is_sealed and (not self or self[0][1] is not segment):
            segment.release_files()
        reply.resolve(None)
        if flushing.waiters:
            flushing.start(log)
