"""Tracks which group members are connected to a broker, and whether expelled members have noticed their removal."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final
from weakref import WeakKeyDictionary

from klamm.kproto import apis
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable

    from klamm.control.node_context import NodeContext
    from klamm.kproto.request import RequestContext
    from klamm.kproto.schema import Message
    from klamm.server.broker import Broker
    from klamm.server.network.call import RequestCall
    from klamm.server.network.connection import Connection

MemberKey = tuple[str, str]
"""A group id and a member id."""

MEMBER_APIS: Final = frozenset(
    {
        apis.JOIN_GROUP, apis.SYNC_GROUP, apis.HEARTBEAT, apis.CONSUMER_GROUP_HEARTBEAT, apis.SHARE_GROUP_HEARTBEAT,
        apis.STREAMS_GROUP_HEARTBEAT,
    }
)  # fmt: skip
MEMBERSHIP_APIS: Final = MEMBER_APIS | {apis.LEAVE_GROUP}
_USUAL_INTERVAL_MS: Final = 3000
"""The default heartbeat interval of classic members in all common clients."""
_LATE_MS: Final = 1000
SILENCE_MS: Final = _USUAL_INTERVAL_MS + _LATE_MS
"""The time after which a silent group member is assumed to be dead.

It is longer than the time that a live member needs to find a new coordinator.
"""
_KEPT_MIN: Final = 1000


class _LastRequest(NamedTuple):
    """The last request of a member. `interval_ms` is the longest time seen between two of its heartbeats."""

    connection: Connection
    at_ms: float
    interval_ms: float
    has_left: bool
    client_id: str | None


class MemberConnections:
    """The connections of group members at one broker, and which of them are fenced (see `rollback/commit_fence.py`).

    For a Kafka broker, the proxy in front of the broker records them.
    """

    def __init__(self) -> None:
        self._groups = WeakKeyDictionary[object, dict[str, bool]]()
        """Connection -> group id -> whether the member is fenced: it was expelled, and has not rejoined."""
        self._expelled: Collection[MemberKey] = ()
        """The expelled members. Their ids identify a member that has reconnected."""

    @property
    def may_be_fenced(self) -> bool:
        """Whether any connection is fenced, or will be if an expelled member reconnects."""
        return bool(self._expelled) or any(True in groups.values() for groups in self._groups.values())

    def is_fenced(self, connection: object, group_id: str) -> bool:
        return self._groups.get(connection, {}).get(group_id, False)

    def groups_of(self, connection: object) -> list[str]:
        """Return the groups of the connection's members, including fenced members."""
        return list(self._groups.get(connection, ()))

    def fence(self, connection: object, group_ids: Iterable[str]) -> None:
        self._groups[connection] = dict.fromkeys(group_ids, True)

    def fence_all(self, expelled: Collection[MemberKey]) -> None:
        """Fence the connections of all members, and any connection on which a member in `expelled` appears later."""
        self._expelled = expelled
        for connection in list(self._groups):
            self.fence(connection, self.groups_of(connection))

    def fence_if_expelled(self, connection: object, request: Any) -> None:
        """Fence a new connection if the request has the id of an expelled member.

        The id does not count on the connection of a current member, because a KIP-848 member rejoins with its old id.
        """
        if (request.group_id, request.member_id) in self._expelled:
            self._groups.setdefault(connection, {}).setdefault(request.group_id, True)

    def note(self, connection: object, api_key: int, request: Any, *, has_failed: bool) -> None:
        """Record the outcome of a request of one of the `MEMBERSHIP_APIS`, or of a failed OffsetCommit."""
        if api_key == apis.LEAVE_GROUP or getattr(request, "member_epoch", 0) < 0:
            # A client that has left may assign partitions manually, and then commits with generation -1.
            self._groups.get(connection, {}).pop(request.group_id, None)
        elif has_failed:
            self.fence_if_expelled(connection, request)
        elif api_key == apis.HEARTBEAT and (request.group_id, request.member_id) in self._expelled:
            # A coordinator that is loading accepts any heartbeat. A classic member that has rejoined has a new id.
            self.fence_if_expelled(connection, request)
        else:
            self._groups.setdefault(connection, {})[request.group_id] = False


class MemberTracker:
    """A request `Observer` that records the joins and heartbeats of group members."""

    def __init__(self, broker: Broker) -> None:
        self._broker, self._clock = broker, broker.clock
        self.connections = MemberConnections()
        self._heard: dict[MemberKey, _LastRequest] = {}
        self._kept_max = _KEPT_MIN
        self._unaware: dict[MemberKey, float] = {}
        """The expelled members that have not noticed their removal yet.

        Each maps to the monotonic time at which its next heartbeat is overdue.
        """
        self._refused: dict[MemberKey, str | None] = {}
        """Maps each expelled member that has received an error response, but has not rejoined yet, to its client id."""
        self._pending: dict[Connection, RequestCall] = {}

    def is_connected(self, member: MemberKey) -> bool | None:
        """Return whether the member's last connection is open, or None if this broker has not heard from the member."""
        heard = self._heard.get(member)
        return None if heard is None else _is_open(heard.connection)

    def waiting(self) -> set[MemberKey]:
        """Return the members that are waiting for a response on an open connection."""
        requests: list[Any] = [call.request for each, call in self._pending.items() if _is_open(each)]
        return {(request.group_id, request.member_id) for request in requests if request is not None}

    def cut_off(self) -> set[MemberKey]:
        """Return the members whose latest join, sync or heartbeat a fault rule has dropped or is holding."""
        faults = self._broker.policies and self._broker.policies.faults
        if not faults or not (stalled := faults.stalled_connections(MEMBER_APIS)):
            return set()
        held: list[Any] = [call.request for each, call in self._pending.items() if each in stalled]
        members = {(request.group_id, request.member_id) for request in held if request is not None}
        return members | {member for member, heard in self._heard.items() if heard.connection in stalled}

    def is_alive(self, member: MemberKey, since_ms: float) -> bool | None:
        """Return whether the member is connected and has not left its group.

        Returns None if that is unknown, because the member has sent no request since `since_ms`.
        """
        heard = self._heard.get(member)
        return None if heard is None or heard.at_ms < since_ms else _is_open(heard.connection) and not heard.has_left

    def interval_ms(self, member: MemberKey) -> float:
        """Return the member's heartbeat interval as observed, or the usual default."""
        return self._heard[member].interval_ms if member in self._heard else _USUAL_INTERVAL_MS

    def expected(self) -> set[MemberKey]:
        """Return the members that may still be running, including expelled members that have not noticed
        their removal.
        """
        members = [
            (group_id, member_id)
            for shard in self._broker.groups.runtime.shards
            for group_id, group in shard.groups.items()
            for member_id in group.members
        ]
        due_ms = {member: self._due_ms(member) for member in members} | self._unaware
        now_ms, waiting = self._clock.monotonic_ms(), self.waiting()
        return {
            member
            for member, at_ms in due_ms.items()
            if member in waiting or (not self._is_gone(member) and (now_ms < at_ms or self.is_connected(member)))
        }

    def _due_ms(self, member: MemberKey) -> float:
        """Return the monotonic time by which a running member sends its next heartbeat.

        A member that has sent nothing to this coordinator, for example after a restart, is assumed to be still looking
        for the coordinator.
        """
        runtime, heard = self._broker.groups.runtime, self._heard.get(member)
        group_id, _ = member
        shard = runtime.shard(group_id)
        loaded_ms = next(active.loaded_ms for active in runtime.active if active.shard is shard)
        if heard is None or heard.at_ms < loaded_ms:
            return loaded_ms + SILENCE_MS
        return heard.at_ms + heard.interval_ms + _LATE_MS

    def _is_gone(self, member: MemberKey) -> bool:
        """Return whether the member has left, or its client has closed both its group and its fetch connections."""
        heard = self._heard.get(member)
        if heard is None or heard.has_left:
            return heard is not None
        if _is_open(heard.connection) or heard.connection.was_closed_by_node:
            return False
        fetches = (
            each.known_headers.get(apis.FETCH) for _, each in self._broker.listeners.connections() if _is_open(each)
        )
        return not any(header is not None and header.context.client_id == heard.client_id for header in fetches)

    def expelling(self, member: MemberKey) -> None:
        self._unaware[member] = self._due_ms(member)

    def unaware(self, held_ms: float) -> list[MemberKey]:
        """Return the expelled members that have not given up their partitions yet.

        Members whose heartbeat is overdue are omitted. A member notices its removal with its next heartbeat, and some
        clients keep fetching until the application polls. `held_ms` is the time for which a control has paused client
        requests, and is added to each member's deadline.
        """
        now_ms, waiting = self._clock.monotonic_ms(), self.waiting()
        self._unaware = {
            member: due_ms
            for member, due_ms in self._unaware.items()
            if member in waiting or (now_ms < due_ms + held_ms and not self._is_gone(member))
        }
        self._refused = {
            member: client_id
            for member, client_id in self._refused.items()
            if self.is_connected(member) and now_ms < self._heard[member].at_ms + _LATE_MS
        }
        return sorted({*self._unaware, *self._refused})

    def wants(self, context: RequestContext) -> bool:
        return context.api_key in MEMBERSHIP_APIS

    def began(self, call: RequestCall) -> None:
        if call.connection is not None and call.context.api_key != apis.LEAVE_GROUP:
            self._pending[call.connection] = call  # the member is not known before the request is decoded

    def ended(self, call: RequestCall, response: Message | None) -> None:
        if call.connection is not None and call.context.api_key != apis.LEAVE_GROUP:
            self._pending.pop(call.connection, None)
        request: Any = call.request
        if request is None or call.connection is None:
            return
        error_code = getattr(response, "error_code", 0)
        self.connections.note(
            call.connection, call.context.api_key, request, has_failed=response is None or error_code != 0
        )
        if call.context.api_key == apis.LEAVE_GROUP:
            return
        now_ms = self._clock.monotonic_ms()
        member = request.group_id, getattr(response, "member_id", None) or request.member_id
        interval_ms: float = getattr(response, "heartbeat_interval_ms", 0) or _USUAL_INTERVAL_MS
        if call.context.api_key == apis.HEARTBEAT and (before := self._heard.get(member)) is not None:
            interval_ms = max(before.interval_ms, now_ms - before.at_ms)
        # A static member that leaves stays in its group until its session times out.
        has_left = getattr(request, "member_epoch", 0) < 0
        self._heard[member] = _LastRequest(call.connection, now_ms, interval_ms, has_left, call.context.client_id)
        if self._unaware or self._refused:
            self._note_return(call.context, request, error_code)
        if len(self._heard) + len(self._pending) > self._kept_max:
            self._pending = {each: call for each, call in self._pending.items() if each.is_open}
            recent_ms = now_ms - 100 * _USUAL_INTERVAL_MS
            self._heard = {
                key: each for key, each in self._heard.items() if each.connection.is_open and each.at_ms > recent_ms
            }
            self._kept_max = max(2 * (len(self._heard) + len(self._pending)), _KEPT_MIN)

    def _note_return(self, context: RequestContext, request: Any, error_code: int) -> None:
        member = request.group_id, request.member_id
        is_join = context.api_key == apis.JOIN_GROUP or getattr(request, "member_epoch", None) == 0
        if member in self._unaware and (error_code or is_join):
            del self._unaware[member]
            if not is_join:
                self._refused[member] = context.client_id
        elif is_join:  # a classic member rejoins with a new member id
            joined_group_id, _ = member
            same = [
                (group_id, member_id)
                for (group_id, member_id), client_id in self._refused.items()
                if group_id == joined_group_id and client_id == context.client_id
            ]
            self._refused.pop(member if member in same else next(iter(same), member), None)


def _is_open(connection: Connection) -> bool:
    return connection.is_open and not connection.has_eof


def tracker_of(broker: Broker) -> MemberTracker:
    """Return the broker's tracker, and start it on first use.

    A control can reach a restarted broker before `watch_members` does.
    """
    if broker.policies is not None:
        for observer in broker.policies.observers:
            if isinstance(observer, MemberTracker):
                return observer
    tracker = MemberTracker(broker)
    broker.observe(tracker, True)
    return tracker


def watch_members(context: NodeContext) -> None:
    tracker_of(context.broker)
    context.broker.keep_group_events()
