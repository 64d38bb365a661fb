"""Dispatches on the registry's schema type: AVRO, JSON or PROTOBUF. Each type's code is imported on first use."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from klamm.schemas.parsed import InvalidSchemaError, ParsedSchema, Referenced

if TYPE_CHECKING:
    from klamm.schemas.values import Codec


def parse(kind: str, text: str, referenced: Sequence[Referenced], is_new: bool) -> ParsedSchema:
    """Parse a schema of the type `kind`, with stricter checks if `is_new` is set. Raises InvalidSchemaError."""
    if kind == "AVRO":
        from klamm.schemas.avro.kind import parse as parse_avro

        return parse_avro(text, referenced, is_new)
    if kind == "JSON":
        from klamm.schemas.json_schema.kind import parse as parse_json

        return parse_json(text, referenced, is_new)
    if kind == "PROTOBUF":
        from klamm.schemas.protobuf.kind import parse as parse_protobuf

        return parse_protobuf(text, referenced, is_new)
    raise InvalidSchemaError(f"this registry has no parser for {kind}")


def codecs(kind: str, text: str, referenced: Sequence[tuple[str, str]]) -> dict[tuple[int, ...], Codec]:
    """Build a schema's codecs. Raises ValueError or RecursionError.

    For Protobuf, there is one codec for each message, keyed by its message indexes. Avro and JSON Schema have one codec
    with the key `()`. `referenced` has the (name, text) pairs of the referenced schemas in dependency order.
    """
    if kind == "JSON":
        from klamm.schemas.json_schema.values import JsonSchemaCodec

        return {(): JsonSchemaCodec(text, dict(referenced))}
    others: list[Referenced] = []
    if kind == "PROTOBUF":
        from klamm.schemas.protobuf.kind import parse_for_values
        from klamm.schemas.protobuf.values import ProtobufCodec

        for name, other in referenced:
            others.append(Referenced(name, parse_for_values(other, [*others])))
        return {indexes: ProtobufCodec(each) for indexes, each in parse_for_values(text, others).messages().items()}
    from klamm.schemas.avro.kind import AvroText
    from klamm.schemas.avro.values import AvroCodec

    for name, other in referenced:
        others.append(Referenced(name, parse(kind, other, [*others], False)))
    schema = parse(kind, text, others, False)
    assert isinstance(schema, AvroText)
    return {(): AvroCodec(schema.schema)}
