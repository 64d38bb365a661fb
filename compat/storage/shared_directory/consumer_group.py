"""A consumer group whose members go on when the other broker takes over the directory: no fencing, no rebalance."""

from __future__ import annotations

from typing import Any

from compat.harness.connection import OF_GROUP, Asking
from compat.storage.shared_directory.commits import Commits
from klamm.kproto import errors
from klamm.kproto.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from klamm.kproto.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest

GROUP = "consumer members"


class ConsumerGroup:
    """What the members have; they live longer than a broker."""

    def __init__(self, topic: str) -> None:
        self._topic = topic
        self._commits = Commits(GROUP, topic)
        self._epochs: dict[str, int] = {}
        self._owned: dict[str, list[dict[str, Any]]] = {}
        self._before: dict[str, Any] = {}

    def begin(self, asking: Asking) -> None:
        more = {"rebalance_timeout_ms": 60000}
        self._beat(asking, "a", subscribed_topic_names=[self._topic, "empty"], **more)
        self._beat(asking, "b", subscribed_topic_regex=f"{self._topic[:2]}.*", **more)
        self._beat(asking, "c", subscribed_topic_names=[self._topic], server_assignor="range", **more)

        def settle() -> bool | None:
            for member in self._epochs:
                self._beat(asking, member)
            return _described(asking)["state"] == "Stable" or None

        asking.until("a stable group", settle)
        self._before = _described(asking)

    def advance(self, asking: Asking) -> None:
        for member in self._epochs:
            self._beat(asking, member)
        assert _described(asking) == self._before
        self._commits.advance(asking, "a", self._epochs["a"])

    def _beat(self, asking: Asking, member: str, **more: Any) -> None:
        values = {
            "group_id": GROUP,
            "member_id": member,
            "member_epoch": self._epochs.get(member, 0),
            "topic_partitions": self._owned.get(member, []),
            **more,
        }
        response = asking.coordinated(OF_GROUP, GROUP, ConsumerGroupHeartbeatRequest, 1, **values)
        assert response.error_code == errors.NONE, response
        self._epochs[member] = response.member_epoch
        if response.assignment is not None:
            topics = response.assignment.topic_partitions
            self._owned[member] = [{"topic_id": t.topic_id, "partitions": t.partitions} for t in topics]


def _described(asking: Asking) -> dict[str, Any]:
    values = {"group_ids": [GROUP], "include_authorized_operations": False}
    (group,) = asking.ask(ConsumerGroupDescribeRequest, 1, **values).groups
    members = {
        member.member_id: (
            member.member_epoch,
            sorted(member.subscribed_topic_names),
            member.subscribed_topic_regex,
            sorted((t.topic_name, tuple(sorted(t.partitions))) for t in member.assignment.topic_partitions),
            sorted((t.topic_name, tuple(sorted(t.partitions))) for t in member.target_assignment.topic_partitions),
        )
        for member in group.members
    }
    return {
        "state": group.group_state,
        "epochs": (group.group_epoch, group.assignment_epoch),
        "assignor": group.assignor_name,
        "members": members,
    }
