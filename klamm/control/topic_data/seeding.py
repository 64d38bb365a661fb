"""Creates a cluster's initial topics, groups, schemas and records, at startup and after each reset."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from functools import partial
from typing import Final

from klamm.client import offsets
from klamm.client.producing import NewRecord, Producer
from klamm.client.routing import partitions_of
from klamm.control.call import ControlCall
from klamm.control.errors import BAD_ARGUMENT, ControlError, NotYet
from klamm.control.node_context import NodeContext
from klamm.control.seed import NewTopic, Seed
from klamm.control.topic_data.producing import NotedWrites, Rows, encode_rows, keep_writes, note_writes
from klamm.control.topic_data.topics import DeletedTopics, create, may_grow
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.runtime.steps import Work

log = logging.getLogger(__name__)

_RECORDS_PER_STEP: Final = 1000


async def create_seed(seed: Seed, call: ControlCall, *, keeps_settings: bool = True) -> None:
    """Create the seed's topics, groups, schemas and records. Raises ControlError or TimeoutError.

    An existing topic is not changed, and a topic that has ever had a record gets no seed records. With
    `keeps_settings`, the settings that a group already has are not changed either.
    """
    call.cluster.singleton(DeletedTopics).names.update(topic.name for topic in seed.topics)
    for topic in seed.topics:
        await call.retry(lambda: _create(call, topic))  # noqa: B023  # awaited here
    await call.wait_for_metadata()
    if seed.groups:
        from klamm.control.topic_data.declared_groups import create_groups

        await create_groups(seed.groups, call, keeps_settings=keeps_settings)
    for subject, schema in seed.schemas:
        from klamm.control.topic_data.schemas import register_schema

        await register_schema(call, subject, schema, on_note=partial(log.warning, "%s"))
    for name, records in seed.records.items():
        rows = Rows(records, line_numbers=seed.line_numbers.get(name, ()))
        is_guessed = name in seed.guessed_counts
        placed = await call.retry(lambda: call.run_on_any_broker(_produce, name, rows, is_guessed))  # noqa: B023
        keep_writes(call, placed)


async def _create(call: ControlCall, topic: NewTopic) -> None:
    try:
        await create(call, topic)
    except KafkaError as error:
        if error.code == errors.TOPIC_ALREADY_EXISTS:
            await call.wait_for_metadata()
            if (count := await call.run_on_any_broker(_partition_count, topic.name)) != topic.partitions > 0:
                message = "topic %s exists, and keeps its %d partitions in place of %d"
                log.warning(message, topic.name, count, topic.partitions)
        elif error.code == errors.INVALID_REPLICATION_FACTOR and await call.run_on_any_broker(
            may_grow, [*call.cluster.nodes]
        ):
            raise NotYet(f"topic {topic.name} waits for more brokers: {error.message}") from None
        else:
            raise ControlError(BAD_ARGUMENT, f"cannot create the topic {topic.name}: {error.message}") from None


def _partition_count(context: NodeContext, name: str) -> Work[int]:
    return len((yield from context.run(partitions_of([name]))))


def _produce(context: NodeContext, name: str, rows: Rows, is_count_guessed: bool) -> Work[NotedWrites]:
    partitions = yield from context.run(partitions_of([name]))
    if any(end.offset for end in (yield from context.run(offsets.list_offsets(partitions, offsets.LATEST))).values()):
        return NotedWrites()
    records, doubt = yield from encode_rows(context, name, rows)
    if doubt:
        log.warning("%s", doubt)
    for number, record in enumerate(records, 1):
        if record.partition is not None and (name, record.partition) not in partitions:
            place = f"{rows.place(number, name)}: " if rows.line_numbers else ""
            reason = f"a record of {name} is for partition {record.partition}, which it lacks"
            raise ControlError(BAD_ARGUMENT, place + reason)
    if rows.line_numbers or any(record.timestamp_ms is not None for record in records):
        yield from _check(context, name, len(partitions), rows, records, is_count_guessed)
    results = yield from context.run(Producer(name, 0).produce(records, context.clock.time_ms()))
    for number, result in enumerate(results, 1):
        if isinstance(result, KafkaError):
            raise ControlError(BAD_ARGUMENT, f"{rows.place(number, name)} is refused: {result}")
    return note_writes(context, name, records, results)


def _check(
    context: NodeContext, name: str, count: int, rows: Rows, records: Sequence[NewRecord], is_count_guessed: bool
) -> Work[None]:
    """Log the write check's warnings. Only a dump's partitions and schema ids are in doubt: others are deliberate."""
    from klamm.findings import Kind
    from klamm.record_tools.write_check.check import TargetRegistry, WriteCheck  # startup must not import these
    from klamm.record_tools.write_check.facts import WritePlan

    advice = {
        Kind.FOREIGN_SCHEMA: "Register the source's schemas with their ids, or declare the records in a TOML seed",
        Kind.RETENTION: "Set retention.ms to -1 to keep the seed's records",
        Kind.KEY_PLACEMENT: "Declare the source's count, as in --topic {topic}:N",
    }
    is_dump = bool(rows.line_numbers)
    plan = WritePlan(name, count, checks_keys=is_dump, is_empty=True)
    has_registry = "registry" in context.services
    check = WriteCheck(
        plan, context.run, advice, lambda: TargetRegistry(context.schemas.fresh() if has_registry else None)
    )
    for start in range(0, len(records), _RECORDS_PER_STEP):
        chunk = records[start : start + _RECORDS_PER_STEP]
        if is_dump and has_registry:
            items = rows.items[start : start + _RECORDS_PER_STEP]
            check.records.add_foreign_ids(chunk, [item if isinstance(item, dict) else {} for item in items])
        yield from check.records.add_records(chunk)
        yield
    for finding in (yield from check.before_writing([], context.clock.time_ms())):
        log.warning("%s", finding.text)
