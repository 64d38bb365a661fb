"""Fetch sessions of followers, which track the partitions that have changed.

A follower may fetch thousands of partitions, of which only a few change. Partitions report their changes to the
session, so a request costs O(changed partitions). A request counts as a fetch of the unchanged partitions too: if the
follower is at a partition's log end offset, it was caught up at the time of its last request.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

from klamm.server.fetching.fetch_sessions import CachedPartition, FetchSession, Key

if TYPE_CHECKING:
    from klamm.kproto.messages.fetch import FetchRequest
    from klamm.runtime.clock import Clock
    from klamm.server.replication.partition import Partition


class WaitingFollowerFetch(Protocol):
    """A session's fetch that is waiting for records."""

    def look(self) -> None:
        """Reread the changed partitions, and respond if there is enough data."""
        ...

    def finish(self) -> None:
        """Stop waiting, and respond with the data read so far."""
        ...


class FollowerPartition(CachedPartition):
    """One partition in a follower's session. It implements `Watcher` for that partition."""

    __slots__ = ("follower_log_start", "partition", "session")

    def __init__(
        self, topic: str | bytes, requested: FetchRequest.FetchTopic.FetchPartition, session: FollowerSession
    ) -> None:
        self.session = session
        self.partition: Partition | None = None
        self.leader_epoch = requested.current_leader_epoch
        self.fetch_offset = requested.fetch_offset
        super().__init__(topic, requested)

    def update(self, requested: FetchRequest.FetchTopic.FetchPartition) -> None:
        # A follower ignores the offsets in a response if it diverges, or if it has begun to fetch the partition anew
        # in the meantime. Only progress in the same epoch shows that it has used them. Otherwise they are sent again.
        if requested.fetch_offset <= self.fetch_offset or requested.current_leader_epoch != self.leader_epoch:
            self.high_watermark = -1
            if requested.log_start_offset >= 0:
                self.log_start_offset = requested.log_start_offset
        super().update(requested)
        self.follower_log_start = requested.log_start_offset

    def watch(self, partition: Partition) -> None:
        """Subscribe to the changes of `partition`, displacing any other session of the same follower.

        The displaced session may be the one that the follower really uses, because a request from a lost connection can
        arrive late. So if the displaced session ever fetches again, it rereads the partition and takes the subscription
        back.
        """
        if self.partition is not partition:
            self.leave()
            self.partition = partition
        known = partition.followers.get(self.session.replica_id)
        if known is not self:
            partition.followers[self.session.replica_id] = self
            if known is not None:
                known.on_displaced()

    def leave(self) -> None:
        partition, self.partition = self.partition, None
        if partition is not None and partition.followers.get(self.session.replica_id) is self:
            del partition.followers[self.session.replica_id]

    def on_change(self) -> None:
        session = self.session
        key = (self.topic, self.index)
        if key in session.changed:
            return
        session.changed[key] = self
        partition = self.partition
        if partition is not None and partition.replication is not None:
            follower = partition.replication.followers.get(session.replica_id)
            if follower is not None:
                # Until now the follower was at the log end offset, in every fetch that skipped this partition.
                follower.last_fetch_ms = max(follower.last_fetch_ms, session.last_fetch_ms)
                follower.last_caught_up_ms = max(follower.last_caught_up_ms, session.last_fetch_ms)

    def on_append(self) -> None:
        self.on_change()
        self.session.touch()

    def on_displaced(self) -> None:
        self.partition = None
        self.session.changed[self.topic, self.index] = self


class FollowerSession(FetchSession):
    """A follower's fetch session.

    `changed` holds the partitions that have changed and must be read again. A session with id 0 is not cached, and
    lasts for only one fetch.
    """

    __slots__ = ("_clock", "_will_wake", "changed", "last_fetch_ms", "replica_id", "waiting", "was_touched")

    def __init__(
        self,
        session_id: int,
        by_id: bool,
        wants: dict[Key, CachedPartition],
        now_ms: float,
        *,
        replica_id: int,
        clock: Clock,
    ) -> None:
        super().__init__(session_id, by_id, wants, now_ms)
        self.replica_id = replica_id
        self.changed: dict[Key, FollowerPartition] = {}
        self.waiting: WaitingFollowerFetch | None = None
        self.last_fetch_ms = float("-inf")
        """When the follower last fetched with a broker epoch that was not stale."""
        self.was_touched = False
        """Whether a partition has changed while no fetch was waiting."""
        self._clock = clock
        self._will_wake = False

    @property
    def is_obsolete(self) -> bool:
        return not any(isinstance(each, FollowerPartition) and each.partition for each in self.wants.values())

    def new_partition(self, topic: str | bytes, requested: FetchRequest.FetchTopic.FetchPartition) -> FollowerPartition:
        cached = FollowerPartition(topic, requested, self)
        self.changed[topic, cached.index] = cached
        return cached

    def updated(self, key: Key, cached: CachedPartition) -> None:
        assert isinstance(cached, FollowerPartition)
        self.changed[key] = cached

    def forgotten(self, key: Key, cached: CachedPartition) -> None:
        assert isinstance(cached, FollowerPartition)
        self.changed.pop(key, None)
        cached.leave()

    def touch(self) -> None:
        """Make the waiting fetch reread its changed partitions in the next event loop iteration.

        By then, the requests that arrived together on other connections are appended too, so one response has them all.
        """
        if self.waiting is None:
            self.was_touched = True
        elif not self._will_wake:
            self._will_wake = True
            self._clock.call_soon(self._wake)

    def _wake(self) -> None:
        self._will_wake = False
        if self.waiting is not None:
            self.waiting.look()

    def closed(self) -> None:
        """Complete the waiting fetch, and stop watching the partitions."""
        self._leave()
        if self.waiting is not None:
            self.waiting.finish()
        self.release()

    def release(self) -> None:
        """Drop the partitions after the last response. They refer to the session, which would be a reference cycle."""
        self._leave()
        self.wants.clear()
        self.changed.clear()

    def _leave(self) -> None:
        for cached in self.wants.values():
            assert isinstance(cached, FollowerPartition)
            cached.leave()
