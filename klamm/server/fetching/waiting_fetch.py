"""Lets a consumer's fetch wait for more bytes.

While the fetch waits, new bytes are only counted. The logs are read once, when the wait ends. An append therefore costs
O(1) per waiting fetch, however many partitions the fetch covers. The count is the same estimate as in Kafka's
`DelayedFetch`: the bytes up to the high watermark or last stable offset, capped at each partition's fetch limit. A
fetch whose offset is in an older segment does not wait.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Final

from klamm.kproto.errors import KafkaError

if TYPE_CHECKING:
    from klamm.kproto.request import LongPoll
    from klamm.log.segment.segment import LogSegment
    from klamm.runtime.clock import Clock
    from klamm.server.fetching.fetch_sessions import CachedPartition
    from klamm.server.replication.replica import Replica

_ENOUGH: Final = 1 << 62


class _Watch:
    """One partition of a waiting fetch. The replica calls this object when the partition changes."""

    __slots__ = ("cached", "end", "fetch", "replica", "size", "start")

    def __init__(self, fetch: WaitingFetch, cached: CachedPartition, replica: Replica) -> None:
        self.fetch, self.cached, self.replica = fetch, cached, replica
        self.end = cached.fetch_offset
        """The offset up to which the partition was readable when `size` was last computed."""
        self.size = 0
        self.start: tuple[LogSegment, int] | None = None
        """The segment and file position of the fetch offset, once they are known."""

    def __call__(self) -> None:
        self.fetch.moved(self)


class WaitingFetch:
    """Waits until the partitions in `wants` have `min_bytes` or the wait times out, then calls `done()` once.

    `find(cached)` returns the replica that would be read now, or raises KafkaError.
    """

    __slots__ = ("_done", "_find", "_isolation_level", "_min_bytes", "_poll", "_rough", "_timer", "_total", "_watches")

    def __init__(
        self,
        min_bytes: int,
        isolation_level: int,
        wants: Iterable[CachedPartition],
        find: Callable[[CachedPartition], Replica],
        done: Callable[[], None],
    ) -> None:
        self._min_bytes, self._isolation_level = min_bytes, isolation_level
        self._find, self._done = find, done
        self._watches = [_Watch(self, cached, cached.replica) for cached in wants if cached.replica is not None]
        self._rough: set[_Watch] = set()  # their sizes include bytes that are not readable yet
        self._total = 0

    def has_enough(self) -> bool:
        """Count the bytes that are already readable, and return whether they are enough."""
        return any(self._count(watch, watch.replica.visible_end(self._isolation_level)) for watch in self._watches)

    def begin(self, clock: Clock, wait_ms: float, poll: LongPoll | None = None) -> None:
        """Start waiting for up to `wait_ms`. `poll` can end the wait early."""
        for watch in self._watches:
            watch.replica.waiters[watch] = None
        self._timer = clock.call_later(wait_ms, self._finish)
        self._poll = poll
        if poll is not None:
            poll.end = self._finish

    def moved(self, watch: _Watch) -> None:
        """Handle a partition that has more readable records or a new leader."""
        if not self._watches:
            return
        end = watch.replica.visible_end(self._isolation_level)
        is_complete = self._has_changed(watch) if end == watch.end else self._count(watch, end)
        if is_complete:
            self._finish()

    def _has_changed(self, watch: _Watch) -> bool:
        """Return whether the replica is gone or was replaced, or the client's leader epoch no longer matches."""
        try:
            replica = self._find(watch.cached)
        except KafkaError:
            return True
        return replica is not watch.replica or replica.check_epoch(max(watch.cached.leader_epoch, -1)) != 0

    def _count(self, watch: _Watch, end: int) -> bool:
        """Recount a partition that is now readable up to `end`. Return True if the fetch should complete."""
        if end == watch.end:
            return False
        watch.end = end
        if end < watch.cached.fetch_offset or self._min_bytes <= 1:
            return True
        try:
            self._resize(watch, is_rough=True)
            if self._total < self._min_bytes:
                return False
            while self._rough and self._total >= self._min_bytes:
                self._resize(self._rough.pop(), is_rough=False)
        except (KafkaError, OSError):
            return True  # the read reports the error
        return self._total >= self._min_bytes

    def _resize(self, watch: _Watch, *, is_rough: bool) -> None:
        """Update a partition's byte count. If `is_rough` is true, count up to the log end to avoid an index lookup."""
        log, cached = watch.replica.log, watch.cached
        if watch.start is None:
            watch.start = log.reader.position_of(cached.fetch_offset)
        if watch.start is None:
            return
        size = _ENOUGH
        segment, position = watch.start
        if segment is log.active_segment:
            stop = segment.written_size
            if watch.end < log.log_end_offset:
                if is_rough:
                    self._rough.add(watch)
                else:
                    end_segment, end_position = log.reader.position_of(watch.end) or (None, 0)
                    if end_segment is segment:
                        stop = end_position
            size = min(stop - position, cached.max_bytes)
        self._total += size - watch.size
        watch.size = size

    def _finish(self) -> None:
        self._timer.cancel()
        if self._poll is not None:
            self._poll.end = None
        watches, self._watches = self._watches, []
        for watch in watches:
            watch.replica.waiters.pop(watch, None)
        self._done()
