"""The JSON forms of Protobuf values. The bytes are worked out from Protobuf's description of its encoding."""

import json
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from klamm.kproto.codec_writer import write_uvarint
from klamm.schemas.budget import TooMuchWorkError
from tests.schemas.converting import Converter

G = "google.protobuf"
URL = b"type.googleapis.com/I".hex()


def protobuf(fields, syntax="proto3"):
    label = "optional" if syntax == "proto2" else ""
    others = f"message I {{ {label} int32 n = 1; }} enum E {{ A = 0; B = 1; }}"
    return Converter("PROTOBUF", f'syntax = "{syntax}"; message M {{ {fields} }} {others}')


@pytest.mark.parametrize(
    ("fields", "data", "readable", "plain"),
    [
        ("bool paid = 1; E e = 2; I i = 3; repeated I all = 4;", "", '{"paid":false,"e":"A","all":[]}', "{}"),
        ("optional int32 a = 1; optional int32 b = 2;", "0800", '{"a":0}', None),
        ("int64 order_id = 1;", "088180808080808010", '{"order_id":9007199254740993}', None),
        ("repeated float a = 1;", "0a08 cdcccc3d 0000807f", '{"a":[0.1,"Infinity"]}', None),
        ("bytes a = 1; E e = 2;", "0a02fbff 1007", '{"a":"+/8=","e":7}', None),
        ("map<bool, I> a = 1;", "0a06 0801 12020802", '{"a":{"true":{"n":2}}}', None),
        (f"{G}.Timestamp a = 1;", "0a02 0805", '{"a":"1970-01-01T00:00:05Z"}', '{"a":{"seconds":5}}'),
        (f"{G}.Timestamp a = 1;", "0a07 08808080808020", '{"a":{"seconds":1099511627776}}', None),
        (f"{G}.Duration a = 1;", "0a04 0801 1001", '{"a":"1.000000001s"}', '{"a":{"seconds":1,"nanos":1}}'),
        (f"{G}.Int64Value a = 1;", "0a00", '{"a":0}', '{"a":{}}'),
        (f"{G}.FieldMask a = 1;", "0a05 0a03615f62", '{"a":"aB"}', '{"a":{"paths":["a_b"]}}'),
        (f"{G}.Value a = 1;", "0a02 0800", '{"a":null}', '{"a":{"null_value":"NULL_VALUE"}}'),
        (
            f"{G}.Struct a = 1;",
            "0a09 0a07 0a016b 12022001",
            '{"a":{"k":true}}',
            '{"a":{"fields":{"k":{"bool_value":true}}}}',
        ),
        (
            f"{G}.Any a = 1;",
            f"0a1b 0a15{URL} 12020802",
            '{"a":{"@type":"type.googleapis.com/I","n":2}}',
            '{"a":{"type_url":"type.googleapis.com/I","value":"CAI="}}',
        ),
        (f"{G}.Any a = 1;", "0a05 0a03782f79", '{"a":{"type_url":"x/y"}}', None),
        ("google.type.Date a = 1;", "0a02 1002", '{"a":{"year":0,"month":2,"day":0}}', '{"a":{"month":2}}'),
    ],
)
def test_both_forms_give_the_same_bytes_again(fields, data, readable, plain):
    codec, data = protobuf(fields), bytes.fromhex(data)
    assert (codec.read(data), codec.read(data, is_readable=False)) == (readable, plain or readable)
    assert codec.write(readable) == codec.write(plain or readable) == data


@pytest.mark.parametrize(
    ("fields", "text", "data"),
    [
        ('string order_id = 1; int32 b = 2 [json_name = "x"];', '{"x":1,"orderId":"a"}', "0a0161 1001"),
        ("int64 a = 1;", '{"a":"9007199254740993"}', "088180808080808010"),
        ("int64 a = 1;", '{"a":9007199254740993.0}', "088180808080808010"),
        ("bytes a = 1; E e = 2; I i = 3;", '{"a":"-_8","e":1,"i":null}', "0a02fbff 1001"),
        ("E e = 2;", '{"e":"1"}', "1001"),
        ("double a = 1;", '{"a":"1.0"}', "09000000000000f03f"),
        ("oneof o { int32 a = 1; int32 b = 2; }", '{"a":null,"b":0}', "1000"),
    ],
)
def test_further_forms_of_the_standard(fields, text, data):
    assert protobuf(fields).write(text) == bytes.fromhex(data)


def test_the_order_of_a_map_does_not_change_a_key():
    codec = protobuf("map<string, int32> a = 1;")
    pairs = [(f"key {number}", number) for number in range(200)]
    assert codec.write(json.dumps({"a": dict(pairs)})) == codec.write(json.dumps({"a": dict(reversed(pairs))}))


def test_a_value_whose_standard_form_looks_like_its_message_is_shown_as_that():
    codec = protobuf(f"{G}.Value a = 1;")
    text = '{"a":{"struct_value":{"fields":{"bool_value":{"bool_value":true}}}}}'
    assert codec.read(codec.write(text)) == text


def test_groups_extensions_and_required_fields():
    fields = (
        "required int32 a = 1; optional group G = 2 { optional E e = 3; } extensions 9; extend M { optional I x = 9; }"
    )
    codec, data = protobuf(fields, "proto2"), bytes.fromhex("0800 13 1801 14 4a020802")
    assert codec.read(data) == '{"a":0,"g":{"e":"B"},"[M.x]":{"n":2}}'
    assert codec.write(codec.read(data)) == data
    with pytest.raises(ValueError, match="missing required fields: a"):
        codec.write("{}")
    with pytest.raises(ValueError, match="one of A, B"):
        codec.write('{"a":1,"g":{"e":7}}')


def test_unknown_fields_are_shown_and_never_dropped():
    codec = protobuf("int32 a = 1;")
    text = codec.read(bytes.fromhex("0801 1005 1006 1a0178"))
    assert text == '{"a":1,"2":[5,6],"3":"eA=="}'
    with pytest.raises(ValueError, match="M has no field 2"):
        codec.write(text)


@pytest.mark.parametrize(
    ("fields", "text", "reason"),
    [
        ("oneof o { int32 a = 1; int32 b = 2; }", '{"a":1,"b":2}', "only one of a and b"),
        ("int32 a_b = 1;", '{"a_b":1,"aB":2}', "only one of a_b and aB"),
        ("repeated I a = 1;", '{"a":[{},{"n":1.5}]}', r"value\.a\[1\]\.n: expected int32, not 1.5"),
        ("repeated uint32 a = 1;", '{"a":[-1]}', "expected uint32"),
        ("map<int32, string> a = 1;", '{"a":{"x":""}}', r"value\.a\.x: expected int32"),
        ("bytes a = 1;", '{"a":"not base64!"}', "in base64"),
        ("string a = 1;", '{"a":"\\ud800"}', "expected string"),
        ("float a = 1;", '{"a":1e39}', "expected float"),
        ("E a = 1;", '{"a":true}', "one of A, B"),
        ("int32 a = 1;", '{"\\ud800":1}', "has no field"),
        (f"{G}.Timestamp a = 1;", '{"a":"soon"}', "a Timestamp such as"),
        (f"{G}.Duration a = 1;", '{"a":5}', "a Duration such as"),
        (f"{G}.Struct a = 1;", '{"a":{"n":1e400}}', "expected double"),
        (f"{G}.Any a = 1;", '{"a":{"@type":"x/None"}}', "a message of the schema"),
        ("int32 a = 1;", "5", "an object for M"),
    ],
)
def test_a_refusal_names_the_place_and_the_cause(fields, text, reason):
    with pytest.raises(ValueError, match=reason):
        protobuf(fields).write(text)


def test_wide_empty_messages_are_counted_before_they_take_memory():
    codec = protobuf("repeated M all = 1;" + "".join(f"int64 f{n} = {n};" for n in range(2, 2000)))
    with pytest.raises(TooMuchWorkError):
        codec.read(b"\x0a\x00" * 5000, is_readable=False)


def test_nesting_is_limited():
    codec, data = protobuf("M m = 1;"), b""
    for level in range(2, 300):
        data = b"\x0a" + write_uvarint(len(data)) + data
        if level == 100:
            assert codec.write(codec.read(data)) == data
    with pytest.raises(ValueError, match="does not match"):
        codec.read(data)
    with pytest.raises(ValueError, match="100 levels"):
        codec.write('{"m":' * 100 + "{}" + "}" * 100)


@given(st.lists(st.sampled_from([8, 10, 18, 26, 34, 42, 0, 1, 2, 4]) | st.integers(0, 255)).map(bytes))
def test_any_bytes_are_json_or_refused(data):
    codec = protobuf(f"M m = 1; {G}.Value v = 2; {G}.Any a = 3; {G}.Timestamp t = 4; map<string, E> e = 5;")
    for end in range(len(data) + 1):
        text = "{}"
        with suppress(ValueError):
            text = codec.read(data[:end])
        assert isinstance(json.loads(text), dict)


def test_an_example_has_all_fields():
    codec = protobuf(f"oneof o {{ I i = 1; E e = 2; }} map<int32, bool> flags = 3; {G}.Timestamp at = 4; M m = 5;")
    assert codec.example() == '{"i":{"n":0},"flags":{"0":false},"at":"2026-01-01T00:00:00Z"}'
    assert codec.read(codec.write(codec.example())) == codec.example()


EDITION = """edition = "2023"; option features.field_presence = IMPLICIT;
message Order {
  reserved old;
  int32 implicit = 1;
  int32 explicit = 2 [features.field_presence = EXPLICIT];
  repeated int32 packed = 3;
  repeated int32 expanded = 4 [features = {repeated_field_encoding: EXPANDED}];
  Order inner = 5 [features.message_encoding = DELIMITED];
  State state = 6;
  map<string, int32> counts = 7;
}
enum State { NEW = 0; PAID = 1; }"""


@pytest.mark.parametrize("schema", [EDITION, EDITION.replace("2023", "2024").replace("\nenum", "\nexport enum")])
def test_editions_are_written_as_by_protoc(schema):
    codec = Converter("PROTOBUF", schema)
    fields = '"packed":[1,2],"expanded":[1,2],"inner":{"implicit":3},"state":"PAID","counts":{"a":1}'
    data = codec.write(f'{{"implicit":0,"explicit":0,{fields}}}')
    assert data.hex() == "10001a020102200120022b08032c30013a050a01611001"
    assert '"state":9' in codec.read(b"\x30\x09")  # the enum is open


def test_an_import_of_options_needs_no_file():
    schema = 'edition = "2024"; import option "acme/options.proto"; message M { int32 n = 1 [(acme.unit) = "s"]; }'
    assert Converter("PROTOBUF", schema).write('{"n":0}') == b"\x08\x00"


@pytest.mark.parametrize(
    ("members", "reason"),
    [
        ("int32 n = 1 [features.field_presense = IMPLICIT];", "unknown feature: field_presense"),
        ("option features.field_presence = IMPLICIT;", "cannot be set for a message"),
        ("optional int32 n = 1;", "uses features instead"),
    ],
)
def test_an_edition_is_refused_where_protoc_refuses_it(members, reason):
    with pytest.raises(ValueError, match=reason):
        Converter("PROTOBUF", f'edition = "2023"; message M {{ {members} }}')
