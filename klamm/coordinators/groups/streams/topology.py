"""The topology of a streams application: its subtopologies, and the topics that they use."""

from __future__ import annotations

from collections.abc import Iterable

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.formats.streams_group_records import StreamsGroupTopologyValue, TopicConfig, TopicInfo
from klamm.kproto.messages import streams_group_heartbeat as request

Subtopology = StreamsGroupTopologyValue.Subtopology
_CopartitionGroup = Subtopology.CopartitionGroup


class Topology:
    """Wraps a topology record, and indexes its subtopologies by id in `parts`."""

    def __init__(self, value: StreamsGroupTopologyValue) -> None:
        self.value, self.epoch = value, value.epoch
        self.parts = {part.subtopology_id: part for part in sorted(value.subtopologies, key=lambda p: p.subtopology_id)}
        self.readers: dict[str, list[str]] = {}
        """Topic -> the subtopologies that read it."""
        for name, part in self.parts.items():
            for topic in sources(part):
                self.readers.setdefault(topic, []).append(name)
        changelogs = {topic.name for part in self.parts.values() for topic in part.state_changelog_topics}
        self.topics = frozenset((*self.readers, *changelogs))
        """All topics that must exist before the application can run."""

    def is_same(self, other: Topology) -> bool:
        """Return whether two topologies are equal.

        As in Kafka, the order of the subtopologies does not matter, but the order of the topics within a subtopology
        does.
        """
        return self.epoch == other.epoch and self.parts == other.parts


def sources(part: Subtopology) -> list[str]:
    """Return the topics that a subtopology reads."""
    return [*part.source_topics, *(topic.name for topic in part.repartition_source_topics)]


def requested_topology(topology: request.StreamsGroupHeartbeatRequest.Topology) -> Topology:
    """Convert a request's topology. Raises STREAMS_INVALID_TOPOLOGY if two subtopologies have the same id."""
    value = StreamsGroupTopologyValue(
        epoch=topology.epoch,
        subtopologies=[
            Subtopology(
                subtopology_id=part.subtopology_id,
                source_topics=part.source_topics,
                source_topic_regex=part.source_topic_regex,
                state_changelog_topics=_topics(part.state_changelog_topics),
                repartition_sink_topics=part.repartition_sink_topics,
                repartition_source_topics=_topics(part.repartition_source_topics),
                copartition_groups=[
                    _CopartitionGroup(
                        source_topics=group.source_topics,
                        source_topic_regex=group.source_topic_regex,
                        repartition_source_topics=group.repartition_source_topics,
                    )
                    for group in part.copartition_groups
                ],
            )
            for part in topology.subtopologies
        ],
    )
    converted = Topology(value)
    if len(converted.parts) < len(value.subtopologies):
        raise KafkaError(errors.STREAMS_INVALID_TOPOLOGY, "Each subtopology must have an id of its own.")
    return converted


def _topics(topics: Iterable[request.TopicInfo]) -> list[TopicInfo]:
    return [
        TopicInfo(
            name=topic.name,
            partitions=topic.partitions,
            replication_factor=topic.replication_factor,
            topic_configs=[TopicConfig(key=config.key, value=config.value) for config in topic.topic_configs],
        )
        for topic in topics
    ]
