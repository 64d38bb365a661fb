"""Version 3 of the API: consumer groups, their members and lags."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from klamm.client.groups import CLASSIC, CONSUMER, Group, Member, describe_group, group_lag, list_groups
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.rest.call import Call
from klamm.rest.errors import RestError
from klamm.rest.v3_resources import Links
from klamm.rest.values import Json
from klamm.runtime.steps import in_parts

if TYPE_CHECKING:
    from klamm.runtime.steps import Work

_TYPES: Final = (CONSUMER, CLASSIC)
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


class Lag(NamedTuple):
    topic: str
    partition: int
    committed: int
    end: int
    member: Member | None


def _group(call: Call) -> Work[Group]:
    """The group in the path. Raises RestError."""
    try:
        return (yield from call.cluster.run(describe_group(call.path["group"], _TYPES)))
    except KafkaError as error:
        if error.code == errors.GROUP_ID_NOT_FOUND:
            raise RestError(404, f"Consumer Group {call.path['group']} could not be found.") from None
        raise


def _lags(call: Call, group: Group) -> Work[list[Lag]]:
    """Those of the partitions that have an offset and can be read."""
    return [
        Lag(*row.partition, row.committed.offset, row.end, row.member)
        for row in (yield from call.cluster.run(group_lag(group)))
        if row.committed is not None and row.end is not None
    ]


def groups(call: Call) -> Work[Json]:
    links, rows = Links(call), []
    for listed in (yield from call.cluster.run(list_groups())):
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


def group(call: Call) -> Work[Json]:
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
    for part in in_parts((yield from _lags(call, found)), _LAGS_PER_STEP):
        rows += [_lag(links, found.group_id, lag) for lag in part]
        yield
    return links.listing("KafkaConsumerLagList", ("consumer-groups", found.group_id, "lags"), rows)


def lag(call: Call) -> Work[Json]:
    links, found = Links(call), (yield from _group(call))
    wanted = (call.path["topic"], call.number("partition"))
    for row in (yield from _lags(call, found)):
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
    rows = yield from _lags(call, found)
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
