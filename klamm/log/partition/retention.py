"""Retention: deleting the oldest segments of a log, by its start offset, `retention.bytes` and `retention.ms`."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError

if TYPE_CHECKING:
    from collections.abc import Callable

    from klamm.log.partition.partition_log import PartitionLog
    from klamm.log.segment.segment import LogSegment

_logger = logging.getLogger(__name__)

SEGMENTS_AT_ONCE: Final = 32
"""Renaming the files of so many segments takes a few milliseconds."""


class Retention:
    """One retention check of a log.

    It deletes only whole segments below the high watermark, and at most `SEGMENTS_AT_ONCE` by each of the three limits.
    """

    def __init__(self, log: PartitionLog, now_ms: int) -> None:
        self._log = log
        self._now_ms = now_ms
        self._excess_bytes = 0

    def delete_old_segments(self) -> int:
        """See `PartitionLog.delete_old_segments`."""
        deleted = self._delete_while(self._is_below_start)
        config = self._log.config
        if not config.is_delete:
            return deleted
        if config.retention_bytes >= 0:
            self._excess_bytes = self._log.size_bytes - config.retention_bytes
            deleted += self._delete_while(self._is_excess)
        if config.retention_ms >= 0:
            deleted += self._delete_while(self._is_expired)
        return deleted

    def _is_below_start(self, segment: LogSegment, end_offset: int) -> bool:
        return end_offset <= self._log.log_start_offset and segment is not self._log.active_segment

    def _is_excess(self, segment: LogSegment, _: int) -> bool:
        if self._excess_bytes < segment.size:
            return False
        self._excess_bytes -= segment.size
        return True

    def _is_expired(self, segment: LogSegment, _: int) -> bool:
        return self._now_ms - segment.largest_timestamp > self._log.config.retention_ms

    def _delete_while(self, is_old: Callable[[LogSegment, int], bool]) -> int:
        """Delete segments from the start of the log while `is_old(segment, its end offset)`."""
        log = self._log
        if log.truncation.cuts:
            return 0  # the truncation may read these segments, and waiting appends go to the last one
        old: list[LogSegment] = []
        segments = list(log.segments)
        try:
            for index, segment in enumerate(segments):
                is_last = index == len(segments) - 1
                end = log.next_offset if is_last else segments[index + 1].base_offset
                if end > log.high_watermark or (is_last and segment.size == 0) or not is_old(segment, end):
                    break
                if len(old) == SEGMENTS_AT_ONCE:
                    break
                old.append(segment)
        except OSError as error:
            raise log.log_dir.fail(error) from error
        if not old:
            return 0
        # Under load there is always a pending write. It is above the high watermark, so not in these segments.
        if len(old) == len(segments):
            log.roll()
        log.remove_segments(old)
        self._delete_files(old)
        log.increment_log_start_offset(log.segments[0].base_offset)
        return len(old)

    def _delete_files(self, segments: list[LogSegment]) -> None:
        """Delete the files after `file.delete.delay.ms`, as reads may still use them."""
        log, paths = self._log, []
        try:
            for segment in segments:
                segment.close()  # first: a drive of Windows does not rename an open file
                paths += segment.rename_to_deleted()
        except OSError as error:
            raise log.log_dir.fail(error) from error
        log.log_dir.delete_later(paths, log.config.file_delete_delay_ms)
        last = segments[-1].base_offset
        _logger.info("%s-%d: deleted %d segments up to base offset %d", log.topic, log.partition, len(segments), last)


def checked_start(log: PartitionLog, offset: int) -> int:
    """The log start offset that DeleteRecords requests. Raises KafkaError."""
    if not log.config.is_delete:
        raise KafkaError(errors.POLICY_VIOLATION, f"cleanup.policy of {log.topic} does not contain delete")
    if offset == -1:
        return log.high_watermark
    if not 0 <= offset <= log.high_watermark:
        raise KafkaError(
            errors.OFFSET_OUT_OF_RANGE, f"offset {offset} is not within [0, {log.high_watermark}], the high watermark"
        )
    return offset
