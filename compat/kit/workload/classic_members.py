"""Workload clients that act as members of classic groups. They join, commit and leave, or simulate a crash."""

from __future__ import annotations

import math
import time
from collections.abc import Sequence
from contextlib import suppress
from enum import Enum
from typing import Any, Final

from compat.history.anomalies import Event, Kind
from compat.history.ledger import now
from compat.kit.workload.connections import GROUP, Failure
from compat.kit.workload.offsets import check_offsets, commit, next_offsets
from compat.kit.workload.ownership import Ownership
from compat.kit.workload.worker import Scene, SingleTask, Worker
from klamm.kproto import errors
from klamm.kproto.formats.consumer_protocol import ConsumerProtocolAssignment, ConsumerProtocolSubscription

_SESSIONS_S: Final = (6, 10, 30)
"""The session timeouts that a member tries in turn. The first is the shortest that Kafka allows by default."""
_REBALANCE_S: Final = 120
"""The members' rebalance timeout. It is longer than the test, so only the session timeout can remove a dead member."""
_MUST_REJOIN: Final = (errors.REBALANCE_IN_PROGRESS, errors.ILLEGAL_GENERATION, errors.UNKNOWN_MEMBER_ID)
_VERSION_0: Final = bytes(2)
"""The two-byte version prefix of an encoded subscription or assignment."""


class _NoAssignment(Failure):
    """SyncGroup has succeeded without an assignment, as on servers that do not make a follower wait for its leader."""

    def __init__(self) -> None:
        super().__init__("SyncGroup", None, "returned no assignment")


class _ClassicMember(Worker):
    """Base class that implements JoinGroup, SyncGroup, Heartbeat and LeaveGroup for one member.

    As group leader, it assigns the partitions round-robin, and puts the member count into each assignment's user data.
    """

    def __init__(self, scene: Scene, name: str, group: str, *, is_old: bool = False, is_static: bool = False) -> None:
        super().__init__(scene, name, is_old=is_old, wait_s=2 * _SESSIONS_S[0])
        self.group, self.session_s = group, _SESSIONS_S[0]
        self._id, self._instance_id, self._generation = "", name if is_static else None, -1
        self._partitions: Sequence[int] = ()
        self._size, self._joined_s = 0, 0.0
        self._last_heartbeat: Event | None = None
        """This member's last successful heartbeat since it joined.

        The session timeout is measured from it, because a server need not extend the session for other requests.
        """

    def _call(self, api: str, **fields: Any) -> Any:
        """Send a request to the group coordinator with this member's ids, without retrying."""
        fields |= {"group_id": self.group, "member_id": self._id, "group_instance_id": self._instance_id}
        try:
            return self._connections.call(self._connections.coordinator(GROUP, self.group), api, **fields)
        except Failure as failure:
            if failure.code == errors.UNKNOWN_MEMBER_ID:
                self._id = ""
            raise

    def _join(self) -> Any:
        """Send JoinGroup until it succeeds, and return the response."""
        subscription = _VERSION_0 + ConsumerProtocolSubscription(topics=[self._topic.name]).encode(0)
        self._partitions, self._size, self._last_heartbeat = (), 0, None
        while True:
            self._joined_s = time.monotonic()
            expected = [errors.MEMBER_ID_REQUIRED] * (not self._id)
            response = self._call(
                "JoinGroup", expected=expected + [errors.INVALID_SESSION_TIMEOUT] * (self.session_s < _SESSIONS_S[-1]),
                session_timeout_ms=self.session_s * 1000, rebalance_timeout_ms=_REBALANCE_S * 1000,
                protocol_type="consumer", protocols=[{"name": "roundrobin", "metadata": subscription}],
            )  # fmt: skip
            if response.error_code == errors.INVALID_SESSION_TIMEOUT:
                self.session_s = next(each for each in _SESSIONS_S if each > self.session_s)
                continue
            if not response.member_id:
                raise Failure("JoinGroup", None, "returned no member id")
            self._id, self._generation = response.member_id, response.generation_id
            if not response.error_code:
                return response

    def _sync(self, joined: Any) -> None:
        members = sorted(each.member_id for each in joined.members) if joined.leader == self._id else []
        assignments = []
        for index, member in enumerate(members):
            partitions = [
                each for each in range(self._topic.partitions) if (each + self._generation) % len(members) == index
            ]
            topic = ConsumerProtocolAssignment.TopicPartition(topic=self._topic.name, partitions=partitions)
            assignment = ConsumerProtocolAssignment(assigned_partitions=[topic], user_data=b"%d" % len(members))
            assignments.append({"member_id": member, "assignment": _VERSION_0 + assignment.encode(0)})
        response = self._call(
            "SyncGroup", generation_id=self._generation, assignments=assignments,
            protocol_type="consumer", protocol_name="roundrobin",
        )  # fmt: skip
        if len(response.assignment or b"") <= len(_VERSION_0):
            raise _NoAssignment
        own = ConsumerProtocolAssignment.decode_from(bytes(response.assignment), len(_VERSION_0), 0)[0]
        self._partitions = [each for topic in own.assigned_partitions for each in topic.partitions]
        self._size = int(bytes(own.user_data or b"0"))

    def _join_and_sync(self) -> float:
        """Send JoinGroup and SyncGroup, retrying until both succeed. Return the time at which the last try began."""
        began_s = time.monotonic()
        while True:
            sent_s = time.monotonic()
            try:
                self._sync(self._join())
                return sent_s
            except Failure as failure:
                if not (failure.is_retriable or failure.code in _MUST_REJOIN) or self._schedule.is_overdue(began_s):
                    raise
                self._schedule.pause(0.01 if failure.code in _MUST_REJOIN else 0.25)

    def _is_current(self) -> bool:
        """Send a heartbeat, and return False if the member must join again."""
        sent = now(f"{self.name} sent a heartbeat, which succeeded; its session timeout is {self.session_s} s")
        try:
            self._connections.retrying(lambda: self._call("Heartbeat", generation_id=self._generation))
        except Failure as failure:
            if failure.code not in _MUST_REJOIN:
                raise
            last = self._last_heartbeat
            is_early = last is not None and time.monotonic() - last.time_s < self.session_s / 2
            # A coordinator that is loading accepts heartbeats, but does not count them.
            is_expelled = failure.code == errors.UNKNOWN_MEMBER_ID and self._was_undisturbed_since(self._joined_s)
            if last and is_early and is_expelled:
                self._blame(failure, [last])
            return False
        self._last_heartbeat = sent
        return True

    def _leave(self) -> None:
        member, self._id, self._partitions = self._id, "", ()
        if member:
            self._connections.ask(
                GROUP, self.group, "LeaveGroup", expected=[errors.UNKNOWN_MEMBER_ID],
                group_id=self.group, member_id=member, members=[{"member_id": member}],
            )  # fmt: skip


class Member(_ClassicMember):
    """A classic group member that repeatedly joins its group, commits offsets a few times, and sometimes leaves."""

    def __init__(self, scene: Scene, name: str, group: str, ownership: Ownership, *, is_old: bool = False) -> None:
        super().__init__(scene, name, group, is_old=is_old)
        self._ownership = ownership
        self._former: tuple[str, int, Sequence[int]] = ("", -1, ())
        """The member id, generation and partitions that this member had before its latest join."""

    def round(self) -> None:
        self._ownership.give_up(self.name, range(self._topic.partitions))
        sent_s = self._join_and_sync()
        joined = now(f"{self.name} got its assignment for generation {self._generation}")
        self._ownership.confirm(self.name, self._partitions, sent_s, f"SyncGroup in generation {self._generation}")
        check_offsets(self.scene, self._connections, self.group)
        self._commit_late(joined)
        self._former = self._id, self._generation, self._partitions
        for _ in range(self._random.randint(2, 8)):
            if not self._work():
                return
            self._schedule.pause(0.04)
        if self._random.random() < 0.5:
            self._leave()

    def _work(self) -> bool:
        """Send a heartbeat and a commit, and return False if the member must join again."""
        if not self._is_current():
            return False
        check_offsets(self.scene, self._connections, self.group)
        sent_s = time.monotonic()
        try:
            if offsets := next_offsets(self.scene, self.group, self._partitions):
                member = {"member_id": self._id, "generation_id_or_member_epoch": self._generation}
                commit(self.scene, self._connections, self.group, offsets, **member)
                # A heartbeat proves less, because a coordinator that is loading accepts any.
                self._ownership.confirm(self.name, offsets, sent_s, f"a commit in generation {self._generation}")
        except Failure as failure:
            if failure.code not in _MUST_REJOIN:
                raise
            return False
        return True

    def _commit_late(self, joined: Event) -> None:
        """Commit with the previous generation for partitions that this member has lost, as a slow consumer might.

        If the server accepts that commit, report an anomaly, unless a restart, a lost connection or an unavailable
        coordinator came between. The server may have reset its generation numbers then.
        """
        member, generation, partitions = self._former
        if lost := [each for each in partitions if each not in self._partitions and generation < self._generation]:
            offsets = dict.fromkeys(lost, 0)
            self._ledger.attempt_commit(self.group, offsets)
            sent = now(
                f"{self.name} sent a commit of generation {generation} for partition {lost[0]}, which it has lost"
            )
            with suppress(Failure):
                fields = {"member_id": member, "generation_id_or_member_epoch": generation}
                commit(self.scene, self._connections, self.group, offsets, **fields)
                if self._was_undisturbed_since(joined.time_s):  # a server may count generations anew after a restart
                    self._ledger.report(Kind.STALE_COMMIT, lambda: [joined, sent, now("the server accepted it")])
                self._ledger.doubt_commit(self.group, offsets)

    def finish(self) -> None:
        self._leave()


class Death(Enum):
    """The situations in which a group member can simulate a crash."""

    STABLE = "while the group was stable"
    STATIC = "as a static member, while the group was stable"
    BEFORE_JOIN = "just before another member joined"
    BEFORE_SYNC = "as the leader, between JoinGroup and SyncGroup"


class DyingMember(_ClassicMember, SingleTask):
    """A member that simulates a crash: it joins a new group, and later disconnects without sending LeaveGroup.

    `death` says at which moment it disconnects.
    """

    def __init__(self, scene: Scene, death: Death) -> None:
        name = f"dying-{death.name.lower().replace('_', '-')}"
        super().__init__(scene, name, f"{scene.topic.name}-{name}", is_static=death == Death.STATIC)
        self._death, self.has_joined = death, False
        self.died: Event | None = None

    def round(self) -> None:
        self._join_and_sync()
        began_s, self.has_joined = time.monotonic(), self._death != Death.BEFORE_JOIN
        while self._death != Death.BEFORE_JOIN and self._size < 2:
            if self._schedule.is_overdue(began_s):
                raise Failure("JoinGroup", None, "showed no second member", is_timeout=True)
            if self._is_current():
                self._schedule.pause(0.1)
                continue
            joined = self._join()
            if self._death == Death.BEFORE_SYNC and len(joined.members) > 1:
                break
            self._sync(joined)
        self._connections.cut()
        self.died = now(f"{self.name} died {self._death.value}; its session timeout is {self.session_s} s")
        self.has_joined = True

    def is_listed_in(self, joined: Any) -> bool:
        """Return whether another member's JoinGroup response shows that this member is in the group."""
        return bool(self._id) and self._id in (joined.leader, *(each.member_id for each in joined.members))


class Survivor(_ClassicMember, SingleTask):
    """A member that shares a group with a `DyingMember`, and checks that the coordinator removes the dead one."""

    rounds_needed = 0

    def __init__(self, scene: Scene, other: DyingMember) -> None:
        super().__init__(scene, other.name.replace("dying", "survivor"), other.group)
        self._other = other
        self._is_synced = False
        self._sees_other = False
        """Whether the latest JoinGroup response listed the other member."""

    def _repeat(self) -> None:
        while not self._other.has_joined and self._other.is_alive():
            self._schedule.pause(0.05)
        self.session_s = self._other.session_s
        # Like librdkafka, it joins again if a response takes longer than this. Some servers rely on that.
        self._connections.timeout_s = self.session_s + 3
        if self._other.has_joined:
            super()._repeat()

    def round(self) -> None:
        held_since_s = math.inf  # since when every JoinGroup or SyncGroup has timed out
        while not (self._other.died and self._size == 1) and not self._other.gap:
            sent_s = time.monotonic()
            try:
                if evidence := self._take_part(sent_s):
                    self._report(evidence)
                    return
                held_since_s = math.inf
            except Failure as failure:
                failed_s = time.monotonic()
                is_held = failure.code is None and failure.api != "Heartbeat" and failed_s - sent_s > self.session_s
                is_held &= not self._schedule.has_restarted_since(sent_s)
                held_since_s = min(held_since_s, sent_s) if is_held else math.inf
                if (
                    self._is_overdue(failed_s)
                    and failed_s - held_since_s > self._patience_s
                    and self._is_server_quick()
                ):
                    self._report(f"{failure.api} of {self.name} is still waiting, although other requests are not")
                    return
                is_rebalancing = failure.code in _MUST_REJOIN
                if self._is_overdue(failed_s) and not is_held and not is_rebalancing:
                    raise
                self._schedule.pause(0.15)
                self._schedule.wait_for_restart()
            if self._is_overdue(sent_s - self._patience_s):
                raise Failure("JoinGroup", None, "did not lead to a stable group", is_timeout=True)
            self._schedule.pause(0.1)

    def _take_part(self, now_s: float) -> str:
        """Send a heartbeat, or rejoin if necessary. Return any evidence that the dead member has stayed too long."""
        if self._is_synced and self._is_current():
            has_both = self._size > 1 or self._sees_other
            is_stable = self._joined_s < now_s - self._patience_s
            if has_both and is_stable and self._has_waited_in_vain(now_s):
                return f"a heartbeat of {self.name} succeeded, so the group still has both members"
            return ""
        self._is_synced = False
        joined = self._join()
        self._sees_other = self._other.is_listed_in(joined)
        died = self._other.died
        is_long_dead = died is not None and died.time_s < now_s - self._patience_s  # it may die after the load ends
        if is_long_dead and self._sees_other and self._has_waited_in_vain(now_s):
            return f"the JoinGroup response for {self.name} still lists the dead member"
        try:
            self._sync(joined)
        except _NoAssignment:
            # A real client waits for its next heartbeat. Joining at once would start another rebalance, so that a slow
            # leader's SyncGroup would never succeed.
            self._schedule.pause(self.session_s / 3)
        self._is_synced = True
        return ""

    @property
    def _patience_s(self) -> float:
        return self.session_s + self._schedule.timeout_s

    def _is_overdue(self, at_s: float) -> bool:
        return at_s > self._schedule.load_ended_s + self._patience_s

    def _has_waited_in_vain(self, until_s: float) -> bool:
        """Return whether the coordinator is overdue, at the time `until_s`, in removing the member that crashed.

        That is so if the session timeout plus `--timeout` has passed without a coordinator change, and the server
        responds promptly.
        """
        is_steady = self._connections.disturbed_s < until_s - self._patience_s
        return self._is_overdue(until_s) and is_steady and self._is_server_quick()

    def _is_server_quick(self) -> bool:
        began_s = time.monotonic()
        with suppress(Failure):
            check_offsets(self.scene, self._connections, self.group)
            return time.monotonic() - began_s < 1 and self._connections.disturbed_s < began_s
        return False

    def _report(self, waiting: str) -> None:
        if (died := self._other.died) is None:
            raise Failure("JoinGroup", None, "got no response, although both members were alive", is_timeout=True)
        self._ledger.report(Kind.STUCK_MEMBER, lambda: [died, now(waiting)])

    def finish(self) -> None:
        with suppress(Failure):  # the cleanup removes the member otherwise
            self._leave()
