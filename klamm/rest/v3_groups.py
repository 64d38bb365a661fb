"""Version 3 of the API: consumer groups, their members and lags."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

from klamm.client.groups import (
    CLASSIC,
    CONSUMER,
    Group,
    Member,
    PartitionLag,
    describe_group,
    group_lag,
    list_groups,
)
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.rest.call import RestCall
from klamm.rest.errors import RestError
from klamm.rest.v3_resources import Links, rows_of
from klamm.rest.values import Json
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.runtime.steps import Work

_TYPES: Final = (CONSUMER, CLASSIC)
_STATES: Final = {
    "PreparingRebalance": "PREPARING_REBALANCE",
    "CompletingRebalance": "COMPLETING_REBALANCE",
    "Stable": "STABLE",
    "Dead": "DEAD",
    "Empty": "EMPTY",
    "Assigning": "ASSIGNING",
    "Reconciling": "RECONCILING",
}


class Lag(NamedTuple):
    topic: str
    partition: int
    committed: int
    end: int
    member: Member | None


def _group(call: RestCall) -> Work[Group]:
    """Describe the group named in the path. Raises RestError if it does not exist."""
    try:
        return (yield from call.cluster.run(describe_group(call.path["group"], _TYPES)))
    except KafkaError as error:
        if error.code == errors.GROUP_ID_NOT_FOUND:
            raise RestError(404, f"Consumer Group {call.path['group']} could not be found.") from None
        raise


def _lags(call: RestCall, group: Group, only: tuple[str, int] | None = None) -> Work[list[Lag]]:
    """Return the lag of each partition that has a committed offset. With `only`, the others may be missing."""

    def has_wanted(rows: Iterable[PartitionLag]) -> bool:
        return any((row.topic, row.partition_index) == only and row.committed and row.end is not None for row in rows)

    rows = yield from call.run_whole(group_lag(group), has_wanted)
    return [
        Lag(row.topic, row.partition_index, row.committed.offset, row.end, row.member)
        for row in rows
        if row.committed is not None and row.end is not None
    ]


def groups(call: RestCall) -> Work[Json]:
    links, rows = Links(call), []
    for listed in (yield from call.run_whole(list_groups())):
        if listed.type not in _TYPES:
            continue
        try:
            group = yield from call.cluster.run(describe_group(listed.group_id, [listed.type]))
        except KafkaError as error:
            if error.code != errors.GROUP_ID_NOT_FOUND:  # just deleted
                raise
        else:
            rows.append(_row(links, group))
    return links.listing("KafkaConsumerGroupList", ("consumer-groups",), rows)


def group(call: RestCall) -> Work[Json]:
    links = Links(call)
    return _row(links, (yield from _group(call)))


def _row(links: Links, group: Group) -> Json:
    path = ("consumer-groups", group.group_id)
    fields = {
        "consumer_group_id": group.group_id,
        "is_simple": not group.assignor and not group.members,
        "partition_assignor": group.assignor,
        "state": _STATES.get(group.state, "UNKNOWN"),
        "type": group.type.upper(),
        "is_mixed_consumer_group": False,
        "coordinator": links.related("brokers", group.coordinator),
        "consumers": links.related(*path, "consumers"),
        "lag_summary": links.related(*path, "lag-summary"),
    }
    return links.resource("KafkaConsumerGroup", path, f"/consumer-group={group.group_id}", fields)


def consumers(call: RestCall) -> Work[Json]:
    links, described = Links(call), (yield from _group(call))
    rows = yield from rows_of(described.members, lambda member: _consumer(links, described.group_id, member))
    return links.listing("KafkaConsumerList", ("consumer-groups", described.group_id, "consumers"), rows)


def consumer(call: RestCall) -> Work[Json]:
    links = Links(call)
    return _consumer(links, call.path["group"], (yield from _member(call)))


def _member(call: RestCall) -> Work[Member]:
    """Return the group member named in the path. Raises RestError if it does not exist."""
    for member in (yield from _group(call)).members:
        if member.member_id == call.path["consumer"]:
            return member
    raise RestError(404, f"Consumer {call.path['consumer']} could not be found in group {call.path['group']}.")


def _consumer(links: Links, group_id: str, member: Member) -> Json:
    path = ("consumer-groups", group_id, "consumers", member.member_id)
    fields = {
        "consumer_group_id": group_id,
        "consumer_id": member.member_id,
        "instance_id": member.instance_id,
        "client_id": member.client_id,
        "assignments": links.related(*path, "assignments"),
    }
    return links.resource("KafkaConsumer", path, f"/consumer-group={group_id}/consumer={member.member_id}", fields)


def assignments(call: RestCall) -> Work[Json]:
    links, group_id, member = Links(call), call.path["group"], (yield from _member(call))
    rows = yield from rows_of(member.partitions, lambda each: _assignment(links, group_id, member.member_id, *each))
    path = ("consumer-groups", group_id, "consumers", member.member_id, "assignments")
    return links.listing("KafkaConsumerAssignmentList", path, rows)


def assignment(call: RestCall) -> Work[Json]:
    links, member = Links(call), (yield from _member(call))
    topic, index = call.path["topic"], call.number("partition")
    if (topic, index) not in member.partitions:
        raise RestError(404, f"{topic}-{index} is not assigned to consumer {member.member_id}.")
    return _assignment(links, call.path["group"], member.member_id, topic, index)


def _assignment(links: Links, group_id: str, member_id: str, topic: str, index: int) -> Json:
    fields = {
        "consumer_group_id": group_id,
        "consumer_id": member_id,
        "topic_name": topic,
        "partition_id": index,
        "partition": links.related("topics", topic, "partitions", index),
        "lag": links.related("consumer-groups", group_id, "lags", topic, "partitions", index),
    }
    path = ("consumer-groups", group_id, "consumers", member_id, "assignments", topic, "partitions", index)
    name = f"/consumer-group={group_id}/consumer={member_id}/assignment={topic}/partition={index}"
    return links.resource("KafkaConsumerAssignment", path, name, fields)


def lags(call: RestCall) -> Work[Json]:
    links, described = Links(call), (yield from _group(call))
    rows = yield from rows_of((yield from _lags(call, described)), lambda lag: _lag(links, described.group_id, lag))
    return links.listing("KafkaConsumerLagList", ("consumer-groups", described.group_id, "lags"), rows)


def lag(call: RestCall) -> Work[Json]:
    links, described = Links(call), (yield from _group(call))
    topic, index = call.path["topic"], call.number("partition")
    for row in (yield from _lags(call, described, (topic, index))):
        if (row.topic, row.partition) == (topic, index):
            return _lag(links, described.group_id, row)
    raise RestError(404, f"group {described.group_id} has no offset for {topic}-{index}")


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


def lag_summary(call: RestCall) -> Work[Json]:
    links, described = Links(call), (yield from _group(call))
    rows = yield from _lags(call, described)
    if not rows:
        raise RestError(404, "Consumer group offsets could not be found.")
    worst = max(rows, key=lambda row: row.end - row.committed)
    member, path = worst.member, ("consumer-groups", described.group_id)
    member_id = "" if member is None else member.member_id
    fields = {
        "consumer_group_id": described.group_id,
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
    name = f"/consumer-groups={described.group_id}/lag-summary"
    return links.resource("KafkaConsumerGroupLagSummary", (*path, "lag-summary"), name, fields)
