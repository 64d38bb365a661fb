"""The offsets that a member of a group commits, which continue when another broker coordinates the group."""

from __future__ import annotations

from compat.harness.connection import OF_GROUP, Connection
from klamm.kproto import errors
from klamm.kproto.messages.offset_commit import OffsetCommitRequest
from klamm.kproto.messages.offset_fetch import OffsetFetchRequest

NONE = -1


class Commits:
    """The position of a group in partition 0 of a topic."""

    def __init__(self, group: str, topic: str) -> None:
        self._group = group
        self._topic = topic
        self.offset = NONE

    def advance(self, connection: Connection, member: str, epoch: int) -> None:
        """Read the last committed offset as a member, and commit a higher one."""
        assert committed(connection, self._group, self._topic, member, epoch) == self.offset
        self.offset += 3
        row = {"partition_index": 0, "committed_offset": self.offset, "committed_metadata": ""}
        response = connection.coordinated(
            OF_GROUP, self._group, OffsetCommitRequest, 9, group_id=self._group, member_id=member,
            generation_id_or_member_epoch=epoch, topics=[{"name": self._topic, "partitions": [row]}],
        )  # fmt: skip
        assert response.topics[0].partitions[0].error_code == errors.NONE, response


def committed(connection: Connection, group: str, topic: str, member: str | None = None, epoch: int = -1) -> int:
    """The offset that a group has committed for partition 0 of a topic; -1 without one."""
    row = {
        "group_id": group,
        "member_id": member,
        "member_epoch": epoch,
        "topics": [{"name": topic, "partition_indexes": [0]}],
    }
    response = connection.coordinated(OF_GROUP, group, OffsetFetchRequest, 9, groups=[row]).groups[0]
    assert response.error_code == errors.NONE, response
    return int(response.topics[0].partitions[0].committed_offset)
