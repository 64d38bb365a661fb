"""The `produce` control. It checks and serializes all records before it writes the first one."""

from __future__ import annotations

import itertools
from collections.abc import Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Final, cast
from urllib.parse import quote

from klamm.client import configs, offsets, transactions
from klamm.client.operation import ANY_BROKER, Operation, Send, error_of
from klamm.client.producing import NewRecord, Producer, cause_in
from klamm.client.routing import NoSuchPartition, find_topic
from klamm.control.catching_up.barrier import catch_up
from klamm.control.errors import BAD_ARGUMENT, CONFLICT, ControlError, NotYet
from klamm.control.node_context import TRANSACTIONAL_ID_PREFIX, NodeContext
from klamm.control.record_decoding import schemas_of
from klamm.control.seed import DECODED_LINE_ADVICE, implied_schema_parts
from klamm.control.topic_data.plain_rows import plain_record
from klamm.control.topic_data.topics import check_not_internal, existing_partitions, partitions_text
from klamm.control.tracking.ledger import add_produced
from klamm.findings import Kind
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.metadata import MetadataRequest
from klamm.kproto.records import build_batch
from klamm.kproto.request import TopicPartition
from klamm.runtime.steps import Work
from klamm.schemas.record_json import PARTS, SCHEMA_FIELDS, doubt_about_unit, from_object, from_python
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.client.producing import Appended
    from klamm.console.service import ConsoleService
    from klamm.control import results
    from klamm.control.call import ControlCall
    from klamm.control.declarations import TransactionState
    from klamm.observations.facts import Write
    from klamm.observations.own_writes import StampedRecord
    from klamm.schemas.lookup import Schemas

_GAP_MAX: Final = 1_000_000_000
_RECORDS_PER_SECOND: Final = 20_000
"""The default timeout grows by one second for this many records, which even a busy machine writes in that time."""
_RECORDS_PER_STEP: Final = 200
_BYTES_PER_STEP: Final = 32 * 1024
_NOT_FOUND: Final = 404
_SERVER_ERROR: Final = 500
_PRODUCER_ID_MS: Final = 1000
"""How long to wait for a producer id before writing without one. The id may need a controller; the write does not."""
_AUTO_CREATE, _PARTITIONS, _TIMEOUT_MAX = "auto.create.topics.enable", "num.partitions", "transaction.max.timeout.ms"


class _TransactionalIds:
    """Gives each of a cluster's `produce` calls its own transactional id."""

    def __init__(self) -> None:
        self._numbers = itertools.count(1)

    def new(self) -> str:
        return f"{TRANSACTIONAL_ID_PREFIX}{next(self._numbers)}"


class NotedWrites(NamedTuple):
    """What the report needs to know of klamm's own writes, which are not in the request log."""

    placed_by_key: Sequence[Write] = ()
    stamped: Sequence[StampedRecord] = ()


class Rows(NamedTuple):
    """Records as the user has given them.

    Each item is a value, or with `has_fields` a mapping of fields. `defaults` has the fields that all records share.
    """

    items: Sequence[Any]
    has_fields: bool = True
    defaults: Mapping[str, Any] = {}
    serializes: bool = True
    line_numbers: Sequence[int] = ()

    def fields_of(self, item: object) -> object:
        """Return an item's fields together with the defaults. An invalid or serialized record stays as it is."""
        fields = item if self.has_fields else {"value": item}
        return {**self.defaults, **fields} if self.defaults and isinstance(fields, (dict, Mapping)) else fields

    def shortcut(self, fields: object) -> NewRecord | None:
        """Return the record for a result of `fields_of` if it is already serialized or is plain, and otherwise None."""
        if isinstance(fields, NewRecord):
            return fields
        return plain_record(fields) if self.serializes else None

    def place(self, number: int, topic: str) -> str:
        """Name a record, counted from 1, for an error message."""
        if self.line_numbers:
            return f"line {self.line_numbers[number - 1]} of the seed"
        return f"record {number} of {topic}"


class Encoded(NamedTuple):
    """Serialized records. `doubt` is "", or says why a consumer may get something else than the user means."""

    records: list[NewRecord]
    doubt: str


async def produce(
    call: ControlCall,
    *,
    topic: str,
    value: object,
    values: Sequence[object] | None,
    records: Sequence[object] | None,
    serialize: bool,
    transaction: TransactionState | None,
    gap: int,
    **defaults: Any,
) -> results.Produced:
    sources = {"value": value, "values": values, "records": records}
    if len(given := [name for name, each in sources.items() if each is not None]) > 1:
        raise ControlError(
            BAD_ARGUMENT, f"takes only one of value, values and records, not {' and '.join(given)}", prefix="produce "
        )
    if gap > _GAP_MAX:
        raise ControlError(BAD_ARGUMENT, f"gap must be at most {_GAP_MAX}, not {gap}")
    if gap:
        call.cluster.require_klamm("gap", "it assigns the offsets itself, and cannot compact a log on request")
    items: Sequence[object] = [value]
    if records is not None:
        items = records
    elif values is not None:
        items = values
    call.lengthen_default_timeout(len(items) // _RECORDS_PER_SECOND)
    rows = Rows(
        items, records is not None, {name: each for name, each in defaults.items() if each is not None}, serialize
    )
    encoded, doubt = await call.retry(lambda: call.run_on_any_broker(encode_rows, topic, rows))
    if doubt:
        call.add_finding(Kind.CHANGED_VALUE, f"produce: {doubt}")
    if not encoded:
        return {"topic": topic, "records": [], "transactional_id": ""}

    async def prepare() -> None:
        broker = call.brokers[0]
        await call.run_on(broker, _prepare_topic, broker.serving.node_id, topic, encoded)

    await catch_up(call)
    call.waits_for(f"topic {topic} does not accept records yet, for example because a partition has no leader")
    await call.retry(prepare)
    await call.wait_for_metadata()
    if gap:
        times = await call.retry(lambda: call.run_on_any_broker(_first_batch_times, topic, encoded))
        for partition, next_ms in times.items():
            await call.retry(partial(_skip_on_leader, call, partition, gap, next_ms))
    name = "" if transaction is None else call.cluster.singleton(_TransactionalIds).new()
    call.waits_for(f"topic {topic} has not acknowledged all records: they may or may not be written")
    broker = call.brokers[0]  # the write is not retried, because a second attempt could duplicate records
    is_replicated = len(call.cluster.brokers) > 1
    written, placed = await call.run_on(
        broker, _write, broker.serving.node_id, topic, encoded, name, transaction, is_replicated
    )
    keep_writes(call, placed)
    add_produced(call, topic, written, is_committed=transaction in (None, "committed"))
    return {"topic": topic, "records": written, "transactional_id": name}


def keep_writes(call: ControlCall, writes: NotedWrites) -> None:
    """Keep the result of `note_writes` for the report."""
    if writes.placed_by_key or writes.stamped:
        from klamm.observations.own_writes import OwnWrites, StampedRecords

        call.cluster.singleton(OwnWrites).extend(writes.placed_by_key)
        stamped = call.cluster.singleton(StampedRecords)
        stamped.extend(writes.stamped)
        call.cluster.on_reset["stamped records"] = stamped.forget


async def _skip_on_leader(call: ControlCall, partition: TopicPartition, count: int, next_ms: int) -> None:
    if not any(await call.run_on_brokers(_skip_offsets, partition, count, next_ms)):
        name, index = partition
        raise NotYet(f"no running broker under control leads {name}-{index}")


# -- inside a broker --


def encode_rows(context: NodeContext, topic: str, rows: Rows) -> Work[Encoded]:
    """Serialize records. Raises ControlError, which names the first invalid record."""
    encoded: list[NewRecord] = []
    serializer = _Serializer(context, topic, rows)
    step_bytes, implies_schemas = 0, rows.serializes and "registry" in context.services
    with_subject: list[str] | None = None
    for number, item in enumerate(rows.items, 1):
        fields, implied = rows.fields_of(item), None
        if implies_schemas and isinstance(fields, (dict, Mapping)) and (parts := implied_schema_parts(fields)):
            if with_subject is None:
                with_subject = yield from serializer.parts_with_subject()
                implies_schemas = bool(with_subject)
            implied = [part for part in parts if part in with_subject]
        if implied:
            record = yield from serializer.serialize(item, number, implied)
        else:
            record = rows.shortcut(fields) or (yield from serializer.serialize(item, number))
        encoded.append(record)
        step_bytes += len(record.value or b"")
        if step_bytes > _BYTES_PER_STEP or not number % _RECORDS_PER_STEP:
            step_bytes = 0
            yield
    return Encoded(encoded, serializer.first_doubt)


class _Serializer:
    """Serializes records of any form, with the Schema Registry if they need it."""

    def __init__(self, context: NodeContext, topic: str, rows: Rows) -> None:
        self._context, self._topic, self._rows = context, topic, rows
        self._schemas: Schemas | None = None
        self.first_doubt = ""
        """One warning is enough for many records of one kind."""

    def parts_with_subject(self) -> Work[list[str]]:
        """Return those of "key" and "value" for which the topic has a subject. Raises NotYet."""
        self._schemas = self._schemas or schemas_of(self._context)
        try:  # a list, because a 404 would show as an error in a test's report
            subjects = yield from self._schemas.ask(f"/subjects?subjectPrefix={quote(self._topic, safe='')}-")
        except ValueError as error:
            raise NotYet(f"the Schema Registry is not available: {error}") from None
        return [part for part in PARTS if f"{self._topic}-{part}" in subjects]

    def serialize(self, item: object, number: int, implied: Sequence[str] = ()) -> Work[NewRecord]:
        """Serialize the record with this number, counted from 1. Raises ControlError.

        The `implied` parts get the latest schema of the topic's subject.
        """
        doubts: list[str] = []
        try:
            record = yield from self._serialize_row(_fields(item, self._rows, implied, doubts), doubts)
        except ValueError as error:
            status = getattr(error, "status", 0)
            if status >= _SERVER_ERROR:
                raise NotYet(f"the Schema Registry is not available: {error}") from None
            advice = f"; {DECODED_LINE_ADVICE}" if self._rows.line_numbers and status == _NOT_FOUND else ""
            if implied:
                subjects = " and ".join(f"{self._topic}-{part}" for part in implied)
                choices = " or ".join(f"{part}_schema" for part in implied)
                advice = f'; an object is encoded with {subjects}: for plain JSON, set {choices} to "none"'
            raise ControlError(BAD_ARGUMENT, f"{self._rows.place(number, self._topic)}: {error}{advice}") from None
        if doubts and not self.first_doubt:
            self.first_doubt = f"{self._rows.place(number, self._topic)}: {doubts[0]}"
        return record

    def _serialize_row(self, row: dict[str, Any], doubts: list[str]) -> Work[NewRecord]:
        serializes = self._rows.serializes
        if row.get("value_schema") not in (None, "none") or row.get("key_schema") not in (None, "none"):
            self._schemas = self._schemas or schemas_of(self._context, "a record with a schema")
            return (yield from _with_schemas(self._schemas, self._topic, row, doubts, serializes=serializes))
        if not serializes:
            raise ValueError("serialize=false has no effect without value_schema")
        return from_object(row)


def _fields(item: object, rows: Rows, implied: Sequence[str], doubts: list[str]) -> dict[str, Any]:
    """Return a record in the form of a parsed line of `klamm produce --json`. Raises ValueError."""
    own = item if rows.has_fields else {"value": item}
    if not isinstance(own, (dict, Mapping)):
        raise ValueError(f'a record is a mapping such as {{"key": "a", "value": "b"}}, not {item!r:.80}; see values')
    if "timestamp" in own and (doubt := doubt_about_unit("timestamp", own["timestamp"])):
        doubts.append(doubt)
    fields = {"value": None, **rows.defaults, **own}
    for part in implied:
        fields[f"{part}_schema"] = "latest"
    row = from_python(fields)
    for field, part in SCHEMA_FIELDS.items():
        if row.get(part) is None and field not in own:  # as in Confluent's serializers, null has no schema
            row.pop(field, None)
    return row


def _with_schemas(
    schemas: Schemas, topic: str, row: dict[str, Any], doubts: list[str], *, serializes: bool
) -> Work[NewRecord]:
    from klamm.schemas.record_values import choice_in, encode, find_form

    # A record with a topic is one that klamm has shown. It is read as such JSON, so that it gets its old bytes again.
    passed = None if "topic" in row else doubts
    if serializes or row["value"] is None:
        return (yield from encode(schemas, topic, row, doubts=passed))
    if (choice := choice_in(row, "value")) is None:
        raise ValueError("serialize=false has no effect without value_schema")
    form = yield from find_form(schemas, topic, "value", choice)
    record = yield from encode(schemas, topic, from_python(row | {"value_schema": None}), doubts=passed)
    return record._replace(value=form.prefix + (record.value or b""))


def _prepare_topic(context: NodeContext, node_id: int, topic: str, records: Sequence[NewRecord]) -> Work[None]:
    """Create the topic if needed, and return once all partitions for the records have leaders."""
    check_not_internal(context, topic)
    highest = max(record.partition or 0 for record in records)
    try:
        count = len((yield from context.run(find_topic(topic))).leaders)
    except NoSuchPartition:
        settings = yield from context.run(_broker_settings(node_id))
        if settings[_AUTO_CREATE] != "true":
            yield from existing_partitions(context, topic)
        _check_partition(
            f"topic {topic} does not exist, and would be created with", int(settings[_PARTITIONS]), highest
        )
        yield from context.run(_create_automatically(topic))
        count = len((yield from context.run(find_topic(topic, is_creating=True))).leaders)
    _check_partition(f"topic {topic} has", count, highest)
    partitions = yield from context.run(Producer(topic, 0).partitions_for(records))
    yield from context.run(offsets.list_offsets(partitions, offsets.EARLIEST))


def _check_partition(subject: str, count: int, index: int) -> None:
    if index >= count:
        raise ControlError(BAD_ARGUMENT, f"{subject} {partitions_text(count)}, so it has no partition {index}")


def _broker_settings(node_id: int) -> Operation[dict[str, str]]:
    keys = _AUTO_CREATE, _PARTITIONS, _TIMEOUT_MAX
    (rows,) = (yield from configs.describe_configs(configs.BROKER, [str(node_id)], keys=keys)).values()
    return {row.name: (row.value or "").lower() for row in rows}


def _create_automatically(topic: str) -> Operation[None]:
    request = MetadataRequest(topics=[MetadataRequest.MetadataRequestTopic(name=topic)], allow_auto_topic_creation=True)
    (row,) = (yield Send(ANY_BROKER, request)).topics
    if row.error_code and not errors.info(row.error_code).retriable:
        raise ControlError(BAD_ARGUMENT, f"topic {topic} is refused: {error_of(row)}")


def _first_batch_times(
    context: NodeContext, topic: str, records: Sequence[NewRecord]
) -> Work[dict[TopicPartition, int]]:
    return context.run(Producer(topic, 0).first_batch_times(records, context.clock.time_ms()))


def _skip_offsets(context: NodeContext, partition: TopicPartition, count: int, next_ms: int) -> bool:
    """Append an empty batch that spans `count` offsets, as compaction leaves it. Returns False on a follower.

    The batch gets the log's highest timestamp, because a search by time would stop at a higher one and find no record.
    In an empty log, it gets `next_ms`, that of the next batch. A much older one would make the log roll after the gap,
    and a search would stop in that segment without records.
    """
    if not context.broker.replicas.leads(*partition):
        return False
    replica, now_ms = context.broker.replicas.get(*partition), context.broker.kafka_clock.time_ms()
    newest_ms = max(segment.max_timestamp for segment in replica.log.segments)
    config = replica.log.config
    is_accepted = -config.message_timestamp_before_max_ms <= next_ms - now_ms <= config.message_timestamp_after_max_ms
    if config.is_log_append_time or not is_accepted:
        next_ms = now_ms  # the broker will replace or refuse that timestamp
    timestamp_ms = newest_ms if newest_ms >= 0 else next_ms
    batch = build_batch([], base_offset=0, last_offset=count - 1, max_timestamp=timestamp_ms)
    replica.append_unchecked(memoryview(bytearray(batch)), now_ms)
    return True


def _write(
    context: NodeContext,
    node_id: int,
    topic: str,
    records: Sequence[NewRecord],
    transactional_id: str,
    state: TransactionState | None,
    is_replicated: bool,
) -> Work[tuple[list[results.WrittenRecord], NotedWrites]]:
    transaction = None
    if transactional_id:  # an open transaction stays open for as long as the cluster allows
        timeout_ms = int((yield from context.run(_broker_settings(node_id)))[_TIMEOUT_MAX])
        transaction = yield from context.run(transactions.new_producer(transactional_id, timeout_ms))
    producer = Producer(topic, 0, transaction=transaction)
    # A leader that is replaced while it waits for its followers reports an error, although they may have the records.
    if transaction is None and is_replicated:
        yield from context.retrying_for(_PRODUCER_ID_MS).run(producer.make_idempotent())
    outcomes = yield from context.run(producer.produce(records, context.clock.time_ms()))
    written: list[results.WrittenRecord] = []
    for number, each in enumerate(outcomes, 1):
        if not isinstance(each, KafkaError):
            written.append({"partition": each.partition, "offset": each.offset, "timestamp": each.timestamp_ms})
        if not number % (10 * _RECORDS_PER_STEP):
            yield
    is_complete = len(written) == len(records)
    if transaction is not None and (state != "open" or not is_complete):
        yield from context.run(transactions.end(transaction, is_commit=state == "committed" and is_complete))
    if not is_complete:
        raise _refusal(topic, outcomes, 0 if transaction else len(written))
    return written, note_writes(context, topic, records, outcomes)


def note_writes(
    context: NodeContext, topic: str, records: Sequence[NewRecord], outcomes: Sequence[Appended | KafkaError]
) -> NotedWrites:
    """Tell this broker's console which records klamm has placed by their key, and return what the report needs."""
    if not any(record.key or record.timestamp_ms is not None for record in records):
        return NotedWrites()
    from klamm.observations.own_writes import placed_by_key, stamped  # startup must not import it

    writes = placed_by_key(topic, records, outcomes)
    if "console" in context.services:
        cast("ConsoleService", context.services["console"]).own_writes.extend(writes)
    return NotedWrites(writes, stamped(topic, records, outcomes))


def _refusal(topic: str, outcomes: Sequence[object], written_count: int) -> ControlError:
    index, error = cause_in(outcomes)
    others = f"; {written_count} of the other records {'was' if written_count == 1 else 'were'} written"
    status = CONFLICT if errors.info(error.code).retriable and error.code != errors.CORRUPT_MESSAGE else BAD_ARGUMENT
    return ControlError(status, f"record {index + 1} of {topic} is refused: {error}{others if written_count else ''}")
