"""Finds the replicas that are not in sync, for `wait(in_sync=True)` and for a pause or isolation."""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.client import topics
from klamm.client.completeness import partition_names
from klamm.client.routing import NoSuchPartition
from klamm.control.errors import NotYet

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Mapping

    from klamm.control.node_context import NodeContext
    from klamm.kproto.request import TopicPartition
    from klamm.runtime.steps import Work

    Partitions = Mapping[TopicPartition, topics.Partition]


def replicas_behind(views: Iterable[Partitions], unavailable: Collection[int]) -> dict[int, set[TopicPartition]]:
    """Return the partitions in which each broker is not in sync, according to any broker's metadata.

    An `unavailable` broker is never in sync, although it stays in the ISR until the controller notices its failure.
    """
    behind: dict[int, set[TopicPartition]] = {}
    for partitions in views:
        for key, partition in partitions.items():
            for replica in partition.replicas:
                if replica not in partition.isr or replica in unavailable or partition.leader_id < 0:
                    behind.setdefault(replica, set()).add(key)
    return behind


def describe_behind(behind: Mapping[int, Collection[TopicPartition]], states: Mapping[int, str]) -> str:
    sentences = []
    for node_id, keys in sorted(behind.items()):
        state = f"is {states[node_id]}, and " if node_id in states else ""
        sentences.append(f"broker {node_id} {state}is not in sync in {partition_names(keys)}")
    return "; ".join(sentences)


# -- inside a broker --


def list_partitions(context: NodeContext, topic: str | None) -> Work[Partitions]:
    """Return the partitions of one topic or of all. Raises NotYet if the topic does not exist."""
    try:
        listed = yield from context.run(topics.list_topics(None if topic is None else [topic]))
    except NoSuchPartition:
        raise NotYet(f"topic {topic} does not exist") from None
    if topic is not None and not listed[0].partitions:
        raise NotYet(f"topic {topic} is being created")
    return {(each.name, partition.index): partition for each in listed for partition in each.partitions}
