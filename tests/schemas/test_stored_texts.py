"""Stored texts, rejections and the results for imports match those of Confluent's Java classes."""

from __future__ import annotations

import importlib
from typing import Any

import pytest

from klamm.schemas.kinds import parse
from klamm.schemas.parsed import InvalidSchemaError, ParsedSchema, Referenced
from klamm.schemas.protobuf.kind import ProtobufSchema
from tests.registry.recorded import rows


@pytest.mark.parametrize("kind", ["AVRO", "JSON", "PROTOBUF"])
def test_texts(kind: str) -> None:
    cases = [row for row in rows("texts") if row["schemaType"] == kind]
    assert len(cases) > 30
    for row in cases:
        if row.get("refused"):
            with pytest.raises(InvalidSchemaError):
                parse(kind, row["schema"], (), True)
            continue
        schema = parse(kind, row["schema"], (), True)
        assert (schema.text, schema.normal_text) == (row["text"], row["normal"]), row["schema"]
        assert parse(kind, schema.text, (), True).text == schema.text
        if "serialized" in row:
            assert schema.formatted("serialized") == row["serialized"], row["schema"]
        if isinstance(schema, ProtobufSchema):
            assert len(schema.messages()) >= len(schema.names.file.messages)


def test_imported_messages_and_maps_are_compared_by_content() -> None:
    def proto(side: dict[str, Any]) -> ParsedSchema:
        others = [Referenced(name, parse("PROTOBUF", text, (), False)) for name, text in side.get("refs", ())]
        return parse("PROTOBUF", side["text"], others, True)

    verdicts = set()
    for row in rows("imports"):
        found = proto(row["new"]).problems(proto(row["old"]), ("%s", "%s"), is_lenient=False)
        # For a type that contains itself, Confluent repeats changes, and names each field on the way to them.
        assert set(found) <= set(row["messages"]) and found[-1:] == row["messages"][-1:], row
        verdicts.add(not found)
    assert verdicts == {True, False}


def test_a_descriptor_keeps_its_entries_in_place_and_its_tags() -> None:
    """Also in a program that has the extensions of Confluent, whose class reads `params` as a map without an order."""
    importlib.import_module("confluent_kafka.schema_registry.protobuf")
    text = """syntax = "proto3"; package d; message M {
        repeated .d.M.TagsEntry tags = 1
            [(confluent.field_meta) = { params: [PARAMS, {value: "2", key: "scale"}], tags: ["PII"] }];
        message TagsEntry { option map_entry = true; string key = 1; string value = 2; } message Created {} }"""
    text = text.replace("PARAMS", ", ".join(f'{{key: "{key}", value: ""}}' for key in "qwertzuiop"))
    first = parse("PROTOBUF", text, (), True)
    again = parse("PROTOBUF", first.formatted("serialized"), (), True)
    assert again.text == first.text
    assert isinstance(again, ProtobufSchema) and again.messages()[0, 1].name == "Created"
