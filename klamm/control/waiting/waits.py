"""The `wait` control. Each kind of wait repeats a check that raises NotYet with what it observed.

A wait that cannot tell whether its condition holds keeps waiting, and its timeout says why. A false success would let a
test pass that has checked nothing.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from collections.abc import Awaitable, Collection, Iterable
from typing import Final

from klamm.client import groups, offsets
from klamm.client.completeness import partition_names
from klamm.client.share_progress import finished_offsets
from klamm.control import results
from klamm.control.call import ControlCall
from klamm.control.catching_up import finders
from klamm.control.catching_up.barrier import catch_up
from klamm.control.disruptions.groups import check_stable, epoch_of, group_of, on_coordinator
from klamm.control.engine_interface import PartitionReader
from klamm.control.errors import BAD_ARGUMENT, NOT_FOUND, ControlError, NotYet
from klamm.control.names import misspelling_of
from klamm.control.node_context import NodeContext, per_engine
from klamm.control.tracking.consumers import former_topics, reads_of
from klamm.control.tracking.fetches import fetched_since, watch_fetches
from klamm.control.tracking.ledger import Ledger, watch_share_group
from klamm.control.tracking.member_tracker import tracker_of
from klamm.control.waiting.lag import Lag, explanations, lags_of
from klamm.control.waiting.lag_doubts import check_input_read, uncommitted_partitions
from klamm.control.waiting.partitions import awaited_partitions, partitions_anywhere
from klamm.control.waiting.record_counts import check_max_records, wait_for_records
from klamm.findings import Kind
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.request import TopicPartition
from klamm.runtime.steps import Work
from klamm.system.humanize import counted
from klamm.tuples import NamedTuple

_KINDS: Final = (
    "group [members] [topic] [disconnected_ok] [missing_ok], group lag [topic [partition]], "
    "topic [partition] [records] [max_records [during]], in_sync [topic], fault [hits]"
)
_OF_RECORDS: Final = {"topic", "partition", "records"}
_COUNTED_MAX: Final = 10_000
"""The number of records beyond the allowed lag after which a wait stops counting in a partition."""


async def wait(
    call: ControlCall,
    *,
    group: str | None,
    members: int | None,
    lag: int | None,
    topic: str | None,
    partition: int | None,
    records: int | None,
    fault: int | None,
    hits: int | None,
    max_records: int | None,
    disconnected_ok: bool,
    missing_ok: bool,
    during: int | None,
    in_sync: bool,
    excuses: bool = False,
) -> results.GroupState | results.GroupLag | results.RecordCount | results.InSync | results.RuleState:
    given = {name for name, value in locals().items() if value is not None and value is not False} - {"call"}
    if missing_ok and members != 0:
        raise ControlError(BAD_ARGUMENT, "missing_ok needs members=0: a group that does not exist has no members")
    if group is not None and given <= {"group", "members", "topic", "disconnected_ok", "missing_ok"}:
        await catch_up(call)
        return await _wait_until_stable(
            call, group, members, topic, disconnected_ok=disconnected_ok, missing_ok=missing_ok
        )
    if partition is not None and topic is None:
        raise ControlError(BAD_ARGUMENT, "needs a topic if it has a partition", prefix="wait ")
    if group is not None and lag is not None and given <= {"group", "lag", "topic", "partition"}:
        await catch_up_with_group(call, group, topic, partition)
        return await _wait_for_lag(call, group, lag, topic, partition)
    if topic is not None and max_records is not None and given <= {*_OF_RECORDS, "max_records", "during"}:
        return await check_max_records(call, topic, partition, records or 0, max_records, during)
    if topic is not None and given <= _OF_RECORDS:
        if records == 0:
            way_out = "To assert that there is none, use expect with an empty list, or max_records=0"
            raise ControlError(BAD_ARGUMENT, f"records=0 is a minimum, which any topic satisfies. {way_out}")
        await catch_up(call, finders.of_topic(topic, partition))
        return await wait_for_records(call, topic, partition, records or 1)
    if in_sync and given <= {"in_sync", "topic"}:
        from klamm.control.waiting.in_sync import wait_until_in_sync

        return await wait_until_in_sync(call, topic)
    if fault is not None and given <= {"fault", "hits", "excuses"}:
        from klamm.control.disruptions.faults import wait_for_hits

        return await wait_for_hits(call, fault, 1 if hits is None else hits, excuses=excuses)
    raise ControlError(
        BAD_ARGUMENT, f"takes one of: {_KINDS}; not {' '.join(sorted(given)) or 'nothing'}", prefix="wait "
    )


async def _existing(attempt: Awaitable[_CaughtUp]) -> _CaughtUp:
    """Await `attempt`, and turn GROUP_ID_NOT_FOUND into NotYet, because the group may be created during the wait."""
    try:
        return await attempt
    except KafkaError as error:
        if error.code == errors.GROUP_ID_NOT_FOUND:
            raise NotYet(error.message) from None
        raise


@per_engine(lambda engine: engine.group_type)
def _group_type(context: NodeContext, group_id: str) -> Work[str]:
    yield from ()
    return group_of(context, group_id).type_name


@per_engine(lambda engine: engine.subscribed)
def subscribed(context: NodeContext, group_id: str) -> Work[set[TopicPartition]]:
    yield from ()
    group, topics = group_of(context, group_id), context.broker.metadata.image.topics.by_name
    if group.is_empty or getattr(group, "subscribed_topics", ()) is None:  # classic members need not be consumers
        return set()
    return {(name, index) for name, each in topics.items() if group.is_subscribed(name) for index in each.partitions}


# -- a stable group --


class _Stable(NamedTuple):
    """A stable group, as its coordinator sees it.

    - `unplaced` has the (client id, partition) pairs for the assigned partitions that have no valid committed offset.
    - `awaited` has the partitions that the wait requires the members to own. All of them are assigned.
    """

    state: results.GroupState
    changed_ms: int
    unplaced: set[tuple[str, TopicPartition]]
    awaited: set[TopicPartition]
    warning: str = ""


async def _wait_until_stable(
    call: ControlCall, group_id: str, count: int | None, topic: str | None, *, disconnected_ok: bool, missing_ok: bool
) -> results.GroupState:
    if count == 0 and topic is not None:
        raise ControlError(BAD_ARGUMENT, "topic has no effect with members=0: a group without members reads nothing")

    async def attempt() -> results.GroupState:
        try:
            stable = await on_coordinator(
                call, group_id, _stable, count, topic, disconnected_ok, sorted(call.cluster.disturbed)
            )
        except KafkaError as error:
            if error.code != errors.GROUP_ID_NOT_FOUND:
                raise
            if count == 0:
                if not missing_ok:
                    await _check_missing_group(call, group_id)
                return {"group": group_id, "type": None, "state": "Dead", "epoch": 0, "members": []}
            raise NotYet(error.message) from None
        if new := await partitions_anywhere(call, {name for name, _ in stable.awaited}) - stable.awaited:
            raise NotYet(f"group {group_id} has not assigned {partition_names(new)}", stable.state)
        if stable.unplaced:
            await _check_fetched(call, group_id, stable)
        if stable.warning:
            call.add_finding(Kind.ABSENT_MEMBER, f"wait: {stable.warning}")
        return stable.state

    try:
        await call.run_on_brokers(watch_fetches, id(call), True)
        return await call.retry(attempt)
    finally:
        await call.cluster.run_even_if_paused(watch_fetches, id(call), False)


async def _check_missing_group(call: ControlCall, group_id: str) -> None:
    """Raise ControlError if a group has never existed, because a misspelled name would satisfy `members=0` too."""
    if group_id in call.cluster.singleton(Ledger).earlier_groups or any(
        await call.run_on_brokers(former_topics, group_id)
    ):
        return
    reads = await reads_of(call.cluster)
    if not reads.is_complete or any(name == group_id for _, name in reads.consumers):  # a client may have deleted it
        return
    meant = misspelling_of(group_id, await call.run_on_any_broker(_groups_with_members))
    question = f"; did you mean {meant}, which has members?" if meant else ""
    way_out = "if that is intended, pass missing_ok, or in Java call awaitEmptyOrMissingGroup"
    raise ControlError(NOT_FOUND, f"group {group_id} does not exist{question} ({way_out})")


def _groups_with_members(context: NodeContext) -> Work[list[str]]:
    return [each.group_id for each in (yield from context.run(groups.list_groups())) if each.state != "Empty"]


async def _check_fetched(call: ControlCall, group_id: str, stable: _Stable) -> None:
    """Raise NotYet unless the members have fetched the partitions for which they have no committed offset."""
    rivals: set[str] = set()
    if stable.state["type"] == groups.SHARE:
        unplaced = {partition for _, partition in stable.unplaced}
        missing = unplaced.difference(*await call.run_on_brokers(_shared, group_id))
    else:
        fetched = sum(await call.run_on_brokers(fetched_since, id(call), stable.changed_ms), Counter())
        readers = sum(await call.run_on_brokers(_readers, stable.unplaced), Counter())
        missing, rivals = _not_fetched(group_id, stable.unplaced, fetched, readers)
    if not missing:
        return
    reason = f"group {group_id} is stable, but has not fetched {partition_names(missing)}"
    if stable.warning:
        reason += f", and {stable.warning}"
    if rivals:
        reason += (
            f", or its fetches cannot be told from those of group {', '.join(sorted(rivals))}, which has the same "
            "client id: give the consumers different client ids"
        )
    elif {name for name, _ in stable.awaited} - {name for name, _ in missing}:
        reason += ". If the application pauses these partitions, pass `topic` to wait for another topic only"
    raise NotYet(reason, stable.state)


def _not_fetched(
    group_id: str,
    unplaced: set[tuple[str, TopicPartition]],
    fetched: Counter[PartitionReader],
    readers: Counter[PartitionReader],
) -> tuple[set[TopicPartition], set[str]]:
    """Return the partitions that the group may not have fetched yet, and the other groups that may have fetched them
    instead.

    If a connection's group is unknown, its fetch could come from a member of any group that has the same client id and
    partition. Such fetches count for this group only if there are more of them than the other groups' members can
    account for.
    """
    others: dict[tuple[str, TopicPartition], Counter[str]] = {key: Counter() for key in unplaced}
    for reader, count in readers.items():
        if reader.group_id not in (group_id, None) and not fetched[reader]:
            others[reader.client_id, reader.partition][reader.group_id or ""] += count
    missing, rivals = set(), set[str]()
    for key in unplaced:
        anonymous = fetched[PartitionReader(*key, None)]
        if not fetched[PartitionReader(*key, group_id)] and anonymous <= others[key].total():
            _, partition = key
            missing.add(partition)
            rivals.update(others[key] if anonymous else ())
    return missing, rivals


@per_engine(lambda engine: engine.shared)
def _shared(context: NodeContext, group_id: str) -> Work[list[TopicPartition]]:
    """Return the partitions for which this broker has loaded the share group's start offset."""
    yield
    known = context.broker.shares.partitions if context.broker.has_shares else []
    loaded = [each.partition for each in known if each.key.group_id == group_id and each.is_loaded]
    return [(partition.topic, partition.index) for partition in loaded]


def _stable(
    context: NodeContext,
    group_id: str,
    count: int | None,
    topic: str | None,
    disconnected_ok: bool,
    disturbed_ids: list[int],
) -> Work[_Stable]:
    kind = yield from _group_type(context, group_id)
    described = yield from context.run(groups.describe_group(group_id, [kind]))
    members = described.members
    state: results.GroupState = {
        "group": group_id,
        "type": described.type,
        "state": described.state,
        "epoch": _epoch(context, described),
        "members": [
            {"member_id": each.member_id, "client_id": each.client_id, "partitions": _by_topic(each.partitions)}
            for each in members
        ],
    }
    if len(members) != count and (count is not None or not members):
        expected = "" if count is None else f", not {count}"
        raise NotYet(f"group {group_id} has {counted(len(members), 'member')}{expected}", state)
    if not members:
        return _Stable(state, 0, set(), set())
    absent = disconnected(context, described)
    static = {each.member_id for each in members if each.instance_id and count is not None}
    # A static member may be absent, because the test may be checking that it keeps its seat.
    maybe_dead = [member_id for member_id in absent if member_id not in static]
    if maybe_dead and not disconnected_ok:
        way_out = (
            "If its process was killed, call expel, or the group waits until its session times out. "
            "To count it anyway, pass disconnected_ok, or in Java call awaitMembersEvenIfDisconnected"
        )
        if disturbed_ids:
            nodes = ", ".join(map(str, disturbed_ids))
            way_out = f"It may still be waiting for node {nodes}, which the test has paused or isolated. {way_out}"
        raise NotYet(f"member {maybe_dead[0]} of group {group_id} is not connected. {way_out}", state)
    try:
        _check_assigned(context, described)
    except NotYet as missing:
        raise NotYet(missing.reason, state) from None
    held = {(each.client_id, partition) for each in members for partition in each.partitions}
    if topic is None:
        awaited = yield from subscribed(context, group_id)
    else:
        awaited = set((yield from awaited_partitions(context, topic)))
        held = {(client_id, partition) for client_id, partition in held if partition in awaited}
    held_partitions = {partition for _, partition in held}
    free = awaited - held_partitions
    if described.state != "Stable" or free:
        what = "its partitions" if described.state != "Stable" else partition_names(free)
        raise NotYet(f"group {group_id} has not assigned {what}", state)
    committed = yield from context.run(groups.committed_offsets(group_id, described.type, held_partitions))
    ranges = yield from context.run(offsets.log_ranges(committed.keys() & held_partitions))
    placed = {
        partition_key
        for partition_key, (start, end) in ranges.items()
        if start <= committed[partition_key].offset <= end
    }
    # An absent static member is no exception: its replacement could skip records that are written before it fetches.
    unplaced = {(client_id, partition) for client_id, partition in held if partition not in placed}
    warning = ""
    if disconnected_ok:
        unplaced -= {(each.client_id, key) for each in members if each.member_id in absent for key in each.partitions}
    elif absent:
        warning = f"the static member {absent[0]} of group {group_id} is not connected"
    return _Stable(state, _changed_ms(context, group_id), unplaced, awaited, warning)


@per_engine(lambda engine: engine.disconnected)
def disconnected(context: NodeContext, group: groups.Group) -> list[str]:
    """Return the ids of the members that have no open connection to this coordinator, and so may be dead."""
    tracker = tracker_of(context.broker)
    return [each.member_id for each in group.members if not tracker.is_connected((group.group_id, each.member_id))]


@per_engine(lambda engine: engine.epoch)
def _epoch(context: NodeContext, group: groups.Group) -> int:
    return epoch_of(group_of(context, group.group_id))


@per_engine(lambda engine: engine.check_assigned)
def _check_assigned(context: NodeContext, group: groups.Group) -> None:
    check_stable(group_of(context, group.group_id))


@per_engine(lambda engine: engine.changed_ms)
def _changed_ms(context: NodeContext, group_id: str) -> int:
    events = context.broker.groups.events.after(0, group_id)
    return events[-1].time_ms if events else 0


def _by_topic(partitions: Iterable[TopicPartition]) -> dict[str, list[int]]:
    topics: dict[str, list[int]] = {}
    for name, index in sorted(partitions):
        topics.setdefault(name, []).append(index)
    return topics


@per_engine(lambda engine: engine.readers)
def _readers(context: NodeContext, keys: set[tuple[str, TopicPartition]]) -> Work[Counter[PartitionReader]]:
    """Count the connected members of this broker's groups by client id, assigned partition and group.

    Only the (client id, partition) pairs in `keys` are counted.
    """
    readers, clients = Counter[PartitionReader](), {client_id for client_id, _ in keys}
    for group in [group for shard in context.broker.groups.runtime.shards for group in shard.groups.values()]:
        if group.type_name != groups.SHARE and any(each.client_id in clients for each in group.members.values()):
            for each in (yield from context.run(groups.describe_group(group.group_id, [group.type_name]))).members:
                if tracker_of(context.broker).is_connected((group.group_id, each.member_id)):
                    held = [partition for partition in each.partitions if (each.client_id, partition) in keys]
                    readers.update(PartitionReader(each.client_id, partition, group.group_id) for partition in held)
    return readers


# -- a lag --


async def partitions_read(call: ControlCall, group_id: str, topic: str | None) -> set[TopicPartition]:
    """Return the partitions of `topic`, or of all topics that the group reads or has read."""
    if topic is None:
        former, in_use = await asyncio.gather(
            call.run_on_brokers(former_topics, group_id), on_coordinator(call, group_id, _partitions_in_use)
        )
        topics = {name for name, _ in in_use}.union(*former)
    else:
        topics = {topic}
    return await partitions_anywhere(call, topics)


async def catch_up_with_group(call: ControlCall, group_id: str, topic: str | None, index: int | None = None) -> None:
    """Catch up with a group's offsets, and then with `topic` or else with all topics that the group reads."""

    async def read_by_group(waiting: ControlCall) -> set[TopicPartition]:
        try:
            return await waiting.retry(lambda: partitions_read(waiting, group_id, None))
        except KafkaError as error:
            if error.code != errors.GROUP_ID_NOT_FOUND:
                raise
            return set()

    records = read_by_group if topic is None else finders.of_topic(topic, index)
    await catch_up(call, finders.of_coordinator(group_id), records)


class _CaughtUp(NamedTuple):
    """A group whose lag is small enough. `advanced` has its offsets that lie beyond the start of their logs."""

    state: results.GroupLag
    is_share: bool
    advanced: dict[TopicPartition, int]


async def _wait_for_lag(
    call: ControlCall, group_id: str, allowed: int, topic: str | None, partition: int | None
) -> results.GroupLag:
    async def attempt(received: Collection[TopicPartition] = ()) -> _CaughtUp:
        caught_up = await _existing(_check_lag(call, group_id, allowed, topic, partition, received))
        if not caught_up.state["lag"]:
            await check_input_read(call, caught_up.state, caught_up.advanced, topic, is_share=caught_up.is_share)
        return caught_up

    try:
        state, is_share, _ = await call.retry(attempt)
    except TimeoutError:
        if not call.timeout_s or not (received := await uncommitted_partitions(call)):
            raise
        state, is_share, _ = await call.retry(lambda: attempt(received))  # one more attempt, for a better message
    if is_share:
        watch_share_group(call, group_id, [(row["topic"], row["partition"]) for row in state["partitions"]])
    return state


async def _check_lag(
    call: ControlCall,
    group_id: str,
    allowed: int,
    topic: str | None,
    partition: int | None,
    received: Collection[TopicPartition],
) -> _CaughtUp:
    if partitions := await partitions_read(call, group_id, topic):
        if partition is not None:
            partitions = {(name, index) for name, index in partitions if index == partition}
            if not partitions:
                raise NotYet(f"topic {topic} has no partition {partition}")
        return await on_coordinator(call, group_id, _lag, allowed, partitions, received)
    await on_coordinator(call, group_id, _partitions_in_use)  # report a missing group rather than a missing topic
    lack = f"group {group_id} has neither offsets nor a subscription to a topic that exists"
    raise NotYet(lack if topic is None else f"topic {topic} does not exist")


def _partitions_in_use(context: NodeContext, group_id: str) -> Work[set[TopicPartition]]:
    """Return the partitions in which a group has offsets, or to which its members subscribe."""
    kind = yield from _group_type(context, group_id)
    committed = yield from context.run(groups.committed_partitions(group_id, kind))
    return {*committed, *(yield from subscribed(context, group_id))}


def group_lags(
    context: NodeContext, group_id: str, partitions: set[TopicPartition], limit: int | None
) -> Work[dict[TopicPartition, Lag]]:
    """Return the group's lag in each partition. Run it on the group's coordinator. For `limit`, see `lags_of`."""
    kind = yield from _group_type(context, group_id)
    # Read the offsets before the log ends: a consumer that writes to its own input topic does so before it commits.
    committed = yield from context.run(groups.committed_offsets(group_id, kind, partitions))
    finished = {}
    if kind == groups.SHARE:  # its members also acknowledge records beyond the start offset
        for partition in sorted(partitions & committed.keys()):
            reading = finished_offsets(group_id, partition, committed[partition].leader_epoch)
            finished[partition] = yield from context.run(reading)
    return (yield from context.run(lags_of(sorted(partitions), committed, finished, limit)))


def _lag(
    context: NodeContext,
    group_id: str,
    allowed: int,
    partitions: set[TopicPartition],
    received: Collection[TopicPartition],
) -> Work[_CaughtUp]:
    lags = yield from group_lags(context, group_id, partitions, allowed + _COUNTED_MAX)
    rows: list[results.PartitionLag] = [
        {"topic": topic, "partition": index, "offset": lag.offset, "lag": lag.total}
        for (topic, index), lag in lags.items()
    ]
    total = sum(lag.total for lag in lags.values())
    state: results.GroupLag = {"group": group_id, "lag": total, "partitions": rows}
    kind = yield from _group_type(context, group_id)
    is_share = kind == groups.SHARE
    if total > allowed:
        behind = partition_names(partition for partition, lag in lags.items() if lag.total)
        reasons = [
            f"group {group_id} has a lag of {total}, in {behind}",
            *explanations(lags, received, is_share=is_share),
        ]
        committing = {name for (name, _), lag in lags.items() if lag.offset is not None}
        if committing and not any(lag.total for (name, _), lag in lags.items() if name in committing):
            where = "wherever it has an offset" if is_share else "wherever it commits"
            reasons.append(f"the group has caught up {where}, so pass `topic` to ignore the other topics")
        elif any(lag.total and lag.offset is None for (name, _), lag in lags.items() if name in committing):
            reasons.append("if its consumer leaves these partitions out on purpose, pass `topic` and `partition`")
        with contextlib.suppress(KafkaError):  # the first member to join can change the group's type meanwhile
            if not (yield from context.run(groups.describe_group(group_id, [kind]))).members:
                reasons[0] = f"with no members, {reasons[0]}"
        raise NotYet("; ".join(reasons), state)
    advanced = {key: lag.offset for key, lag in lags.items() if lag.offset is not None and lag.offset > lag.log_start}
    return _CaughtUp(state, is_share, advanced)
