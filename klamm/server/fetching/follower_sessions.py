"""A follower's fetch session, with the set of partitions that have changed.

A follower fetches thousands of partitions, of which few change. Partitions report changes, so that the cost of a
request depends on these alone. Unchanged partitions count as read: a follower at the end of the log was caught up
whenever it last fetched.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

from klamm.server.fetching.fetch_sessions import CachedPartition, Key, Session

if TYPE_CHECKING:
    from collections.abc import Callable

    from klamm.kproto.messages.fetch import FetchRequest
    from klamm.server.replication.partition import Partition
    from klamm.server.replication.replica import Wakeable


class Waiting(Protocol):
    """The session's fetch that waits for something."""

    def look(self) -> None:
        """Read again what has changed."""
        ...

    def finish(self) -> None:
        """Respond with what was read."""
        ...


class FollowerPartition(CachedPartition):
    """One partition that a follower fetches; a `Watcher` of it."""

    __slots__ = ("follower_log_start", "partition", "session")

    def __init__(
        self, topic: str | bytes, requested: FetchRequest.FetchTopic.FetchPartition, session: FollowerSession
    ) -> None:
        self.session = session
        self.partition: Partition | None = None
        super().__init__(topic, requested)

    def update(self, requested: FetchRequest.FetchTopic.FetchPartition) -> None:
        super().update(requested)
        self.follower_log_start = requested.log_start_offset

    def watch(self, partition: Partition) -> None:
        """Get the changes of `partition` from now on, in place of another session of the same follower.

        The order of arrival does not show which of two sessions is current: a request of a lost connection may arrive
        late. The displaced session reads the partition with every further fetch, and takes it back.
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
                # So far it was at the end of the log, in all fetches that did not read it.
                follower.last_fetch_ms = max(follower.last_fetch_ms, session.last_fetch_ms)
                follower.last_caught_up_ms = max(follower.last_caught_up_ms, session.last_fetch_ms)

    def on_append(self) -> None:
        self.on_change()
        self.session.touch()

    def on_displaced(self) -> None:
        self.partition = None
        self.session.changed[self.topic, self.index] = self


class FollowerSession(Session):
    """A follower's partitions, and those that have changed (`changed`). `id` 0: it lasts for one fetch."""

    __slots__ = ("_wake_later", "_will_wake", "changed", "last_fetch_ms", "replica_id", "waiting", "was_touched")

    def __init__(
        self,
        session_id: int,
        by_id: bool,
        wants: dict[Key, CachedPartition],
        now_ms: float,
        *,
        replica_id: int,
        wake_later: Callable[[Wakeable], None],
    ) -> None:
        super().__init__(session_id, by_id, wants, now_ms)
        self.replica_id = replica_id
        self.changed: dict[Key, FollowerPartition] = {}
        self.waiting: Waiting | None = None
        self.last_fetch_ms = float("-inf")
        """When it last fetched with the broker epoch of the metadata."""
        self.was_touched = False
        """Whether a partition has changed while no fetch was waiting."""
        self._wake_later = wake_later
        self._will_wake = False

    def make_want(self, topic: str | bytes, requested: FetchRequest.FetchTopic.FetchPartition) -> FollowerPartition:
        want = FollowerPartition(topic, requested, self)
        self.changed[topic, want.index] = want
        return want

    def updated(self, key: Key, want: CachedPartition) -> None:
        assert isinstance(want, FollowerPartition)
        self.changed[key] = want

    def forgotten(self, key: Key, want: CachedPartition) -> None:
        assert isinstance(want, FollowerPartition)
        self.changed.pop(key, None)
        want.leave()

    def touch(self) -> None:
        """Have the waiting fetch read again at the end of this turn."""
        if self.waiting is None:
            self.was_touched = True
        elif not self._will_wake:
            self._will_wake = True
            self._wake_later(self)

    def wake(self) -> None:
        self._will_wake = False
        if self.waiting is not None:
            self.waiting.look()

    def closed(self) -> None:
        """The session has ended."""
        for want in self.wants.values():
            assert isinstance(want, FollowerPartition)
            want.leave()
        if self.waiting is not None:
            self.waiting.finish()
