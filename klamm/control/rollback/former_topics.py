"""The topics that a reset or restore deletes: their definitions for `keep_topics`, and what the report must know."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from klamm.client import topics
from klamm.control.seed import NewTopic
from klamm.control.topic_data.topics import automatic_topics
from klamm.kproto.uuids import uuid_text
from klamm.metadata.controller.topic_names import SCHEMAS_TOPIC
from klamm.metadata.image.image import TOPIC_RESOURCE
from klamm.server.topic_listing import INTERNAL_TOPICS

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping, Sequence

    from klamm.client.operation import Operation
    from klamm.control.call import ControlCall
    from klamm.metadata.image.image import MetadataImage

    Definitions = Mapping[str, NewTopic]
    """Topics by the text of their id."""

_KEPT_MAX: Final = 10_000


class FormerTopics:
    """What a cluster's resets and restores have deleted. Each dictionary has its newest entries last."""

    def __init__(self) -> None:
        self.time_ms = 0
        """When topics were last deleted."""
        self.by_id: dict[str, NewTopic] = {}
        """Each deleted topic, by the text of its id."""
        self.lost: dict[str, NewTopic] = {}
        """The definitions of the topics that were not created again, by name."""


async def note_deletion(call: ControlCall, deleted: Definitions, recreated: Collection[str]) -> None:
    """Remember topics that are about to be deleted. The control itself creates those in `recreated` again."""
    former = call.cluster.singleton(FormerTopics)
    former.time_ms = call.cluster.clock.time_ms()
    former.by_id.update(deleted)
    skipped = {SCHEMAS_TOPIC, *recreated}
    lost = {topic.name: topic for topic in deleted.values() if topic.name not in skipped}
    # A topic that has already returned with the defaults must not replace the definition that its application gave it.
    if changed := [name for name, topic in lost.items() if former.lost.get(name, topic) != topic]:
        for name in set[str]().union(*await call.run_on_brokers(automatic_topics, changed)):
            del lost[name]
    former.lost = {name: topic for name, topic in former.lost.items() if name not in skipped} | lost
    for entries in former.by_id, former.lost:
        for key in list(entries)[:-_KEPT_MAX]:
            del entries[key]


def undeclared(existing: Definitions, declared: Sequence[NewTopic]) -> list[NewTopic]:
    """Return the topics that `keep_topics` creates again. The Schema Registry creates its own."""
    skipped = {SCHEMAS_TOPIC, *(topic.name for topic in declared)}
    return sorted(topic for topic in existing.values() if topic.name not in skipped)


def definitions_in(image: MetadataImage) -> Definitions:
    """Return all but the internal topics. A reassignment in progress counts with its target replicas."""
    definitions = {}
    for name, topic in image.topics.by_name.items():
        if name not in INTERNAL_TOPICS and (first := topic.partitions.get(0)) is not None:
            factor = len(first.replicas) - len(first.removing_replicas)
            config = dict(image.config(TOPIC_RESOURCE, name))
            definitions[uuid_text(topic.topic_id)] = NewTopic(name, len(topic.partitions), factor, config)
    return definitions


def describe_definitions(names: Collection[str] | None = None) -> Operation[Definitions]:
    """Like `definitions_in`, but with requests, and so on any engine. `names` selects topics."""
    listed = [each for each in (yield from topics.list_topics(names)) if not each.is_internal]
    if not listed:
        return {}
    yield from topics.add_config(listed)
    targets = yield from topics.reassignment_targets()
    definitions = {}
    for each in listed:
        factor = len(targets.get((each.name, 0), ())) or each.replication_factor
        config = {key: value for key, value in (each.config or {}).items() if value is not None}
        definitions[each.topic_id] = NewTopic(each.name, len(each.partitions), factor, config)
    return definitions
