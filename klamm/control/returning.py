"""Lets connected clients go on with a topic that a reset has deleted, once it is back.

- Consumers create their topic again at once, and would not notice further partitions for minutes: it gets as many as it
  had. It is in the first response, as kafka-python and aiokafka can get stuck if they find it missing.
- librdkafka joins again while its topic is gone, and then waits five minutes: its group is rebalanced.
- librdkafka ignores leaders with a lower epoch than it knows, also of a new topic: the epochs go on.
- A producer's first batch can fail for the former topic id while its second arrives, after which the first would be
  refused for ever: the new partition knows the sequence number that comes next.
"""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from functools import partial
from typing import TYPE_CHECKING, Any, TypeAlias

from klamm.client import groups
from klamm.control.presence import Presence
from klamm.kproto.errors import KafkaError
from klamm.log.machine import Decision
from klamm.server.topic_listing import INTERNAL_TOPICS

if TYPE_CHECKING:
    from klamm.control.inside import Inside
    from klamm.control.order import Order
    from klamm.coordinators.groups.group_shard import GroupShard
    from klamm.metadata.image.image import MetadataDelta, MetadataImage
    from klamm.runtime.steps import Work
    from klamm.server.broker import Broker
    from klamm.server.replication.partition import Partition

Sequences: TypeAlias = dict[int, Mapping[int, tuple[int, int]]]
"""Of one topic: partition -> `ProducerState.former`."""


async def prepare_return(order: Order, declared: Mapping[str, int]) -> None:
    """Call it before all topics are deleted. `declared`: the partitions of those that the reset creates again."""
    counts = {name: count for read in await order.on_brokers(read_topics) for name, count in read.items()}
    await order.on_brokers(keep_counts, counts | dict(declared))
    sequences: dict[str, Sequences] = {}
    for of_broker in await order.on_brokers(_sequences):
        for name, of_topic in of_broker.items():
            sequences.setdefault(name, {}).update(of_topic)
    await order.on_brokers(_keep_sequences, sequences)
    for node in order.running:
        await order.on(node, _keep_epochs)


def read_topics(inside: Inside) -> Work[dict[str, int]]:
    """Those that connected members of groups have subscribed to, with the numbers of their partitions."""
    known, presence, counts = inside.broker.metadata.image.topics.by_name, inside.kept(Presence), dict[str, int]()
    for group in [group for shard in inside.broker.groups.runtime.shards for group in shard.groups.values()]:
        if any(presence.is_connected((group.group_id, member_id)) for member_id in group.members):
            counts |= {name: len(topic.partitions) for name, topic in known.items() if group.is_subscribed(name)}
            yield
    return counts


def keep_counts(inside: Inside, counts: dict[str, int]) -> Work[None]:
    inside.broker.topics.known_counts = counts
    inside.kept(_Returns).read = set(counts)
    yield


def _sequences(inside: Inside) -> Work[dict[str, Sequences]]:
    topics: dict[str, Sequences] = {}
    for partition in list(inside.broker.replicas):
        state = partition.log.producers
        if (state.producers or state.former) and partition.topic not in INTERNAL_TOPICS:
            own = {key: (each.producer_epoch, each.last_sequence) for key, each in state.producers.items()}
            topics.setdefault(partition.topic, {})[partition.index] = {**state.former, **own}
            yield
    return topics


def _keep_sequences(inside: Inside, sequences: Mapping[str, Sequences]) -> Work[None]:
    inside.kept(_Returns).await_topics(sequences)
    yield


def _keep_epochs(inside: Inside) -> Work[None]:
    known = inside.broker.metadata.image.topics.by_name
    for name in known.keys() - INTERNAL_TOPICS:
        if epoch := max(partition.leader_epoch for partition in known[name].partitions.values()):
            inside.kept(_Epochs).highest[name] = epoch
        yield


class _Epochs:
    """Raises the leader epochs of a topic that comes back, if this node is the active controller then."""

    def __init__(self, broker: Broker) -> None:
        self._broker, self.highest = broker, dict[str, int]()
        broker.metadata.add_publisher(self._publish)

    def _publish(self, delta: MetadataDelta, image: MetadataImage) -> None:
        for topic_id in () if delta.topics is None else delta.topics.changed_topics.keys() & image.topics.by_id.keys():
            if topic_id not in delta.image.topics.by_id and (name := image.topics.by_id[topic_id].name) in self.highest:
                self._broker.runtime.steps.queue(partial(self._raise, topic_id, self.highest.pop(name)))

    def _raise(self, topic_id: bytes, highest: int) -> None:
        active = self._broker.metadata.active
        if active is None:
            return

        def command() -> Decision[None, Any]:
            topic = active.controller.state().topics.by_id.get(topic_id)
            records = [
                row._replace(leader_epoch=highest + 1, partition_epoch=row.partition_epoch + 1).to_record(
                    topic_id, index
                )
                for index, row in ({} if topic is None else topic.partitions).items()
                if row.leader_epoch <= highest
            ]
            return Decision(None, records, is_atomic=False)

        with contextlib.suppress(KafkaError):
            active.execute(command)


class _Returns:
    """Watches one broker for topics that come back. `read`: the names of those that consumers wait for."""

    def __init__(self, broker: Broker) -> None:
        self._broker, self.read = broker, set[str]()
        self._by_name: dict[str, Sequences] = {}
        self._by_id: dict[bytes, Sequences] = {}
        """Only the next topic with the name gets them."""
        self._deleted: Mapping[bytes, object] = {}
        broker.metadata.add_publisher(self._publish)
        broker.replicas.on_leadership(self._on_leadership)

    def await_topics(self, sequences: Mapping[str, Sequences]) -> None:
        self._by_name.update(sequences)
        self._by_id, self._deleted = {}, self._broker.metadata.image.topics.by_id

    def _sequences_of(self, name: str, topic_id: bytes) -> Sequences:
        if name in self._by_name and topic_id not in self._deleted:
            self._by_id[topic_id] = self._by_name.pop(name)
        return self._by_id.get(topic_id, {})

    def _on_leadership(self, partition: Partition, leads: bool) -> None:
        if leads and (former := self._sequences_of(partition.topic, partition.topic_id).get(partition.index)):
            partition.log.producers.former = former

    def _publish(self, delta: MetadataDelta, image: MetadataImage) -> None:
        for topic_id in () if delta.topics is None else delta.topics.changed_topics.keys() & image.topics.by_id.keys():
            before, now = delta.image.topics.by_id.get(topic_id), image.topics.by_id[topic_id]
            self._sequences_of(now.name, topic_id)
            if now.name in self.read and (before is None or len(before.partitions) < len(now.partitions)):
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
