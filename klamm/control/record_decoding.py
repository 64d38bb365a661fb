"""Turns what a reader has consumed into the records that controls return."""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.control.errors import CONFLICT, ControlError
from klamm.control.results import Record

if TYPE_CHECKING:
    from klamm.client.reading import Consumed
    from klamm.control.declarations import Decoding
    from klamm.control.node_context import NodeContext
    from klamm.runtime.steps import Work
    from klamm.schemas.lookup import Schemas
    from klamm.schemas.record_json import DecodedRecord


def schemas_of(context: NodeContext, subject: str = "decode") -> Schemas:
    """Return the schema lookup that uses this node's Schema Registry. Raises ControlError if the registry is off."""
    if "registry" not in context.services:
        way_out = "start the cluster with --registry, or registry=True"
        if subject == "decode":
            way_out += '; for plain JSON, use decode="json"'
        raise ControlError(CONFLICT, f"{subject} needs the Schema Registry: {way_out}")
    return context.schemas.fresh()


def optional_schemas(context: NodeContext) -> Schemas | None:
    return schemas_of(context) if "registry" in context.services else None


def decoded(schemas: Schemas | None, decode: Decoding, records: list[Record]) -> Work[list[DecodedRecord]]:
    from klamm.schemas.record_json import DecodedRecord, with_plain_json
    from klamm.schemas.record_values import decode_record

    rows = []
    for record in records:
        if schemas is None:
            row = DecodedRecord(*record, key_schema=None, value_schema=None, error=None)
        else:
            yield  # applying a schema can take a whole step
            row = yield from decode_record(schemas, *record)
        rows.append(with_plain_json(row) if decode == "json" else row)
    return rows


def as_results(consumed: list[Consumed]) -> list[Record]:
    new = tuple.__new__  # faster than calling the class
    return [
        new(Record, (topic, index, record.offset, record.timestamp, record.key, record.value, record.headers))
        for (topic, index), record, _ in consumed
    ]
