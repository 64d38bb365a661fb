"""Applies a seed at startup, to a cluster that may have been seeded before.

`seed_notes.py` remembers the last declarations, `seed_changes.py` decides what the present ones change, and
`seed_check.py` judges the records. No topic is created, changed or deleted until all of them have passed.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final

from klamm.client import configs, offsets, topics
from klamm.client.producing import NewRecord
from klamm.control.errors import BAD_ARGUMENT, ControlError
from klamm.control.seed import NewTopic, Seed
from klamm.control.topic_data import seeding
from klamm.control.topic_data.seed_changes import (
    Change,
    Declared,
    Existing,
    changed_settings,
    decide,
    needs_match,
    needs_ranges,
)
from klamm.control.topic_data.seed_notes import SeedNotes, digest_of
from klamm.coordinators.groups import GROUP_METADATA_TOPIC
from klamm.findings import Allowed, Finding
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.metadata.controller.topic_names import SCHEMAS_TOPIC
from klamm.schemas.record_json import from_object
from klamm.server.topic_listing import INTERNAL_TOPICS

if TYPE_CHECKING:
    from klamm.client.operation import Operation
    from klamm.control.call import ControlCall
    from klamm.control.node_context import NodeContext
    from klamm.runtime.steps import Work

log = logging.getLogger(__name__)

_STATE_TOPICS: Final = frozenset({*INTERNAL_TOPICS, SCHEMAS_TOPIC})
"""These hold the cluster's own state. They are created before anything uses them, and never changed."""
_WAY_OUT: Final = '--allow {0}, or allow=["{0}"]'


async def apply_seed(seed: Seed, call: ControlCall, *, is_stored: bool) -> None:
    """Bring the cluster to what the seed declares. Raises Refusal, ControlError or TimeoutError.

    `is_stored` says whether the cluster has a data directory, and so needs notes for its next startup.
    """
    notes, allowed = call.cluster.singleton(SeedNotes), Allowed(seed.allowed, _WAY_OUT)
    if is_stored:
        await notes.load(call)
    await call.wait_for_metadata()
    ordinary = [topic for topic in seed.topics if topic.name not in _STATE_TOPICS]
    existing = await call.retry(lambda: call.run_on_any_broker(_existing, [topic.name for topic in ordinary]))
    changes = {topic.name: await _decide(call, seed, topic, existing.get(topic.name)) for topic in ordinary}
    allowed.enforce(finding for change in changes.values() for finding in change.findings)

    state_topics = [topic for topic in seed.topics if topic.name in _STATE_TOPICS]
    state_records = {name: rows for name, rows in seed.records.items() if name in _STATE_TOPICS}
    await seeding.create_seed(Seed(state_topics, state_records, seed.schemas), call)
    call.cluster.seed = seed = await _keeping_old_records(call, seed)  # a reset creates the topics like this too
    encoded: dict[str, list[NewRecord]] = {}
    findings: list[Finding] = []
    for topic in seed.topics:
        if topic.name in changes:
            encoded[topic.name], found = await _prepare(
                call, seed, topic, changes[topic.name], existing.get(topic.name)
            )
            findings += found
    warnings = [allowed.with_way_out(each) for each in allowed.enforce(findings)]
    for warning in filter(None, (*warnings, *(change.warning for change in changes.values()))):
        log.warning("%s", warning)

    await _change_topics(call, seed, changes)
    await _change_groups(call, seed)
    await notes.save(call)
    for name, records in encoded.items():
        if records:
            await seeding.write_records(call, name, seeding.rows_of(seed, name), records)


async def _decide(call: ControlCall, seed: Seed, topic: NewTopic, existing: Existing | None) -> Change:
    if existing is None:
        return decide(Declared(topic), None, None)
    name, rows = topic.name, seeding.rows_of(seed, topic.name)
    note = call.cluster.singleton(SeedNotes).topics.get(name)
    digest = digest_of(rows.items) if rows.items or name in seed.in_tables else None
    declared = Declared(topic, digest, name in seed.guessed_counts)
    if needs_ranges(declared, note):
        ranges = await call.retry(partial(call.run_on_any_broker, _ranges, name, existing.partitions))
        existing = existing._replace(ranges=ranges)
    if needs_match(declared, note, existing):
        from klamm.control.topic_data.seed_check import match_records

        match = await call.retry(partial(call.run_on_any_broker, match_records, name, rows, existing.ranges))
        existing = existing._replace(match=match)
    return decide(declared, note, existing)


def _oldest_ms(seed: Seed, name: str) -> int | None:
    times_ms = (
        (from_object({"value": None, "timestamp": row.get("timestamp")}) if isinstance(row, dict) else row).timestamp_ms
        for row in seed.records.get(name, ())
    )
    return min((each for each in times_ms if each is not None and each >= 0), default=None)


async def _topic_defaults(call: ControlCall) -> dict[str, str]:
    from klamm.control.topic_data.seed_check import topic_defaults

    broker = call.brokers[0]
    return await call.retry(lambda: call.run_on(broker, topic_defaults, broker.serving.node_id))


async def _keeping_old_records(call: ControlCall, seed: Seed) -> Seed:
    """Return the seed with topics whose default retention does not delete their records."""
    kept = []
    for topic in seed.topics:
        if (oldest_ms := _oldest_ms(seed, topic.name)) is not None:
            from klamm.control.topic_data.seed_check import keeping_settings

            added = keeping_settings(topic.config, await _topic_defaults(call), oldest_ms, call.cluster.clock.time_ms())
            topic = topic._replace(config={**topic.config, **added})
        kept.append(topic)
    return seed._replace(topics=kept)


async def _prepare(
    call: ControlCall, seed: Seed, topic: NewTopic, change: Change, existing: Existing | None
) -> tuple[list[NewRecord], list[Finding]]:
    """Validate a change, and return the records to write with their findings. Raises ControlError."""
    name, rows = topic.name, seeding.rows_of(seed, topic.name)
    if change.settings:
        await _alter(call, configs.TOPIC, name, change.settings, validate_only=True)
    if change.action == "keep" or (change.action == "create" and not rows.items):
        return [], []
    if change.action == "fill":
        assert existing is not None
        count = change.partitions or existing.partitions
        config = {key: value for key, value in {**existing.config, **change.settings}.items() if value is not None}
    else:
        count, config = await call.retry(partial(seeding.validate, call, topic)), dict(topic.config)
    records = await seeding.encode(call, name, rows)
    seeding.check_partitions(name, count, rows, records)
    if not rows.line_numbers and all(record.timestamp_ms is None for record in records):
        return records, []
    from klamm.control.topic_data.seed_check import check_records

    settings = await _topic_defaults(call) | config
    return records, await call.run_on_any_broker(check_records, name, count, settings, rows, records)


async def _change_topics(call: ControlCall, seed: Seed, changes: Mapping[str, Change]) -> None:
    """Make the changes, except for writing records. The notes change last, so an interrupted startup is repeated."""
    notes = call.cluster.singleton(SeedNotes)
    if replaced := [name for name, change in changes.items() if change.action == "replace"]:
        log.info("seeding %s again, because the declaration has changed", ", ".join(replaced))
        await call.retry(partial(call.run_on_any_broker, _delete, replaced))
        await call.wait_for_metadata()
    await seeding.create_seed(Seed([topic for topic in seed.topics if topic.name in changes]), call)
    declared = {topic.name: topic.config for topic in seed.topics}
    for name, change in changes.items():
        if change.settings:  # a removed retention.ms becomes -1 if the seed's old records need that
            await _alter(call, configs.TOPIC, name, {key: declared[name].get(key) for key in change.settings})
        if change.partitions:
            await call.retry(partial(call.run_on_any_broker, _add_partitions, name, change.partitions))
    await call.wait_for_metadata()
    if renewed := [name for name, change in changes.items() if change.action != "keep" and name in notes.topics]:
        await call.retry(partial(call.run_on_any_broker, _forget_offsets, renewed))
    notes.topics.update((name, change.note) for name, change in changes.items())


async def _change_groups(call: ControlCall, seed: Seed) -> None:
    notes = call.cluster.singleton(SeedNotes)
    for name, _, config in seed.groups:
        if name in notes.groups and (changed := changed_settings(notes.groups[name], config)):
            await _alter(call, configs.GROUP, name, changed)
        notes.groups[name] = config
    if seed.groups:
        await seeding.create_seed(Seed(groups=seed.groups), call)


async def _alter(
    call: ControlCall, kind: int, name: str, settings: Mapping[str, str | None], *, validate_only: bool = False
) -> None:
    try:
        await call.retry(partial(call.run_on_any_broker, _alter_configs, kind, name, settings, validate_only))
    except KafkaError as error:
        raise ControlError(BAD_ARGUMENT, f"cannot change the settings of {name}: {error.message}") from None


# -- inside a broker --


def _existing(context: NodeContext, names: Sequence[str]) -> Work[dict[str, Existing]]:
    found = [topic for topic in (yield from context.run(topics.list_topics())) if topic.name in names]
    if found:
        yield from context.run(topics.add_config(found))
    return {
        each.name: Existing(each.topic_id, len(each.partitions), each.replication_factor, each.config or {})
        for each in found
    }


def _ranges(context: NodeContext, name: str, count: int) -> Work[list[tuple[int, int]]]:
    partitions = [(name, index) for index in range(count)]
    ranges = yield from context.run(offsets.log_ranges(partitions))
    return [ranges[each] for each in partitions]


def _alter_configs(
    context: NodeContext, kind: int, name: str, settings: Mapping[str, str | None], validate_only: bool
) -> Work[None]:
    return context.run(configs.alter_configs(kind, name, settings.items(), validate_only=validate_only))


def _add_partitions(context: NodeContext, name: str, count: int) -> Work[None]:
    (topic,) = yield from context.run(topics.list_topics([name]))
    if len(topic.partitions) < count:  # a broker in another container may have the same declaration
        yield from context.run(topics.add_partitions(name, count))


def _delete(context: NodeContext, names: Sequence[str]) -> Work[None]:
    yield from context.run(_group_ids())  # waits for the coordinators, which delete the offsets once they have loaded
    yield from context.run(topics.delete_topics(names, if_exists=True))


def _group_ids() -> Operation[list[str]]:
    from klamm.client import groups

    if all(topic.name != GROUP_METADATA_TOPIC for topic in (yield from topics.list_topics())):
        return []
    return [group.group_id for group in (yield from groups.list_groups())]


def _forget_offsets(context: NodeContext, names: Sequence[str]) -> Work[None]:
    """Delete the offsets that have outlived their topic, because the broker was killed right after deleting it."""
    from klamm.client import groups

    for group_id in (yield from context.run(_group_ids())):
        try:
            group = yield from context.run(groups.describe_group(group_id))
            committed = yield from context.run(groups.committed_partitions(group_id, group.type))
            for name in sorted({name for name, _ in committed}.intersection(names)):
                yield from context.run(groups.forget_topic(group, name))
        except KafkaError as error:  # a group with members refuses, and relies on the topic's deletion
            if errors.info(error.code).retriable:
                raise
