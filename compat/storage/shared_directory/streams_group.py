"""A streams group whose members continue without fencing or a rebalance when the other broker takes over
the directory.
"""

from __future__ import annotations

from typing import Any

from compat.harness.connection import OF_GROUP, TIMEOUT_S, Connection
from compat.harness.waiting import wait_until
from compat.kit.differential.cases.streams_groups import KINDS, NO_TASKS, internal, part, topology
from compat.storage.shared_directory.commits import Commits
from klamm.kproto import errors
from klamm.kproto.messages.streams_group_describe import StreamsGroupDescribeRequest
from klamm.kproto.messages.streams_group_heartbeat import StreamsGroupHeartbeatRequest

GROUP = "streams members"
INTERNAL_TOPICS = {"between": 3, "store": 3}
"""The group has them created, unless they exist."""


class StreamsGroup:
    """What the members have; they live longer than a broker."""

    def __init__(self, topic: str) -> None:
        self._topic = topic
        self._commits = Commits(GROUP, topic)
        self._epochs: dict[str, int] = {}
        self._owned: dict[str, dict[str, Any]] = {}
        self._before: Any = None

    def begin(self, connection: Connection) -> None:
        between = internal("between", 3, retention_ms="-1", cleanup_policy="delete")
        store = internal("store", cleanup_policy="compact")
        application = topology(
            part(0, self._topic, repartition_sink_topics=["between"]),
            part(1, repartition_source_topics=[between], state_changelog_topics=[store]),
        )
        more = {"rebalance_timeout_ms": 60000, "topology": application}
        endpoint, tags = {"host": "h", "port": 1}, [{"key": "zone", "value": "z"}]
        self._beat(connection, "a", process_id="p", user_endpoint=endpoint, **more)
        self._beat(connection, "b", process_id="q", client_tags=tags, rack_id="r", **more)
        self._beat(connection, "c", process_id="q", instance_id="static", **more)

        def settle() -> bool:
            for member in self._epochs:
                self._beat(connection, member)
            return bool(_described(connection).group_state == "Stable")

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
            "endpoint_information_epoch": -1,
            **self._owned.get(member, NO_TASKS),
            **more,
        }
        response = connection.coordinated(OF_GROUP, GROUP, StreamsGroupHeartbeatRequest, 1, **values)
        assert response.error_code == errors.NONE, response
        self._epochs[member] = response.member_epoch
        if response.active_tasks is not None:
            self._owned[member] = {
                kind: [
                    {"subtopology_id": task.subtopology_id, "partitions": task.partitions}
                    for task in getattr(response, kind)
                ]
                for kind in KINDS
            }


def _described(connection: Connection) -> Any:
    """The group, with its members and lists in a fixed order.

    After a restart Kafka shows partition counts of internal topics only when the group has changed.
    """
    values = {"group_ids": [GROUP], "include_authorized_operations": False}
    (group,) = connection.ask(StreamsGroupDescribeRequest, 1, **values).groups
    group.members.sort(key=lambda member: member.member_id)
    for subtopology in group.topology.subtopologies:
        for topic in (*subtopology.repartition_source_topics, *subtopology.state_changelog_topics):
            topic.partitions = 0
            topic.topic_configs.sort(key=lambda config: config.key)
    return group
