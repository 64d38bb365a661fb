"""The `compact` control: each replica rolls its log, and the cleaner compacts the whole log once.

The pass follows the usual rules (`klamm/log/cleaner/plan.py`), except that it ignores min.cleanable.dirty.ratio.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from klamm.control.call import ControlCall
from klamm.control.catching_up import finders
from klamm.control.catching_up.barrier import catch_up
from klamm.control.disruptions.advance import cleaner_of
from klamm.control.disruptions.replicas import await_followers, positions
from klamm.control.errors import CONFLICT, NOT_FOUND, ControlError, NotYet
from klamm.control.node_context import NodeContext
from klamm.kproto.records import batches
from klamm.runtime.steps import Work

if TYPE_CHECKING:
    from klamm.control import results
    from klamm.log.partition.partition_log import PartitionLog

_READ_BYTES: Final = 65536


async def compact(call: ControlCall, *, topic: str) -> results.Compacted:
    await call.require_all_brokers(includes_stopped=True)
    await catch_up(call, finders.of_topic(topic))
    count = max(await call.run_on_brokers(_check_topic, topic))

    async def committed_ends() -> dict[int, int]:
        leaders = await positions(call, topic)
        if missing := set(range(count)) - {index for _, index in leaders}:
            raise NotYet(f"{topic}-{min(missing)} has no leader")
        await await_followers(call, leaders)
        return {index: leader.high_watermark for (_, index), leader in leaders.items()}

    async def led_counts() -> dict[int, int]:
        by_broker = await call.retry(lambda: call.run_on_brokers(_count, topic, ends))
        return {index: number for of_broker in by_broker for index, number in of_broker.items()}

    ends = await call.retry(committed_ends)
    before = await led_counts()
    await call.retry(lambda: call.run_on_brokers(_roll, topic))
    await call.retry(lambda: call.run_on_brokers(_request_passes, topic))
    await call.retry(lambda: call.run_on_brokers(_check_done, topic))
    after = await led_counts()
    return {"removed_records": sum(max(before[index] - after[index], 0) for index in before.keys() & after.keys())}


# -- inside a broker --


def _check_topic(context: NodeContext, topic: str) -> int:
    """Check that the topic exists and can be compacted, and return its partition count."""
    broker, image = context.broker, context.broker.metadata.image
    if topic not in image.topics.by_name:
        raise ControlError(NOT_FOUND, f"topic {topic} does not exist")
    if not broker.settings.log_config(image, topic).is_compact:
        raise ControlError(CONFLICT, f"topic {topic} is not compacted: its cleanup.policy does not contain compact")
    if not cleaner_of(broker).has_threads:
        message = f"broker {broker.node_id} has no log cleaner: see log.cleaner.enable and log.cleaner.threads"
        raise ControlError(CONFLICT, message)
    return len(image.topics.by_name[topic].partitions)


def _logs(context: NodeContext, topic: str) -> list[PartitionLog]:
    return [log for (name, _), log in context.broker.log_dirs.logs.items() if name == topic]


def _count(context: NodeContext, topic: str, ends: Mapping[int, int]) -> Work[dict[int, int]]:
    """Count the data records below the offsets `ends`, for each partition that this broker leads."""
    counts = {}
    for log in _logs(context, topic):
        if context.broker.replicas.leads(topic, log.partition) and log.partition in ends:
            counts[log.partition] = yield from _count_below(log, ends[log.partition])
    return counts


def _count_below(log: PartitionLog, end_offset: int) -> Work[int]:
    """Count the data records in the batches that begin below `end_offset`."""
    count = offset = 0
    while True:
        offset = max(offset, log.log_start_offset)  # retention may delete segments between the steps
        if offset >= end_offset:
            return count
        data = log.read(offset, _READ_BYTES, max_offset=log.log_end_offset, copied=True).data
        if not data:
            return count
        for batch in batches(data):
            if not batch.is_control and batch.base_offset < end_offset:
                count += batch.count
            offset = batch.next_offset
        yield


def _roll(context: NodeContext, topic: str) -> Work[None]:
    for log in _logs(context, topic):
        if log.active_segment.size and context.broker.log_dirs.get(topic, log.partition) is log:
            log.roll()
            yield log.flush()


def _request_passes(context: NodeContext, topic: str) -> None:
    """Ask the cleaner to compact the topic's logs.

    Raises NotYet until all records in their closed segments are committed, because the cleaner skips a segment that has
    even one record above the high watermark.
    """
    broker, logs = context.broker, _logs(context, topic)
    for log in logs:
        if log.high_watermark < log.active_segment.base_offset:
            raise NotYet(f"broker {broker.node_id} has records of {topic}-{log.partition} that are not committed")
    for log in logs:
        cleaner_of(broker).force((topic, log.partition))


def _check_done(context: NodeContext, topic: str) -> None:
    broker, cleaner = context.broker, cleaner_of(context.broker)
    for log in _logs(context, topic):
        key = topic, log.partition
        if key in cleaner.uncleanable:
            raise ControlError(CONFLICT, f"broker {broker.node_id} cannot compact {topic}-{log.partition}: see its log")
        if cleaner.is_forced(key):
            cleaner.wake()  # the cleaner backs off after a pass that could not begin or was aborted
            raise NotYet(f"broker {broker.node_id} is compacting {topic}-{log.partition}")
