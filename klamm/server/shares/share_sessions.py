"""Share sessions (KIP-932) remember the partitions that a member fetches, so that requests list only changes.

Unlike a fetch session, a share session belongs to a group member, and ends when the member's connection closes.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import Any, Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.tuples import NamedTuple

OPENS: Final = 0
ENDS: Final = -1
_EPOCH_MAX: Final = 0x7FFFFFFF

PartitionId = tuple[bytes, int]
"""Topic id and partition."""


class Member(NamedTuple):
    """A member of a share group."""

    group_id: str
    id: str


class ConnectionKey(NamedTuple):
    """Identifies a connection on this broker."""

    listener_name: str
    id: int


class ShareSession:
    """A member's share session. `epoch` is the epoch expected in the next request."""

    __slots__ = ("connection", "epoch", "is_open", "member", "partitions", "wake")

    def __init__(self, member: Member, connection: ConnectionKey) -> None:
        self.member, self.connection = member, connection
        self.epoch = 1
        self.is_open = True
        """Whether the session is still open.

        A closed one must not acquire records, because nothing would release them.
        """
        self.wake: Callable[[], None] | None = None
        """Wakes the session's waiting fetch, if there is one."""
        self.partitions: dict[PartitionId, bool] = {}
        """The session's partitions in the order in which fetches read them.

        The value says whether the next response must include the partition even if no records are acquired.
        """

    def served(self, key: PartitionId) -> None:
        """Move a partition that has just returned records to the end, so that the others are read first."""
        if key in self.partitions:
            self.partitions[key] = self.partitions.pop(key)

    def update(self, request: Any) -> None:
        """Update the session's partitions from a ShareFetch request."""
        for topic in request.topics:
            for partition in topic.partitions:
                self.partitions.setdefault((topic.topic_id, partition.partition_index), True)
        for topic in request.forgotten_topics_data:
            for index in topic.partitions:
                self.partitions.pop((topic.topic_id, index), None)


class ShareSessions:
    """All share sessions of a broker, at most `group.share.max.share.sessions`."""

    def __init__(self, sessions_max: int) -> None:
        self._sessions_max = sessions_max
        self._sessions: dict[Member, ShareSession] = {}
        self._by_connection: dict[ConnectionKey, dict[Member, None]] = {}

    def open(self, member: Member, connection: ConnectionKey) -> ShareSession:
        """Open a session for a member, replacing any earlier one. Raises KafkaError (SHARE_SESSION_LIMIT_REACHED)."""
        if member in self._sessions:
            self._remove(self._sessions[member])
        elif len(self._sessions) >= self._sessions_max:
            raise KafkaError(errors.SHARE_SESSION_LIMIT_REACHED)
        session = self._sessions[member] = ShareSession(member, connection)
        self._by_connection.setdefault(connection, {})[member] = None
        return session

    def continued(self, member: Member, epoch: int) -> ShareSession:
        """Return the member's session for a request with the session epoch `epoch`, and advance the session's epoch.

        If `epoch` is `ENDS`, the session is closed. Raises KafkaError with SHARE_SESSION_NOT_FOUND or
        INVALID_SHARE_SESSION_EPOCH.
        """
        session = self._sessions.get(member)
        if session is None:
            raise KafkaError(errors.SHARE_SESSION_NOT_FOUND)
        if epoch == ENDS:
            self._remove(session)
        elif epoch != session.epoch:
            raise KafkaError(errors.INVALID_SHARE_SESSION_EPOCH)
        else:
            session.epoch = 1 if epoch == _EPOCH_MAX else epoch + 1
        return session

    def partitions(self, member: Member) -> Collection[PartitionId]:
        """Return the partitions of a member's session, or nothing if it has no session."""
        session = self._sessions.get(member)
        return () if session is None else session.partitions

    def has_members(self, group_id: str) -> bool:
        """Return whether a group has a session on this broker."""
        return any(member.group_id == group_id for member in self._sessions)

    def disconnected(self, connection: ConnectionKey) -> list[ShareSession]:
        """Close and return the sessions of a connection that has closed."""
        sessions = [self._sessions[member] for member in self._by_connection.get(connection, ())]
        for session in sessions:
            self._remove(session)
        return sessions

    def _remove(self, session: ShareSession) -> None:
        session.is_open = False
        del self._sessions[session.member]
        members = self._by_connection[session.connection]
        del members[session.member]
        if not members:
            del self._by_connection[session.connection]
