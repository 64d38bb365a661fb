"""A classic group with one member, which keeps its generation when the other broker takes over the directory."""

from __future__ import annotations

from typing import Any

from compat.harness.connection import OF_GROUP, Connection
from compat.storage.shared_directory.commits import Commits
from klamm.kproto import errors
from klamm.kproto.messages.describe_groups import DescribeGroupsRequest
from klamm.kproto.messages.heartbeat import HeartbeatRequest
from klamm.kproto.messages.join_group import JoinGroupRequest
from klamm.kproto.messages.sync_group import SyncGroupRequest

GROUP = "classic members"


class ClassicGroup:
    """The member; it lives longer than a broker."""

    def __init__(self, topic: str) -> None:
        self._commits = Commits(GROUP, topic)
        self._member, self._generation = "", -1
        self._before: Any = None

    def begin(self, connection: Connection) -> None:
        values = {
            "group_id": GROUP,
            "session_timeout_ms": 600_000,
            "rebalance_timeout_ms": 60_000,
            "protocol_type": "consumer",
            "protocols": [{"name": "range", "metadata": b"subscription"}],
        }
        refused = connection.coordinated(OF_GROUP, GROUP, JoinGroupRequest, 9, member_id="", **values)
        assert refused.error_code == errors.MEMBER_ID_REQUIRED
        joined = connection.ask(JoinGroupRequest, 9, member_id=refused.member_id, **values)
        assert joined.error_code == errors.NONE and joined.leader == joined.member_id
        self._member, self._generation = joined.member_id, joined.generation_id
        synced = connection.ask(
            SyncGroupRequest, 5, group_id=GROUP, generation_id=self._generation, member_id=self._member,
            protocol_type="consumer", protocol_name="range",
            assignments=[{"member_id": self._member, "assignment": b"all partitions"}],
        )  # fmt: skip
        assert synced.assignment == b"all partitions"
        self._before = _described(connection)

    def advance(self, connection: Connection) -> None:
        values = {"group_id": GROUP, "generation_id": self._generation, "member_id": self._member}
        assert connection.coordinated(OF_GROUP, GROUP, HeartbeatRequest, 4, **values).error_code == errors.NONE
        assert _described(connection) == self._before
        self._commits.advance(connection, self._member, self._generation)


def _described(connection: Connection) -> Any:
    return connection.coordinated(OF_GROUP, GROUP, DescribeGroupsRequest, 5, groups=[GROUP]).groups[0]
