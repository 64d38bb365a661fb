"""The partitions with which a control catches up: those of a topic, of a group's coordinator, or all."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from klamm.client import topics
from klamm.client.routing import NoSuchPartition, find_topic, partitions_of
from klamm.coordinators.groups import GROUP_METADATA_TOPIC
from klamm.coordinators.runtime.partitioner import partition_for
from klamm.metadata.controller.topic_names import invalid_name_reason

if TYPE_CHECKING:
    from klamm.control.call import ControlCall
    from klamm.control.catching_up.barrier import PartitionFinder
    from klamm.control.node_context import NodeContext
    from klamm.kproto.request import TopicPartition
    from klamm.runtime.steps import Work


def of_topic(topic: str, index: int | None = None) -> PartitionFinder:
    """Select the partitions of a topic, or only partition `index`. A missing topic has none."""
    return lambda call: call.retry(partial(call.run_on_any_broker, _of_topic, topic, index))


def of_coordinator(group_id: str) -> PartitionFinder:
    """Select the partition that stores a group's offsets, which a transaction commits with a marker too."""
    return lambda call: call.retry(partial(call.run_on_any_broker, _of_coordinator, group_id))


async def all_available(call: ControlCall) -> list[TopicPartition]:
    """Select all partitions, except those whose leader is down, paused or isolated."""
    down = call.cluster.unavailable_ids
    return await call.retry(lambda: call.run_on_any_broker(_all_available, down))


# -- inside a broker --


def _of_topic(context: NodeContext, topic: str, index: int | None) -> Work[list[TopicPartition]]:
    if invalid_name_reason(topic):  # the control reports that
        return []
    try:
        return (yield from context.run(partitions_of([topic], () if index is None else [index])))
    except NoSuchPartition:
        return []


def _of_coordinator(context: NodeContext, group_id: str) -> Work[list[TopicPartition]]:
    try:
        count = len((yield from context.run(find_topic(GROUP_METADATA_TOPIC))).leaders)
    except NoSuchPartition:
        return []
    return [(GROUP_METADATA_TOPIC, partition_for(group_id, count))]


def _all_available(context: NodeContext, down: list[int]) -> Work[list[TopicPartition]]:
    listed = yield from context.run(topics.list_topics())
    return [
        (topic.name, row.index)
        for topic in listed
        for row in topic.partitions
        if row.leader_id >= 0 and row.leader_id not in down
    ]
