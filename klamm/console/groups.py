"""Groups with their members, offsets and lag. `cluster` is always a client that acts as the requesting user."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final

from klamm.client.groups import (
    Group,
    GroupLag,
    ListedGroup,
    Member,
    committed_partitions,
    describe_group,
    lag_in_topics,
    list_groups,
)
from klamm.client.operation import Incomplete
from klamm.client.reading import ABORTED, RecordPace, fetch_marked, open_batch
from klamm.console.errors import ConsoleError
from klamm.console.rebalance_history import by_topic, member_names
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError, ProtocolError

if TYPE_CHECKING:
    from klamm.client.operation import Operation
    from klamm.console.cluster import Cluster
    from klamm.console.parameters import Parameters
    from klamm.kproto.request import TopicPartition
    from klamm.runtime.steps import Work

Json = dict[str, Any]

ROWS_MAX: Final = 500
_TIMED_MAX: Final = 100
"""The maximum number of partitions for which the time lag is computed. Each partition costs a fetch."""
_AGE_FETCH_BYTES: Final = (1, 16_384, 262_144)
"""The sizes of the fetches that look for a group's next record. It is usually in the first batch."""


def page(cluster: Cluster, parameters: Parameters) -> Work[Json]:
    """Return one page of the group list. The parameter `topic` selects groups with committed offsets in that topic."""
    search, topic = parameters.text("search", "").casefold(), parameters.text("topic", "")
    offset, limit = parameters.number("offset", 0), parameters.number("limit", 100, 1, ROWS_MAX)
    cluster = cluster.waiting_once()
    groups = [group for group in (yield from cluster.run(list_groups())) if search in group.group_id.casefold()]
    if topic:
        groups = yield from cluster.run(_reading(groups, topic))
    rows = []
    for group in groups[offset : offset + limit]:
        rows += [(yield from cluster.run(_row(group, topic)))]
    return {"total": len(groups), "offset": offset, "groups": rows}


def _reading(groups: list[ListedGroup], topic: str) -> Operation[list[ListedGroup]]:
    reading = []
    for group in groups:
        partitions = yield from committed_partitions(group.group_id, group.type)
        if any(name == topic for name, _ in partitions):
            reading.append(group)
    return reading


def _row(listed: ListedGroup, topic: str) -> Operation[Json]:
    row: Json = {"id": listed.group_id, "type": listed.type, "state": listed.state}
    try:
        group = yield from describe_group(listed.group_id, [listed.type])
        lag = yield from lag_in_topics(group)
    except KafkaError as error:
        if error.code != errors.GROUP_ID_NOT_FOUND:  # that means that it has just been deleted
            yield Incomplete(f"the members and lag of group {listed.group_id} cannot be read ({error})")
        return row
    topics = sorted({each.topic for each in lag.partitions if each.member or topic in ("", each.topic)})
    totals = _totals(lag.in_topic(topic) if topic else lag)
    return {**row, "members": len(group.members), "topics": topics[:20], "topic_count": len(topics), **totals}


def _totals(lag: GroupLag) -> Json:
    return {"lag": lag.total(counts_deleted=False), "unknown_lags": lag.unknown_count}


def existing(cluster: Cluster, group_id: str) -> Work[Group]:
    """Describe a group. Raises ConsoleError if the group does not exist."""
    try:
        return (yield from cluster.run(describe_group(group_id)))
    except KafkaError as error:
        if error.code == errors.GROUP_ID_NOT_FOUND:
            raise ConsoleError(404, f"there is no group {group_id!r}") from None
        raise


def describe(cluster: Cluster, parameters: Parameters) -> Work[Json]:
    """Describe a group's members, and its offset and lag in each partition."""
    group_id = parameters.text("id")
    offset, limit = parameters.number("offset", 0), parameters.number("limit", ROWS_MAX, 1, 10 * ROWS_MAX)
    if (order := parameters.text("sort", "topic")) not in ("topic", "lag"):
        raise ConsoleError(400, f"partitions can be sorted by topic or lag, not by {order[:100]!r}")
    group = yield from existing(cluster, group_id)
    lag = yield from cluster.run(lag_in_topics(group))
    partitions = sorted(lag.partitions, key=lambda each: -(each.unread or 0)) if order == "lag" else lag.partitions
    names = member_names({member.member_id: member.client_id for member in group.members})
    rows = [
        {
            "topic": each.topic,
            "partition": each.partition_index,
            "committed": None if each.committed is None else each.committed.offset,
            "metadata": "" if each.committed is None else each.committed.metadata,
            "start": each.start,
            "end": each.end,
            "lag": each.unread,
            "member": None if each.member is None else each.member.member_id,
        }
        for each in partitions[offset : offset + limit]
    ]
    yield from cluster.run(_add_ages(rows, cluster.broker.kafka_clock.time_ms()))
    return {
        "id": group_id,
        "type": group.type,
        "state": group.state,
        "epoch": group.epoch,
        "assignor": group.assignor,
        "members": [_member(member) | {"name": names[member.member_id]} for member in group.members],
        "topics": sorted({each.topic for each in lag.partitions}),
        **_totals(lag),
        "total": len(lag.partitions),
        "offset": offset,
        "partitions": rows,
        "coordinator": group.coordinator,
    }


def _member(member: Member) -> Json:
    row = {
        "id": member.member_id,
        "instance": member.instance_id,
        "client": member.client_id,
        "host": member.host.removeprefix("/"),
        "assigned": by_topic(member.partitions),
    }
    return row if member.subscribed is None else {**row, "epoch": member.epoch, "subscribed": member.subscribed}


def _add_ages(rows: list[Json], now_ms: int) -> Operation[None]:
    """Add the time lag (`lag_ms`) to each row: the age of the first record that the group has not consumed."""
    for row in rows:
        row["lag_ms"] = 0 if row["lag"] == 0 else None
    for row in [row for row in rows if row["lag"]][:_TIMED_MAX]:
        with suppress(KafkaError, ProtocolError):
            position = max(row["committed"], row["start"] or 0)
            row["lag_ms"] = yield from _next_age((row["topic"], row["partition"]), position, row["end"], now_ms)


def _next_age(partition: TopicPartition, position: int, end: int, now_ms: int) -> Operation[int | None]:
    """Return the age of the first record from `position` on that is not aborted, or None if that is unknown.

    The age is 0 if only transaction markers and aborted records are left.
    """
    pace = RecordPace()
    for size_bytes in _AGE_FETCH_BYTES:
        for batch, state in (yield from fetch_marked(partition, position, size_bytes)).batches():
            if not batch.is_control and state != ABORTED:
                for record in (yield from open_batch(batch)):
                    if record.offset >= position:
                        return max(now_ms - record.timestamp, 0) if record.timestamp >= 0 else None
                    if pace.is_over(record):
                        yield
            position = batch.next_offset
            yield
        if position >= end:
            return 0
    return None
