"""A member of a classic consumer group, for `kafka-console-consumer --group`.

It shares the topics with other consumers that support the range assignor, as all common clients do.
"""

from __future__ import annotations

import struct
import time
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from klamm.cli.connecting import PAUSE_S, ClusterClient
from klamm.cli.group_requests import CONSUMER, assigned_partitions, find_coordinator
from klamm.cli.record_requests import TopicPartition
from klamm.client.wire_client import WireClient
from klamm.kproto import errors
from klamm.kproto.apis import LEAVE_GROUP
from klamm.kproto.consumer_protocol import ConsumerProtocolAssignment, ConsumerProtocolSubscription
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.heartbeat import HeartbeatRequest, HeartbeatResponse
from klamm.kproto.messages.join_group import JoinGroupRequest, JoinGroupResponse
from klamm.kproto.messages.leave_group import LeaveGroupRequest, LeaveGroupResponse
from klamm.kproto.messages.offset_commit import OffsetCommitRequest, OffsetCommitResponse
from klamm.kproto.messages.sync_group import SyncGroupRequest, SyncGroupResponse

_SESSION_MS: Final = 45_000
_REBALANCE_MS: Final = 20_000
"""Shorter than the timeout of a request: the response to JoinGroup can take so long."""
_HEARTBEAT_S: Final = 3.0
_RANGE: Final = "range"
_VERSION: Final = struct.pack(">h", 0)
"""The version in front of subscriptions and assignments."""
_BY_NAME: Final = 9
"""The last version of OffsetCommit with names of topics instead of ids."""
_REJOIN: Final = frozenset(
    {
        errors.REBALANCE_IN_PROGRESS,
        errors.ILLEGAL_GENERATION,
        errors.UNKNOWN_MEMBER_ID,
        errors.NOT_COORDINATOR,
        errors.COORDINATOR_NOT_AVAILABLE,
        errors.COORDINATOR_LOAD_IN_PROGRESS,
    }
)


class GroupMember:
    """Call `join` first, and again when `heartbeat` returns False."""

    def __init__(self, client: ClusterClient, group_id: str, topics: Iterable[str]) -> None:
        self._client, self._group_id, self._topics = client, group_id, sorted(topics)
        self._member_id = ""
        self._generation = -1
        self._next_heartbeat_s = 0.0

    def join(self) -> list[TopicPartition]:
        """Join, also after a rebalance. Returns the assigned partitions. Raises KafkaError."""
        while True:
            coordinator = self._coordinator()
            joined = self._join(coordinator)
            if joined.error_code == errors.MEMBER_ID_REQUIRED:
                self._member_id = joined.member_id
                continue
            if not joined.error_code:
                self._member_id, self._generation = joined.member_id, joined.generation_id
                synced = self._sync(coordinator, joined)
                if not synced.error_code:
                    self._next_heartbeat_s = time.monotonic() + _HEARTBEAT_S
                    return assigned_partitions(synced.assignment)
            self._check(synced.error_code if not joined.error_code else joined.error_code)
            time.sleep(PAUSE_S)

    def heartbeat(self) -> bool:
        """Keep the session alive, if it is time. Returns False if the member must join again. Raises KafkaError."""
        if time.monotonic() < self._next_heartbeat_s:
            return True
        self._next_heartbeat_s = time.monotonic() + _HEARTBEAT_S
        request = HeartbeatRequest(group_id=self._group_id, generation_id=self._generation, member_id=self._member_id)
        return self._check(self._coordinator().ask_newest(request, HeartbeatResponse).error_code)

    def commit(self, offsets: Mapping[TopicPartition, int]) -> None:
        """Commit offsets, unless another member has the partitions already. Raises KafkaError."""
        topic = OffsetCommitRequest.OffsetCommitRequestTopic
        rows = [
            topic(
                name=partition.topic,
                partitions=[
                    topic.OffsetCommitRequestPartition(
                        partition_index=partition.number, committed_offset=offset, committed_metadata=""
                    )
                ],
            )
            for partition, offset in offsets.items()
        ]
        if not rows:
            return
        request = OffsetCommitRequest(
            group_id=self._group_id,
            generation_id_or_member_epoch=self._generation,
            member_id=self._member_id,
            topics=rows,
        )
        response = self._coordinator().ask_newest(request, OffsetCommitResponse, _BY_NAME)
        for result in response.topics:
            for row in result.partitions:
                self._check(row.error_code)

    def leave(self) -> None:
        """Leave, so that the others get the partitions at once."""
        identity = LeaveGroupRequest.MemberIdentity(member_id=self._member_id)
        connection = self._coordinator()
        if connection.versions()[LEAVE_GROUP][1] >= 3:
            connection.ask_newest(LeaveGroupRequest(group_id=self._group_id, members=[identity]), LeaveGroupResponse)
        else:
            connection.ask_newest(
                LeaveGroupRequest(group_id=self._group_id, member_id=self._member_id), LeaveGroupResponse
            )

    def _coordinator(self) -> WireClient:
        return self._client.connection_to(find_coordinator(self._client, self._group_id))

    def _check(self, code: int) -> bool:
        """Whether the member can continue without joining again. Raises KafkaError."""
        if code == errors.UNKNOWN_MEMBER_ID:
            self._member_id = ""
        if code and code not in _REJOIN:
            raise KafkaError(code)
        return not code

    def _join(self, coordinator: WireClient) -> JoinGroupResponse:
        subscription = ConsumerProtocolSubscription(topics=self._topics)
        protocol = JoinGroupRequest.JoinGroupRequestProtocol(name=_RANGE, metadata=_VERSION + subscription.encode(0))
        request = JoinGroupRequest(
            group_id=self._group_id,
            session_timeout_ms=_SESSION_MS,
            rebalance_timeout_ms=_REBALANCE_MS,
            member_id=self._member_id,
            protocol_type=CONSUMER,
            protocols=[protocol],
        )
        return coordinator.ask_newest(request, JoinGroupResponse)

    def _sync(self, coordinator: WireClient, joined: JoinGroupResponse) -> SyncGroupResponse:
        assignments = []
        if joined.leader == joined.member_id and not joined.skip_assignment:
            subscriptions = {
                member.member_id: ConsumerProtocolSubscription.decode_from(member.metadata, 2, 0)[0].topics
                for member in joined.members
            }
            counts = {
                str(row.name): len(row.partitions)
                for row in self._client.metadata(
                    sorted({name for names in subscriptions.values() for name in names})
                ).topics
            }
            assignments = [
                SyncGroupRequest.SyncGroupRequestAssignment(member_id=member_id, assignment=_encoded(partitions))
                for member_id, partitions in assign_ranges(subscriptions, counts).items()
            ]
        request = SyncGroupRequest(
            group_id=self._group_id,
            generation_id=joined.generation_id,
            member_id=joined.member_id,
            protocol_type=CONSUMER,
            protocol_name=joined.protocol_name,
            assignments=assignments,
        )
        return coordinator.ask_newest(request, SyncGroupResponse)


def assign_ranges(
    subscriptions: Mapping[str, Sequence[str]], partition_counts: Mapping[str, int]
) -> dict[str, list[TopicPartition]]:
    """Divide each topic into consecutive ranges, the first members getting one more, as Kafka's RangeAssignor does."""
    assigned: dict[str, list[TopicPartition]] = {member_id: [] for member_id in subscriptions}
    for topic, count in sorted(partition_counts.items()):
        members = sorted(member_id for member_id, topics in subscriptions.items() if topic in topics)
        start = 0
        for number, member_id in enumerate(members):
            size = count // len(members) + (number < count % len(members))
            assigned[member_id] += [TopicPartition(topic, index) for index in range(start, start + size)]
            start += size
    return assigned


def _encoded(partitions: Sequence[TopicPartition]) -> bytes:
    row = ConsumerProtocolAssignment.TopicPartition
    topics = dict.fromkeys(partition.topic for partition in partitions)
    rows = [row(topic=name, partitions=[p.number for p in partitions if p.topic == name]) for name in topics]
    return _VERSION + ConsumerProtocolAssignment(assigned_partitions=rows).encode(0)
