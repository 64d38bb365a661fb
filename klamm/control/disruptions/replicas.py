"""Reads the offsets of partition leaders, and waits for followers to catch up."""

from __future__ import annotations

from collections.abc import Mapping

from klamm.control.call import ControlCall
from klamm.control.errors import NotYet
from klamm.control.node_context import NodeContext
from klamm.runtime.steps import Pace, Work
from klamm.tuples import NamedTuple

PartitionKey = tuple[bytes, int]
"""A topic id and a partition index."""


class LeaderPosition(NamedTuple):
    """The epoch and offsets of a partition on its leader."""

    topic: str
    leader_epoch: int
    start_offset: int
    high_watermark: int
    next_offset: int


async def positions(call: ControlCall, topic: str | None = None) -> dict[PartitionKey, LeaderPosition]:
    """Return the positions of the partitions that running brokers lead, for one topic or for all."""
    rows = [row for of_broker in await call.retry(lambda: call.run_on_brokers(_led, topic)) for row in of_broker]
    return dict(sorted(rows, key=_leader_epoch))  # if two brokers claim a partition, the newer epoch wins


def _leader_epoch(row: tuple[PartitionKey, LeaderPosition]) -> int:
    _, position = row
    return position.leader_epoch


async def await_followers(call: ControlCall, leaders: Mapping[PartitionKey, LeaderPosition]) -> None:
    """Wait until in-sync followers know the start offsets and high watermarks of their leaders."""
    await call.retry(lambda: call.run_on_brokers(_check_followers, leaders))


async def await_replication(call: ControlCall) -> None:
    """Wait until all records written so far are below the high watermark on every in-sync replica."""
    ends = {key: each._replace(high_watermark=each.next_offset) for key, each in (await positions(call)).items()}
    await await_followers(call, ends)


def _led(context: NodeContext, topic: str | None) -> Work[list[tuple[PartitionKey, LeaderPosition]]]:
    rows, pace = [], Pace(200)
    for led in list(context.broker.replicas):
        if topic in (None, led.topic):
            offsets = led.log.log_start_offset, led.log.high_watermark, led.log.next_offset
            rows.append(((led.topic_id, led.index), LeaderPosition(led.topic, led.leader_epoch, *offsets)))
        if pace.is_over():
            yield
    return rows


def _check_followers(context: NodeContext, leaders: Mapping[PartitionKey, LeaderPosition]) -> Work[None]:
    broker, pace = context.broker, Pace(200)
    for followed in broker.replicas.followed:
        leader, log = leaders.get((followed.topic_id, followed.index)), followed.log
        topic = broker.metadata.image.topics.by_id.get(followed.topic_id)
        if (
            leader is not None
            and topic is not None
            and followed.leader_epoch == leader.leader_epoch
            and broker.node_id in topic.partitions[followed.index].isr
            and (log.high_watermark < leader.high_watermark or log.log_start_offset < leader.start_offset)
        ):
            raise NotYet(f"broker {broker.node_id} lags behind the leader of {followed.topic}-{followed.index}")
        if pace.is_over():
            yield
