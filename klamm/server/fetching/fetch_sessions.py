"""Fetch sessions (KIP-227): the broker remembers what a client fetches; requests and responses contain only changes.

A session contains its partitions in the order in which they are read; those that had data go to the end, so that none
starves. Callers pass the time.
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
"""Partitions of one step."""

Key = tuple["str | bytes", int]


class CachedPartition:
    """One partition of a fetch: what was requested, and what the last response contained."""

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
        """The topic's name, once it is gone."""
        self.replica: Replica | None = None
        """What was read last."""
        self.index = requested.partition
        self.high_watermark = self.log_start_offset = -1
        self.update(requested)

    def update(self, requested: FetchRequest.FetchTopic.FetchPartition) -> None:
        self.fetch_offset = requested.fetch_offset
        self.max_bytes = requested.partition_max_bytes
        self.leader_epoch = requested.current_leader_epoch
        self.last_fetched_epoch = requested.last_fetched_epoch


class Session:
    """A consumer's partitions. `epoch` is that of its next request; `replica_id` -1: no follower."""

    __slots__ = ("by_id", "epoch", "id", "last_used_ms", "owner", "replica_id", "wants")

    def __init__(self, session_id: int, by_id: bool, wants: dict[Key, CachedPartition], now_ms: float) -> None:
        self.id = session_id
        self.by_id = by_id
        self.wants = wants
        self.epoch = 1
        self.last_used_ms = now_ms
        self.replica_id = -1
        self.owner = ""
        """The principal that has begun a consumer's session."""

    def make_want(self, topic: str | bytes, requested: FetchRequest.FetchTopic.FetchPartition) -> CachedPartition:
        return CachedPartition(topic, requested)

    def updated(self, key: Key, want: CachedPartition) -> None:
        """A request changes a partition that is fetched already."""

    def forgotten(self, key: Key, want: CachedPartition) -> None:
        """A partition is not fetched any more."""

    def closed(self) -> None:
        """The session has ended."""


NewSession = Callable[[int, bool, "dict[Key, CachedPartition]", float], Session]
"""(id, by_id, wants, now_ms): a consumer's session, or another kind."""


class Fetch:
    """What one request fetches, with its session. `incremental`: the response has only what changed."""

    __slots__ = ("incremental", "session", "session_id", "wants")

    def __init__(self, wants: dict[Key, CachedPartition], session: Session | None, incremental: bool) -> None:
        self.wants = wants
        self.session = session
        self.session_id = session.id if session else 0
        self.incremental = incremental


def _requested(request: FetchRequest, by_id: bool) -> Iterable[tuple[Key, FetchRequest.FetchTopic.FetchPartition]]:
    for topic in request.topics:
        name: str | bytes = topic.topic_id if by_id else topic.topic
        for partition in topic.partitions:
            yield (name, partition.partition), partition


def _forgotten(request: FetchRequest, by_id: bool) -> Iterable[Key]:
    for topic in request.forgotten_topics_data:
        name: str | bytes = topic.topic_id if by_id else topic.topic
        for index in topic.partitions:
            yield name, index


class FetchSessions:
    """A broker's sessions: at most `slots`; a new one may take the place of one idle for `min_eviction_ms`."""

    def __init__(self, slots: int, entropy: Entropy, min_eviction_ms: float = 120000) -> None:
        self._slots = slots
        self._entropy = entropy
        self._min_eviction_ms = min_eviction_ms
        self._sessions: dict[int, Session] = {}
        self.evictions = 0

    def begin(self, request: FetchRequest, by_id: bool, now_ms: float, new: NewSession = Session) -> Fetch:
        """Apply a request to its session, or to one made by `new`. Raises KafkaError 70, 71 or 106.

        A follower's fetch has a session even if that is not kept; its id is 0 then.
        """
        epoch = request.session_epoch
        if epoch in (FINAL_EPOCH, INITIAL_EPOCH):
            if request.session_id and (old := self._sessions.pop(request.session_id, None)) is not None:
                old.closed()
            if epoch == FINAL_EPOCH and new is Session:
                wants = {}
                for topic in request.topics:
                    name: str | bytes = topic.topic_id if by_id else topic.topic
                    for requested in topic.partitions:
                        wants[name, requested.partition] = CachedPartition(name, requested)
                return Fetch(wants, None, False)
            session = new(0, by_id, {}, now_ms)
            for key, requested in _requested(request, by_id):
                session.wants[key] = session.make_want(key[0], requested)
            if epoch == INITIAL_EPOCH:
                self._keep(session, now_ms)
            return Fetch(session.wants, session if session.id or session.replica_id >= 0 else None, False)
        found = self._sessions.get(request.session_id)
        if found is None:
            raise KafkaError(errors.FETCH_SESSION_ID_NOT_FOUND)
        if found.by_id != by_id:
            raise KafkaError(errors.FETCH_SESSION_TOPIC_ID_ERROR)
        if found.epoch != epoch:
            raise KafkaError(errors.INVALID_FETCH_SESSION_EPOCH)
        self._apply(found, request, by_id)
        found.epoch = 1 if epoch == _EPOCH_MAX else epoch + 1
        found.last_used_ms = now_ms
        if not found.wants:
            del self._sessions[found.id]
            found.closed()
            return Fetch({}, None, True)
        return Fetch(found.wants, found, True)

    def check_owner(self, session_id: int, principal: str) -> None:
        """Only the first request of a session names its topics, so others must not continue it. Raises KafkaError."""
        session = self._sessions.get(session_id)
        if session is not None and session.owner != principal:
            raise KafkaError(errors.FETCH_SESSION_ID_NOT_FOUND)

    def begin_in_parts(self, request: FetchRequest, by_id: bool, now_ms: float) -> Work[Fetch]:
        """`begin` for a consumer's request with very many partitions."""
        head = copy(request)
        head.topics, head.forgotten_topics_data = [], []
        fetch = self.begin(head, by_id, now_ms)
        wants = fetch.wants
        for part in in_parts(_requested(request, by_id), _PART):
            for key, requested in part:
                want = wants.get(key)
                if want is None:
                    wants[key] = CachedPartition(key[0], requested)
                else:
                    want.update(requested)
            yield
        for gone in in_parts(_forgotten(request, by_id), _PART):
            for key in gone:
                wants.pop(key, None)
            yield
        return fetch

    @staticmethod
    def _apply(session: Session, request: FetchRequest, by_id: bool) -> None:
        for topic in request.topics:
            name: str | bytes = topic.topic_id if by_id else topic.topic
            for requested in topic.partitions:
                key = name, requested.partition
                want = session.wants.get(key)
                if want is None:
                    session.wants[key] = session.make_want(name, requested)
                else:
                    want.update(requested)
                    session.updated(key, want)
        if request.forgotten_topics_data:
            for key in _forgotten(request, by_id):
                gone = session.wants.pop(key, None)
                if gone is not None:
                    session.forgotten(key, gone)

    def _keep(self, session: Session, now_ms: float) -> None:
        """Give a session an id, unless there is no free slot: as in Kafka, the response then has none."""
        if not self._make_room(now_ms, session.replica_id >= 0):
            return
        session_id = 0
        while session_id == 0 or session_id in self._sessions:
            session_id = self._entropy.randrange(0x7FFFFFFF)
        session.id = session_id
        self._sessions[session_id] = session

    def _make_room(self, now_ms: float, is_follower: bool) -> bool:
        """Free a slot. Sessions of followers may also replace those of consumers that are not idle."""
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

    def end_consumers(self) -> None:
        """End all sessions but those of followers. Clients begin new ones, and name their partitions again."""
        for session in [session for session in self._sessions.values() if session.replica_id < 0]:
            del self._sessions[session.id]
            session.closed()

    def __len__(self) -> int:
        return len(self._sessions)

    def partitions(self, session_id: int) -> Collection[Key]:
        """Those of a session; none if there is no such session."""
        session = self._sessions.get(session_id)
        return () if session is None else session.wants
