"""A consumer group whose members continue without fencing or a rebalance when the other broker takes over the
directory.
"""

from __future__ import annotations

from typing import Any

from compat.harness.connection import OF_GROUP, TIMEOUT_S, Connection
from compat.harness.waiting import wait_until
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

    def begin(self, connection: Connection) -> None:
        more = {"rebalance_timeout_ms": 60000}
        self._beat(connection, "a", subscribed_topic_names=[self._topic, "empty"], **more)
        self._beat(connection, "b", subscribed_topic_regex=f"{self._topic[:2]}.*", **more)
        self._beat(connection, "c", subscribed_topic_names=[self._topic], server_assignor="range", **more)

        def settle() -> bool:
            for member in self._epochs:
                self._beat(connection, member)
            return bool(_described(connection)["state"] == "Stable")

        wait_until(settle, "a stable group", timeout_s=TIMEOUT_S)
        self._before = _described(connection)

    def advance(self, connection: Connection) -> None:
        for member in self._epochs:
            self._beat(connection, member)
        assert _described(connection) == self._before
        self._commits.advance(connection, "a", self._epochs["a"])

    def _beat(self, connection: Connection, member: str, **more: Any) -> None:
        values = {
            "group_id": GROUP,
            "member_id": member,
            "member_epoch": self._epochs.get(member, 0),
            "topic_partitions": self._owned.get(member, []),
            **more,
        }
        response = connection.coordinated(OF_GROUP, GROUP, ConsumerGroupHeartbeatRequest, 1, **values)
        assert response.error_code == errors.NONE, response
        self._epochs[member] = response.member_epoch
        if response.assignment is not None:
            topics = response.assignment.topic_partitions
            self._owned[member] = [{"topic_id": t.topic_id, "partitions": t.partitions} for t in topics]


def _described(connection: Connection) -> dict[str, Any]:
    values = {"group_ids": [GROUP], "include_authorized_operations": False}
    (group,) = connection.ask(ConsumerGroupDescribeRequest, 1, **values).groups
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
