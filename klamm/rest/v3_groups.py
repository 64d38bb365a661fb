"""Version 3 of the API: consumer groups, their members and lags."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, NamedTuple

from klamm.kproto import errors
from klamm.kproto.consumer_protocol import ConsumerProtocolAssignment
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from klamm.kproto.messages.describe_groups import DescribeGroupsRequest
from klamm.kproto.messages.list_groups import ListGroupsRequest
from klamm.kproto.messages.offset_fetch import OffsetFetchRequest
from klamm.rest.call import Call, Json
from klamm.rest.cluster import check
from klamm.rest.errors import RestError
from klamm.rest.v3_resources import Links
from klamm.runtime.steps import in_parts

if TYPE_CHECKING:
    from klamm.rest.cluster import Cluster
    from klamm.runtime.steps import Work

_TYPES: Final = ("classic", "consumer")
_LAGS_PER_STEP: Final = 100
_STATES: Final = {
    "PreparingRebalance": "PREPARING_REBALANCE",
    "CompletingRebalance": "COMPLETING_REBALANCE",
    "Stable": "STABLE",
    "Dead": "DEAD",
    "Empty": "EMPTY",
    "Assigning": "ASSIGNING",
    "Reconciling": "RECONCILING",
}


class Member(NamedTuple):
    member_id: str
    instance_id: str | None
    client_id: str
    assigned: frozenset[tuple[str, int]]


class Group(NamedTuple):
    group_id: str
    kind: str
    state: str
    assignor: str
    members: list[Member]


class Lag(NamedTuple):
    topic: str
    partition: int
    committed: int
    end: int
    member: Member | None


# -- reading


def _list(cluster: Cluster) -> Work[dict[str, str]]:
    """Group -> type."""
    found = {}
    for broker_id in cluster.coordinators():
        response = yield from cluster.ask(broker_id, ListGroupsRequest(types_filter=list(_TYPES)))
        if response.error_code:
            raise KafkaError(response.error_code)
        found.update({group.group_id: group.group_type for group in response.groups})
    return found


def _describe(cluster: Cluster, group_id: str, kind: str) -> Work[Group]:
    if kind == "consumer":
        request = ConsumerGroupDescribeRequest(group_ids=[group_id], include_authorized_operations=False)
        (found,) = (yield from cluster.ask_coordinator(group_id, request)).groups
        check(found)
        members = [
            Member(m.member_id, m.instance_id, m.client_id, _partitions(m.assignment.topic_partitions, "topic_name"))
            for m in found.members
        ]
        return Group(group_id, kind, found.group_state, found.assignor_name, members)
    (found,) = (yield from cluster.ask_coordinator(group_id, DescribeGroupsRequest(groups=[group_id]))).groups
    check(found)
    members = [Member(m.member_id, m.group_instance_id, m.client_id, _classic(m)) for m in found.members]
    return Group(group_id, kind, found.group_state, found.protocol_data, members)


def _partitions(topics: Any, name: str) -> frozenset[tuple[str, int]]:
    return frozenset((getattr(topic, name), index) for topic in topics for index in topic.partitions)


def _classic(member: Any) -> frozenset[tuple[str, int]]:
    """The assignment of a member of a classic group, as its leader has sent it."""
    data = bytes(member.member_assignment)
    try:
        decoded = ConsumerProtocolAssignment.decode_from(data, 2, min(int.from_bytes(data[:2], "big"), 3))[0]
    except ProtocolError:
        return frozenset()  # no consumer: for example a worker of Kafka Connect
    return _partitions(decoded.assigned_partitions, "topic")


def _group(call: Call) -> Work[Group]:
    """The group in the path. Raises RestError."""
    group_id = call.path["group"]
    kind = (yield from _list(call.cluster)).get(group_id)
    if kind is None:
        raise RestError(404, f"Consumer Group {group_id} could not be found.")
    return (yield from _describe(call.cluster, group_id, kind))


def _lags(cluster: Cluster, group: Group) -> Work[list[Lag]]:
    wanted = OffsetFetchRequest.OffsetFetchRequestGroup(group_id=group.group_id, topics=None)
    response = yield from cluster.ask_coordinator(group.group_id, OffsetFetchRequest(groups=[wanted]))
    (found,) = response.groups
    if found.error_code:
        raise KafkaError(found.error_code)
    names = {topic_id: topic.name for topic_id, topic in cluster.image.topics.by_id.items()}
    committed = {
        (topic.name or names.get(topic.topic_id, ""), row.partition_index): row.committed_offset
        for topic in found.topics
        for row in topic.partitions
        if row.committed_offset >= 0
    }
    ends = yield from cluster.broker.end_offsets(committed)
    owners = {partition: member for member in group.members for partition in member.assigned}
    return [
        Lag(*key, committed[key], ends[key].offset, owners.get(key))
        for key in sorted(committed)
        if key in ends and not ends[key].error_code
    ]


# -- responses


def groups(call: Call) -> Work[Json]:
    links, rows = Links(call), []
    for group_id, kind in sorted((yield from _list(call.cluster)).items()):
        try:
            group = yield from _describe(call.cluster, group_id, kind)
        except KafkaError as error:
            if error.code != errors.GROUP_ID_NOT_FOUND:  # just deleted
                raise
        else:
            rows.append(_row(call.cluster, links, group))
    return links.listing("KafkaConsumerGroupList", ("consumer-groups",), rows)


def group(call: Call) -> Work[Json]:
    links = Links(call)
    return _row(call.cluster, links, (yield from _group(call)))


def _row(cluster: Cluster, links: Links, group: Group) -> Json:
    path = ("consumer-groups", group.group_id)
    fields = {
        "consumer_group_id": group.group_id,
        "is_simple": not group.assignor and not group.members,
        "partition_assignor": group.assignor,
        "state": _STATES.get(group.state, "UNKNOWN"),
        "type": group.kind.upper(),
        "is_mixed_consumer_group": False,
        "coordinator": links.related("brokers", cluster.coordinator(group.group_id)),
        "consumers": links.related(*path, "consumers"),
        "lag_summary": links.related(*path, "lag-summary"),
    }
    return links.resource("KafkaConsumerGroup", path, f"/consumer-group={group.group_id}", fields)


def consumers(call: Call) -> Work[Json]:
    links, found = Links(call), (yield from _group(call))
    path, rows = ("consumer-groups", found.group_id, "consumers"), []
    for member in found.members:
        fields = {
            "consumer_group_id": found.group_id,
            "consumer_id": member.member_id,
            "instance_id": member.instance_id,
            "client_id": member.client_id,
            "assignments": links.related(*path, member.member_id, "assignments"),
        }
        name = f"/consumer-group={found.group_id}/consumer={member.member_id}"
        rows.append(links.resource("KafkaConsumer", (*path, member.member_id), name, fields))
    return links.listing("KafkaConsumerList", path, rows)


def lags(call: Call) -> Work[Json]:
    links, found = Links(call), (yield from _group(call))
    rows: list[Json] = []
    for part in in_parts((yield from _lags(call.cluster, found)), _LAGS_PER_STEP):
        rows += [_lag(links, found.group_id, lag) for lag in part]
        yield
    return links.listing("KafkaConsumerLagList", ("consumer-groups", found.group_id, "lags"), rows)


def lag(call: Call) -> Work[Json]:
    links, found = Links(call), (yield from _group(call))
    wanted = (call.path["topic"], call.number("partition"))
    for row in (yield from _lags(call.cluster, found)):
        if (row.topic, row.partition) == wanted:
            return _lag(links, found.group_id, row)
    raise RestError(404, f"group {found.group_id} has no offset for {wanted[0]}-{wanted[1]}")


def _lag(links: Links, group_id: str, lag: Lag) -> Json:
    member = lag.member
    fields = {
        "consumer_group_id": group_id,
        "topic_name": lag.topic,
        "partition_id": lag.partition,
        "current_offset": lag.committed,
        "log_end_offset": lag.end,
        "lag": lag.end - lag.committed,
        "consumer_id": "" if member is None else member.member_id,
        "instance_id": None if member is None else member.instance_id,
        "client_id": "" if member is None else member.client_id,
    }
    path = ("consumer-groups", group_id, "lags", lag.topic, "partitions", lag.partition)
    name = f"/consumer-group={group_id}/lag={lag.topic}/partition={lag.partition}"
    return links.resource("KafkaConsumerLag", path, name, fields)


def lag_summary(call: Call) -> Work[Json]:
    links, found = Links(call), (yield from _group(call))
    rows = yield from _lags(call.cluster, found)
    if not rows:
        raise RestError(404, "Consumer group offsets could not be found.")
    worst = max(rows, key=lambda row: row.end - row.committed)
    member, path = worst.member, ("consumer-groups", found.group_id)
    member_id = "" if member is None else member.member_id
    fields = {
        "consumer_group_id": found.group_id,
        "max_lag_consumer_id": member_id,
        "max_lag_instance_id": None if member is None else member.instance_id,
        "max_lag_client_id": "" if member is None else member.client_id,
        "max_lag_topic_name": worst.topic,
        "max_lag_partition_id": worst.partition,
        "max_lag": worst.end - worst.committed,
        "total_lag": sum(row.end - row.committed for row in rows),
        "max_lag_consumer": links.related(*path, "consumers", member_id),
        "max_lag_partition": links.related("topics", worst.topic, "partitions", worst.partition),
    }
    name = f"/consumer-groups={found.group_id}/lag-summary"
    return links.resource("KafkaConsumerGroupLagSummary", (*path, "lag-summary"), name, fields)
