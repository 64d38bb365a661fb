"""The checkpoint files of one log directory, with the offsets of all its logs.

Writes run on the flusher, one after the other, so that an old state never replaces a newer one. Requests made while one
runs share the next.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING, Final

from klamm.log.disk import checkpoint
from klamm.runtime.reply import Reply

if TYPE_CHECKING:
    from klamm.log.disk.checkpoint import TopicPartition
    from klamm.log.disk.log_dir import LogDir
    from klamm.log.partition.partition_log import PartitionLog

METADATA_TOPIC: Final = "__cluster_metadata"


def _deleted_to(log: PartitionLog) -> int | None:
    """The log start offset, if it differs from the base offset of the first segment."""
    return log.log_start_offset if log.log_start_offset > log.segments[0].base_offset else None


def _high_watermark(log: PartitionLog) -> int:
    high_watermark: int = log.high_watermark
    return high_watermark


_OFFSETS: Final[dict[str, Callable[[PartitionLog], int | None]]] = {
    checkpoint.RECOVERY_POINT: lambda log: log.recovery_point,
    checkpoint.HIGH_WATERMARK: _high_watermark,
    checkpoint.LOG_START_OFFSET: _deleted_to,
}
ALL: Final = tuple(_OFFSETS)
"""The checkpoints whose offsets come from the logs."""


class DirCheckpoints:
    """`logs` returns all logs in the directory, including those that move there and the metadata log."""

    def __init__(self, directory: LogDir, logs: Callable[[], Mapping[TopicPartition, PartitionLog]]) -> None:
        self.is_complete = False
        """Whether `logs` has all logs in the directory. Until then the offsets of the others are taken from the files.
        """
        self.cleaned: Callable[[], Mapping[TopicPartition, int]] | None = None
        """Returns the cleaner's offsets for CLEANER_OFFSET. Without a cleaner that file is not written."""
        self._directory = directory
        self._logs = logs
        self._requested: set[str] = set()
        self._waiting: list[Reply[None]] = []
        self._is_writing = False
        self._error: Exception | None = None
        """The error of the last write on the flusher."""

    def write(self, names: Iterable[str] = ALL) -> Reply[None]:
        """Write these files on the flusher, with the offsets at the time when the write starts.

        Done when they are synced. An OSError takes the directory offline and becomes KAFKA_STORAGE_ERROR.
        """
        reply: Reply[None] = Reply()
        self._requested.update(names)
        self._waiting.append(reply)
        self._begin()
        return reply

    def _begin(self) -> None:
        directory = self._directory
        if self._is_writing or not self._waiting:
            return
        waiting, self._waiting = self._waiting, []
        names, self._requested = sorted(self._requested), set()
        if directory.failure is not None:
            _finish(waiting, directory.storage_error())
            return
        files = {f"{directory.path}/{name}": self._offsets(name) for name in names if self._is_known(name)}
        self._is_writing = True

        def work() -> None:
            for path, offsets in files.items():
                checkpoint.write_offsets(directory.disk, path, offsets)

        def done(error: Exception | None) -> None:
            self._is_writing, self._error = False, error
            _finish(waiting, directory.fail(error) if isinstance(error, OSError) else error)
            self._begin()

        directory.flusher.submit(work, done, lane=self)

    def write_now(self, names: Iterable[str] = ALL) -> None:
        """Write these files on this thread. Raises OSError."""
        while self._is_writing:
            self._directory.flusher.drain_lane(self)  # the flusher may be writing an older state
            if self._error is not None:
                raise self._error  # otherwise the caller of that write could retry it forever
        for name in filter(self._is_known, names):
            checkpoint.write_offsets(self._directory.disk, f"{self._directory.path}/{name}", self._offsets(name))

    def _is_known(self, name: str) -> bool:
        return name != checkpoint.CLEANER_OFFSET or self.cleaned is not None

    def _offsets(self, name: str) -> dict[TopicPartition, int]:
        """The content of one file, without the metadata log's high watermark, which belongs to the quorum."""
        if name == checkpoint.CLEANER_OFFSET:
            return {} if self.cleaned is None else dict(self.cleaned())
        offset_of, logs = _OFFSETS[name], self._logs()
        offsets = {key: offset for key, log in logs.items() if (offset := offset_of(log)) is not None}
        if not self.is_complete:
            known = self._directory.read_checkpoint(name)
            offsets.update((key, offset) for key, offset in known.items() if key not in logs)
        if name == checkpoint.HIGH_WATERMARK:
            offsets.pop((METADATA_TOPIC, 0), None)
        return offsets


def _finish(waiting: list[Reply[None]], error: Exception | None) -> None:
    for reply in waiting:
        reply.resolve(error)
