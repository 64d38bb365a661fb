"""Protobuf schemas: parser, text, descriptors and compatibility."""

from __future__ import annotations

import base64
from time import process_time

import pytest

from klamm.schemas.parsed import InvalidSchemaError
from klamm.schemas.protobuf.kind import ProtobufSchema, parse
from klamm.schemas.protobuf.parser import parse_proto
from klamm.schemas.protobuf.text import proto_text
from tests.registry.recorded import rows

EVERYTHING = """syntax = "proto2";
package a.b;

import "google/protobuf/any.proto";
import public "google/type/date.proto";

option java_package = "j";

message M {
  reserved 5, 7 to 9;
  reserved "z";

  option deprecated = true;

  required int32 a = 1;
  optional string b = 2 [default = "x\\"y"];
  map<string, N> m = 3;
  repeated E e = 4 [packed = true];

  oneof o {
    int32 c = 10;
    N d = 11;
  }

  extensions 100 to max;

  message N {}
  enum E {
    A = 0;
    B = -1 [deprecated = true];
  }
}

extend M {
  optional int32 more = 100;
}

service S {
  rpc Get (M) returns (stream M);
  rpc Put (stream M) returns (M) {
    option deprecated = true;
  };
}
"""


def schema(text: str) -> ProtobufSchema:
    return parse(text, (), True)


def test_compatibility_of_recorded_pairs() -> None:
    count = 0
    for row in rows("pairs-protobuf"):
        old, new = schema(row["old"]), schema(row["new"])
        backward = new.problems(old, ("new", "old"), is_lenient=False)
        forward = old.problems(new, ("old", "new"), is_lenient=False)
        for level, found in (("BACKWARD", backward), ("FORWARD", forward), ("FULL", forward + backward)):
            is_compatible, messages = row[level]
            assert found == [text for text in messages if text.startswith("{errorType")], row["why"]
            assert is_compatible == (not found)
            count += 1
    assert count > 2400


def test_stored_text() -> None:
    assert schema(EVERYTHING).text == EVERYTHING
    dense = " ".join(line for line in EVERYTHING.splitlines() if line) + "// the end"
    assert schema(dense.replace("{", "{ /* a comment */")).text == EVERYTHING


def test_descriptor_and_back() -> None:
    data = schema(EVERYTHING).formatted("serialized")
    text = schema(data).text
    entry = "  message mEntry {\n    option map_entry = true;\n  \n"
    entry += "    optional string key = 1;\n    optional N value = 2;\n  }\n"
    expected = EVERYTHING.replace("map<string, N>", "repeated mEntry").replace("  enum E", f"{entry}  enum E")
    assert text.replace("reserved 5;\n  reserved 7 to 9;", "reserved 5, 7 to 9;") == expected
    assert schema(text).normal_text == schema(EVERYTHING).normal_text


def test_descriptor_of_a_client() -> None:
    """As protoc and Python's protobuf package write it: full names of types, and labels for all fields."""
    field = b"\x0a\x01n\x18\x01\x20\x01\x28\x0b\x32\x04.p.M"
    optional = b"\x0a\x01o\x18\x02\x20\x01\x28\x05\x48\x00\x88\x01\x01"
    message = b"\x0a\x01M" + b"\x12" + bytes([len(field)]) + field + b"\x12" + bytes([len(optional)]) + optional
    message += b"\x42\x04\x0a\x02_o"
    data = b"\x0a\x07m.proto\x12\x01p\x22" + bytes([len(message)]) + message + b"\x62\x06proto3"
    expected = 'syntax = "proto3";\npackage p;\n\nmessage M {\n  .p.M n = 1;\n  optional int32 o = 2;\n}\n'
    assert schema(base64.b64encode(data).decode()).text == expected


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("x;", "Syntax error in :1:1: unexpected label: x"),
        ("message M {", "unexpected end of file"),
        ("message M { int32 a = 1; }", "unexpected label: int32"),
        ('syntax = "proto4";', "unexpected syntax: proto4"),
        ('edition = "2023";', "edition is not currently supported"),
        (
            'syntax = "proto3";\nmessage M { required int32 a = 1; }',
            "Syntax error in :2:22: 'required' label forbidden",
        ),
        ('syntax = "proto3"; message M { int32 a = x; }', "expected a number, found 'x'"),
        ('syntax = "proto3"; message M { int32 a = 0; }', "the number of field a must be positive"),
        ('syntax = "proto3"; message M { int32 a = 1; int32 b = 1; }', "a and b have the number 1"),
        ('syntax = "proto3"; message M { int32 a = 1; int32 a = 2; }', "a is defined twice in M"),
        ('syntax = "proto3"; message M {} message M {}', "M is defined twice"),
        ('syntax = "proto3"; message M { Nope a = 1; }', "Could not resolve type: Nope"),
        ('syntax = "proto3"; message M { int32 a.b = 1; }', "the name 'a.b' must match"),
        ('syntax = "proto3"; message M { int32 a = 536870912; }', "at most 536870911"),
        ("option a = ;;", "expected a value, found ';'"),
        ('syntax = "proto3"; $', "unexpected '$'"),
        ("message M {" * 200, "nested in more than 100 levels"),
        ("AAAA", "invalid descriptor"),
        ("CgdkZWZhdWx0EgFwIhU=", "it is cut off"),
    ],
)
def test_invalid_schema(text: str, reason: str) -> None:
    with pytest.raises(InvalidSchemaError) as caught:
        schema(text)
    assert reason in str(caught.value)


def test_normalized_text() -> None:
    text = 'syntax = "proto3"; package p; message M { N b = 2; int32 a = 1; message N { M up = 1; } }'
    assert proto_text(parse_proto(schema(text).normal_text)) == (
        'syntax = "proto3";\npackage p;\n\nmessage M {\n  int32 a = 1;\n  .p.M.N b = 2;\n\n'
        "  message N {\n    .p.M up = 1;\n  }\n}\n"
    )


@pytest.mark.parametrize(
    ("text", "reason"),
    [("/* " * 100_000, ":1:1: a comment has no end"), (" " * 100_000 + "{", "unexpected label: {")],
)
@pytest.mark.soak("measures time, so it needs a quiet machine")
def test_long_invalid_texts_are_refused_quickly(text: str, reason: str) -> None:
    begun = process_time()
    with pytest.raises(InvalidSchemaError) as caught:
        schema(text)
    assert reason in str(caught.value)
    assert process_time() - begun < 1


def test_strings_are_stored_unchanged() -> None:
    text = 'syntax = "proto3"; message M { option (a) = { b : "c : d , e" }; string f = 1 [(g) = "h\x85i\u2028j"]; }'
    stored = schema(text).text
    assert 'option (a) = {\n    b: "c : d , e"\n  };' in stored
    assert '[(g) = "h\x85i\u2028j"];' in stored
    assert schema(stored).text == stored


@pytest.mark.parametrize(
    ("kind", "default", "stored", "encoded"),
    [
        ("bytes", '"word"', "word", b"word"),
        ("bytes", '"a\\001 \\\\"', '"a\\001 \\\\"', b"a\\001 \\\\"),
        ("bytes", '""', '""', b""),
        ("string", '"C:\\\\new"', '"C:\\\\new"', b"C:\\new"),
        ("string", r'"\t\101\x42\""', r'"\tAB\""', b'\tAB"'),
    ],
)
def test_defaults_can_be_read_again(kind: str, default: str, stored: str, encoded: bytes) -> None:
    first = schema(f"message M {{ optional {kind} a = 1 [default = {default}]; }}")
    assert f"[default = {stored}]" in first.text
    again = schema(first.text)
    assert again.text == first.text
    descriptor = base64.b64decode(again.formatted("serialized"))
    assert b"\x3a" + bytes([len(encoded)]) + encoded in descriptor
    assert base64.b64decode(schema(again.formatted("serialized")).formatted("serialized")) == descriptor
