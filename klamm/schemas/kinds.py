"""The three kinds of schemas by their names in the registry. The code of each is imported with its first schema."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from klamm.schemas.parsed import InvalidSchemaError, ParsedSchema, Referenced

if TYPE_CHECKING:
    from klamm.schemas.values import Codec


def parse(kind: str, text: str, referenced: Sequence[Referenced], is_new: bool) -> ParsedSchema:
    """New schemas are checked more strictly. Raises InvalidSchemaError."""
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
    """By the indexes of their messages, which only Protobuf has. Raises ValueError and RecursionError.

    `referenced`: names and texts, each after those that it refers to.
    """
    if kind == "JSON":
        from klamm.schemas.json_schema.values import JsonSchemaCodec

        return {(): JsonSchemaCodec(text, dict(referenced))}
    others: list[Referenced] = []
    for name, other in referenced:
        others.append(Referenced(name, parse(kind, other, [*others], False)))
    schema = parse(kind, text, others, False)
    if kind == "AVRO":
        from klamm.schemas.avro.kind import AvroText
        from klamm.schemas.avro.values import AvroCodec

        assert isinstance(schema, AvroText)
        return {(): AvroCodec(schema.schema)}
    from klamm.schemas.protobuf.kind import ProtobufSchema
    from klamm.schemas.protobuf.values import ProtobufCodec

    assert isinstance(schema, ProtobufSchema)
    return {indexes: ProtobufCodec(message) for indexes, message in schema.messages().items()}
