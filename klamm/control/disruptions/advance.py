"""The `advance` control: makes all existing state older, while the clocks keep running normally.

No clock moves, and nothing is written. The timers of groups and of share group locks are rescheduled to fire earlier.
Stored timestamps stay as they are. Instead, each broker computes their age with a table of all `advance` calls
(`LogAges`). A broker that restarts is sent this table again.

One deadline can start another: for example, a group's offsets begin to expire when its last session times out. So the
duration is added in steps, from one deadline to the next, and the brokers run their periodic tasks after each step.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Mapping
from functools import partial
from typing import TYPE_CHECKING, Final

from klamm.control.call import ControlCall
from klamm.control.catching_up import finders
from klamm.control.catching_up.barrier import catch_up
from klamm.control.disruptions import group_timers
from klamm.control.disruptions.replicas import LeaderPosition, PartitionKey, await_followers, positions
from klamm.control.errors import NotYet
from klamm.control.node_context import NodeContext, check_loaded, coordinators
from klamm.control.tracking.member_tracker import MemberKey
from klamm.control.tracking.timeline import note
from klamm.findings import Kind
from klamm.log.cleaner.log_cleaner import LogCleaner
from klamm.log.cleaner.plan import lag_delays_ms
from klamm.log.disk.log_ages import LogAges, Mark
from klamm.log.log_config import INT64_MAX
from klamm.log.state_machine import Decision
from klamm.runtime.steps import Pace, Work, waited
from klamm.server.periodic_work import expire_producers
from klamm.server.topic_listing import INTERNAL_TOPICS
from klamm.system.humanize import counted

if TYPE_CHECKING:
    from klamm.control import results
    from klamm.server.broker import Broker

_STEP_MIN_MS: Final = 100
_STEP_MIN_SHARE: Final = 0.05
"""The minimum size of a step, as a fraction of the time added so far.

Deadlines that are close together then share a step, which limits the number of steps.
"""

_Transaction = tuple[str, int]
"""A transactional id, and the start time of its transaction."""
_Offset = tuple[str, str, int]
"""The group id, topic and partition of a committed offset."""


class ClusterAges:
    """Holds the cluster's `LogAges`, the table of all `advance` calls so far."""

    ages = LogAges()


async def advance(call: ControlCall, *, by: int) -> results.Advanced:
    await call.require_all_brokers(includes_stopped=True)
    await call.retry(partial(_check_leaders, call))
    if call.cluster.disturbed and not call.cluster.has_quorum():
        call.add_finding(
            Kind.PARTIAL_EFFECT,
            "advance does not age the sessions and locks that paused or isolated brokers still hold",
        )
    await catch_up(call, finders.all_available)
    await _next_millisecond(call)  # lets brokers notice connections that clients have just closed
    await call.retry(lambda: call.run_on_brokers(group_timers.check_known, by))
    begun_ms, members, logs = call.cluster.clock.time_ms(), await _members(call), await positions(call)
    offsets = await _offsets(call)
    aborted: set[_Transaction] = set()
    added_ms = 0
    try:
        await _add(call, 0, aborted)  # a cleaner pass that is due now starts the tombstones' retention
        await call.run_on_brokers(_age_locks, by)
        while added_ms < by:
            next_ms = min(await call.retry(lambda: call.run_on_brokers(_next_deadline_ms, begun_ms)))
            step_ms = math.ceil(min(by - added_ms, max(next_ms + 1, _STEP_MIN_MS, added_ms * _STEP_MIN_SHARE)))
            added_ms += step_ms
            await _add(call, step_ms, aborted)
        logs_after, members_after = await positions(call), await _members(call)
        offsets -= await _offsets(call)
        await await_followers(call, logs_after)
    except TimeoutError:
        call.waits_for(f"{call.missing and call.missing.reason}; it has added {added_ms} of {by} ms")
        raise
    if offsets:
        count = counted(len(offsets), "committed offset")
        await note(call, text=f"advance has made {count} expire", is_cause=False, topic=None)
    return {
        "expired_members": sum(not is_alive and key not in members_after for key, is_alive in members.items()),
        "kept_members": sum(key in members_after for key in members),
        "aborted_transactions": len(aborted),
        "deleted_records": sum(
            logs_after[key].start_offset - log.start_offset
            for key, log in logs.items()
            if key in logs_after and log.topic not in INTERNAL_TOPICS
        ),
        "expired_offsets": len(offsets),
    }


async def _forget_ages(call: ControlCall) -> None:
    remember_ages(call, LogAges())
    await call.retry(lambda: call.run_on_brokers(_age, LogAges(), 0))


def remember_ages(call: ControlCall, ages: LogAges) -> None:
    """Store `ages` as the cluster's table of `advance` calls.

    Brokers that start later and the next reset need the table.
    """
    cluster = call.cluster
    cluster.singleton(ClusterAges).ages = ages
    if ages.advances.times_ms:
        cluster.repeated["ages"], cluster.on_reset["ages"] = (_resume, (ages,)), _forget_ages
    else:
        cluster.repeated.pop("ages", None)
        cluster.on_reset.pop("ages", None)


async def _check_leaders(call: ControlCall) -> None:
    """Raise NotYet until other brokers have taken over the partitions and coordinators of the brokers that are down."""
    await call.wait_for_metadata()
    down = call.cluster.unavailable_ids if call.cluster.has_quorum() else []
    await call.run_on_brokers(_check_taken_over, down)


async def _next_millisecond(call: ControlCall) -> int:
    """Wait for the wall clock to tick, and return the time before the tick. All later events have later timestamps."""
    clock = call.cluster.clock
    time_ms = clock.time_ms()

    async def check() -> None:
        if clock.time_ms() == time_ms:
            raise NotYet("the clock stands still")

    await call.retry(check)
    return time_ms


async def _members(call: ControlCall) -> dict[MemberKey, bool]:
    by_broker = await call.retry(lambda: call.run_on_brokers(group_timers.members))
    return {key: is_alive for of_broker in by_broker for key, is_alive in of_broker.items()}


async def _offsets(call: ControlCall) -> set[_Offset]:
    return {key for of_broker in await call.retry(lambda: call.run_on_brokers(_committed)) for key in of_broker}


async def _add(call: ControlCall, step_ms: int, aborted: set[_Transaction]) -> None:
    """Advance by one step, and wait until its effects have happened.

    Add the transactions that timed out to `aborted`.
    """
    ages = call.cluster.singleton(ClusterAges).ages
    if step_ms:
        await call.retry(lambda: call.run_on_brokers(group_timers.check_known, step_ms))  # a coordinator may have moved
        epochs, leaders = await call.retry(lambda: call.run_on_any_broker(_leader_epochs)), await positions(call)
        advances = ages.advances.with_another(await _next_millisecond(call), step_ms)
        ages = LogAges(advances, _marks(ages, epochs, leaders, step_ms))
        remember_ages(call, ages)
    for timed_out in await call.retry(lambda: call.run_on_brokers(_age, ages, step_ms)):
        aborted.update(timed_out)
    await call.retry(lambda: call.run_on_brokers(_expire, {name for name, _ in aborted}))
    await await_followers(call, await positions(call))  # only records below the high watermark are removed
    await call.retry(lambda: call.run_on_brokers(_clean_logs))
    await call.retry(lambda: call.run_on_brokers(_check_compacted))


def _marks(
    ages: LogAges, epochs: Mapping[PartitionKey, int], leaders: Mapping[PartitionKey, LeaderPosition], step_ms: int
) -> dict[tuple[bytes | None, int], tuple[Mark, ...]]:
    """Return each partition's list of `Mark`s, with a new mark for this step at the log's current end.

    A mark adds `step_ms` to the age of the records before it. If a partition has no running leader, its end is unknown,
    so the mark covers all records up to and including the current leader epoch.
    """
    marks: dict[tuple[bytes | None, int], tuple[Mark, ...]] = {}
    for key, epoch in epochs.items():
        leader, before = leaders.get(key), ages.marks.get(key, ())
        if leader is None:
            new = Mark(epoch, INT64_MAX, step_ms)
        else:
            new = Mark(leader.leader_epoch, leader.next_offset, step_ms)
        last = before[-1] if before else None
        if last is not None and (last.leader_epoch, last.end_offset) == (new.leader_epoch, new.end_offset):
            marks[key] = (*before[:-1], new._replace(span_ms=last.span_ms + step_ms))
        elif new.end_offset:
            marks[key] = (*before, new)
    return marks


# -- inside a broker --


def cleaner_of(broker: Broker) -> LogCleaner:
    cleaner = broker.log_dirs.cleaner
    assert isinstance(cleaner, LogCleaner)
    return cleaner


def _check_taken_over(context: NodeContext, down: Collection[int]) -> Work[None]:
    for node_id in context.broker.metadata.image.cluster.unfenced:
        if node_id in down:
            raise NotYet(f"the controller has not noticed that broker {node_id} is down")
    yield from check_loaded(context)


def _committed(context: NodeContext) -> Work[list[_Offset]]:
    yield from check_loaded(context)
    keys: list[_Offset] = []
    if not context.broker.has_groups:
        return keys
    for shard in context.broker.groups.runtime.shards:
        for group_id in shard.offset_table.groups():
            topics = shard.offset_table.topics(group_id)
            keys += [(group_id, topic, index) for topic, partitions in topics.items() for index in partitions]
            yield
    return keys


def _leader_epochs(context: NodeContext) -> dict[PartitionKey, int]:
    topics = context.broker.metadata.image.topics.by_id.values()
    return {(each.topic_id, index): row.leader_epoch for each in topics for index, row in each.partitions.items()}


def _next_deadline_ms(context: NodeContext, begun_ms: int) -> Work[float]:
    """Return the time until the next event that starts another deadline, such as a session or transaction timeout.

    Transactions that began after `begun_ms` are ignored.
    """
    broker = context.broker
    first_ms = yield from group_timers.next_deadline_ms(context)
    if broker.has_transactions:
        for shard in broker.transactions.runtime.shards:
            names = [name for name in shard.open_ids if shard.transactions[name].start_ms <= begun_ms]
            first_ms = min((first_ms, *(left_ms for name in names if (left_ms := shard.left_ms(name)) >= 0)))
    cleaner, pace = cleaner_of(broker), Pace()
    for key, log in list(broker.log_dirs.logs.items()):
        if log.config.is_compact and broker.log_dirs.logs.get(key) is log:
            try:
                delays_ms = list(lag_delays_ms(log, cleaner.offsets.get(key, 0), broker.kafka_clock.time_ms()))
            except OSError as error:
                raise log.log_dir.fail(error) from error
            first_ms = min((first_ms, *(delay_ms for delay_ms in delays_ms if delay_ms > 0)))
        if pace.is_over():
            yield
    return first_ms


def _age_locks(context: NodeContext, by_ms: int) -> Work[None]:
    """Age the record locks of share groups by the whole duration at once.

    If the locks aged in several steps, a member would acquire the released records immediately, and lose them again in
    the next step.
    """
    if not context.broker.has_shares:
        return
    for partition in context.broker.shares.partitions:
        partition.age_locks(by_ms)
        yield


def _age(context: NodeContext, ages: LogAges, step_ms: int) -> Work[list[_Transaction]]:
    """Install `ages`, the table of `advance` calls, in a broker.

    Returns the transactions that have timed out as a result. It is safe to call this again with the same table.
    """
    broker = context.broker
    clock = broker.runtime.kafka_clock
    is_new, clock.advances = clock.advances != ages.advances, ages.advances
    shards = broker.transactions.runtime.shards if broker.has_transactions else ()
    timed_out = [(name, shard.transactions[name].start_ms) for shard in shards for name in shard.timed_out()]
    if is_new:
        yield from broker.log_dirs.set_ages(ages)
    if is_new and step_ms:
        yield from group_timers.age(context, step_ms)
    return timed_out


def _resume(context: NodeContext, ages: LogAges) -> Work[None]:
    """Install `ages`, the table of `advance` calls, in a restarted broker.

    Sessions and locks are not aged, because the restart has reset them, as it does in Kafka.
    """
    yield from _age(context, ages, 0)
    yield from _clean_up(context.broker)
    yield from _clean_logs(context)


def _clean_up(broker: Broker) -> Work[None]:
    for runtime in coordinators(broker):
        yield runtime.clean_up_now()
    if broker.has_transactions:
        yield broker.transactions.check_timeouts_now()


def _expire(context: NodeContext, aborted: Collection[str]) -> Work[None]:
    """Remove the coordinators' expired state. Raises NotYet or KafkaError until the removal is committed."""
    broker = context.broker
    group_timers.check_fired(context)
    yield from _clean_up(broker)
    for runtime in coordinators(broker):
        for active in runtime.active:
            yield from waited(active.driver.execute(lambda: Decision(None)))
    topics = broker.metadata.image.topics.by_name
    shards = broker.transactions.runtime.shards if broker.has_transactions else ()
    for shard in shards:
        for name in aborted:
            if name in shard.transactions and shard.transactions[name].is_ending:
                ending = shard.ending(name)
                # Do not wait for a partition without a leader: it gets its marker after the next election.
                if (
                    ending is None
                    or not ending.remaining
                    or any(
                        topic not in topics or topics[topic].partitions[index].leader >= 0
                        for topic, index in ending.remaining
                    )
                ):
                    raise NotYet(f"the transaction of {name} has timed out, but lacks its markers")


def _clean_logs(context: NodeContext) -> Work[None]:
    """Apply retention, remove expired producers, and wake the cleaner."""
    broker, log_dirs = context.broker, context.broker.log_dirs
    yield log_dirs.rounds_done()  # a new retention check cannot begin while one is running
    log_dirs.check_retention(broker.kafka_clock.time_ms())
    expire_producers(broker)
    yield log_dirs.rounds_done()
    for key, log in list(log_dirs.logs.items()):
        if log.config.is_compact and log.synced_offset < log.active_segment.base_offset and log_dirs.get(*key) is log:
            yield log.flush()  # the cleaner skips segments that are not synced
    cleaner_of(broker).wake()


def _check_compacted(context: NodeContext) -> None:
    if not cleaner_of(context.broker).has_caught_up:
        raise NotYet(f"broker {context.broker.node_id} is compacting logs")
