"""Serves the heartbeats of consumer, share and streams groups, and adapts their interval if `klamm.lenient` is set.

In Kafka, a member learns of a change with its next heartbeat, up to 5 s later. If `klamm.lenient` is set, the interval
is 100 ms while a group is changing. Once the group is idle, the interval grows to Kafka's, and heartbeats become long
polls: the response is held until something changes.

A response is never held for the whole interval, because librdkafka uses the interval as its request timeout, and the
Java client busy-polls once the interval has passed. Both clients measure the interval from their last request, so a
heartbeat is being held for most of the time. However, when the interval changes, the Java client restarts its timer,
and learns nothing until the timer expires. A Java client's interval is therefore changed only rarely.

On an overloaded machine, a short interval makes librdkafka's heartbeats time out, and its reconnects add to the load.
`_OverloadBackoff` then lengthens the interval.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, Final, TypeVar

from klamm.coordinators.groups.epoch_group import EpochGroup
from klamm.coordinators.groups.group_settings import QUICK_INTERVAL_MS
from klamm.kproto.errors import KafkaError
from klamm.runtime.reply import Reply, mapped
from klamm.runtime.steps import Scope, Work, waited
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.coordinators.groups.group_settings import GroupTimes
    from klamm.coordinators.groups.group_shard import GroupShard
    from klamm.coordinators.runtime.coordinator_record import Entry
    from klamm.coordinators.runtime.coordinator_runtime import CoordinatorRuntime
    from klamm.kproto.request import LongPoll, RequestContext
    from klamm.log.state_machine import Decision
    from klamm.runtime.clock import Clock

R = TypeVar("R")
S = TypeVar("S")

_EARLY: Final = 0.8
"""A heartbeat counts as early if it follows the previous one by less than this fraction of the heartbeat interval.

Early heartbeats are answered immediately instead of being held.
"""
_JAVA_REST_PER_INTERVAL: Final = 10
"""The minimum ratio of a group's idle time to the heartbeat interval of a Java client.

A Java client's interval is doubled as soon as the group has been idle for this many times the doubled interval. For
example, the interval becomes 200 ms after 2 s of idle time.
"""
_STRAIN_STEP_MS: Final = 500
"""The time window within which several signs of overload count as one."""
_STRAIN_MS: Final = 20_000
_DOUBLINGS_MAX: Final = 6


class _OverloadBackoff:
    """Raises the minimum heartbeat interval while the machine is overloaded.

    The minimum doubles on each sign of overload, and halves after every 20 s without such a sign.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock, self._doublings, self._since_ms = clock, 0, -math.inf

    @property
    def interval_ms(self) -> int:
        return QUICK_INTERVAL_MS << self._current()

    def note(self) -> None:
        now_ms = self._clock.monotonic_ms()
        if now_ms - self._since_ms > _STRAIN_STEP_MS:
            self._doublings, self._since_ms = min(self._current() + 1, _DOUBLINGS_MAX), now_ms

    def _current(self) -> int:
        return self._doublings and max(
            self._doublings - int((self._clock.monotonic_ms() - self._since_ms) / _STRAIN_MS), 0
        )


class _LastHeartbeat(NamedTuple):
    """A connection's previous heartbeat. `content` is the encoded response before its interval was adapted."""

    group_id: str
    content: bytes
    group_changes: int | None
    arrived_ms: float
    interval_ms: int
    at_rest_since_ms: float


class Heartbeats:
    """Serves the heartbeats that one broker receives.

    The callback `times(group_id, protocol)` returns a group's timeouts and intervals.
    """

    def __init__(
        self,
        shards: CoordinatorRuntime[GroupShard],
        times: Callable[[str, str], GroupTimes],
        clock: Clock,
        steps: Scope,
    ) -> None:
        self._shards, self._times, self._clock, self._steps = shards, times, clock, steps
        self._strain = _OverloadBackoff(clock)

    def serve(
        self,
        protocol: str,
        context: RequestContext,
        request: Any,
        command: Callable[[GroupShard], Decision[R, Entry]],
        failed: Callable[[int], R],
        respond: Callable[[R], S],
    ) -> S | Reply[S]:
        """Run a heartbeat `command` on the group's shard, and delay the response if the group is idle.

        `failed` builds the result for an error, and `respond` converts a result to the response. All three callbacks
        run again if the group changes while the response is delayed.
        """
        group_id = request.group_id

        def decide(is_repeated: bool, shard: GroupShard) -> Decision[R, Entry]:
            decision = command(shard.check_dissolved(group_id, request.member_id, request.member_epoch))
            if is_repeated:  # the session timeout counts from the request's arrival
                session = "session", group_id, request.member_id
                decision.lasting_timers = [timer for timer in decision.lasting_timers if timer.key != session]
            elif getattr(request, "shutdown_application", False):  # the only change that writes no record
                shard.changed(group_id)
            return decision

        def execute(is_repeated: bool) -> S | Reply[S]:
            return mapped(self._shards.execute(group_id, partial(decide, is_repeated), failed), respond)

        if context.long_poll is None or not self._times(group_id, protocol).is_paced:
            return execute(False)
        return self._steps.begin(self._paced(context.long_poll, context.api_version, request, execute))

    def _paced(self, poll: LongPoll, version: int, request: Any, execute: Callable[[bool], Any]) -> Work[Any]:
        """Execute a heartbeat, hold it while nothing changes, and choose the interval for the response."""
        group_id, now_ms = request.group_id, self._clock.monotonic_ms
        arrived_ms, last, poll.last_heartbeat = now_ms(), poll.last_heartbeat, None
        if last is None and poll.library != "java":
            self._note_connection(request)
        is_repeated = False
        while True:
            shard = self._shard(group_id)
            seen = shard and shard.heartbeat_waiters.version
            response = yield from waited(execute(is_repeated))
            if response.error_code or response.member_epoch < 0:
                return response
            content, changes = response.encode(version), _changes(shard, request)
            is_at_rest = changes is not None and last is not None and last[:3] == (group_id, content, changes)
            if not is_at_rest or shard is None or arrived_ms - last.arrived_ms < _EARLY * last.interval_ms:
                break
            if shard.heartbeat_waiters.version == seen:
                yield from self._hold(poll, shard, group_id, arrived_ms + last.interval_ms)
            if (shard.heartbeat_waiters.version, _changes(shard, request)) == (seen, changes):
                break
            is_repeated = True
        since_ms = last.at_rest_since_ms if is_at_rest else now_ms()
        if poll.library == "java":
            interval_ms = _java_interval_ms(now_ms() - since_ms)
        else:
            interval_ms = self._strain.interval_ms + (round(now_ms() - arrived_ms) if is_at_rest else 0)
        interval_ms = response.heartbeat_interval_ms = min(interval_ms, response.heartbeat_interval_ms)
        if last is None and (group := _group(shard, group_id)) is not None:
            group.paced.add(response.member_id)
            if len(group.paced) > 2 * len(group.members):
                group.paced.intersection_update(group.members)
        poll.last_heartbeat = _LastHeartbeat(group_id, content, changes, arrived_ms, interval_ms, since_ms)
        return response

    def _hold(self, poll: LongPoll, shard: GroupShard, group_id: str, limit_ms: float) -> Work[None]:
        """Delay a heartbeat response until the group changes or the connection sends another request.

        If neither happens, the wait ends shortly before the time `limit_ms`.
        """
        wait_ms = limit_ms - self._strain.interval_ms / 2 - self._clock.monotonic_ms()
        if wait_ms > 0 and not poll.is_followed:
            woken = shard.heartbeat_waiters.watch(group_id)
            poll.end = partial(woken.resolve, None)
            timer = self._clock.call_later(wait_ms, poll.end)
            yield woken
            timer.cancel()
            poll.end = None
            if self._clock.monotonic_ms() > limit_ms and poll.library != "java":
                self._strain.note()

    def _note_connection(self, request: Any) -> None:
        """Record a sign of overload if the first heartbeat on a connection comes from a known member.

        The member has probably reconnected because its last heartbeat timed out.
        """
        group = _group(self._shard(request.group_id), request.group_id)
        if request.member_epoch > 0 and group is not None and request.member_id in group.paced:
            self._strain.note()

    def _shard(self, group_id: str) -> GroupShard | None:
        try:
            return self._shards.shard(group_id)
        except KafkaError:
            return None


def _group(shard: GroupShard | None, group_id: str) -> EpochGroup[Any] | None:
    return None if shard is None else shard.epoch_group(group_id)


def _changes(shard: GroupShard | None, request: Any) -> int | None:
    """Return the group's change counter, or None if the heartbeat must be answered immediately.

    A heartbeat is answered immediately if the member is no longer in the group, if it must revoke partitions or tasks,
    or if a new assignment is due.
    """
    group = _group(shard, request.group_id)
    if group is None or (member := group.members.get(request.member_id)) is None:
        return None
    return None if getattr(member, "must_revoke", False) or group.epoch > group.target_epoch else group.changes


def _java_interval_ms(at_rest_ms: float) -> int:
    doublings = math.log2(max(at_rest_ms / _JAVA_REST_PER_INTERVAL / QUICK_INTERVAL_MS, 1))
    return QUICK_INTERVAL_MS << int(doublings)
