"""JSON without reformatted numbers, and validation of values against a JSON Schema."""

import json
import socket

import pytest

from klamm.schemas.budget import TooMuchWorkError
from klamm.schemas.exact_json import is_json, json_bytes, read_exact, without_spaces, write_exact
from klamm.schemas.values import MismatchError
from tests.schemas.converting import Converter

NEWEST = {"$schema": "https://json-schema.org/draft/2020-12/schema"}
TEXT = '[12345678901234567.89,1e400,-0,0.10,1E+2,{"é\\n":[null,true,{}]},"\\ud800",' + "9" * 5000 + "]"


@pytest.mark.parametrize(("copies", "nulls"), [(1, 0), (100, 0), (1, 100_000)], ids=["short", "long", "without hooks"])
def test_numbers_keep_their_digits(copies, nulls):
    text = f"[{','.join([TEXT] * copies + ['null'] * nulls)}]"
    assert json_bytes(write_exact(read_exact(text))) == text.encode()
    assert is_json(text)
    for wrong in (text[:-1] + ",NaN]", text + "]", "[" * len(text)):
        assert not is_json(wrong)
        with pytest.raises(ValueError, match=r"NaN|Extra data|too deeply"):
            read_exact(wrong)


def test_only_spaces_between_tokens_are_removed():
    assert without_spaces('{ "a b\\" ": [1.0 ,\r\n "\\\\" ], "a b\\" ": 2 }') == '{"a b\\" ":[1.0,"\\\\"],"a b\\" ":2}'


@pytest.mark.parametrize(
    ("schema", "valid", "invalid", "reason"),
    [
        ({"required": ["a"]}, '{"a":0.10}', '{"b":1}', "'a' is a required property"),
        ({"items": {"properties": {"n": {"type": "integer"}}}}, '[{"n":1.0}]', '[{},{"n":"x"}]', r"value\[1\]\.n: 'x'"),
        ({"multipleOf": 0.01}, "0.07", "0.075", "0.075 is not a multiple of 0.01"),
        ({"pattern": "^\\p{Lu}"}, '"É"', '"é"', "does not match"),
        ({"uniqueItems": True}, '[1,true,"1",{"a":[1]}]', '[{"a":[1]},{"a":[1.0]}]', "not unique"),
        (
            {"patternProperties": {"^x": {"type": "null"}}, "additionalProperties": False},
            '{"x1":null}', '{"y":null}', "no property 'y'",
        ),
        ({"patternProperties": {"^x": {"type": "null"}}}, '{"y":1}', '{"x":1}', r"value\.x: 1 is not of type"),
        ({"oneOf": [{"type": "null"}, {"items": {"type": "null"}, "type": "array"}]}, "[]", "[1]", r"value\[0\]"),
        ({**NEWEST, "properties": {"a": True}, "unevaluatedProperties": False}, '{"a":1}', '{"b":1}', "Unevaluated"),
        ({"$schema": "http://json-schema.org/draft-04/schema#", "minimum": 1, "exclusiveMinimum": True}, "2", "1", "1"),
        ({"type": "string", "format": "date"}, '"not a date"', "1", "not of type"),
        # Schemas that c932d5b has stored
        ({"properties": {"a": {"type": "object", "required": True}}}, '{"a":{}}', '{"a":1}', "not of type"),
        ({"properties": {"a": {"type": "any"}, "b": 5}, "type": "object"}, '{"a":1,"b":1}', "1", "not of type"),
    ],
)  # fmt: skip
def test_a_value_is_checked(schema, valid, invalid, reason):
    codec = Converter("JSON", schema)
    assert codec.write(valid) == valid.encode()
    with pytest.raises(ValueError, match=reason):
        codec.write(invalid)
    assert codec.read(invalid.encode()) == invalid


@pytest.mark.parametrize("base", [{}, {"$id": "https://example.com/schemas/order.json"}])
def test_references_are_those_of_the_registry(base):
    item = json.dumps({**NEWEST, "definitions": {"id": {"$ref": "id.json"}}})
    schema = {**base, "items": {"$ref": "item.json#/definitions/id"}}
    codec = Converter("JSON", schema, [("id.json", '{"type":"integer"}'), ("item.json", item)])
    assert codec.write("[1]") == b"[1]"
    assert codec.example() == "[0]"
    with pytest.raises(ValueError, match="not of type 'integer'"):
        codec.write('["x"]')


def test_no_reference_is_fetched():
    with socket.create_server(("127.0.0.1", 0)) as server:
        codec = Converter("JSON", {"$ref": f"http://127.0.0.1:{server.getsockname()[1]}/a.json"})
        with pytest.raises(ValueError, match="not among its references"):
            codec.write("1")
        server.setblocking(False)
        with pytest.raises(BlockingIOError):
            server.accept()


def test_alternatives_are_limited():
    twice = [{"items": {"$ref": "#"}, "type": "array"}] * 2
    with pytest.raises(TooMuchWorkError):
        Converter("JSON", {**NEWEST, "anyOf": twice}).write("[" * 40 + "1" + "]" * 40)


def test_a_pattern_has_a_time_limit():
    with pytest.raises(ValueError, match="takes more than 1 s"):
        Converter("JSON", {"pattern": "^(a|aa)+$"}).write(f'"{"a" * 100}!"')


def test_nesting_is_limited():
    codec = Converter("JSON", {"items": {"$ref": "#"}})
    assert codec.write("[" * 100 + "]" * 100) == b"[" * 100 + b"]" * 100
    for work in (
        lambda: codec.write("[" * 101 + "]" * 101),
        lambda: Converter("JSON", {"not": {"$ref": "#"}}).write("1"),
    ):
        with pytest.raises(ValueError, match="100 levels"):
            work()


def test_an_example_has_all_properties():
    properties = {
        "id": {"type": "integer", "exclusiveMinimum": 0},
        "at": {"type": "string", "format": "date"},
        "kind": {"enum": ["a", "b"]},
        "tags": {"type": "array", "items": {"type": ["null", "string"], "maxLength": 2}},
        "note": {"oneOf": [{"type": "null"}, {"$ref": "#/definitions/note"}]},
    }
    codec = Converter("JSON", {"properties": properties, "definitions": {"note": {"default": 0.5}}})
    assert codec.example() == '{"id":1,"at":"2026-01-01","kind":"a","tags":["te"],"note":0.5}'
    assert codec.write(codec.example()) == codec.example().encode()


FOURTH = {"$schema": "http://json-schema.org/draft-04/schema#"}
REFERENCED = {
    "price.json": FOURTH | {"definitions": {"price": {"minimum": 0, "exclusiveMinimum": True}}},
    "point.json": NEWEST | {"prefixItems": [{"type": "number"}], "items": False},
    "card.json": NEWEST | {"$ref": "#/$defs/card", "$defs": {"card": {"type": "object"}}, "maxProperties": 0},
    "names.json": NEWEST | {"propertyNames": {"maxLength": 1}},
}


@pytest.mark.parametrize(
    ("reference", "valid", "invalid"),
    [
        ("price.json#/definitions/price", "0.5", "0"),
        ("point.json", "[1]", '["a"]'),
        ("card.json", "{}", '{"pin":1}'),
        ("names.json", '{"a":1}', '{"ab":1}'),
        (NEWEST["$schema"], '{"type":"string"}', '{"$defs":{"a":{"type":1}}}'),
    ],
)
def test_a_referenced_schema_keeps_its_draft(reference, valid, invalid):
    referenced = [(name, json.dumps(schema)) for name, schema in REFERENCED.items()]
    codec = Converter("JSON", {"$ref": reference}, referenced)
    assert codec.write(valid) == valid.encode()
    with pytest.raises(MismatchError):
        codec.write(invalid)
