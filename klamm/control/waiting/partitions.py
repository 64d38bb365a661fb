"""Looks up the topics and partitions that a wait is about. They may not exist yet."""

from __future__ import annotations

from collections.abc import Collection

from klamm.client.offsets import log_ranges
from klamm.client.operation import FindLeaders, Operation
from klamm.client.routing import NoSuchPartition, partitions_of
from klamm.control.call import ControlCall
from klamm.control.errors import NotYet
from klamm.control.node_context import NodeContext
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.request import TopicPartition
from klamm.runtime.steps import Work


async def partitions_anywhere(call: ControlCall, topics: Collection[str]) -> set[TopicPartition]:
    """Return all partitions of these topics. Every broker is asked, because some brokers may have stale metadata."""
    return set().union(*await call.run_on_brokers(_known_partitions, sorted(topics))) if topics else set()


def _known_partitions(context: NodeContext, topics: list[str]) -> Work[list[TopicPartition]]:
    def find() -> Operation[list[TopicPartition]]:
        partitions = []
        for name, topic in (yield FindLeaders(topics)).items():
            if not isinstance(topic, KafkaError):
                partitions += [(name, index) for index in topic.leaders]
            elif topic.code not in (errors.UNKNOWN_TOPIC_OR_PARTITION, errors.INVALID_TOPIC_EXCEPTION):
                raise topic
        return partitions

    return context.run(find())


def awaited_partitions(context: NodeContext, topic: str, index: int | None = None) -> Work[list[TopicPartition]]:
    try:
        return list((yield from context.run(partitions_of([topic], () if index is None else [index]))))
    except NoSuchPartition as error:
        raise NotYet(error.message) from None


def partitions_with_records(context: NodeContext, topics: list[str]) -> Work[dict[TopicPartition, int]]:
    """Return the partitions of these topics whose log is not empty, each with its first offset."""
    ranges = yield from context.run(log_ranges((yield from _known_partitions(context, topics))))
    return {partition: start for partition, (start, end) in ranges.items() if start < end}
