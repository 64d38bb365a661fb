"""The JSON forms of Avro values. The bytes are worked out from Avro's specification."""

import json
import subprocess
import sys
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from klamm.kproto.varint import write_varint
from klamm.schemas.budget import TooMuchWorkError
from klamm.schemas.kinds import parse
from tests.schemas.converting import Converter, logical, record

DECIMAL = logical("bytes", "decimal", precision=20, scale=2)
DATE, MILLIS = logical("int", "date"), logical("long", "timestamp-millis")
EVENTS = [record("Created", id="int"), record("Cancelled", id="int")]
STRINGS = {"type": "map", "values": "string"}
LIST = record("List", next=["null", "List"])


def avro(schema):
    return Converter("AVRO", json.dumps(schema))


@pytest.mark.parametrize(
    ("schema", "data", "readable", "plain"),
    [
        (DECIMAL, "04d2", '"12.34"', None),
        (DECIMAL, "112210f47de98115", '"12345678901234567.89"', None),
        (DECIMAL, "ff", '"-0.01"', None),
        ({**DECIMAL, "scale": 0}, "3039", "12345", None),
        (logical("fixed", "decimal", name="F", size=3, precision=6, scale=1), "ffffff", '"-0.1"', None),
        (DATE, "c0b802", '"2024-10-04"', "20000"),
        (logical("int", "time-millis"), "d20f", '"00:00:01.001"', "1001"),
        (logical("long", "time-micros"), "01", "-1", None),
        (MILLIS, "01", '"1969-12-31T23:59:59.999Z"', "-1"),
        (MILLIS, "feffffffffffffffff01", "9223372036854775807", None),
        (logical("long", "timestamp-nanos"), "02", '"1970-01-01T00:00:00.000000001Z"', "1"),
        (logical("long", "local-timestamp-micros"), "02", '"1970-01-01T00:00:00.000001"', "1"),
        (logical("string", "date"), "0278", '"x"', None),
        (
            logical("fixed", "uuid", name="U", size=16),
            "61" * 16,
            '"61616161-6161-6161-6161-616161616161"',
            f'"{"a" * 16}"',
        ),
        ("float", "cdcccc3d", "0.1", None),
        ("float", "ffff7f7f", "3.4028235e+38", None),
        ("double", "000000000000f0ff", '"-Infinity"', None),
        ("double", "0000000000000080", "-0.0", None),
        ("bytes", "68ff", '"hÿ"', None),
        (record(a="bytes"), "04 68ff", '{"a":"hÿ"}', None),
        (EVENTS, "00 02", '{"Created":{"id":1}}', None),
        (EVENTS, "02 02", '{"Cancelled":{"id":1}}', None),
        ([record("A", a="int"), record("B", b="int")], "02 02", '{"b":1}', None),
        (["int", "long"], "00 02", "1", None),
        (["int", "long"], "02 02", '{"long":1}', None),
        (["string", {"type": "enum", "name": "n.E", "symbols": ["A"]}], "02 00", '{"n.E":"A"}', None),
        ([DATE, "string"], "00 00", '{"int":"1970-01-01"}', "0"),
        (["null", "string", STRINGS], "04 02 0c737472696e67 0278 00", '{"map":{"string":"x"}}', None),
        (record(a=["null", {"type": "fixed", "name": "F", "size": 0}], b="F"), "02", '{"a":"","b":""}', None),
        (LIST, "02 02 00", '{"next":{"next":{"next":null}}}', None),
    ],
)
def test_both_forms_give_the_same_bytes_again(schema, data, readable, plain):
    codec, data = avro(schema), bytes.fromhex(data)
    assert (codec.read(data), codec.read(data, is_readable=False)) == (readable, plain or readable)
    for text in (readable, plain or readable):
        assert codec.write(text) == codec.write(text, is_standard=True) == data


@pytest.mark.parametrize(
    ("schema", "text", "data"),
    [
        (DECIMAL, '"\\u0004Ò"', "04d2"),
        (DECIMAL, '"09"', "3039"),
        (["null", DECIMAL], '{"bytes":"09"}', "02 04 3039"),
        (DECIMAL, "12345678901234567.89", "112210f47de98115"),
        (["null", "string", STRINGS], '{"string":"x"}', "02 0278"),
        ("int", "1.0", "02"),
        ("long", "9007199254740993.0", "8280808080808020"),
        (MILLIS, '"1970-01-01T01:00:01+01:00"', "d00f"),
        (
            {"type": "record", "name": "R", "fields": [{"name": "a", "type": DECIMAL, "default": "1.5"}]},
            "{}",
            "06312e35",
        ),
        # What is not Avro's JSON has the meaning that it had in c932d5b.
        (DECIMAL, '"1.5"', "0096"),
        (["null", DECIMAL], '"09"', "02 04 0384"),
        ({**DECIMAL, "precision": 4}, '"12"', "04b0"),
        ([DECIMAL, "string"], '"abc"', "02 06616263"),
        (["int", "double"], "1.0", "02 000000000000f03f"),
        ([DATE, "string"], '"1970-01-01"', "02 14" + b"1970-01-01".hex()),
        (["null", "string", STRINGS], '{"a":"x"}', "04 02 0261 0278 00"),
        ([record("A", a="int"), record("B", a="string")], '{"a":"x"}', "02 0278"),
        (["null", record("A", A="int")], '{"A":1}', "02 02"),
    ],
)
def test_further_forms_of_the_rest_api(schema, text, data):
    assert avro(schema).write(text, is_standard=True) == bytes.fromhex(data)


def test_a_decimal_of_digits_that_is_read_as_bytes_gets_one_warning():
    """The warning comes once in a process, so this needs a new one."""
    code = "from tests.schemas.test_avro_values import *; import sys\nfor text in sys.argv[1:]: "
    code += "print(text, file=sys.stderr); avro(DECIMAL).write(text, is_standard=True)"
    texts = ["12", '"12.00"', '"ab"', '"12"', '"13"']
    done = subprocess.run([sys.executable, "-c", code, *texts], capture_output=True, text=True, check=True)
    lines = [line if line in texts else line[:15] for line in done.stderr.splitlines()]
    assert lines == [*texts[:4], "an Avro decimal", texts[4]]


@pytest.mark.parametrize(
    ("schema", "text", "reason"),
    [
        (DECIMAL, "0.001", "up to 2 digits after the point"),
        (DECIMAL, '"12,34"', "a decimal"),
        (DECIMAL, "1e999999999", "a decimal"),
        ("int", "1.5", "expected int, not 1.5"),
        ("int", "2147483648", "expected int"),
        ("long", "1e999999999", "expected long"),
        ("int", "true", "expected int"),
        ("float", "1e39", "expected float"),
        ("double", "1e400", "expected double, not 1e400"),
        ("string", '"\\ud800"', "not valid Unicode"),
        (MILLIS, '"2026-01-01T00:00:00.0001Z"', "a timestamp-millis such as"),
        (logical("long", "local-timestamp-millis"), '"2026-01-01T00:00:00Z"', "a local-timestamp-millis such as"),
        (
            record(a={"type": "array", "items": record("I", b="int")}),
            '{"a":[{"b":1},{}]}',
            r"value\.a\[1\]\.b: it is mi",
        ),
        (record(a="int"), '{"a":1,"b":2}', "R has no field b"),
        (["null", record(a="int")], '{"a":1,"b":2}', "R has no field b"),
        (EVENTS, '{"Cancelled":{"id":"x"}}', r"value\.id: expected int"),
        (["null", "int", "string"], "[]", "expected null or int or string, not a list"),
    ],
)
def test_a_refusal_names_the_place_and_the_cause(schema, text, reason):
    with pytest.raises(ValueError, match=reason):
        avro(schema).write(text)


def test_alternatives_do_not_multiply():
    codec = avro(record("And", left=["null", "And", record("Or", left=["null", "And", "Or"])]))
    with pytest.raises(ValueError, match=r"value(\.left){90}: expected null or And or Or"):
        codec.write('{"left":' * 90 + '"mistake"' + "}" * 90)


@pytest.mark.parametrize("item", ["null", record(), {"type": "fixed", "name": "F", "size": 0}])
def test_items_without_bytes_are_limited(item):
    codec = avro({"type": "array", "items": item})
    assert len(json.loads(codec.read(write_varint(1000) + b"\0"))) == 1000
    with pytest.raises(TooMuchWorkError, match="200,000 and 32 for each byte"):
        codec.read(write_varint(1 << 60) + b"\0")


def test_nesting_is_limited():
    codec = avro(LIST)
    assert codec.write(codec.read(b"\x02" * 99 + b"\0")) == b"\x02" * 99 + b"\0"
    for work in (
        lambda: codec.read(b"\x02" * 1_000_000),
        lambda: codec.write('{"next":' * 101 + "null" + "}" * 101),
        lambda: avro(record(itself="R")).read(b""),
    ):
        with pytest.raises(ValueError, match="100 levels"):
            work()


def test_optional_lists_can_be_nested_as_deeply_as_records():
    schema = "int"
    for _ in range(90):
        schema = ["null", {"type": "array", "items": schema}]
    assert avro(schema).read(b"\x02\x02" * 90 + b"\x0e" + b"\0" * 90) == "[" * 90 + "7" + "]" * 90


def test_a_tree_of_records_in_optional_lists_can_have_a_hundred_levels():
    codec = avro(record("Tree", more=["null", {"type": "array", "items": "Tree"}]))
    assert codec.read(b"\x02\x02" * 99 + b"\0" * 100) == '{"more":[' * 99 + '{"more":null}' + "]}" * 99


ALL = record(
    "All",
    union=["null", "int", "long", "float", "double", "string", DECIMAL, *EVENTS, {"type": "map", "values": "int"}],
    times={"type": "array", "items": [DATE, MILLIS, "string"]},
    next=["null", "All"],
)


@given(st.lists(st.integers(0, 20).map(lambda n: bytes([n])) | st.binary(max_size=4)).map(b"".join))
def test_any_bytes_are_refused_or_keep_their_meaning(data):
    codec = avro(ALL)
    for end in range(len(data) + 1):
        for is_readable in (False, True):
            text = None
            with suppress(ValueError):
                text = codec.read(data[:end] + b"\0\0", is_readable=is_readable)
            if text is not None:
                assert codec.read(codec.write(text, is_standard=True), is_readable=is_readable) == text


def test_a_default_can_be_no_number():
    text = '{"type":"record","name":"R","fields":[{"name":"a","type":"double","default":"NaN"}]}'
    assert parse("AVRO", text, [], True).text == text
    codec = Converter("AVRO", text)
    assert codec.read(codec.write("{}")) == '{"a":"NaN"}'


def test_an_example_has_all_fields():
    codec = avro(record(price=DECIMAL, day=["null", DATE], event=EVENTS, more={"type": "array", "items": "R"}))
    assert codec.example() == '{"price":"0.00","day":"2026-01-01","event":{"Created":{"id":0}},"more":[]}'
    assert codec.read(codec.write(codec.example())) == codec.example()


def test_two_references_may_contain_the_same_type():
    def union_with(meta):
        placed = record("Placed", meta=record("Meta", sender="string"))
        referenced = [("Placed", json.dumps(placed)), ("Paid", json.dumps(record("Paid", meta=meta, cents="int")))]
        return Converter("AVRO", ["Placed", "Paid"], referenced)

    codec = union_with(record("Meta", sender="string") | {"doc": "a copy"})
    assert codec.write('{"Paid":{"meta":{"sender":"a"},"cents":5}}') == b"\x02\x02a\x0a"
    with pytest.raises(ValueError, match="Can't redefine: Meta"):
        union_with(record("Meta", sender="long"))
    with pytest.raises(ValueError, match="Can't redefine: Meta"):  # otherwise one reference would get the wrong default
        union_with(record("Meta") | {"fields": [{"name": "sender", "type": "string", "default": "a"}]})


def test_a_schema_may_repeat_an_equal_definition():
    meta = record("Meta", sender="string")
    text = parse("AVRO", json.dumps(record(early="Meta", first=meta, second=meta)), [], True).text
    assert json.loads(text) == record(early=meta, first="Meta", second="Meta")


def test_a_type_may_be_used_before_its_definition():
    state = {"type": "enum", "name": "State", "symbols": ["NEW", "PAID"]}
    codec = Converter("AVRO", record("shop.Order", before=["null", "State"], now=state))
    assert codec.write('{"before":"NEW","now":"PAID"}') == b"\x02\x00\x02"
    for length in (300, 3000):
        chain = [record(f"R{number}", next=f"R{number + 1}") for number in range(length)]
        with pytest.raises(ValueError, match="nested"):
            Converter("AVRO", [*chain, record(f"R{length}")])
