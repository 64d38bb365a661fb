"""Members of consumer groups (KIP-848), for which the server computes the assignment."""

from __future__ import annotations

import base64
import secrets
import time
from typing import Any, Final

from compat.kit.workload.connections import GROUP, Failure
from compat.kit.workload.offsets import check_offsets, commit, next_offsets
from compat.kit.workload.ownership import Ownership
from compat.kit.workload.worker import Scene, Worker
from klamm.kproto import errors

_JOIN, _LEAVE = 0, -1
"""The member epochs with which a ConsumerGroupHeartbeat request joins or leaves the group."""
_FENCED: Final = (errors.FENCED_MEMBER_EPOCH, errors.UNKNOWN_MEMBER_ID, errors.STALE_MEMBER_EPOCH)
_REVOKE_HEARTBEATS: Final = 3
"""How many heartbeats a member waits before it gives up a revoked partition, to simulate a slow consumer."""


class ConsumerMember(Worker):
    """A KIP-848 group member. It commits after each heartbeat, is slow to give up partitions, and sometimes leaves.

    Each call to `round` runs until the member owns a partition and has committed an offset for it.
    """

    rounds_needed = 2

    def __init__(self, scene: Scene, name: str, group: str, ownership: Ownership) -> None:
        super().__init__(scene, name)
        self._group, self._ownership = group, ownership
        self._id, self._epoch = "", _JOIN
        self._owned: set[int] = set()
        self._assigned: set[int] = set()
        self._heartbeats_since_change = 0

    def round(self) -> None:
        began_s = time.monotonic()
        while not self._has_committed() and self.goes_on():
            if self._schedule.is_overdue(max(began_s, self._connections.disturbed_s)):
                raise Failure("ConsumerGroupHeartbeat", None, "assigned no partition", is_timeout=True)
            self._schedule.pause(0.05)
        if self.rounds % 12 == 11:
            self.finish()

    def _has_committed(self) -> bool:
        try:
            self._heartbeat()
            if self._owned:
                check_offsets(self.scene, self._connections, self._group)
                member = {"member_id": self._id, "generation_id_or_member_epoch": self._epoch}
                commit(
                    self.scene,
                    self._connections,
                    self._group,
                    next_offsets(self.scene, self._group, self._owned),
                    **member,
                )
        except Failure as failure:
            if failure.code not in _FENCED:
                raise
            self._reset()
        return bool(self._owned)

    def _heartbeat(self) -> None:
        self._heartbeats_since_change += 1
        if self._heartbeats_since_change > _REVOKE_HEARTBEATS:
            self._ownership.give_up(self.name, self._owned - self._assigned)
            self._owned &= self._assigned
        if not self._id and self._connections.version("ConsumerGroupHeartbeat") >= 1:
            self._id = base64.urlsafe_b64encode(secrets.token_bytes(16)).decode().rstrip("=")
        owned = [{"topic_id": self._topic.topic_id, "partitions": sorted(self._owned)}] if self._owned else []
        sent_s = time.monotonic()
        response = self._ask(
            self._epoch, rebalance_timeout_ms=300_000, subscribed_topic_names=[self._topic.name], topic_partitions=owned
        )
        self._id, self._epoch = response.member_id or self._id, response.member_epoch
        if response.assignment is not None:
            assigned = {each for topic in response.assignment.topic_partitions for each in topic.partitions}
            if assigned != self._assigned:
                self._assigned, self._heartbeats_since_change = assigned, 0
        self._owned |= self._assigned
        self._ownership.confirm(self.name, self._owned, sent_s, f"a heartbeat in member epoch {self._epoch}")

    def _ask(self, epoch: int, **fields: Any) -> Any:
        member = {"group_id": self._group, "member_id": self._id, "member_epoch": epoch}
        return self._connections.ask(GROUP, self._group, "ConsumerGroupHeartbeat", **member, **fields)

    def _reset(self) -> None:
        self._ownership.give_up(self.name, self._owned)
        self._epoch, self._owned, self._assigned = _JOIN, set(), set()

    def finish(self) -> None:
        has_joined = self._epoch != _JOIN
        self._reset()
        if has_joined:
            self._ask(_LEAVE, expected=_FENCED)
            self._id = ""
