"""The descriptor pool that is used to read and write Protobuf values."""

import subprocess
import sys

import pytest
from google.protobuf import json_format, message_factory

from klamm.schemas.parsed import InvalidSchemaError, Referenced
from klamm.schemas.protobuf.kind import parse

P3 = 'syntax = "proto3"; '


def stored(text, **references):
    return parse(text, [Referenced(name, schema) for name, schema in references.items()], False)


def encoded(schema, value):
    descriptor = schema.messages()[0,]
    message = message_factory.GetMessageClass(descriptor)()
    json_format.ParseDict(value, message, descriptor_pool=descriptor.file.pool)
    return message.SerializeToString().hex()


def test_indexes_count_the_messages_of_the_text():
    text = P3 + (
        "package p; enum E { A = 0; } message M { map<string, N> tags = 1; repeated OldEntry old = 2;"
        "message OldEntry { option map_entry = true; string key = 1; string value = 2; } message In {} } message N {}"
    )
    names = {indexes: item.full_name for indexes, item in stored(text).messages().items()}
    assert names == {(0,): "p.M", (0, 0): "p.M.OldEntry", (0, 1): "p.M.In", (1,): "p.N"}
    assert encoded(stored(text), {"tags": {"a": {}}, "old": {"a": "b"}}) == "0a050a0161120012060a0161120162"


@pytest.mark.parametrize(
    ("text", "value", "data"),
    [
        (
            P3 + "message M { repeated int32 a = 1; repeated int32 b = 2 [packed = false]; }",
            {"a": [1], "b": [1]},
            "0a01011001",
        ),
        (
            "message M { repeated int32 a = 1; repeated int32 b = 2 [packed = true]; }",
            {"a": [1], "b": [1]},
            "0801120101",
        ),
        (
            P3 + "message M { optional int32 a = 2; oneof _a { int32 b = 1; } int32 c = 3; }",
            {"a": 0, "b": 0, "c": 0},
            "08001000",
        ),
        ("message M { optional group G = 1 { optional int32 a = 2; } }", {"g": {"a": 1}}, "0b10010c"),
        ("message M { oneof o { group G = 1 { optional int32 a = 2; } } }", {"g": {"a": 1}}, "0b10010c"),
        (
            "message M { extensions 5 to max; } extend M { optional int32 x = 5; optional int32 y = 1; }",
            {"[x]": 1},
            "2801",
        ),
        (
            P3 + 'message M { int32 a_b = 1; int32 aB = 2; int32 c = 3 [json_name = "d"]; }',
            {"a_b": 1, "aB": 2, "d": 3},
            "080110021803",
        ),
        (
            P3 + "enum A { X = 0; Y = 1; } enum B { Y = 2; X = 0; Z = 2; } message M { A a = 1; B b = 2; }",
            {"a": "Y", "b": "Y"},
            "08011002",
        ),
        (P3 + "enum A { X = 1; } message M { A a = 1; }", {"a": "X"}, "0801"),
        (
            P3 + "message M { google.type.Money m = 1; confluent.type.Decimal d = 2; }",
            {"m": {"units": 1}, "d": {"scale": 2}},
            "0a02100112021802",
        ),
        (P3 + "message M { google.protobuf.Timestamp t = 1; }", {"t": "1970-01-01T00:00:01Z"}, "0a020801"),
        (P3 + "message M { google.protobuf.Struct s = 1; }", {"s": {"a": None}}, "0a090a070a016112020800"),
        (
            P3 + "message M { google.protobuf.Any a = 1; }",
            {"a": {"@type": "/google.type.Date"}},
            "0a130a11" + b"/google.type.Date".hex(),
        ),
        (
            P3 + "extend google.protobuf.FieldOptions { int32 o = 1088; } message M { int32 a = 1 [(o) = 1]; }",
            {"a": 1},
            "0801",
        ),
        (P3 + "message M { google.protobuf.Timestmp t = 1; }", {"t": "AQ=="}, "0a0101"),
        (
            P3 + "message M { map<float, int32> m = 1; oneof o { repeated int32 r = 2; } }",
            {"m": [{"value": 1}], "r": [1]},
            "0a021001120101",
        ),
        (P3 + "message M { map<int32, int32> a = 1; message AEntry {} }", {"a": {"1": 2}}, "0a0408011002"),
    ],
)
def test_values_have_the_bytes_of_their_fields(text, value, data):
    assert encoded(stored(text), value) == data


def test_defaults():
    text = r"""enum E { A = 1; B = 2; } message M {
        optional int32 a = 1 [default = 0x10]; optional sint64 b = 2 [default = -010]; optional E e = 3 [default = B];
        optional string s = 4 [default = "\303\244\n"]; optional bytes y = 5 [default = "\377a"];
        optional double d = 6 [default = -inf]; optional uint32 u = 7 [default = -1];
        optional bytes w = 8 [default = ab]; }"""
    defaults = [field.default_value for field in stored(text).messages()[0,].fields]
    assert defaults == [16, -8, 2, "ä\n", b"\xffa", float("-inf"), 0, b"ab"]


def test_each_file_uses_the_version_that_it_refers_to():
    old, new = (stored(P3 + f"package c; message C {{ {kind} v = 1; }}") for kind in ("string", "int32"))
    user = stored(P3 + 'import "c.proto"; message U { c.C c = 1; }', c=old)
    schema = stored(P3 + 'import "u.proto"; message M { U u = 1; c.C c = 2; }', old=old, u=user, new=new)
    assert encoded(schema, {"u": {"c": {"v": "a"}}, "c": {"v": 1}}) == "0a050a030a016112020801"


def test_a_reference_replaces_a_built_in_file():
    own = stored(P3 + "package google.protobuf; message Timestamp { int64 seconds = 1; int32 nanos = 2; }")
    user = stored(P3 + "message U { google.protobuf.Timestamp t = 1; }")
    schema = stored(P3 + "message M { U u = 1; google.protobuf.Timestamp t = 2; }", u=user, t=own)
    time = "1970-01-01T00:00:01Z"
    assert encoded(schema, {"u": {"t": time}, "t": time}) == "0a040a02080112020801"


def test_a_file_that_cannot_be_loaded_is_invalid():
    with pytest.raises(InvalidSchemaError, match="cannot load"):
        stored(P3 + "message M { int32 a = 1; int32 b = 1; }").messages()


def test_the_default_pool_gets_only_the_files_of_protobuf():
    program = """
import sys
from klamm.schemas.protobuf.kind import parse
parse('syntax = "proto3"; message M { google.protobuf.Any a = 1; }', [], True).messages()
print([name for name in sys.modules if name.endswith("_pb2") and not name.startswith("google.protobuf.")])
"""
    assert subprocess.check_output([sys.executable, "-c", program], text=True, timeout=60).strip() == "[]"
