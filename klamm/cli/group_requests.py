"""Consumer groups of a running cluster: their coordinators, members and committed offsets."""

from __future__ import annotations

import time
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final

from klamm.cli.connecting import PAUSE_S, ClusterClient
from klamm.cli.record_requests import TopicPartition
from klamm.kproto import errors
from klamm.kproto.apis import CONSUMER_GROUP_DESCRIBE
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse
from klamm.kproto.messages.list_groups import ListGroupsRequest, ListGroupsResponse
from klamm.kproto.messages.offset_fetch import OffsetFetchRequest, OffsetFetchResponse

_ONE_KEY: Final = 3
_ONE_GROUP: Final = 7
"""The last versions of FindCoordinator and OffsetFetch for a single group."""
_LOADING: Final = frozenset({errors.COORDINATOR_NOT_AVAILABLE, errors.COORDINATOR_LOAD_IN_PROGRESS})
CONSUMER: Final = "consumer"

ListedGroup = ListGroupsResponse.ListedGroup


@dataclass
class Member:
    member_id: str
    client_id: str
    host: str
    partitions: list[TopicPartition] = field(default_factory=list)


@dataclass
class Group:
    group_id: str
    state: str
    assignor: str
    coordinator: int
    members: list[Member] = field(default_factory=list)


def find_coordinator(client: ClusterClient, group_id: str, timeout_s: float = 30.0) -> int:
    """The node id of the coordinator; waits until there is one. Raises KafkaError."""
    deadline = time.monotonic() + timeout_s
    while True:
        response = client.ask(FindCoordinatorRequest(key=group_id), FindCoordinatorResponse, _ONE_KEY)
        if not response.error_code:
            return int(response.node_id)
        if response.error_code not in _LOADING or time.monotonic() >= deadline:
            raise KafkaError(response.error_code, response.error_message)
        time.sleep(PAUSE_S)


def list_groups(client: ClusterClient) -> list[ListedGroup]:
    """The consumer groups of all brokers, by name. Raises KafkaError."""
    found: dict[str, ListedGroup] = {}
    for broker in client.metadata([]).brokers:
        response = client.connection_to(broker.node_id).ask_newest(ListGroupsRequest(), ListGroupsResponse)
        if response.error_code:
            raise KafkaError(response.error_code)
        found |= {group.group_id: group for group in response.groups if group.protocol_type in ("", CONSUMER)}
    return [found[name] for name in sorted(found)]


def describe_group(client: ClusterClient, group_id: str) -> Group:
    """State and members of a group. Raises KafkaError with GROUP_ID_NOT_FOUND."""
    coordinator = find_coordinator(client, group_id)
    connection = client.connection_to(coordinator)
    if CONSUMER_GROUP_DESCRIBE in connection.versions():
        from klamm.kproto.messages.consumer_group_describe import (
            ConsumerGroupDescribeRequest,
            ConsumerGroupDescribeResponse,
        )

        request = ConsumerGroupDescribeRequest(group_ids=[group_id], include_authorized_operations=False)
        (row,) = connection.ask_newest(request, ConsumerGroupDescribeResponse).groups
        if not row.error_code:
            members = [
                Member(
                    member.member_id,
                    member.client_id,
                    member.client_host,
                    [TopicPartition(t.topic_name, n) for t in member.assignment.topic_partitions for n in t.partitions],
                )
                for member in row.members
            ]
            return Group(group_id, row.group_state, row.assignor_name, coordinator, members)
        if row.error_code != errors.GROUP_ID_NOT_FOUND:  # a classic group
            raise KafkaError(row.error_code, row.error_message)
    return _describe_classic(client, group_id, coordinator)


def _describe_classic(client: ClusterClient, group_id: str, coordinator: int) -> Group:
    from klamm.kproto.messages.describe_groups import DescribeGroupsRequest, DescribeGroupsResponse

    request = DescribeGroupsRequest(groups=[group_id])
    (row,) = client.connection_to(coordinator).ask_newest(request, DescribeGroupsResponse).groups
    if row.error_code or row.group_state == "Dead":
        raise KafkaError(
            row.error_code or errors.GROUP_ID_NOT_FOUND, row.error_message or f"Group {group_id} not found."
        )
    members = [
        Member(member.member_id, member.client_id, member.client_host, assigned_partitions(member.member_assignment))
        for member in row.members
    ]
    return Group(group_id, row.group_state, row.protocol_data, coordinator, members)


def assigned_partitions(assignment: bytes) -> list[TopicPartition]:
    """The partitions in the assignment of a classic member; none if another kind of client wrote it."""
    from klamm.kproto.consumer_protocol import ConsumerProtocolAssignment

    if len(assignment) < 2:
        return []
    try:
        decoded = ConsumerProtocolAssignment.decode_from(assignment, 2, 0)[0]
    except ProtocolError:
        return []
    return [TopicPartition(row.topic, index) for row in decoded.assigned_partitions for index in row.partitions]


def committed_offsets(client: ClusterClient, group_id: str) -> dict[TopicPartition, int]:
    """The committed offsets of a group. Raises KafkaError."""
    connection = client.connection_to(find_coordinator(client, group_id))
    request = OffsetFetchRequest(group_id=group_id, topics=None)
    while True:
        response = connection.ask_newest(request, OffsetFetchResponse, _ONE_GROUP)
        if response.error_code not in _LOADING:
            break
        time.sleep(PAUSE_S)
    if response.error_code:
        raise KafkaError(response.error_code)
    return {
        TopicPartition(topic.name, row.partition_index): row.committed_offset
        for topic in response.topics
        for row in topic.partitions
        if row.committed_offset >= 0 and not row.error_code
    }


def delete_groups(client: ClusterClient, group_ids: Iterable[str]) -> Mapping[str, int]:
    """Delete groups without members. Returns the error code of each."""
    from klamm.kproto.messages.delete_groups import DeleteGroupsRequest, DeleteGroupsResponse

    codes = {}
    for group_id in group_ids:
        connection = client.connection_to(find_coordinator(client, group_id))
        response = connection.ask_newest(DeleteGroupsRequest(groups_names=[group_id]), DeleteGroupsResponse)
        codes[group_id] = int(response.results[0].error_code)
    return codes
