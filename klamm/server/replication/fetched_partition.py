"""One partition of a replica fetcher: tracks its fetch position, and applies the leader's responses to its log.

The rules are in `following.py`. Batches are stored exactly as the leader sent them, without inspecting their records.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING

from klamm import native
from klamm.kproto import records
from klamm.kproto.messages.fetch import FetchResponse
from klamm.log.dirs.kept_records import KeptRecords
from klamm.log.disk.disk import Buffer, RealFile
from klamm.server.replication import following
from klamm.server.replication.following import State
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.runtime.reply import Reply
    from klamm.server.replication.followed_partition import FollowedPartition

log = logging.getLogger(__name__)

Key = tuple[bytes, int]
"""Topic id and partition."""
Data = FetchResponse.FetchableTopicResponse.PartitionData


class Position(NamedTuple):
    """What a Fetch request says about one partition."""

    leader_epoch: int
    fetch_offset: int
    last_fetched_epoch: int
    log_start_offset: int


class FetchedPartition:
    """A partition's fetch state in one leader epoch.

    Fetching starts at the end of the local log, after `start` has truncated any records that may differ from the
    leader's.
    """

    __slots__ = ("failures", "is_delayed", "key", "partition", "pending_writes", "refusals", "sent", "state")

    def __init__(self, partition: FollowedPartition, failures: int = 0) -> None:
        self.partition = partition
        self.key: Key = (partition.topic_id, partition.index)
        self.failures = failures
        """The number of errors since records were last appended."""
        self.refusals = 0
        """How often the leader has refused a fetch in this leader epoch, for example because it lacked the metadata."""
        plog = partition.log
        self.state = following.begin(
            partition.leader_epoch, plog.epochs.latest_epoch, plog.log_end_offset, plog.high_watermark
        )
        self.sent: Position | None = None
        """The fetch position last sent to the leader, or None if the partition is not in the fetch session."""
        self.is_delayed = False
        self.pending_writes = 0
        """The number of writes that must complete before the next fetch."""

    @property
    def position(self) -> Position:
        state = self.state
        # The leader acknowledges DeleteRecords because of this offset, so it must survive a crash.
        log_start_offset = self.partition.log.synced_start_offset
        return Position(state.leader_epoch, state.fetch_offset, state.last_fetched_epoch, log_start_offset)

    def pending(self) -> Reply[None] | None:
        """Return the write or fsync that must complete before `start` is called, or None if there is none."""
        plog = self.partition.log
        pending = plog.last_write  # Left from when this broker was the leader. `start` may truncate what it writes.
        if pending is None and plog.flushing.is_required:
            # A fetch offset promises that this replica has everything below it, so that must be synced.
            pending = plog.flush()
        return pending

    def start(self) -> None:
        """Before fetching starts, truncate the records that may differ from the leader's.

        These are the records after a gap in the log. If the log has no leader epochs, they also include the records
        above the high watermark.
        """
        plog = self.partition.log
        if (gap_offset := plog.take_gap()) is not None:
            log.warning("%s-%d has a gap: fetching again from offset %d", plog.topic, plog.partition, gap_offset)
            plog.truncate_to(min(gap_offset, self.state.fetch_offset), wait=False)
            self._resume()
        elif self.state.state is State.TRUNCATING:
            self._cut(self.state.fetch_offset, is_full=False)

    def append(self, data: Data) -> Reply[None] | None:
        """Append the records of a Fetch response. Return a reply for the write if it is still in progress, or None."""
        assert self.sent is not None and data.records
        if data.log_start_offset == self.state.fetch_offset:
            self._drop_if_overlapping(data.records)
        if native.IS_ON and native.c.append_fetched(self.partition.log, data.records, self.sent.leader_epoch, RealFile):
            return None
        appended = self.partition.log.append_as_follower(data.records, self.sent.leader_epoch)
        return None if appended is None else appended.written

    def _drop_if_overlapping(self, batches: Buffer) -> None:
        """Empty a log that ends at the leader's start offset, if that offset is inside the leader's first batch.

        The logs differ then. The leader cannot report that, because it has forgotten the epochs of deleted records.
        """
        plog = self.partition.log
        first = next(records.batches(batches), None)
        has_records = plog.log_start_offset < plog.log_end_offset
        if has_records and first is not None and first.base_offset < plog.log_end_offset:
            plog.truncate_fully(plog.log_end_offset, wait=False)

    def appended(self, data: Data) -> bool:
        """Advance the fetch position, and adopt the leader's offsets from `data`.

        The caller must call this only after the records in `data` are in the log. Returns whether the position now
        differs from the one in the fetch session.
        """
        partition, plog = self.partition, self.partition.log
        self.state.fetched(plog.log_end_offset, plog.epochs.latest_epoch, data.high_watermark)
        partition.update_high_watermark(data.high_watermark)
        if plog.log_start_offset < data.log_start_offset <= plog.high_watermark:
            plog.increment_log_start_offset(data.log_start_offset)
        if data.records:
            self.failures = 0
        return self.position != self.sent

    def truncate(self, diverging: Data.EpochEndOffset, leader_start: int) -> None:
        """Remove the records that the leader does not have. `diverging` says where the two logs diverge."""
        plog = self.partition.log
        cut = following.truncation(plog, diverging.epoch, diverging.end_offset, self.state.fetch_offset)
        if cut.offset < plog.high_watermark:
            log.warning(
                "truncated %s-%d to offset %d, below its high watermark %d: the new leader lacks committed records",
                plog.topic,
                plog.partition,
                cut.offset,
                plog.high_watermark,
            )
        else:
            log.info("truncated %s-%d to offset %d", plog.topic, plog.partition, cut.offset)
        # At the leader's start, the logs may diverge even earlier, where it has deleted its records and their epochs.
        # As after OFFSET_OUT_OF_RANGE, a full truncation also drops the producer state of the deleted batches.
        self._cut(cut.offset, is_full=cut.offset == leader_start)

    def restart(self, leader_start: int, leader_end: int) -> None:
        """Recover from OFFSET_OUT_OF_RANGE by truncating the log, or by restarting it at the leader's start offset."""
        plog = self.partition.log
        restart = following.restart(plog.log_end_offset, leader_start, leader_end)
        log.warning(
            "fetching %s-%d from offset %d: its leader has offsets %d to %d",
            plog.topic,
            plog.partition,
            restart.offset,
            leader_start,
            leader_end,
        )
        self._cut(restart.offset, is_full=restart.is_full)

    def _cut(self, offset: int, *, is_full: bool) -> None:
        """Truncate the log and resume fetching. Records that may have been committed are copied aside first."""
        plog = self.partition.log
        keep = None
        # Nobody could read a copy in memory.
        if following.may_lose_committed(plog, offset) and not plog.log_dir.disk.is_memory:
            try:
                keep = KeptRecords(plog, max(offset, plog.log_start_offset))
            except OSError as error:
                raise plog.log_dir.fail(error) from error
        truncate = plog.truncate_fully if is_full else plog.truncate_to
        truncate(offset, wait=False, keep=keep)
        self._resume()

    def _resume(self) -> None:
        plog = self.partition.log
        self.state.resume(plog.log_end_offset, plog.epochs.latest_epoch)
