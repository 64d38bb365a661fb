"""What saves work in a conversion must change neither its result nor what it charges to the budget."""

import json
import random
from contextlib import suppress
from datetime import date

import pytest

from klamm.http.message import Response
from klamm.runtime.steps import run_to_completion
from klamm.schemas.budget import Budget
from klamm.schemas.exact_json import write_exact
from klamm.schemas.lookup import Schemas
from klamm.schemas.record_json import from_python
from klamm.schemas.record_values import decode, find_form
from klamm.schemas.values import MismatchError
from tests.counting import bytecodes
from tests.schemas.converting import Converter, logical, record

ORDER = {"id": 7, "note": "desk", "lines": [{"item": "tea"}, {"item": "rice"}]}
LINES = {"type": "array", "items": record("Line", item="string")}
SCHEMAS = {
    "AVRO": record("Order", id="long", note=["null", "string"], lines=LINES),
    "PROTOBUF": 'syntax = "proto3"; message Order { int32 id = 1; optional string note = 2; repeated Line lines = 3; }'
    "message Line { string item = 1; }",
    "JSON": {"properties": {"id": {"type": "integer"}, "lines": {"items": {"required": ["item"]}}}},
}
TYPES = [
    *("boolean", "int", "long", "float", "double", "bytes", "string"),
    *(logical("int", "date"), logical("string", "uuid"), logical("bytes", "decimal", precision=3, scale=1)),
    {"type": "enum", "name": "E", "symbols": ["A"]},
]
SCALARS = [None, True, 1, 1 << 40, 1.0, 0.1, "A", "é", "NaN", "1234.5", "2026-01-02", b"raw", date(2026, 1, 2)]


def charged(work) -> int:
    budget = Budget(0)
    before = budget.left
    budget.run(work)
    return before - budget.left


@pytest.mark.parametrize(("kind", "writing", "reading"), [("AVRO", 13, 11), ("PROTOBUF", 10, 6), ("JSON", 28, 7)])
def test_each_item_is_charged(kind, writing, reading):
    converter = Converter(kind, SCHEMAS[kind])
    data = converter.write(json.dumps(ORDER))
    assert charged(lambda: converter.codec.write(ORDER)) == writing
    assert charged(lambda: converter.codec.read(data, is_readable=True)) == reading


def outcome(codec, value):
    """Return what a passed value is read back as, and whether it is doubted. Returns None if it is refused."""
    with suppress(MismatchError):
        passed = from_python({"value": value, "value_schema": "latest"})["value"]
        data, doubt = Budget(0).run(lambda: codec.write_passed(passed))
        return Budget(0).run(lambda: codec.read(data, is_readable=True)), bool(doubt)


@pytest.mark.parametrize("kind", TYPES, ids=str)
def test_an_avro_scalar_is_converted_alike_in_every_place(kind):
    """An optional type has no branch to choose, and a record's field can do without a callback."""
    alone = Converter("AVRO", json.dumps(kind)).codec
    for field_type in kind, ["null", kind], [kind, "null"]:
        in_record = Converter("AVRO", record(a=field_type)).codec
        for value in SCALARS[1:]:
            if (expected := outcome(alone, value)) is None:
                assert outcome(in_record, {"a": value}) is None, value
            elif kind != "bytes":  # only Confluent's serializer for bare bytes has its own doubt
                assert outcome(in_record, {"a": value}) == ({"a": expected[0]}, expected[1]), value
        assert outcome(in_record, {"a": None}) == (None if field_type is kind else ({"a": None}, False))


def test_a_part_of_a_json_schema_resolves_references_by_its_own_id():
    reference = {"$ref": "#/definitions/d"}
    inner = {"$id": "http://klamm.invalid/inner", "definitions": {"d": {"type": "integer"}}, "items": reference}
    outer = {"definitions": {"d": {"type": "string"}}, "properties": {"a": inner, "b": reference}}
    converter = Converter("JSON", outer)
    for _ in range(2):
        converter.write('{"a": [1], "b": "x"}')
        for text in '{"a": ["x"]}', '{"b": 1}':
            with pytest.raises(MismatchError):
                converter.write(text)


def test_exact_json_equals_that_of_the_standard_library():
    chance = random.Random(1)

    def tree(depth):
        items = [tree(depth - 1) for _ in range(chance.randrange(3) if depth else 0)]
        fields = dict(zip("ab", items, strict=False))
        return chance.choice([None, True, False, -7, 0.1, 'ü"', items, tuple(items), fields])

    for value in [tree(4) for _ in range(500)] + [list(range(60_000))]:
        assert write_exact(value, " ") == json.dumps(value, ensure_ascii=False)


class Registry:
    """Its schema 1 is a long, and 2 a string. Every subject's latest version has the id `latest`."""

    latest = 1

    def __call__(self, request):
        content = {
            "/contexts": ["."],
            "/schemas/ids/1": {"schema": '"long"'},
            "/schemas/ids/2": {"schema": '"string"'},
            "/schemas/ids/3": {"schema": json.dumps(SCHEMAS["AVRO"])},
        }.get(request.path, {"subject": "t-value", "id": self.latest, "version": self.latest})
        return Response(200, json.dumps(content).encode())


def test_alternating_schemas_and_a_new_version_get_their_own_forms():
    schemas = Schemas(registry := Registry())
    for data, content in [(b"\0\0\0\0\1\2", 1), (b"\0\0\0\0\2\2a", "a"), (b"plain", b"plain")] * 2:
        assert run_to_completion(decode(schemas, "t", "value", data, ())).content == content
    for registry.latest in 1, 2:
        schemas.forget_responses()
        assert run_to_completion(find_form(schemas, "t", "value", {})).schema.id == registry.latest
        assert run_to_completion(find_form(schemas, "t", "value", {"id": 3})).schema.id == 3


def test_decoding_for_display_does_not_serialize_again():
    schemas, data = Schemas(Registry()), b"\0\0\0\0\3" + Converter("AVRO", SCHEMAS["AVRO"]).write(json.dumps(ORDER))

    def cost(is_lossless):
        return bytecodes(lambda: run_to_completion(decode(schemas, "t", "value", data, (), is_lossless=is_lossless)))

    cost(True)
    assert cost(False) < 0.6 * cost(True)
