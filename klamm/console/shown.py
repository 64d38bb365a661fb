"""Keys and values as text: JSON if a schema describes them, numbers of common serializers, or bytes in hexadecimal."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from klamm.console.schemas import Schemas, UnknownSchemaError, compact
from klamm.kproto.record_decoders import decoder_of_topic, record_decoder
from klamm.kproto.records import Record

if TYPE_CHECKING:
    from collections.abc import Iterator

    from klamm.client.reading import Fetched
    from klamm.kproto.records import Batch
    from klamm.runtime.steps import Work

Mark = dict[str, str]
"""The field in the row of a record whose transaction is not known to be committed; empty for other records."""

CUT_CHARACTERS: Final = 4000
"""Lists show as much of a value; all of it has an address of its own."""
_CONTROL: Final = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1f\x7f]")
_NUMBER_BYTES: Final = {4: "int", 8: "long"}


class Shown(NamedTuple):
    """`kind`: null, text, json, int, long, bytes, avro, protobuf, json schema, or internal."""

    kind: str
    text: str
    schema_id: int | None = None
    problem: str | None = None
    """Why a value with a schema is shown as bytes."""


NULL: Final = Shown("null", "")


def schema_id_of(data: bytes | None) -> int | None:
    """The id in a value as Confluent's serializers write it."""
    return int.from_bytes(data[1:5], "big") if data is not None and len(data) > 5 and data[0] == 0 else None


def shown(data: bytes | None, schemas: Schemas) -> Shown:
    """Raises UnknownSchemaError."""
    if data is None:
        return NULL
    schema_id = schema_id_of(data)
    problem = None
    if schema_id is not None and schemas.has_registry:
        if not schemas.is_known(schema_id):
            raise UnknownSchemaError(schema_id)
        codec = schemas.codec(schema_id)
        if codec is not None:
            try:
                return Shown(codec.kind, schemas.text(codec, schema_id, data), schema_id)
            except (ValueError, RecursionError) as error:
                problem = str(error)
    return _without_schema(data)._replace(problem=problem)


def _without_schema(data: bytes) -> Shown:
    try:
        text = data.decode()
    except UnicodeDecodeError:
        text = None
    if text is not None and not _CONTROL.search(text):
        return Shown("json" if text[:1] in ("{", "[") else "text", text)
    kind = _NUMBER_BYTES.get(len(data))
    if kind is not None:
        return Shown(kind, str(int.from_bytes(data, "big", signed=True)))
    return Shown("bytes", data.hex(" "))


def shown_when_loaded(data: bytes | None, schemas: Schemas) -> Work[Shown]:
    """The same, and loads the schema if necessary."""
    while True:
        try:
            return shown(data, schemas)
        except UnknownSchemaError as error:
            yield from schemas.prepare(error)


def shown_record(topic: str, record: Record, schemas: Schemas) -> tuple[Shown, Shown]:
    """Key and value. Raises UnknownSchemaError."""
    name = decoder_of_topic(topic)
    if name is not None:
        decoded = record_decoder(name)(record)
        if decoded.error is None:
            key, value = (
                NULL if part is None else Shown("internal", compact(part)) for part in (decoded.key, decoded.value)
            )
            return key, value
    return shown(record.key, schemas), shown(record.value, schemas)


def row_of(topic: str, partition: int, record: Record, schemas: Schemas, *, is_whole: bool = False) -> dict[str, Any]:
    """A record for a list, with long texts cut unless `is_whole`. Raises UnknownSchemaError."""
    key, value = shown_record(topic, record, schemas)
    limit = None if is_whole else CUT_CHARACTERS
    return {
        "topic": topic,
        "partition": partition,
        "offset": record.offset,
        "timestamp": record.timestamp,
        "key": _part(key, record.key, limit),
        "value": _part(value, record.value, limit),
        "headers": [
            [name, None if data is None else _without_schema(data).text[:limit]] for name, data in record.headers
        ],
    }


def _part(part: Shown, data: bytes | None, limit: int | None) -> dict[str, Any]:
    found: dict[str, Any] = {"kind": part.kind, "text": part.text[:limit], "size": 0 if data is None else len(data)}
    if limit is not None and len(part.text) > limit:
        found["cut"] = True
    if part.schema_id is not None:
        found["schema"] = part.schema_id
    if part.problem is not None:
        found["problem"] = part.problem
    return found


def marked(fetched: Fetched) -> Iterator[tuple[Batch, Mark]]:
    """The batches, each with the mark for the rows of its records."""
    return ((batch, {"transaction": state} if state else {}) for batch, state in fetched.batches())
