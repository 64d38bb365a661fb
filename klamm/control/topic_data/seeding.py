"""Creates a seed's topics, groups, schemas and records where they are missing, as after a reset."""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Sequence
from functools import partial
from typing import Final

from klamm.client import offsets, topics
from klamm.client.producing import NewRecord, Producer, cause_in
from klamm.client.routing import partitions_of
from klamm.control.call import ControlCall
from klamm.control.errors import BAD_ARGUMENT, ControlError, NotYet
from klamm.control.node_context import NodeContext
from klamm.control.scopes import Log
from klamm.control.seed import UNUSED_TOPIC, NewTopic, Seed
from klamm.control.topic_data.producing import NotedWrites, Rows, encode_rows, keep_writes, note_writes
from klamm.control.topic_data.seed_notes import UNFINISHED, SeedNotes, digest_of, hash_of, join_hashes
from klamm.control.topic_data.topics import DeletedTopics, create, may_grow, request_creation
from klamm.control.tracking.ledger import Ledger
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.uuids import uuid_bytes
from klamm.runtime.steps import Work

log = logging.getLogger(__name__)

_HASHES_PER_STEP: Final = 500
_PRODUCER_ID: Final = 1 << 62
"""Brokers that start at the same time with the same seed all write as this producer. No controller gets to this id."""


async def create_seed(seed: Seed, call: ControlCall, *, keeps_settings: bool = True) -> None:
    """Create the seed's topics, groups, schemas and records. Raises ControlError or TimeoutError.

    An existing topic is not changed, and a topic that has ever had a record gets no seed records. With
    `keeps_settings`, the settings that a group already has are not changed either.
    """
    call.cluster.singleton(DeletedTopics).names.update(topic.name for topic in seed.topics)
    for topic in seed.topics:
        await call.retry(partial(_create, call, topic))
    await call.wait_for_metadata()
    if seed.groups:
        from klamm.control.topic_data.declared_groups import create_groups

        await create_groups(seed.groups, call, keeps_settings=keeps_settings)
    for subject, schema in seed.schemas:
        from klamm.control.topic_data.schemas import register_schema

        await register_schema(call, subject, schema, on_note=partial(log.warning, "%s"))
    for name in seed.records:
        rows = rows_of(seed, name)
        await write_records(call, name, rows, await encode(call, name, rows))


def rows_of(seed: Seed, name: str) -> Rows:
    return Rows(seed.records.get(name, ()), line_numbers=seed.line_numbers.get(name, ()))


async def encode(call: ControlCall, name: str, rows: Rows) -> list[NewRecord]:
    """Serialize a topic's records. Raises ControlError or TimeoutError."""
    records, doubt = await call.retry(lambda: call.run_on_any_broker(encode_rows, name, rows))
    if doubt:
        log.warning("%s", doubt)
    return records


async def write_records(
    call: ControlCall, name: str, rows: Rows, records: Sequence[NewRecord], *, has_rivals: bool = False
) -> bool:
    """Write the serialized `rows` unless the topic has ever had a record, and return whether they were written.

    With `has_rivals`, other brokers may be writing the same records.

    The topic's note says UNFINISHED meanwhile, so that the next startup repeats an interrupted seeding. Raises
    ControlError or TimeoutError.
    """
    topic_id, ends = await call.retry(lambda: call.run_on_any_broker(_id_and_ends, name))
    if any(ends):
        return False
    check_partitions(name, len(ends), rows, records)
    notes = call.cluster.singleton(SeedNotes)
    await notes.note_records(call, name, UNFINISHED, topic_id, ())
    outcome = await call.retry(partial(call.run_on_any_broker, _produce, name, records, notes.are_stored, has_rivals))
    if outcome is None:
        return False
    writes, hashes, counts, refused = outcome
    declared = call.cluster.singleton(Ledger).declared_ends
    for log_key in [each for each in declared if each.topic == name]:  # of the topic before a reset
        del declared[log_key]
    declared |= {Log(name, uuid_bytes(topic_id), index): count for index, count in counts.items()}
    keep_writes(call, writes)
    if notes.are_stored:
        await notes.note_records(call, name, UNFINISHED if refused else digest_of(rows.items), topic_id, hashes)
    if refused:
        number, reason = refused
        raise ControlError(BAD_ARGUMENT, f"{rows.place(number, name)} is refused: {reason}")
    return True


def check_partitions(name: str, count: int, rows: Rows, records: Sequence[NewRecord]) -> None:
    """Raise ControlError if a record is for a partition that a topic with `count` partitions lacks."""
    for number, record in enumerate(records, 1):
        if record.partition is not None and record.partition >= count:
            place = f"{rows.place(number, name)}: " if rows.line_numbers else ""
            reason = f"a record of {name} is for partition {record.partition}, which it lacks"
            raise ControlError(BAD_ARGUMENT, place + reason)


async def validate(call: ControlCall, topic: NewTopic) -> int:
    """Return the partition count that a new topic would get. Raises ControlError or NotYet."""
    try:
        count, _ = await call.retry(
            lambda: call.run_on_any_broker(request_creation, topic._replace(name=UNUSED_TOPIC), True)
        )
    except KafkaError as error:
        raise await _creation_failure(call, topic, error) from None
    return count


async def _create(call: ControlCall, topic: NewTopic) -> None:
    try:
        await create(call, topic)
    except KafkaError as error:
        if error.code != errors.TOPIC_ALREADY_EXISTS:
            raise await _creation_failure(call, topic, error) from None


async def _creation_failure(call: ControlCall, topic: NewTopic, error: KafkaError) -> Exception:
    if error.code == errors.INVALID_REPLICATION_FACTOR and await call.run_on_any_broker(
        may_grow, [*call.cluster.nodes]
    ):
        return NotYet(f"topic {topic.name} waits for more brokers: {error.message}")
    return ControlError(BAD_ARGUMENT, f"cannot create the topic {topic.name}: {error.message}")


# -- inside a broker --


def _id_and_ends(context: NodeContext, name: str) -> Work[tuple[str, list[int]]]:
    partitions = yield from context.run(partitions_of([name]))
    ends = yield from context.run(offsets.list_offsets(partitions, offsets.LATEST))
    (topic,) = yield from context.run(topics.list_topics([name]))
    return topic.topic_id, [ends[each].offset for each in sorted(partitions)]


def _produce(
    context: NodeContext, name: str, records: Sequence[NewRecord], needs_hashes: bool, has_rivals: bool = False
) -> Work[tuple[NotedWrites, list[str], Counter[int], tuple[int, str] | None] | None]:
    """Return the writes, each partition's hashes and count, and the first refused record's number with the reason.

    Returns None if another broker is ahead with the same records.
    """
    hashes: list[dict[int, str]] = [{} for _ in (yield from context.run(partitions_of([name])))]
    refused, producer = None, Producer(name, 0, stops_at_failure=has_rivals)
    if has_rivals:
        producer.share_id(_PRODUCER_ID)
    results = yield from context.run(producer.produce(records, context.clock.time_ms()))
    for number, result in enumerate(results, 1):
        if isinstance(result, KafkaError):
            if result.code == errors.OUT_OF_ORDER_SEQUENCE_NUMBER:
                return None
            if refused is None:
                index, error = cause_in(results)
                refused = index + 1, str(error)
        elif needs_hashes:
            hashes[result.partition][result.offset] = hash_of(records[number - 1])
            if not number % _HASHES_PER_STEP:
                yield
    writes = NotedWrites() if refused else note_writes(context, name, records, results)
    counts = Counter(each.partition for each in results if not isinstance(each, KafkaError))
    return writes, [join_hashes(each) for each in hashes], counts, refused
