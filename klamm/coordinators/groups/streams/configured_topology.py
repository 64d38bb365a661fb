"""Matches a topology against the cluster's topics to find its task counts and missing internal topics."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import Final

from klamm.coordinators.groups.assignors.java_order import filled_order, string_hash
from klamm.coordinators.groups.streams.topology import Subtopology, Topology, sources
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.formats.streams_group_records import TopicInfo
from klamm.metadata.image.topics import TopicsImage
from klamm.tuples import NamedTuple

MISSING_SOURCES: Final = 1
WRONG_PARTITIONS: Final = 2
MISSING_INTERNAL: Final = 3
"""Status codes of StreamsGroupHeartbeat responses."""

_NAMES_MAX: Final = 3


class TopologyProblem(NamedTuple):
    """A status that explains why the application cannot run."""

    status: int
    detail: str


class ConfiguredTopology(NamedTuple):
    """The result of matching a topology against the cluster's topics.

    `task_counts` holds each subtopology's number of tasks. It is empty if source topics are missing, or if the topics'
    partition counts do not fit the topology.
    """

    task_counts: Mapping[str, int] = {}
    partitions: Mapping[str, int] = {}
    """Internal topic name -> its required partition count."""
    missing: tuple[TopicInfo, ...] = ()
    """Internal topics to create."""
    problem: TopologyProblem | None = None

    @property
    def is_ready(self) -> bool:
        return self.problem is None


class _Unusable(Exception):
    """Raised when the partition counts of existing topics do not fit the topology."""


def configure(topology: Topology, topics: TopicsImage) -> ConfiguredTopology:
    """Match a topology against the topics. Raises STREAMS_INVALID_TOPOLOGY if no set of topics could satisfy it."""
    external = {topic for part in topology.parts.values() for topic in part.source_topics}
    if missing := sorted(external - topics.by_name.keys()):
        return ConfiguredTopology(
            problem=TopologyProblem(MISSING_SOURCES, f"Source topics {_names(missing)} are missing.")
        )
    counts = _Counts(topology, topics)
    try:
        counts.decide()
        internal = {topic.name: topic for part in topology.parts.values() for topic in _internal(part)}
        _check_existing(internal, counts.decided, topics)
    except _Unusable as error:
        return ConfiguredTopology(problem=TopologyProblem(WRONG_PARTITIONS, str(error)))
    task_counts = {name: max(counts.of(topic) for topic in sources(part)) for name, part in topology.parts.items()}
    to_create = tuple(
        _with_partitions(internal[name], counts.decided[name])
        for name in filled_order(internal, string_hash)
        if name not in topics.by_name
    )
    problem = None
    if to_create:
        names = _names([topic.name for topic in to_create])
        problem = TopologyProblem(MISSING_INTERNAL, f"Internal topics are missing: {names}")
    return ConfiguredTopology(task_counts, {name: counts.decided[name] for name in internal}, to_create, problem)


def _with_partitions(topic: TopicInfo, partitions: int) -> TopicInfo:
    return TopicInfo(
        name=topic.name,
        partitions=partitions,
        replication_factor=topic.replication_factor,
        topic_configs=topic.topic_configs,
    )


def _internal(part: Subtopology) -> Iterable[TopicInfo]:
    return *part.repartition_source_topics, *part.state_changelog_topics


def _check_existing(internal: Collection[str], decided: Mapping[str, int], topics: TopicsImage) -> None:
    for name in sorted(internal):
        topic = topics.by_name.get(name)
        if topic is not None and len(topic.partitions) != decided[name]:
            raise _Unusable(
                f"Existing topic {name} has different number of partitions: expected {decided[name]}, found "
                f"{len(topic.partitions)}"
            )


def _names(names: Collection[str]) -> str:
    """Format the first few names for a status message, followed by the number of remaining ones."""
    more = len(names) - _NAMES_MAX
    return ", ".join([*names][:_NAMES_MAX]) + (f" and {more} additional topics" if more > 0 else "")


class _Counts:
    """Computes the partition counts of internal topics. All external source topics must exist."""

    def __init__(self, topology: Topology, topics: TopicsImage) -> None:
        self._parts, self._topics = topology.parts, topics
        self.decided: dict[str, int] = {}

    def of(self, topic: str) -> int:
        existing = self._topics.by_name.get(topic)
        return self.decided[topic] if existing is None else len(existing.partitions)

    def decide(self) -> None:
        repartitioned = [topic for part in self._parts.values() for topic in part.repartition_source_topics]
        fixed = {topic.name: topic.partitions for topic in repartitioned if topic.partitions}
        self.decided.update(fixed)
        self._follow_sources()
        if any(topic.name not in self.decided for topic in repartitioned):
            raise _invalid(
                "Failed to compute number of partitions for all repartition topics, because a repartition source topic "
                "is never used as a sink topic."
            )
        flexible = {topic.name for topic in repartitioned if not topic.partitions}
        for part in self._parts.values():
            for group in _copartitioned(part):
                self._copartition(group, fixed.keys(), flexible)
        for name, part in self._parts.items():
            if not sources(part):
                raise _invalid(f"No source topics found for subtopology {name}")
            count = max(self.of(topic) for topic in sources(part))
            self.decided.update({topic.name: count for topic in part.state_changelog_topics})

    def _follow_sources(self) -> None:
        """Give each repartition topic as many partitions as the largest source of the subtopology that writes to it."""
        open_sinks = [(part, sink) for part in self._parts.values() for sink in part.repartition_sink_topics]
        while open_sinks := [(part, sink) for part, sink in open_sinks if sink not in self.decided]:
            before = len(self.decided)
            for part, sink in open_sinks:
                counts = [
                    *(self.decided[t.name] for t in part.repartition_source_topics if t.name in self.decided),
                    *(len(self._topics.by_name[name].partitions) for name in part.source_topics),
                ]
                if counts:
                    self.decided.setdefault(sink, max(counts))
            if len(self.decided) == before:
                raise _invalid(
                    "Failed to compute number of partitions for all repartition topics. There may be loops in the "
                    "topology that cannot be resolved."
                )

    def _copartition(self, group: Collection[str], fixed: Collection[str], flexible: Collection[str]) -> None:
        """Give all topics of a copartition group the same number of partitions."""
        internal = {name: self.of(name) for name in sorted(group) if name in fixed or name in flexible}
        external = {name: self.of(name) for name in sorted(group) if name not in internal}
        if external:
            count = _same(external, external)
        elif fixed:
            # Kafka compares all fixed topics of the topology here.
            count = _same({name: self.of(name) for name in fixed}, internal)
        else:
            count = max(internal.values(), default=0)
        for name, its_count in internal.items():
            if name in fixed and its_count != count:
                raise _Unusable(
                    f"Number of partitions [{its_count}] of repartition topic [{name}] doesn't match number of "
                    f"partitions [{count}] of the source topic."
                )
            self.decided[name] = count


def _copartitioned(part: Subtopology) -> Iterable[set[str]]:
    """Yield the topic names of each of the subtopology's copartition groups.

    The names must be looked up, because a copartition group stores only indexes into the subtopology's topic lists.
    """
    external, internal = part.source_topics, part.repartition_source_topics
    for group in part.copartition_groups:
        if not all(0 <= i < len(external) for i in group.source_topics) or not all(
            0 <= i < len(internal) for i in group.repartition_source_topics
        ):
            raise _invalid(f"A copartition group of subtopology {part.subtopology_id} refers to a topic that it lacks.")
        yield {
            *(external[i] for i in group.source_topics),
            *(internal[i].name for i in group.repartition_source_topics),
        }


def _same(counts: Mapping[str, int], shown: Mapping[str, int]) -> int:
    """Return the partition count that all topics in `counts` have in common.

    If the counts differ, raise `_Unusable` with a message that lists the topics in `shown`.
    """
    if len(set(counts.values())) > 1:
        text = ", ".join(f"{name}={count}" for name, count in shown.items())
        raise _Unusable(f"Following topics do not have the same number of partitions: [{{{text}}}]")
    return next(iter(counts.values()))


def _invalid(message: str) -> KafkaError:
    return KafkaError(errors.STREAMS_INVALID_TOPOLOGY, message)
