"""Lets connected clients continue with a topic that a reset has deleted and that is then created again.

- Consumers auto-create their topic at once, and would not notice added partitions for minutes. So the topic is created
  with its former partition count. The topic is also included in the first Metadata response, because kafka-python and
  aiokafka can get stuck on a missing topic.
- librdkafka rejoins its group while the topic is missing, and then waits five minutes. So the group is rebalanced when
  the topic is back.
- librdkafka ignores a leader whose epoch is lower than one it has seen, even for a new topic. So the new topic's leader
  epochs continue from those of the deleted topic.
"""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from functools import partial
from typing import TYPE_CHECKING, Any

from klamm.client import groups
from klamm.control.tracking.member_tracker import tracker_of
from klamm.kproto.errors import KafkaError
from klamm.log.state_machine import Decision
from klamm.server.topic_listing import INTERNAL_TOPICS

if TYPE_CHECKING:
    from klamm.control.call import ControlCall
    from klamm.control.node_context import NodeContext
    from klamm.coordinators.groups.group_shard import GroupShard
    from klamm.metadata.image.image import MetadataDelta, MetadataImage
    from klamm.runtime.steps import Work
    from klamm.server.broker import Broker


async def remember_topics(call: ControlCall, declared: Mapping[str, int]) -> None:
    """Remember the partition counts and leader epochs of the topics that a reset is about to delete.

    `declared` has the partition counts of the topics that the reset itself creates again.
    """
    counts = {name: count for read in await call.run_on_brokers(read_topics) for name, count in read.items()}
    await call.run_on_brokers(keep_counts, counts | dict(declared))
    highest = await call.run_on_any_broker(_leader_epochs)
    await continue_epochs(call, highest)


async def continue_epochs(call: ControlCall, highest: Mapping[str, int]) -> None:
    """Make each recreated topic start with leader epochs above its former ones.

    `highest` maps a topic name to the highest leader epoch that the deleted topic had.
    """
    for node in call.available:
        await call.run_on(node, _keep_epochs, highest)


def leader_epochs(image: MetadataImage) -> dict[str, int]:
    """Return the highest leader epoch of each user topic, omitting topics whose epochs are all 0."""
    epochs = {
        name: max(partition.leader_epoch for partition in topic.partitions.values())
        for name, topic in image.topics.by_name.items()
    }
    return {name: epoch for name, epoch in epochs.items() if epoch and name not in INTERNAL_TOPICS}


def read_topics(context: NodeContext) -> Work[dict[str, int]]:
    """Return the partition count of each topic to which a live group member has subscribed."""
    known = context.broker.metadata.image.topics.by_name
    counts: dict[str, int] = {}
    live_groups = {group_id for group_id, _ in tracker_of(context.broker).expected()}
    for group in [group for shard in context.broker.groups.runtime.shards for group in shard.groups.values()]:
        if group.group_id in live_groups:
            counts |= {name: len(topic.partitions) for name, topic in known.items() if group.is_subscribed(name)}
            yield
    return counts


def keep_counts(context: NodeContext, counts: dict[str, int]) -> None:
    context.broker.topics.known_counts = counts
    context.singleton(_GroupWaker).watched = set(counts)


def _leader_epochs(context: NodeContext) -> dict[str, int]:
    return leader_epochs(context.broker.metadata.image)


def _keep_epochs(context: NodeContext, highest: Mapping[str, int]) -> None:
    context.singleton(_EpochRaiser).highest.update(highest)


class _EpochRaiser:
    """On the active controller, raises the leader epochs of a recreated topic above those of the deleted one.

    Each node that took part in the reset keeps the task until it is committed, in case the active controller changes.
    """

    def __init__(self, broker: Broker) -> None:
        self._broker = broker
        self.highest: dict[str, int] = {}
        self._pending: dict[bytes, int] = {}
        broker.metadata.add_publisher(self._publish)
        broker.metadata.on_active(self._raise_pending)

    def _publish(self, delta: MetadataDelta, image: MetadataImage) -> None:
        if delta.topics is not None:
            for topic_id in delta.topics.changed_topics.keys() & image.topics.by_id.keys():
                name = image.topics.by_id[topic_id].name
                is_new = topic_id not in delta.image.topics.by_id
                if is_new and name in self.highest:
                    self._pending[topic_id] = self.highest.pop(name)
        self._raise_pending()

    def _raise_pending(self) -> None:
        for topic_id, highest in list(self._pending.items()):
            topic = self._broker.metadata.image.topics.by_id.get(topic_id)
            if topic is None or all(row.leader_epoch > highest for row in topic.partitions.values()):
                del self._pending[topic_id]
        if self._pending:
            self._broker.runtime.steps.queue(self._raise)

    def _raise(self) -> None:
        active = self._broker.metadata.active
        if active is None:
            return

        def command() -> Decision[None, Any]:
            topics = active.controller.state().topics.by_id
            records = []
            for topic_id, highest in self._pending.items():
                if topic_id not in topics:
                    continue
                for index, row in topics[topic_id].partitions.items():
                    if row.leader_epoch <= highest:
                        raised = row._replace(leader_epoch=highest + 1, partition_epoch=row.partition_epoch + 1)
                        records.append(raised.to_record(topic_id, index))
            return Decision(None, records, is_atomic=False)

        with contextlib.suppress(KafkaError):
            active.execute(command)


class _GroupWaker:
    """Rebalances the groups that subscribe to a recreated topic. `watched` has the names of those topics."""

    def __init__(self, broker: Broker) -> None:
        self._broker = broker
        self.watched: set[str] = set()
        broker.metadata.add_publisher(self._publish)

    def _publish(self, delta: MetadataDelta, image: MetadataImage) -> None:
        if delta.topics is None:
            return
        for topic_id in delta.topics.changed_topics.keys() & image.topics.by_id.keys():
            before, now = delta.image.topics.by_id.get(topic_id), image.topics.by_id[topic_id]
            is_new_or_grown = before is None or len(before.partitions) < len(now.partitions)
            if is_new_or_grown and now.name in self.watched:
                self._rebalance(now.name)

    def _rebalance(self, name: str) -> None:
        runtime = self._broker.groups.runtime
        for shard in runtime.shards:
            for group in [shard.groups[group_id] for group_id in sorted(shard.dissolved & shard.groups.keys())]:
                if group.type_name == groups.CLASSIC and not group.is_empty and group.is_subscribed(name):
                    with contextlib.suppress(KafkaError):
                        runtime.run(group.group_id, partial(_rebalance, group.group_id, f"topic {name} is back"))


def _rebalance(group_id: str, reason: str, shard: GroupShard) -> Decision[None, Any]:
    return shard.rebalance(group_id, reason)
