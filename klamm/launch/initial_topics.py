"""Reads a cluster's initial topics and groups from `--topic`, `--group`, KAFKA_CREATE_TOPICS and the `--seed` file."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from klamm.control.seed import NewGroup, NewTopic, Seed, new_group, parse_topic
from klamm.server.config.sources.environment import CREATE_TOPICS

if TYPE_CHECKING:
    from klamm.launch.spec import ClusterSpec


def initial_seed(spec: ClusterSpec, environ: Mapping[str, str]) -> Seed:
    """Return the cluster's `Seed`: its initial topics, groups, schemas and records. Raises ValueError or OSError.

    Several declarations of a topic merge field by field. `--topic` overrides the seed file, which overrides
    KAFKA_CREATE_TOPICS. A seed in JSON Lines only implies its topics, so it fills in what the declarations leave open.
    """
    has_registry = spec.registry is not False or spec.http is not False
    implied: Sequence[NewTopic] = ()
    seed, tables = Seed(), [each for each in spec.topics if not isinstance(each, str)]
    if spec.seed is not None or tables:
        from klamm.launch.seed_file import needs_schema, parse_seed, read_seed, refuse_decoded_lines

        if isinstance(spec.seed, str):
            seed = read_seed(spec.seed, has_registry=has_registry)
        else:
            seed = parse_seed(spec.seed or {}, has_registry=has_registry)
        own = parse_seed({"topics": tables}, has_registry=has_registry)
        if not has_registry:
            refuse_decoded_lines(seed, str(spec.seed))
        if seed.line_numbers:
            implied = seed.topics
            kept = {name: numbers for name, numbers in seed.line_numbers.items() if name not in own.records}
            seed = seed._replace(topics=(), line_numbers=kept)
        seed = seed._replace(topics=[*seed.topics, *own.topics], records={**seed.records, **own.records})
        seed = seed._replace(in_tables={*seed.in_tables, *own.in_tables})
        has_schemas = seed.schemas or any(needs_schema(each) for rows in seed.records.values() for each in rows)
        if has_schemas and not has_registry:
            source = f"--seed {spec.seed}" if isinstance(spec.seed, str) else "the seed"
            raise ValueError(f"{source} has schemas, which need --registry")
    text = environ.get(CREATE_TOPICS, "").strip().strip("\"'")
    separator = environ.get(f"{CREATE_TOPICS}_SEPARATOR") or ","
    separator = "\n" if separator == r"$'\n'" else separator  # compose files commonly write it like this
    entries = [entry for entry in text.replace(separator, "\n").splitlines() if entry.strip()]
    named = [parse_topic(each) for each in spec.topics if isinstance(each, str)]
    declared = [*(parse_topic(entry, CREATE_TOPICS) for entry in entries), *seed.topics, *named]
    counted = {topic.name for topic in declared if topic.partitions > 0}
    return seed._replace(
        topics=_merged([*implied, *declared]),
        guessed_counts=[topic.name for topic in implied if topic.name not in counted],
        groups=_groups(spec, seed),
        allowed=seed.allowed | spec.allowed.kinds if spec.allow else seed.allowed,
    )


def _merged(declarations: Sequence[NewTopic]) -> list[NewTopic]:
    """Return one declaration for each topic. A later one overrides only the fields and settings that it has."""
    topics: dict[str, NewTopic] = {}
    for name, count, factor, config in declarations:
        earlier = topics.get(name, NewTopic(name))
        topics[name] = NewTopic(
            name,
            count if count > 0 else earlier.partitions,
            factor if factor > 0 else earlier.replication_factor,
            {**earlier.config, **config},
        )
    return list(topics.values())


def _groups(spec: ClusterSpec, seed: Seed) -> Sequence[NewGroup]:
    """Return the groups of the seed and of `--group`, which overrides only the type and the settings that it has."""
    if not spec.groups:
        return seed.groups
    from klamm.launch.seed_file import parse_groups

    groups = {group.name: group for group in seed.groups}
    for row, own in zip(spec.groups, parse_groups(spec.groups), strict=True):
        earlier = groups.get(own.name, own)
        has_type = ":" in row if isinstance(row, str) else "type" in row or bool(own.config)
        groups[own.name] = new_group(own.name, own.type if has_type else earlier.type, {**earlier.config, **own.config})
    return list(groups.values())
