"""Share groups whose members, records, start offsets and states must survive when the other broker takes over the
directory.
"""

from __future__ import annotations

from typing import Any

from compat.harness.connection import GROUP as GROUP_SETTINGS
from compat.harness.connection import OF_GROUP, OF_SHARE, TIMEOUT_S, Connection, alter, run_operation
from compat.harness.waiting import wait_until
from klamm.client.routing import find_topic
from klamm.kproto import errors
from klamm.kproto.messages.alter_share_group_offsets import AlterShareGroupOffsetsRequest
from klamm.kproto.messages.delete_groups import DeleteGroupsRequest
from klamm.kproto.messages.describe_share_group_offsets import DescribeShareGroupOffsetsRequest
from klamm.kproto.messages.list_groups import ListGroupsRequest
from klamm.kproto.messages.read_share_group_state import ReadShareGroupStateRequest
from klamm.kproto.messages.share_acknowledge import ShareAcknowledgeRequest
from klamm.kproto.messages.share_fetch import ShareFetchRequest
from klamm.kproto.messages.share_group_describe import ShareGroupDescribeRequest
from klamm.kproto.messages.share_group_heartbeat import ShareGroupHeartbeatRequest
from klamm.kproto.messages.write_share_group_state import WriteShareGroupStateRequest
from klamm.kproto.uuids import uuid_text

GROUP, IDLE, DELETED = "share members", "idle", "deleted"
_MEMBERS = {"a": uuid_text(b"a" * 16), "b": uuid_text(b"b" * 16)}
_ACKNOWLEDGED = 2
_ACCEPT, _RELEASE = 1, 2
_READ_AT_ONCE = 3


class ShareGroup:
    """What the members have; they live longer than a broker."""

    def __init__(self, topic: str) -> None:
        self._topic = topic
        self._topic_id = bytes(16)
        self._epochs = dict.fromkeys(_MEMBERS.values(), 0)
        self._before: dict[str, Any] = {}
        self._lives = 0

    def begin(self, connection: Connection) -> None:
        self._topic_id, partitions = run_operation(connection.bootstrap, find_topic(self._topic))
        alter(connection.bootstrap, GROUP, {"share.auto.offset.reset": "earliest"}, GROUP_SETTINGS)
        for member in self._epochs:
            self._beat(connection, member, subscribed_topic_names=[self._topic])

        def settle() -> bool:
            for member in self._epochs:
                self._beat(connection, member)
            members = _described(connection)["members"].values()
            assigned = {index for member in members for index in member[2]}
            return len(assigned) == len(partitions) and len({member[0] for member in members}) == 1

        wait_until(settle, "all partitions are initialized and assigned", timeout_s=TIMEOUT_S)
        self._before = _described(connection)
        rows = [{"partition_index": index, "start_offset": 5 * index} for index in range(2)]
        response = connection.coordinated(
            OF_GROUP, IDLE, AlterShareGroupOffsetsRequest, 0, group_id=IDLE,
            topics=[{"topic_name": self._topic, "partitions": rows}],
        )  # fmt: skip
        assert response.error_code == errors.NONE
        self._leave_tombstones(connection)

    def advance(self, connection: Connection) -> None:
        wait_until(lambda: _listed(connection) == {GROUP, IDLE}, "the two groups", timeout_s=TIMEOUT_S)
        for member in self._epochs:
            self._beat(connection, member)
        assert _described(connection) == self._before
        assert self._starts(connection) == {0: 0, 1: 5}
        first = 10 * self._lives + 5
        self._write_state(connection, first, first + 1)
        assert self._read_state(connection) == [(10 * n + 5, 10 * n + 6) for n in range(self._lives + 1)]
        self._consume(connection)
        self._lives += 1

    def _beat(self, connection: Connection, member: str, **more: Any) -> None:
        values = {"group_id": GROUP, "member_id": member, "member_epoch": self._epochs[member], **more}
        response = connection.coordinated(OF_GROUP, GROUP, ShareGroupHeartbeatRequest, 1, **values)
        assert response.error_code == errors.NONE, response
        self._epochs[member] = response.member_epoch

    def _leave_tombstones(self, connection: Connection) -> None:
        """A group that is deleted at once."""
        values = {"group_id": DELETED, "member_id": _MEMBERS["a"], "subscribed_topic_names": [self._topic]}
        for epoch in (0, -1):
            response = connection.coordinated(
                OF_GROUP, DELETED, ShareGroupHeartbeatRequest, 1, member_epoch=epoch, **values
            )
            assert response.error_code == errors.NONE
        assert connection.ask(DeleteGroupsRequest, 2, groups_names=[DELETED]).results[0].error_code == errors.NONE

    def _starts(self, connection: Connection) -> dict[int, int]:
        groups = [{"group_id": IDLE, "topics": None}]
        (group,) = connection.coordinated(OF_GROUP, IDLE, DescribeShareGroupOffsetsRequest, 0, groups=groups).groups
        return {row.partition_index: row.start_offset for topic in group.topics for row in topic.partitions}

    # -- the states of records in partition 1, for the idle group --

    def _ask_for_state(self, connection: Connection, cls: Any, **values: Any) -> Any:
        topics = [{"topic_id": self._topic_id, "partitions": [{"partition": 1, "leader_epoch": 0, **values}]}]
        key = f"{IDLE}:{uuid_text(self._topic_id)}:1"
        response = connection.coordinated(OF_SHARE, key, cls, 0, group_id=IDLE, topics=topics)
        row = response.results[0].partitions[0]
        assert row.error_code == errors.NONE, row.error_message
        return row

    def _write_state(self, connection: Connection, first: int, last: int) -> None:
        batch = {"first_offset": first, "last_offset": last, "delivery_state": _ACKNOWLEDGED, "delivery_count": 1}
        epoch = self._ask_for_state(connection, ReadShareGroupStateRequest).state_epoch
        self._ask_for_state(
            connection, WriteShareGroupStateRequest, state_epoch=epoch, start_offset=-1, state_batches=[batch]
        )

    def _read_state(self, connection: Connection) -> list[tuple[int, int]]:
        batches = self._ask_for_state(connection, ReadShareGroupStateRequest).state_batches
        return [(batch.first_offset, batch.last_offset) for batch in batches]

    # -- records --

    def _consume(self, connection: Connection) -> None:
        """Get the next records of partition 0, and accept all but the last, which is released."""
        first = (_READ_AT_ONCE - 1) * self._lives
        session = {"group_id": GROUP, "member_id": _MEMBERS["a"]}
        rows = [{"partition_index": 0, "acknowledgement_batches": []}]
        limits = {
            "max_wait_ms": 100, "min_bytes": 1, "max_records": _READ_AT_ONCE, "batch_size": _READ_AT_ONCE,
            "share_acquire_mode": 1, "forgotten_topics_data": [],
        }  # fmt: skip
        epoch = 0

        def acquire() -> Any:
            nonlocal epoch
            topics = [] if epoch else [{"topic_id": self._topic_id, "partitions": rows}]
            response = connection.ask(
                ShareFetchRequest, 2, share_session_epoch=epoch, topics=topics, **session, **limits
            )
            epoch += response.error_code == errors.NONE
            return [row for topic in response.responses for part in topic.partitions for row in part.acquired_records]

        acquired = wait_until(acquire, "records for the share group", timeout_s=TIMEOUT_S)
        # The record that was released in the life before comes a second time.
        got = [(n, row.delivery_count) for row in acquired for n in range(row.first_offset, row.last_offset + 1)]
        assert got == [(first, 2 if self._lives else 1), *((first + n, 1) for n in range(1, _READ_AT_ONCE))]
        ended = [
            {"first_offset": first, "last_offset": first + _READ_AT_ONCE - 2, "acknowledge_types": [_ACCEPT]},
            {"first_offset": first + _READ_AT_ONCE - 1, "last_offset": first + _READ_AT_ONCE - 1,
             "acknowledge_types": [_RELEASE]},
        ]  # fmt: skip
        rows[0]["acknowledgement_batches"] = ended
        topics = [{"topic_id": self._topic_id, "partitions": rows}]
        response = connection.ask(ShareAcknowledgeRequest, 2, share_session_epoch=epoch, topics=topics, **session)
        assert response.responses[0].partitions[0].error_code == errors.NONE, response


def _listed(connection: Connection) -> set[str]:
    """The share groups. A broker that has just started may not lead the partitions of all yet."""
    response = connection.coordinated(
        OF_GROUP, GROUP, ListGroupsRequest, 5, states_filter=[], types_filter=["share"]
    )  # fmt: skip
    return {group.group_id for group in response.groups}


def _described(connection: Connection) -> dict[str, Any]:
    values = {"group_ids": [GROUP], "include_authorized_operations": False}
    (group,) = connection.coordinated(OF_GROUP, GROUP, ShareGroupDescribeRequest, 1, **values).groups
    members = {
        member.member_id: (
            member.member_epoch,
            member.subscribed_topic_names,
            sorted(index for topic in member.assignment.topic_partitions for index in topic.partitions),
        )
        for member in group.members
    }
    return {"state": group.group_state, "epochs": (group.group_epoch, group.assignment_epoch), "members": members}
