"""Applies a seed at startup, to a cluster that may have been seeded before.

`seed_notes.py` remembers the last declarations, `seed_changes.py` decides what the present ones change, and
`seed_check.py` judges the records. No topic is created, changed or deleted until all of them have passed.

Brokers in other processes may apply the same seed at the same time, and may already serve clients.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final

from klamm.client import configs, offsets, topics
from klamm.client.operation import TIMEOUT_MS, check
from klamm.client.producing import NewRecord
from klamm.client.routing import partitions_of, send_to_controller
from klamm.control.errors import BAD_ARGUMENT, CONFLICT, ControlError, NotYet
from klamm.control.seed import NewTopic, Seed, implied_schema_parts
from klamm.control.topic_data import seeding
from klamm.control.topic_data.producing import Rows
from klamm.control.topic_data.seed_changes import (
    Change,
    Declared,
    Existing,
    affects_retention,
    changed_settings,
    decide,
    keeping_old_records,
    needs_match,
    needs_ranges,
    with_replicas,
)
from klamm.control.topic_data.seed_notes import UNFINISHED, SeedNotes, digest_of, ends_of
from klamm.coordinators.groups import GROUP_METADATA_TOPIC
from klamm.findings import Allowed, Finding, Kind, Refusal
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.delete_topics import DeleteTopicsRequest
from klamm.kproto.uuids import uuid_bytes
from klamm.metadata.controller.topic_names import SCHEMAS_TOPIC
from klamm.schemas.record_json import from_object
from klamm.server.topic_listing import INTERNAL_TOPICS
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.client.operation import Operation
    from klamm.control.call import ControlCall
    from klamm.control.node_context import NodeContext
    from klamm.control.topic_data.seed_schemas import Version
    from klamm.runtime.steps import Work

log = logging.getLogger(__name__)

_STATE_TOPICS: Final = frozenset({*INTERNAL_TOPICS, SCHEMAS_TOPIC})
"""These hold the cluster's own state. They are created before anything uses them, and never changed."""
_WAY_OUT: Final = '--allow {0}, or allow=["{0}"]'
_ATTEMPTS_MAX: Final = 10
"""How often to decide again, because another broker or a client has changed a topic that was to be replaced."""
_RIVAL_S: Final = 10.0
"""How long to wait for the records of another broker that has begun to write the same seed."""


class _Plan(NamedTuple):
    """Validated changes. `seed` has the topics as they are to be created, and `records` what is to be written."""

    seed: Seed
    existing: Mapping[str, Existing]
    changes: Mapping[str, Change]
    records: Mapping[str, Sequence[NewRecord]]
    warnings: Sequence[str]


async def apply_seed(seed: Seed, call: ControlCall, *, is_stored: bool) -> None:
    """Bring the cluster to what the seed declares. Raises Refusal, ControlError or TimeoutError.

    `is_stored` says whether the cluster has a data directory, and so needs notes for its next startup.
    """
    notes = call.cluster.singleton(SeedNotes)
    if is_stored:
        await notes.load(call)
    for _ in range(_ATTEMPTS_MAX):
        await call.wait_for_metadata()
        new_versions: list[Version] = []  # those of an earlier attempt stay, because another broker may use them
        try:
            plan = await _plan(call, seed, new_versions)
        except (Refusal, ControlError):
            if new_versions:
                from klamm.control.topic_data.seed_schemas import unregister

                await unregister(call, new_versions)
            raise
        if await _delete_replaced(call, plan):
            break
    else:
        raise ControlError(CONFLICT, "the topics to seed again keep changing: stop their clients, and start again")
    for warning in filter(None, plan.warnings):
        log.warning("%s", warning)

    await _change_topics(call, plan.seed, plan.changes)
    await _change_groups(call, plan.seed)
    await notes.save(call)
    for name, records in plan.records.items():
        rows = seeding.rows_of(seed, name)
        if records and not await seeding.write_records(call, name, rows, records, has_rivals=True) and is_stored:
            await _adopt_records(call, name, rows)


async def _plan(call: ControlCall, seed: Seed, new_versions: list[Version]) -> _Plan:
    """Decide on the changes and validate them.

    This creates only the state topics, and the schemas that the records need. It adds those to `new_versions`.
    """
    allowed = Allowed(seed.allowed, _WAY_OUT)
    ordinary = [topic for topic in seed.topics if topic.name not in _STATE_TOPICS]
    existing = await call.retry(lambda: call.run_on_any_broker(_existing, [topic.name for topic in ordinary]))
    changes: dict[str, Change] = {}
    for topic in ordinary:
        if topic.name in existing:
            changes[topic.name], existing[topic.name] = await _decide(call, seed, topic, existing[topic.name])
        else:
            changes[topic.name] = decide(Declared(topic, subject_parts=_subject_parts(seed, topic.name)), None, None)
    allowed.enforce(finding for change in changes.values() for finding in change.findings)
    if _was_seeded(call):
        for group in seed.groups:
            if group.config:
                await _alter(call, configs.GROUP, group.name, group.config, validate_only=True)

    await _create_state(call, seed, new_versions)
    call.cluster.seed = seed = await _keeping_old_records(call, seed)  # a reset creates the topics like this too
    records: dict[str, list[NewRecord]] = {}
    findings: list[Finding] = []
    created = []
    for topic in seed.topics:
        if (name := topic.name) in changes:
            if changes[name].action == "replace":
                topic = topic._replace(config={**changes[name].note.config, **topic.config})
            changes[name] = keeping_old_records(changes[name], existing.get(name), topic.config.get("retention.ms"))
            records[name], found = await _prepare(call, seed, topic, changes[name], existing.get(name))
            findings += found
            created.append(topic)
    warnings = [allowed.with_way_out(each) for each in allowed.enforce(findings)]
    warnings += [change.warning for change in changes.values()]
    return _Plan(seed._replace(topics=created), existing, changes, records, warnings)


def _was_seeded(call: ControlCall) -> bool:
    """Return whether there is an earlier seeding that an invalid edit could damage. A first one needs no dry run."""
    return bool(call.cluster.singleton(SeedNotes).topics)


async def _create_state(call: ControlCall, seed: Seed, new_versions: list[Version]) -> None:
    state_topics = [topic for topic in seed.topics if topic.name in _STATE_TOPICS]
    state_records = {name: rows for name, rows in seed.records.items() if name in _STATE_TOPICS}
    await seeding.create_seed(Seed(state_topics, state_records), call)
    if seed.schemas:
        from klamm.control.topic_data.seed_schemas import register_new

        await register_new(call, seed, new_versions)


def _subject_parts(seed: Seed, name: str) -> list[str]:
    """Return which of "key" and "value" are objects in a topic's records, and have a subject in the seed."""
    subjects = {subject for subject, _ in seed.schemas}
    return [
        part
        for part in ("key", "value")
        if f"{name}-{part}" in subjects
        and any(isinstance(row, dict) and part in implied_schema_parts(row) for row in seed.records.get(name, ()))
    ]


async def _decide(call: ControlCall, seed: Seed, topic: NewTopic, existing: Existing) -> tuple[Change, Existing]:
    """Return an existing topic's change, with the facts on which it rests."""
    name, rows = topic.name, seeding.rows_of(seed, topic.name)
    note = call.cluster.singleton(SeedNotes).topics.get(name)
    digest = digest_of(rows.items) if rows.items or name in seed.in_tables else None
    declared = Declared(topic, digest, name in seed.guessed_counts, _subject_parts(seed, name))
    if needs_ranges(declared, note):
        existing = existing._replace(ranges=await call.retry(partial(call.run_on_any_broker, _ranges, name)))
    if needs_match(declared, note, existing):
        from klamm.control.topic_data.seed_check import match_records

        match = await call.retry(partial(call.run_on_any_broker, match_records, name, rows, existing.ranges))
        existing = existing._replace(match=match)
    if note is not None and decide(declared, note, existing).action == "replace":
        from klamm.control.topic_data.seed_check import count_others

        seeds = [note.hashes, existing.match.hashes]
        others = await call.retry(partial(call.run_on_any_broker, count_others, name, existing.ranges, seeds))
        existing = existing._replace(others=others)
    return decide(declared, note, existing), existing


async def _adopt_records(call: ControlCall, name: str, rows: Rows) -> None:
    """Wait for the records of another broker with the same seed, and note them.

    If that broker has died, the note says UNFINISHED, so that the next startup seeds the topic again.
    """
    from klamm.control.topic_data.seed_check import match_records

    waiting = call.cluster.new_call(min(_RIVAL_S, call.remaining_ms / 2000))
    with suppress(TimeoutError):
        await waiting.retry(partial(waiting.run_on_any_broker, _require_records, name, len(rows.items)))
    ranges = await call.retry(partial(call.run_on_any_broker, _ranges, name))
    match = await call.retry(partial(call.run_on_any_broker, match_records, name, rows, ranges))
    found = (await call.retry(partial(call.run_on_any_broker, _existing, [name]))).get(name)
    if not match.is_complete:
        log.warning("topic %s lacks a part of the seed, which another broker has begun to write: start again", name)
    digest, hashes = (digest_of(rows.items), match.hashes) if match.is_complete else (UNFINISHED, ())
    await call.cluster.singleton(SeedNotes).note_records(call, name, digest, found.topic_id if found else "", hashes)


def _times_ms(seed: Seed, name: str) -> list[int]:
    times_ms = (
        (from_object({"value": None, "timestamp": row.get("timestamp")}) if isinstance(row, dict) else row).timestamp_ms
        for row in seed.records.get(name, ())
    )
    return [each for each in times_ms if each is not None and each >= 0]


async def _topic_defaults(call: ControlCall) -> dict[str, str]:
    from klamm.control.topic_data.seed_check import topic_defaults

    broker = call.brokers[0]
    return await call.retry(lambda: call.run_on(broker, topic_defaults, broker.serving.node_id))


async def _keeping_old_records(call: ControlCall, seed: Seed) -> Seed:
    """Return the seed with topics whose default retention does not delete their records."""
    kept = []
    for topic in seed.topics:
        if (oldest_ms := min(_times_ms(seed, topic.name), default=None)) is not None:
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
    if change.replication_factor:  # are there enough brokers?
        await call.retry(partial(seeding.validate, call, topic))
    if change.action == "create" and not rows.items and not _was_seeded(call):
        return [], []
    if change.action in ("keep", "fill"):
        assert existing is not None
        count = change.partitions or existing.partitions
        config = {key: value for key, value in {**existing.config, **change.settings}.items() if value is not None}
        if change.action == "keep":
            return [], await _check_retention(call, seed, name, change, existing, config)
    else:
        count, config = await call.retry(partial(seeding.validate, call, topic)), dict(topic.config)
    records = await seeding.encode(call, name, rows)
    seeding.check_partitions(name, count, rows, records)
    is_in_doubt = bool(rows.line_numbers) or any(record.timestamp_ms is not None for record in records)
    if not records or not (is_in_doubt or _was_seeded(call)):
        return records, []
    from klamm.control.topic_data.seed_check import check_acceptable, check_records

    settings = await _topic_defaults(call) | config
    if _was_seeded(call):
        check_acceptable(name, settings, rows, records, call.cluster.clock.time_ms())
    if not is_in_doubt:
        return records, []
    return records, await call.run_on_any_broker(check_records, name, count, settings, rows, records)


async def _check_retention(
    call: ControlCall, seed: Seed, name: str, change: Change, existing: Existing, config: dict[str, str]
) -> list[Finding]:
    """Find out whether edited settings let the seed's records expire, if the topic still has any of them."""
    has_own = existing.count_after(()) > existing.count_after(ends_of(change.note.hashes))
    if not has_own or not affects_retention(change) or not (times_ms := _times_ms(seed, name)):
        return []
    from klamm.control.topic_data.seed_check import check_records

    records = [NewRecord(None, None, b"", (), each) for each in times_ms]
    settings = await _topic_defaults(call) | config
    return await call.run_on_any_broker(check_records, name, existing.partitions, settings, Rows(records), records)


async def _delete_replaced(call: ControlCall, plan: _Plan) -> bool:
    """Delete the topics that are seeded again. Return False if one has changed, so that the plan is out of date."""
    replaced = {name: plan.existing[name] for name, change in plan.changes.items() if change.action == "replace"}
    if not replaced:
        return True
    if not await call.retry(partial(call.run_on_any_broker, _delete, replaced, Kind.RESEEDING in plan.seed.allowed)):
        return False
    log.info("seeding %s again, because the declaration has changed", ", ".join(replaced))
    await call.wait_for_metadata()
    return True


async def _change_topics(call: ControlCall, seed: Seed, changes: Mapping[str, Change]) -> None:
    """Make the changes, except for writing records. The notes change last, so an interrupted startup is repeated."""
    notes = call.cluster.singleton(SeedNotes)
    await seeding.create_seed(Seed(seed.topics), call)
    for name, change in changes.items():
        if change.settings:
            await _alter(call, configs.TOPIC, name, change.settings)
        if change.partitions:
            await call.retry(partial(call.run_on_any_broker, _add_partitions, name, change.partitions))
        if change.replication_factor:
            await call.wait_for_metadata()
            await call.retry(partial(call.run_on_any_broker, _reassign, name, change.replication_factor))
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


def _ranges(context: NodeContext, name: str) -> Work[list[tuple[int, int]]]:
    partitions = sorted((yield from context.run(partitions_of([name]))))
    ranges = yield from context.run(offsets.log_ranges(partitions))
    return [ranges[each] for each in partitions]


def _require_records(context: NodeContext, name: str, count: int) -> Work[None]:
    if sum(end for _, end in (yield from _ranges(context, name))) < count:
        raise NotYet(f"another broker is still seeding {name}")


def _alter_configs(
    context: NodeContext, kind: int, name: str, settings: Mapping[str, str | None], validate_only: bool
) -> Work[None]:
    return context.run(configs.alter_configs(kind, name, settings.items(), validate_only=validate_only))


def _add_partitions(context: NodeContext, name: str, count: int) -> Work[None]:
    (topic,) = yield from context.run(topics.list_topics([name]))
    if len(topic.partitions) < count:  # a broker in another container may have the same declaration
        yield from context.run(topics.add_partitions(name, count))


def _reassign(context: NodeContext, name: str, count: int) -> Work[None]:
    """Start giving each partition `count` replicas. The brokers then copy the records while they serve clients."""
    (topic,) = yield from context.run(topics.list_topics([name]))
    brokers = yield from context.run(_broker_ids())
    targets = {(name, each.index): with_replicas(each, count, brokers) for each in topic.partitions}
    for error in (yield from context.run(topics.reassign(targets))).values():
        raise error


def _broker_ids() -> Operation[list[int]]:
    """Return all registered brokers. Those in other containers may still be starting."""
    from klamm.client.cluster import BROKER, describe_cluster

    return [node.node_id for node in (yield from describe_cluster()).nodes if BROKER in node.roles]


def _delete(context: NodeContext, judged: Mapping[str, Existing], may_lose_records: bool) -> Work[bool]:
    """Delete topics if they still are as they were judged, and return whether all of them were.

    They are deleted by id, because another broker with the same seed may have put a new topic under the name.
    """
    yield from context.run(_group_ids())  # waits for the coordinators, which delete the offsets once they have loaded
    ids = {topic.name: topic.topic_id for topic in (yield from context.run(topics.list_topics()))}
    for name, topic in judged.items():
        if ids.get(name) != topic.topic_id:
            return False
        if not may_lose_records and (yield from _ranges(context, name)) != [*topic.ranges]:
            return False
    rows = [DeleteTopicsRequest.DeleteTopicState(topic_id=uuid_bytes(each.topic_id)) for each in judged.values()]
    request = DeleteTopicsRequest(topics=rows, timeout_ms=TIMEOUT_MS)
    results = yield from context.run(send_to_controller(request, lambda response: response.responses))
    known = [result for result in results if result.error_code != errors.UNKNOWN_TOPIC_ID]
    for result in known:
        check(result)
    return len(known) == len(judged)


def _group_ids() -> Operation[list[str]]:
    from klamm.client import groups

    if all(topic.name != GROUP_METADATA_TOPIC for topic in (yield from topics.list_topics())):
        return []
    return [group.group_id for group in (yield from groups.list_groups())]


def _forget_offsets(context: NodeContext, names: Sequence[str]) -> Work[None]:
    """Delete the offsets that have outlived their topic, because the broker was killed right after deleting it.

    A topic with records is left out: another broker has seeded it, so its offsets may be new.
    """
    from klamm.client import groups

    for group_id in (yield from context.run(_group_ids())):
        try:
            group = yield from context.run(groups.describe_group(group_id))
            committed = yield from context.run(groups.committed_partitions(group_id, group.type))
            for name in sorted({name for name, _ in committed}.intersection(names)):
                if not any(end for _, end in (yield from _ranges(context, name))):
                    yield from context.run(groups.forget_topic(group, name))
        except KafkaError as error:  # a group with members refuses, and relies on the topic's deletion
            if errors.info(error.code).retriable:
                raise
