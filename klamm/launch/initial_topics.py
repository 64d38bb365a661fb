"""Reads a cluster's initial topics and groups from `--topic`, `--group`, KAFKA_CREATE_TOPICS and the `--seed` file."""

from __future__ import annotations

import logging
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from klamm.control.seed import NewGroup, NewTopic, Seed, parse_topic
from klamm.server.config.sources.environment import CREATE_TOPICS

if TYPE_CHECKING:
    from klamm.launch.spec import ClusterSpec

log = logging.getLogger(__name__)


def initial_seed(spec: ClusterSpec, environ: Mapping[str, str]) -> Seed:
    """Return the cluster's `Seed`: its initial topics, groups, schemas and records. Raises ValueError or OSError.

    If a topic is declared more than once, `--topic` overrides the seed file, which overrides KAFKA_CREATE_TOPICS.
    A seed in JSON Lines only implies its topics, so it fills in what the declarations leave open.
    """
    has_registry = spec.registry is not False or spec.http is not False
    implied: Sequence[NewTopic] = ()
    seed, tables = Seed(), [each for each in spec.topics if not isinstance(each, str)]
    if spec.seed is not None or tables:
        from klamm.launch.seed_file import needs_schema, parse_seed, read_seed, refuse_decoded_lines

        seed = read_seed(spec.seed) if isinstance(spec.seed, str) else parse_seed(spec.seed or {})
        own = parse_seed({"topics": tables})
        if not has_registry:
            refuse_decoded_lines(seed, str(spec.seed))
        _warn_of_overrides(seed, own, [parse_topic(each) for each in spec.topics if isinstance(each, str)])
        if seed.line_numbers:
            implied = seed.topics
            kept = {name: numbers for name, numbers in seed.line_numbers.items() if name not in own.records}
            seed = seed._replace(topics=(), line_numbers=kept)
        seed = seed._replace(topics=[*seed.topics, *own.topics], records={**seed.records, **own.records})
        has_schemas = seed.schemas or any(needs_schema(each) for rows in seed.records.values() for each in rows)
        if has_schemas and not has_registry:
            source = f"--seed {spec.seed}" if isinstance(spec.seed, str) else "the seed"
            raise ValueError(f"{source} has schemas, which need --registry")
    text = environ.get(CREATE_TOPICS, "").strip().strip("\"'")
    separator = environ.get(f"{CREATE_TOPICS}_SEPARATOR") or ","
    separator = "\n" if separator == r"$'\n'" else separator  # compose files commonly write it like this
    entries = [entry for entry in text.replace(separator, "\n").splitlines() if entry.strip()]
    topics = {topic.name: topic for topic in (parse_topic(entry, CREATE_TOPICS) for entry in entries)}
    topics |= {
        topic.name: topic
        for topic in (*seed.topics, *(parse_topic(each) for each in spec.topics if isinstance(each, str)))
    }
    declared_counts = {name for name, topic in topics.items() if topic.partitions > 0}
    guessed_counts = [topic.name for topic in implied if topic.name not in declared_counts]
    for topic in implied:
        declared = topics.get(topic.name, topic)
        count = declared.partitions if declared.partitions > 0 else topic.partitions
        topics[topic.name] = declared._replace(partitions=count, config={**topic.config, **declared.config})
    return seed._replace(topics=list(topics.values()), guessed_counts=guessed_counts, groups=_groups(spec, seed))


def _groups(spec: ClusterSpec, seed: Seed) -> Sequence[NewGroup]:
    """Return the groups of the seed and of `--group`, which replaces a seed's group of the same name."""
    if not spec.groups:
        return seed.groups
    from klamm.launch.seed_file import parse_groups

    own = {group.name: group for group in parse_groups(spec.groups)}
    for group in seed.groups:
        if lost := [name for name in group.config if name not in own.get(group.name, group).config]:
            message = "group %s is also declared outside the seed, so it lacks the seed's %s"
            log.warning(message, group.name, ", ".join(lost))
    return [*(group for group in seed.groups if group.name not in own), *own.values()]


def _warn_of_overrides(seed: Seed, tables: Seed, named: Sequence[NewTopic]) -> None:
    """Warn of what the seed loses, because the cluster's own topics, given as `tables` or `named`, replace it."""
    for name in tables.records:
        if seed.records.get(name):
            log.warning("topic %s is declared with records, so the seed's records for it are not loaded", name)
    if seed.line_numbers:
        return  # the topics of JSON Lines are merged with the declarations
    replacements = {topic.name: topic for topic in (*tables.topics, *named)}
    for topic in seed.topics:
        replacement = replacements.get(topic.name, topic)
        lost = [name for name in topic.config if name not in replacement.config]
        if topic.partitions > 0 and replacement.partitions < 0:
            lost.insert(0, "partitions")
        if lost:
            log.warning(
                "topic %s is also declared outside the seed, so it lacks the seed's %s", topic.name, ", ".join(lost)
            )
