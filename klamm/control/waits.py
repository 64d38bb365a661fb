"""The control `wait`. Each kind has an attempt that raises NotYet with what it saw."""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import Awaitable, Iterable, Mapping
from typing import Any, Final

from klamm.client import groups, offsets
from klamm.client.routing import NoSuchPartition, find_topic, partitions_of
from klamm.control.errors import BAD_ARGUMENT, ClusterError, ControlError, NotYet
from klamm.control.fetches import fetched_since, watch_fetches
from klamm.control.groups import check_stable, epoch_of, group_of, on_coordinator
from klamm.control.inside import Inside, per_engine
from klamm.control.order import Order
from klamm.control.presence import Presence
from klamm.control.records import committed_reader, count_records
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.request import TopicPartition
from klamm.runtime.steps import Work
from klamm.tuples import NamedTuple

_KINDS: Final = "group [members], group lag [topic], topic [records], fault [hits]"
_COUNTED_MAX: Final = 10_000
"""So many records of a lag are read and counted, beyond what is awaited."""


async def wait(
    order: Order,
    *,
    group: str | None = None,
    members: int | None = None,
    lag: int | None = None,
    topic: str | None = None,
    records: int | None = None,
    fault: int | None = None,
    hits: int | None = None,
) -> dict[str, Any]:
    given = {name for name, value in locals().items() if value is not None} - {"order"}
    if group is not None and given <= {"group", "members"}:
        return await _wait_until_stable(order, group, members)
    if group is not None and lag is not None and given <= {"group", "lag", "topic"}:
        return await order.until(lambda: _existing(on_coordinator(order, group, _lag, lag, topic)))
    if topic is not None and given <= {"topic", "records"}:
        return await _wait_for_records(order, topic, 1 if records is None else records)
    if fault is not None and given <= {"fault", "hits"}:
        from klamm.control.faults import wait_for_hits

        return await wait_for_hits(order, fault, 1 if hits is None else hits)
    raise ControlError(BAD_ARGUMENT, f"wait takes one of: {_KINDS}; not {' '.join(sorted(given)) or 'nothing'}")


async def _existing(attempt: Awaitable[dict[str, Any]]) -> dict[str, Any]:
    """A group may come into being during the wait."""
    try:
        return await attempt
    except KafkaError as error:
        if error.code == errors.GROUP_ID_NOT_FOUND:
            raise NotYet(error.message) from None
        raise


def _names(partitions: Iterable[TopicPartition]) -> str:
    names = [f"{topic}-{index}" for topic, index in sorted(partitions)]
    return ", ".join(names[:10]) + (f" and {len(names) - 10} more" if len(names) > 10 else "")


@per_engine
def _group_type(inside: Inside, group_id: str) -> Work[str]:
    yield from ()
    return group_of(inside, group_id).type_name


@per_engine
def _subscribed(inside: Inside, group_id: str) -> Work[set[TopicPartition]]:
    yield from ()
    group, topics = group_of(inside, group_id), inside.broker.metadata.image.topics.by_name
    if group.is_empty or getattr(group, "subscribed_topics", ()) is None:  # classic members need not be consumers
        return set()
    return {(name, index) for name, each in topics.items() if group.is_subscribed(name) for index in each.partitions}


# -- a stable group --


class _Stable(NamedTuple):
    """`unplaced`: the client ids and partitions of members that have no committed offset in the log."""

    shown: dict[str, Any]
    changed_ms: int
    unplaced: set[tuple[str, TopicPartition]]


async def _wait_until_stable(order: Order, group_id: str, count: int | None) -> dict[str, Any]:
    async def attempt() -> dict[str, Any]:
        try:
            stable = await on_coordinator(order, group_id, _stable, count)
        except KafkaError as error:
            if error.code != errors.GROUP_ID_NOT_FOUND:
                raise
            if count == 0:
                return {"group": group_id, "type": None, "state": "Dead", "epoch": 0, "members": []}
            raise NotYet(error.message) from None
        if stable.unplaced and (missing := await _not_fetched(order, group_id, stable)):
            raise NotYet(f"group {group_id} is stable, but has not fetched {_names(missing)}", stable.shown)
        return stable.shown

    await order.on_brokers(watch_fetches, id(order), True)
    try:
        return await order.until(attempt)
    finally:
        with contextlib.suppress(KafkaError, ClusterError):
            await order.on_brokers(watch_fetches, id(order), False)


async def _not_fetched(order: Order, group_id: str, stable: _Stable) -> set[TopicPartition]:
    if stable.shown["type"] == groups.SHARE:
        return {key[1] for key in stable.unplaced}.difference(*await order.on_brokers(_shared, group_id))
    # Members of other groups may have the same client id: then all of them must have fetched.
    fetched = sum(await order.on_brokers(fetched_since, id(order), stable.changed_ms), Counter())
    readers = sum(await order.on_brokers(_readers, stable.unplaced), Counter())
    return {key[1] for key in stable.unplaced if fetched[key] < max(readers[key], 1)}


@per_engine
def _shared(inside: Inside, group_id: str) -> Work[list[TopicPartition]]:
    """The partitions of a share group whose first offset this broker has chosen."""
    yield
    known = inside.broker.shares.partitions if inside.broker.has_shares else []
    loaded = [each.partition for each in known if each.key.group_id == group_id and each.is_loaded]
    return [(partition.topic, partition.index) for partition in loaded]


def _stable(inside: Inside, group_id: str, count: int | None) -> Work[_Stable]:
    kind = yield from _group_type(inside, group_id)
    described = yield from inside.run(groups.describe_group(group_id, [kind]))
    members = described.members
    shown = {
        "group": group_id,
        "type": described.type,
        "state": described.state,
        "epoch": _epoch(inside, described),
        "members": [
            {"member_id": each.member_id, "client_id": each.client_id, "partitions": _by_topic(each.partitions)}
            for each in members
        ],
    }
    if len(members) != count and (count is not None or not members):
        expected = "" if count is None else f", not {count}"
        raise NotYet(f"group {group_id} has {len(members)} member{'s' * (len(members) != 1)}{expected}", shown)
    if not members:
        return _Stable(shown, 0, set())
    try:
        _check_assigned(inside, described)
    except NotYet as missing:
        raise NotYet(missing.reason, shown) from None
    held = {(each.client_id, partition) for each in members for partition in each.partitions}
    free = (yield from _subscribed(inside, group_id)) - {key[1] for key in held}
    if described.state != "Stable" or free:
        what = "its partitions" if described.state != "Stable" else _names(free)
        raise NotYet(f"group {group_id} has not assigned {what}", shown)
    committed = yield from inside.run(groups.committed_offsets(group_id, described.type))
    ranges = yield from inside.run(offsets.log_ranges(committed.keys() & {key[1] for key in held}))
    placed = {one for one, (start, end) in ranges.items() if start <= committed[one].offset <= end}
    unplaced = {key for key in held if key[1] not in placed}
    return _Stable(shown, _changed_ms(inside, group_id), unplaced)


@per_engine
def _epoch(inside: Inside, group: groups.Group) -> int:
    return epoch_of(group_of(inside, group.group_id))


@per_engine
def _check_assigned(inside: Inside, group: groups.Group) -> None:
    check_stable(group_of(inside, group.group_id))


@per_engine
def _changed_ms(inside: Inside, group_id: str) -> int:
    events = inside.broker.groups.events.after(0, group_id)
    return events[-1].time_ms if events else 0


def _by_topic(partitions: Iterable[TopicPartition]) -> dict[str, list[int]]:
    topics: dict[str, list[int]] = {}
    for name, index in sorted(partitions):
        topics.setdefault(name, []).append(index)
    return topics


@per_engine
def _readers(inside: Inside, keys: set[tuple[str, TopicPartition]]) -> Work[Counter[tuple[str, TopicPartition]]]:
    """How many connected members of this broker's groups have these client ids and partitions."""
    readers, clients = Counter[tuple[str, TopicPartition]](), {key[0] for key in keys}
    for group in [group for shard in inside.broker.groups.runtime.shards for group in shard.groups.values()]:
        if group.type_name != groups.SHARE and any(each.client_id in clients for each in group.members.values()):
            for each in (yield from inside.run(groups.describe_group(group.group_id, [group.type_name]))).members:
                if inside.kept(Presence).is_connected((group.group_id, each.member_id)):
                    readers.update(key for one in each.partitions if (key := (each.client_id, one)) in keys)
    return readers


# -- a lag --


def _lag(inside: Inside, group_id: str, allowed: int, topic: str | None) -> Work[dict[str, Any]]:
    """Counts records, as offsets also count the markers of transactions, and aborted and compacted records."""
    kind = yield from _group_type(inside, group_id)
    committed = yield from inside.run(groups.committed_offsets(group_id, kind))
    partitions = committed.keys() | (yield from _subscribed(inside, group_id))
    if topic is not None:
        partitions = set((yield from _partitions(inside, topic)))
    if not partitions:
        raise NotYet(f"group {group_id} has neither offsets nor a subscription to a topic that exists")
    rows: list[dict[str, Any]] = []
    for partition in sorted(partitions):
        offset = committed.get(partition)
        reader = yield from inside.run(committed_reader({partition: 0 if offset is None else offset.offset}))
        unread = yield from inside.run(count_records(reader, allowed + _COUNTED_MAX))
        if offset is not None and offset.lag is not None:  # a share group has acknowledged some after its offset
            unread = min(unread, offset.lag)
        rows.append({"topic": partition[0], "partition": partition[1], "offset": offset and offset[0], "lag": unread})
    shown: dict[str, Any] = {"group": group_id, "lag": sum(row["lag"] for row in rows), "partitions": rows}
    if shown["lag"] > allowed:
        behind = _names((row["topic"], row["partition"]) for row in rows if row["lag"])
        raise NotYet(f"group {group_id} has a lag of {shown['lag']}, in {behind}", shown)
    return shown


def _partitions(inside: Inside, topic: str) -> Work[list[TopicPartition]]:
    try:
        return list((yield from inside.run(partitions_of([topic]))))
    except NoSuchPartition as error:
        raise NotYet(error.message) from None


# -- records --


class _Counted(NamedTuple):
    """How far a topic has been read."""

    topic_id: bytes = b""
    positions: Mapping[TopicPartition, int] = {}
    records: int = 0


async def _wait_for_records(order: Order, topic: str, count: int) -> dict[str, Any]:
    counted = _Counted()

    async def attempt() -> dict[str, Any]:
        nonlocal counted
        counted = await order.on_any(_count, topic, counted)
        shown = {"topic": topic, "records": counted.records}
        if counted.records < count:
            raise NotYet(f"topic {topic} has {counted.records} of {count} committed records", shown)
        return shown

    return await order.until(attempt)


def _count(inside: Inside, topic: str, before: _Counted) -> Work[_Counted]:
    partitions = yield from _partitions(inside, topic)
    topic_id = (yield from inside.run(find_topic(topic))).topic_id
    if topic_id != before.topic_id:
        before = _Counted()
    reader = yield from inside.run(committed_reader({one: before.positions.get(one, 0) for one in partitions}))
    count = yield from inside.run(count_records(reader))
    return _Counted(topic_id, reader.positions, before.records + count)
