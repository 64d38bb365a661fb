"""Fetch sessions (KIP-227): the broker remembers what a client fetches, so requests and responses carry only changes.

A session keeps its partitions in the order in which they are read. Partitions that returned data move to the end, so
that none starves. Callers pass in the current time.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from copy import copy
from typing import TYPE_CHECKING, Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.runtime.entropy import Entropy
from klamm.runtime.steps import Work, in_parts

if TYPE_CHECKING:
    from klamm.kproto.messages.fetch import FetchRequest
    from klamm.server.replication.replica import Replica

FINAL_EPOCH: Final = -1
INITIAL_EPOCH: Final = 0
_EPOCH_MAX: Final = 0x7FFFFFFF
_PART: Final = 200
"""How many partitions of a large request are processed before yielding to the event loop."""

Key = tuple["str | bytes", int]


class CachedPartition:
    """One partition in a fetch: what the client requested, and the offsets that the last response reported."""

    __slots__ = (
        "fetch_offset",
        "high_watermark",
        "index",
        "last_fetched_epoch",
        "leader_epoch",
        "log_start_offset",
        "max_bytes",
        "name",
        "replica",
        "topic",
    )

    def __init__(self, topic: str | bytes, requested: FetchRequest.FetchTopic.FetchPartition) -> None:
        self.topic = topic
        self.name: str | None = None
        """The topic's name. It is saved when the partition's replica is removed from this broker."""
        self.replica: Replica | None = None
        """The replica that was last read."""
        self.index = requested.partition
        self.high_watermark = self.log_start_offset = -1
        self.update(requested)

    def update(self, requested: FetchRequest.FetchTopic.FetchPartition) -> None:
        self.fetch_offset = requested.fetch_offset
        self.max_bytes = requested.partition_max_bytes
        self.leader_epoch = requested.current_leader_epoch
        self.last_fetched_epoch = requested.last_fetched_epoch


class FetchSession:
    """A fetch session. `epoch` is the epoch expected in the next request, and `replica_id` is -1 for a consumer."""

    __slots__ = ("authorized", "by_id", "epoch", "id", "last_used_ms", "owner", "replica_id", "wants")

    def __init__(self, session_id: int, by_id: bool, wants: dict[Key, CachedPartition], now_ms: float) -> None:
        self.id = session_id
        self.by_id = by_id
        self.wants = wants
        """The session's partitions by (topic name or id, partition), in the order in which they are read."""
        self.epoch = 1
        self.last_used_ms = now_ms
        self.replica_id = -1
        self.owner = ""
        """The principal that opened a consumer's session."""
        self.authorized: tuple[int, str] | None = None
        """The metadata offset and the client's host for which all of the session's topics were last authorized.

        Adding a partition resets it, because the ACLs may have changed since that request was authorized.
        """

    @property
    def is_obsolete(self) -> bool:
        """Whether this broker no longer leads any of the partitions of a follower's session."""
        return False

    def new_partition(self, topic: str | bytes, requested: FetchRequest.FetchTopic.FetchPartition) -> CachedPartition:
        return CachedPartition(topic, requested)

    def updated(self, key: Key, cached: CachedPartition) -> None:
        """Called when a request updates a partition that is already in the session."""

    def forgotten(self, key: Key, cached: CachedPartition) -> None:
        """Called when a partition is removed from the session."""

    def closed(self) -> None:
        """Called when the session is closed or evicted."""


NewSession = Callable[[int, bool, "dict[Key, CachedPartition]", float], FetchSession]
"""A session factory, called with (id, by_id, wants, now_ms)."""


class FetchContext:
    """The partitions that one request fetches, and its session. An `incremental` response contains only changes."""

    __slots__ = ("incremental", "session", "session_id", "wants")

    def __init__(self, wants: dict[Key, CachedPartition], session: FetchSession | None, incremental: bool) -> None:
        self.wants = wants
        self.session = session
        self.session_id = session.id if session else 0
        self.incremental = incremental


def _requested(
    request: FetchRequest, by_id: bool
) -> Iterable[tuple[str | bytes, FetchRequest.FetchTopic.FetchPartition]]:
    for topic in request.topics:
        name: str | bytes = topic.topic_id if by_id else topic.topic
        for partition in topic.partitions:
            yield name, partition


def _forgotten(request: FetchRequest, by_id: bool) -> Iterable[Key]:
    for topic in request.forgotten_topics_data:
        name: str | bytes = topic.topic_id if by_id else topic.topic
        for index in topic.partitions:
            yield name, index


class FetchSessions:
    """A broker's cache of up to `slots` fetch sessions.

    If the cache is full, a new session may evict a session that has been idle for `min_eviction_ms`.
    """

    def __init__(self, slots: int, entropy: Entropy, min_eviction_ms: float = 120000) -> None:
        self._slots = slots
        self._entropy = entropy
        self._min_eviction_ms = min_eviction_ms
        self._sessions: dict[int, FetchSession] = {}
        self.evictions = 0
        self.on_delivery: Callable[[int, str | None, str, bytes, int, int, int], None] | None = None
        """In a cluster with controls, gets each partition of which a consumer is sent records.

        It gets the connection id, the client id, the topic and its id, the partition, the first offset and the end.
        """

    def begin(self, request: FetchRequest, by_id: bool, now_ms: float, new: NewSession = FetchSession) -> FetchContext:
        """Apply a Fetch request to its session, or create a session with the factory `new`.

        A follower's fetch always gets a session object, which has id 0 if it is not cached. Raises KafkaError if the
        session is unknown, the epoch is wrong, or the request switches between topic names and ids.
        """
        epoch = request.session_epoch
        if epoch in (FINAL_EPOCH, INITIAL_EPOCH):
            if request.session_id and (old := self._sessions.pop(request.session_id, None)) is not None:
                old.closed()
            if epoch == FINAL_EPOCH and new is FetchSession:
                # `_requested` is inlined here and in `_apply`, because the generator slows down every fetch.
                wants = {}
                for topic in request.topics:
                    name: str | bytes = topic.topic_id if by_id else topic.topic
                    for requested in topic.partitions:
                        wants[name, requested.partition] = CachedPartition(name, requested)
                return FetchContext(wants, None, False)
            session = new(0, by_id, {}, now_ms)
            for name, requested in _requested(request, by_id):
                session.wants[name, requested.partition] = session.new_partition(name, requested)
            if epoch == INITIAL_EPOCH:
                self._keep(session, now_ms)
            return FetchContext(session.wants, session if session.id or session.replica_id >= 0 else None, False)
        existing = self._sessions.get(request.session_id)
        if existing is None:
            raise KafkaError(errors.FETCH_SESSION_ID_NOT_FOUND)
        if existing.by_id != by_id:
            raise KafkaError(errors.FETCH_SESSION_TOPIC_ID_ERROR)
        if existing.epoch != epoch:
            raise KafkaError(errors.INVALID_FETCH_SESSION_EPOCH)
        self._apply(existing, request, by_id)
        existing.epoch = 1 if epoch == _EPOCH_MAX else epoch + 1
        existing.last_used_ms = now_ms
        if not existing.wants:
            self.end(existing)
            return FetchContext({}, None, True)
        return FetchContext(existing.wants, existing, True)

    def get(self, session_id: int) -> FetchSession | None:
        return self._sessions.get(session_id)

    def begin_in_parts(self, request: FetchRequest, by_id: bool, now_ms: float) -> Work[FetchContext]:
        """Apply a consumer's Fetch request to its session, yielding to the event loop between chunks of partitions.

        This is the equivalent of `begin` for requests with many partitions.
        """
        head = copy(request)
        head.topics, head.forgotten_topics_data = [], []
        fetch = self.begin(head, by_id, now_ms)
        wants = fetch.wants
        for part in in_parts(_requested(request, by_id), _PART):
            for name, requested in part:
                key = name, requested.partition
                cached = wants.get(key)
                if cached is None:
                    wants[key] = CachedPartition(name, requested)
                else:
                    cached.update(requested)
            if fetch.session is not None:
                fetch.session.authorized = None
            yield
        for forgotten_keys in in_parts(_forgotten(request, by_id), _PART):
            for key in forgotten_keys:
                wants.pop(key, None)
            yield
        return fetch

    @staticmethod
    def _apply(session: FetchSession, request: FetchRequest, by_id: bool) -> None:
        for topic in request.topics:
            name: str | bytes = topic.topic_id if by_id else topic.topic
            for requested in topic.partitions:
                key = name, requested.partition
                cached = session.wants.get(key)
                if cached is None:
                    session.wants[key], session.authorized = session.new_partition(name, requested), None
                else:
                    cached.update(requested)
                    session.updated(key, cached)
        if request.forgotten_topics_data:
            for key in _forgotten(request, by_id):
                gone = session.wants.pop(key, None)
                if gone is not None:
                    session.forgotten(key, gone)

    def _keep(self, session: FetchSession, now_ms: float) -> None:
        """Cache a session and give it an id. If there is no free slot, its id stays 0, as in Kafka."""
        if session.replica_id >= 0:  # a follower does not close the session of a fetcher that has no partitions left
            for old in [each for each in self._sessions.values() if each.replica_id == session.replica_id]:
                if old.is_obsolete:
                    self.end(old)
        if not self._make_room(now_ms, session.replica_id >= 0):
            return
        session_id = 0
        while session_id == 0 or session_id in self._sessions:
            session_id = self._entropy.randrange(0x7FFFFFFF)
        session.id = session_id
        self._sessions[session_id] = session

    def _make_room(self, now_ms: float, is_follower: bool) -> bool:
        """Make room for a new session, evicting another if necessary. Return whether a slot is now free.

        If the new session is a follower's, it may also evict a consumer's session that is still active.
        """
        if len(self._sessions) < self._slots:
            return True
        if not self._sessions:
            return False
        oldest = min(self._sessions.values(), key=lambda s: s.last_used_ms)
        if now_ms - oldest.last_used_ms < self._min_eviction_ms:
            consumers = [s for s in self._sessions.values() if s.replica_id < 0] if is_follower else []
            if not consumers:
                return False
            oldest = min(consumers, key=lambda s: s.last_used_ms)
        del self._sessions[oldest.id]
        self.evictions += 1
        oldest.closed()
        return True

    def end(self, session: FetchSession) -> None:
        """Close a session. Its client then opens a new one, and lists its partitions again."""
        del self._sessions[session.id]
        session.closed()

    def allow_eviction(self) -> None:
        """Let new sessions evict those of consumers, as if they had been idle for long, until they are used again."""
        for session in self._sessions.values():
            if session.replica_id < 0:
                session.last_used_ms -= self._min_eviction_ms

    def __len__(self) -> int:
        return len(self._sessions)

    def partitions(self, session_id: int) -> Collection[Key]:
        """Return the partitions of a session, or nothing if there is no such session."""
        session = self._sessions.get(session_id)
        return () if session is None else session.wants
