"""Values with a schema: what is written can be read again, and other data is refused."""

from __future__ import annotations

import json
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from klamm.console.avro_data import AvroDataError, read_avro, write_avro
from klamm.console.protobuf_data import ProtobufCodec, ProtobufDataError
from klamm.schemas.avro.parser import parse_avro
from klamm.schemas.protobuf.parser import parse_proto

AVRO = parse_avro(
    json.dumps(
        {
            "type": "record",
            "name": "All",
            "fields": [
                {"name": "long", "type": "long"},
                {"name": "double", "type": "double"},
                {"name": "text", "type": ["null", "string"]},
                {"name": "kind", "type": {"type": "enum", "name": "Kind", "symbols": ["A", "B"]}},
                {"name": "items", "type": {"type": "array", "items": "int"}},
                {"name": "pairs", "type": {"type": "map", "values": "boolean"}},
                {"name": "price", "type": {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}},
                {"name": "next", "type": ["null", "All"]},
            ],
        }
    )
)
PROTO = ProtobufCodec(
    parse_proto("""
syntax = "proto3"; package shop; import "google/protobuf/timestamp.proto";
message Order {
  int64 id = 1; sint32 change = 2; string name = 3; repeated uint32 counts = 4; map<string, Item> items = 5;
  Kind kind = 6; google.protobuf.Timestamp at = 7; double total = 8; bool ok = 9; bytes data = 10; fixed32 code = 11;
  message Item { string sku = 1; }
  enum Kind { NEW = 0; OLD = 1; }
}"""),
    [],
)
LONG = st.integers(-(1 << 63), (1 << 63) - 1)
TEXT = st.text(st.characters(exclude_categories=["Cs"]))


@given(
    st.fixed_dictionaries(
        {
            "long": LONG,
            "double": st.floats(allow_nan=False),
            "text": st.none() | TEXT,
            "kind": st.sampled_from("AB"),
            "items": st.lists(st.integers(-(1 << 31), (1 << 31) - 1)),
            "pairs": st.dictionaries(TEXT, st.booleans()),
            "price": st.integers(-(10**9), 10**9).map(lambda cents: f"{cents / 100:.2f}"),
        }
    )
)
def test_avro_round_trip(value: dict[str, Any]) -> None:
    whole = {**value, "next": {**value, "next": None}}
    found = read_avro(AVRO)(write_avro(AVRO, whole))
    assert {**found, "price": float(found["price"])} == {**whole, "price": float(value["price"])}


@given(st.binary())
def test_other_data_is_refused(data: bytes) -> None:
    try:
        json.dumps(read_avro(AVRO)(data))
    except AvroDataError:
        pass
    try:
        json.dumps(PROTO.read(data))
    except ProtobufDataError:
        pass


def test_protobuf_round_trip() -> None:
    value = {
        "id": -5,
        "change": -3,
        "name": "Zoë",
        "counts": [1, 300],
        "items": {"a": {"sku": "x"}},
        "kind": "OLD",
        "at": {"seconds": 5},
        "total": 1.5,
        "ok": True,
        "data": "AP8=",
        "code": 7,
    }
    assert PROTO.read(PROTO.write(value)) == value
    assert PROTO.read(b"\0" + bytes([4 << 3 | 2, 2, 1, 2])) == {"counts": [1, 2]}  # packed


@pytest.mark.parametrize(
    ("value", "reason"),
    [({"id": "x"}, "value.id"), ({"none": 1}, "no field none"), ({"counts": [-1]}, r"counts\[0\]"), (5, "object")],
)
def test_an_error_names_the_field(value: Any, reason: str) -> None:
    with pytest.raises(ProtobufDataError, match=reason):
        PROTO.write(value)
