"""Preserves the sequence numbers of idempotent producers across a `reset` or `restore`.

A producer that stays connected continues with its next sequence number, but the partition has lost the earlier batches.
If the partition expected an older number, the producer would fail with OUT_OF_ORDER_SEQUENCE_NUMBER. If the partition
accepted any number, a batch could overtake an earlier batch that got a retriable error, and the earlier batch would be
lost. So the control reads the last sequence numbers from the old partitions, and sets them as `ProducerState.former` in
the new partitions.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from itertools import islice
from typing import TYPE_CHECKING, Final, TypeAlias, TypeVar

from klamm.control.disruptions.replicas import PartitionKey
from klamm.server.topic_listing import INTERNAL_TOPICS
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.control.call import ControlCall
    from klamm.control.node_context import NodeContext
    from klamm.log.producers.producer_state import ProducerState
    from klamm.metadata.image.image import MetadataDelta, MetadataImage
    from klamm.server.broker import Broker
    from klamm.server.replication.partition import Partition

K = TypeVar("K")
V = TypeVar("V")
LastSequences: TypeAlias = dict[int, tuple[int, int]]
"""Producer id -> the producer's epoch and last sequence number in one partition."""
ByTopic: TypeAlias = dict[str, dict[int, LastSequences]]
"""Maps a topic name and then a partition index to the last sequence numbers of that partition's producers."""

_KEPT_MAX: Final = 1000
"""The maximum number of producers per partition whose sequence numbers are kept across a `reset` or `restore`.

It is also the maximum number of currently nonexistent topics for which sequence numbers are kept. In both cases the
newest entries are kept.
"""


class _Carried(NamedTuple):
    """The producer sequences that a `reset` or `restore` has set in the existing partitions, at the time `time_ms`.

    `restored_offsets` has the end offset of each partition in the snapshot, and is empty after a reset.
    """

    sequences: dict[PartitionKey, LastSequences]
    restored_offsets: Mapping[PartitionKey, int]
    time_ms: int


class BrokerSequences:
    """Preserves the sequence numbers of idempotent producers on one broker.

    In each partition that this broker leads, it installs the sequence numbers from before the last `reset` or
    `restore`. It also reads the current sequence numbers for the next `reset` or `restore`.
    """

    def __init__(self, broker: Broker) -> None:
        self._broker = broker
        self._carried = _Carried({}, {}, 0)
        self._missing: ByTopic = {}
        """The kept sequence numbers of topics that do not exist at the moment.

        They are given to the next topic that is created with the same name, and only to that topic.
        """
        self._watched: list[tuple[str, int, LastSequences, ProducerState]] = []
        broker.metadata.add_publisher(self._publish)
        broker.replicas.on_leadership(self._on_leadership)

    def watch(self) -> None:
        """Keep references to the producer state of all replicas, for a later call of `read`.

        Because of these references, `read` works even after the replicas are deleted or the node is killed. Calling
        `read` that late also covers the batches that were still being appended when the control began.
        """
        if self._watched:  # the previous control failed before it carried them over
            self._missing = self.read()
        topics = self._broker.metadata.image.topics.by_name
        self._watched = [
            (name, index, self._former((topics[name].topic_id, index)), log.producers)
            for (name, index), log in self._broker.log_dirs.logs.items()
            if name in topics and name not in INTERNAL_TOPICS
        ]

    def read(self) -> ByTopic:
        """Return the last sequences in the watched replicas, and those that are still kept for missing topics."""
        parts = [self._missing]
        for name, index, former, state in self._watched:
            current = {key: (entry.producer_epoch, entry.last_sequence) for key, entry in state.producers.items()}
            parts += [{name: {index: sequences}} for sequences in (former, current) if sequences]
        return merged(parts)

    def carry(self, carried: _Carried) -> None:
        self._carried, self._watched = carried, []
        for partition in self._broker.replicas:
            self._on_leadership(partition, True)

    def await_topics(self, missing: ByTopic) -> None:
        self._missing = dict(missing)
        self._adopt(self._broker.metadata.image, list(missing))
        self.carry(self._carried)

    def _adopt(self, image: MetadataImage, names: Iterable[str]) -> None:
        """For each named topic that now exists, store its kept sequences under its topic id instead of its name."""
        for name in names:
            if name in self._missing and (topic := image.topics.by_name.get(name)) is not None:
                for index, sequences in self._missing.pop(name).items():
                    self._carried.sequences.setdefault((topic.topic_id, index), sequences)

    def _former(self, key: PartitionKey) -> LastSequences:
        """Return the sequence numbers that a partition had before the last `reset` or `restore`.

        The result is empty once producer.id.expiration.ms has passed since then. The old numbers may be outdated by
        that time, because a producer may have written further batches that the partition has already forgotten.
        """
        broker = self._broker
        expiration_ms = next(iter(broker.log_dirs.directories)).producer_id_expiration_ms
        is_expired = broker.runtime.kafka_clock.age_ms(self._carried.time_ms) >= expiration_ms
        return {} if is_expired else self._carried.sequences.get(key, {})

    def _on_leadership(self, partition: Partition, leads: bool) -> None:
        if leads:
            self._adopt(self._broker.metadata.image, [partition.topic])
            key, state = (partition.topic_id, partition.index), partition.log.producers
            state.former, state.restored_offset = self._former(key), self._carried.restored_offsets.get(key, 0)

    def _publish(self, delta: MetadataDelta, image: MetadataImage) -> None:
        if self._missing and delta.topics is not None:
            changed = delta.topics.changed_topics.keys() & image.topics.by_id.keys()
            self._adopt(image, [image.topics.by_id[topic_id].name for topic_id in changed])


def merged(parts: Iterable[ByTopic]) -> ByTopic:
    """Merge the sequences from several replicas, keeping the highest (epoch, sequence) of each producer."""
    result: ByTopic = {}
    for part in parts:
        for name, partitions in part.items():
            topic = result[name] = result.pop(name, {})
            for index, sequences in partitions.items():
                if index not in topic:
                    topic[index] = dict(sequences)
                elif (known := topic[index]) != sequences:  # replicas mostly agree, and comparing is much faster
                    for producer_id, last in sequences.items():
                        known[producer_id] = max(known.pop(producer_id, last), last)
    return result


async def carry_over(call: ControlCall, sequences: ByTopic, restored_offsets: Mapping[PartitionKey, int]) -> None:
    """Set `sequences` in the topics of the same names: now if a topic exists, and otherwise when it is created.

    Call this while client requests are paused. A broker that restarts gets only the sequences of the topics that exist
    now.
    """
    topic_ids = await call.retry(lambda: call.run_on_any_broker(_topic_ids))
    sequences = {name: {index: _newest(each) for index, each in topic.items()} for name, topic in sequences.items()}
    existing = {
        (topic_ids[name], index): each
        for name, topic in sequences.items()
        if name in topic_ids
        for index, each in topic.items()
    }
    missing = {name: topic for name, topic in sequences.items() if name not in topic_ids}
    await call.cluster.repeat("sequences", _carry, _Carried(existing, restored_offsets, call.cluster.clock.time_ms()))
    await call.cluster.run_unless_paused(_await_topics, _newest(missing))


def _newest(entries: dict[K, V]) -> dict[K, V]:
    return dict(islice(entries.items(), max(len(entries) - _KEPT_MAX, 0), None))


# -- inside a broker --


def watch_sequences(context: NodeContext) -> None:
    context.singleton(BrokerSequences).watch()


def watcher(context: NodeContext) -> BrokerSequences:
    """Call `watch_sequences` and return the `BrokerSequences`, so that the caller can `read` it after killing the node.

    This works only for nodes in the caller's process.
    """
    watch_sequences(context)
    return context.singleton(BrokerSequences)


def read_sequences(context: NodeContext) -> ByTopic:
    return context.singleton(BrokerSequences).read()


def _topic_ids(context: NodeContext) -> dict[str, bytes]:
    return {name: topic.topic_id for name, topic in context.broker.metadata.image.topics.by_name.items()}


def _carry(context: NodeContext, carried: _Carried) -> None:
    context.singleton(BrokerSequences).carry(carried)


def _await_topics(context: NodeContext, missing: ByTopic) -> None:
    context.singleton(BrokerSequences).await_topics(missing)
