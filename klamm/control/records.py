"""The `records` control, and functions that count committed records for `wait`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from klamm.client.offsets import log_ranges
from klamm.client.operation import Operation
from klamm.client.reading import Consumed, Reader
from klamm.client.routing import NoSuchPartition, partitions_of
from klamm.control.call import ControlCall
from klamm.control.errors import CONFLICT, NOT_FOUND, ControlError, NotYet
from klamm.control.node_context import NodeContext
from klamm.control.results import Record
from klamm.kproto.request import TopicPartition
from klamm.runtime.steps import Work

if TYPE_CHECKING:
    from klamm.schemas.lookup import Schemas
    from klamm.schemas.record_json import DecodedRecord


async def records(
    call: ControlCall, *, topic: str, partition: int | None, decode: bool
) -> list[Record] | list[DecodedRecord]:
    if decode:
        return await call.retry(lambda: call.run_on_any_broker(_decoded_records, topic, partition))
    return await call.retry(lambda: call.run_on_any_broker(_records, topic, partition))


def schemas_of(context: NodeContext) -> Schemas:
    """Return the schema lookup that uses this node's Schema Registry. Raises ControlError if the registry is off."""
    from klamm.schemas.lookup import Schemas

    if "registry" not in context.services:
        raise ControlError(
            CONFLICT, "decode needs the Schema Registry: start the cluster with --registry, or registry=True"
        )
    return Schemas(context.services["registry"].respond, context.broker.runtime)


def _decoded_records(context: NodeContext, topic: str, index: int | None) -> Work[list[DecodedRecord]]:
    from klamm.schemas.lookup import NoSchemaError
    from klamm.schemas.record_values import decode_record

    schemas, rows = schemas_of(context), []
    for record in (yield from _records(context, topic, index)):
        try:
            rows.append((yield from decode_record(schemas, *record)))
        except NoSchemaError as error:
            raise NotYet(f"the Schema Registry is not available: {error}") from None
        yield
    return rows


def _records(context: NodeContext, topic: str, index: int | None) -> Work[list[Record]]:
    try:
        partitions = yield from context.run(partitions_of([topic]))
        if index is not None and (topic, index) not in partitions:
            raise NoSuchPartition(topic, index)
    except NoSuchPartition as error:
        raise ControlError(NOT_FOUND, error.message) from None
    reader = yield from context.run(
        committed_reader({partition: 0 for partition in partitions if index in (None, partition[1])})
    )
    rows: dict[int, list[Record]] = {}
    while not reader.is_done:
        for consumed in (yield from context.run(reader.read(1))):
            rows.setdefault(consumed.partition[1], []).append(_record(consumed))
        yield
    return [row for _, of_partition in sorted(rows.items()) for row in of_partition]


def _record(consumed: Consumed) -> Record:
    offset, timestamp, key, value, headers, _ = consumed.record
    copied = tuple((name, _copy(data)) for name, data in headers)
    return Record(*consumed.partition, offset, timestamp, _copy(key), _copy(value), copied)


def _copy(data: bytes | None) -> bytes | None:
    return None if data is None else bytes(data)


def committed_reader(positions: Mapping[TopicPartition, int]) -> Operation[Reader]:
    """Return a reader for the committed records of partitions.

    It starts at `positions`, and ends at the current last stable offsets.
    """
    ranges = yield from log_ranges(positions, is_committed=True)
    starts = {partition: max(positions[partition], start) for partition, (start, _) in ranges.items()}
    return Reader(starts, {partition: end for partition, (_, end) in ranges.items()}, is_committed=True)


def count_records(reader: Reader, limit: int | None = None) -> Operation[int]:
    """Count the records that `reader` returns. Counting stops soon after `limit`."""
    count = 0
    while not reader.is_done and (limit is None or count <= limit):
        count += len((yield from reader.read(1)))
        yield
    return count
