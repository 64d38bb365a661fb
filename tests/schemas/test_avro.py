"""Avro schemas are parsed, printed and compared as in Avro for Java."""

from __future__ import annotations

import json
from time import process_time
from typing import Any

import pytest

from klamm.schemas.avro.compatibility import differences, message
from klamm.schemas.avro.parser import parse_avro
from klamm.schemas.avro.schema import AvroError
from klamm.schemas.avro.text import avro_text
from tests.counting import bytecodes
from tests.registry.recorded import Registry, rows


def test_compatibility_of_recorded_pairs() -> None:
    count = 0
    for row in rows("pairs-avro"):
        if "Invalid default" in str(row["BACKWARD"]):
            with pytest.raises(AvroError, match="Invalid default"):
                parse_avro(row["new"], is_new=True)
            continue
        old, new = parse_avro(row["old"]), parse_avro(row["new"], is_new=True)
        backward = [message(difference, "new", "old") for difference in differences(new, old)]
        forward = [message(difference, "old", "new") for difference in differences(old, new)]
        for level, found in (("BACKWARD", backward), ("FORWARD", forward), ("FULL", forward + backward)):
            is_compatible, messages = row[level]
            assert found == [text for text in messages if text.startswith("{errorType")], row["why"]
            assert is_compatible == (not found)
            count += 1
    assert count > 3000


@pytest.mark.parametrize(
    ("written", "stored"),
    [
        ('{"type": "int"}', '"int"'),
        ('/* a comment */ {"type": "int"} // another', '"int"'),
        ('{"name":"a.b.R","type":"record","fields":[]}', '{"type":"record","name":"R","namespace":"a.b","fields":[]}'),
        ('{"type":"long","x":1e10,"y":0.00001,"z":1.50}', '{"type":"long","x":1.0E10,"y":1.0E-5,"z":1.5}'),
        ('{"type":"string","doc":"no doc here","x":"\\u001f\\t/"}', '{"type":"string","x":"\\u001F\\t/"}'),
        (
            '{"type":"record","name":"R","namespace":"n","fields":[{"name":"r","type":["null","R"],"order":"ignore"},'
            '{"name":"f","type":{"type":"fixed","name":"F","namespace":"","size":1}},{"name":"g","type":"F"}]}',
            '{"type":"record","name":"R","namespace":"n","fields":[{"name":"r","type":["null","R"],"order":"ignore"},'
            '{"name":"f","type":{"type":"fixed","name":"F","namespace":"","size":1}},{"name":"g","type":"F"}]}',
        ),
        (
            '{"type":"enum","name":"E","aliases":["D","x.C"],"default":"A","symbols":["A"],"more":null}',
            '{"type":"enum","name":"E","symbols":["A"],"default":"A","more":null,"aliases":["D","x.C"]}',
        ),
    ],
)
def test_stored_text(written: str, stored: str) -> None:
    assert avro_text(parse_avro(written)) == stored
    assert avro_text(parse_avro(stored)) == stored


def test_normalized_text() -> None:
    schema = parse_avro(
        '{"type":"record","name":"R","z":{"b":1,"a":2},"a":0,"fields":[{"name":"d","type":["double","null"],"default":1}]}'
    )
    assert avro_text(schema, form="normal") == (
        '{"type":"record","name":"R","fields":[{"name":"d","type":["double","null"],"default":1.0}],'
        '"a":0,"z":{"a":2,"b":1}}'
    )


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("", "invalid JSON"),
        ('"int" "int"', "invalid JSON"),
        ('{"type":"int","x":NaN}', "NaN is not valid JSON"),
        ("5", "Schema not yet supported: 5"),
        ('"nothing"', "Undefined schema: nothing"),
        ('{"type":"record","name":"R","namespace":"a","fields":[{"name":"x","type":"Q"}]}', "Undefined schema: a.Q"),
        ("{}", "No type: {}"),
        ('{"type":"record","fields":[]}', "No name in schema"),
        ('{"type":"record","name":"R"}', "Record has no fields"),
        ('{"type":"record","name":"R","fields":[{"name":"a"}]}', "No field type"),
        ('{"type":"record","name":"9","fields":[]}', "Illegal initial character: 9"),
        ('{"type":"enum","name":"E","symbols":["a-b"]}', "Illegal character in: a-b"),
        ('{"type":"enum","name":"E","symbols":["a","a"]}', "Duplicate enum symbol: a"),
        ('{"type":"enum","name":"E","symbols":["a"],"default":"b"}', "The Enum Default: b"),
        ('{"type":"fixed","name":"F","size":-1}', "Length is negative: -1"),
        ('{"type":"fixed","name":"F","size":"1"}', "Invalid or no size"),
        ('["int","int"]', "Duplicate in union:int"),
        ('[["int"]]', "Nested union"),
        ('{"type":"array"}', "Array has no items type"),
        ('{"type":"map"}', "Map has no values type"),
        ('[{"type":"fixed","name":"F","size":1},{"type":"fixed","name":"F","size":2}]', "Can't redefine: F"),
        (
            '{"type":"record","name":"R","fields":[{"name":"r","type":{"type":"record","name":"R","fields":[]}}]}',
            "Can't redefine: R",
        ),
        ("[" * 300 + "]" * 300, "nested in more than 200 levels"),
        ("[" * 100_000, "nested too deeply"),
    ],
)
def test_invalid_schema(text: str, reason: str) -> None:
    with pytest.raises(AvroError) as caught:
        parse_avro(text)
    assert reason in str(caught.value)


@pytest.mark.parametrize(
    ("schema", "valid", "invalid"),
    [
        ('"int"', "2147483647", "2147483648"),
        ('"long"', "2147483648", "1.0"),
        ('"float"', "1", '"1"'),
        ('"boolean"', "true", "1"),
        ('"null"', "null", '""'),
        ('["null","int"]', "3", '"3"'),
        ('{"type":"array","items":"int"}', "[1]", '["1"]'),
        ('{"type":"map","values":"int"}', '{"a":1}', '{"a":"1"}'),
        ('{"type":"record","name":"I","fields":[{"name":"i","type":"int"}]}', '{"i":1}', "{}"),
    ],
)
def test_default(schema: str, valid: str, invalid: str) -> None:
    record = '{{"type":"record","name":"R","fields":[{{"name":"f","type":{},"default":{}}}]}}'
    parse_avro(record.format(schema, valid), is_new=True)
    with pytest.raises(AvroError, match="Invalid default for field f"):
        parse_avro(record.format(schema, invalid), is_new=True)
    parse_avro(record.format(schema, invalid))  # stored schemas may have it


def test_differences_of_shared_types_are_limited() -> None:
    def shared(last: str) -> str:
        tree: Any = {"type": "record", "name": "T40", "fields": [{"name": "x", "type": last}]}
        for i in reversed(range(40)):
            fields = [{"name": "a", "type": tree}, {"name": "b", "type": f"T{i + 1}"}]
            tree = {"type": "record", "name": f"T{i}", "fields": fields}
        return json.dumps(tree)

    found = differences(parse_avro(shared("int")), parse_avro(shared("string")))
    assert 0 < len(found) <= 1000
    assert found[0].kind == "TYPE_MISMATCH"


def test_a_default_that_is_too_large_for_a_double_is_kept() -> None:
    field = {"name": "a", "type": "double", "default": 10**400}
    text = avro_text(parse_avro(json.dumps({"type": "record", "name": "R", "fields": [field]})), form="normal")
    assert f'"default":{10**400}' in text


@pytest.mark.parametrize("text", ['"int" ' + "/* " * 100_000, '/"' + '\\"' * 100_001])
@pytest.mark.soak("measures time, so it needs a quiet machine")
def test_a_comment_or_string_without_an_end_is_found_quickly(text: str) -> None:
    begun = process_time()
    with pytest.raises(AvroError, match="has no end"):
        parse_avro(text)
    assert process_time() - begun < 1


def test_shared_references_are_parsed_once() -> None:
    def cost(count: int) -> int:
        registry = Registry()
        for i in range(count):
            names = [f"T{j}" for j in range(max(0, i - 2), i)]
            tree = {"type": "record", "name": f"T{i}", "fields": [{"name": name, "type": name} for name in names]}
            references = [{"name": name, "subject": name, "version": 1} for name in names]
            registry.json("POST", f"/subjects/T{i}/versions", {"schema": json.dumps(tree), "references": references})
        path = f"/subjects/T{count - 1}/versions/1?format=resolved"
        assert "T0" in Registry(registry.partition).json("GET", path)["schema"]
        return bytecodes(lambda: Registry(registry.partition).json("GET", path))

    assert cost(20) < 5 * cost(10), "parsing a schema for each path to it would take a hundred times as long"
