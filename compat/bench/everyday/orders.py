"""The benchmark's data: orders of about 180 bytes as JSON, and their schema in each format."""

from __future__ import annotations

import json
from typing import Any, Final

_AVRO_LINE: Final = {
    "type": "record",
    "name": "Line",
    "fields": [{"name": "item", "type": "string"}, {"name": "count", "type": "int"}],
}
_AVRO: Final = {
    "type": "record",
    "name": "Order",
    "fields": [
        {"name": "id", "type": "long"},
        {"name": "customer", "type": "string"},
        {"name": "note", "type": ["null", "string"], "default": None},
        {"name": "state", "type": {"type": "enum", "name": "State", "symbols": ["NEW", "PAID"]}},
        {"name": "total", "type": "double"},
        {"name": "lines", "type": {"type": "array", "items": _AVRO_LINE}},
    ],
}
_JSON_LINE: Final = {"type": "object", "properties": {"item": {"type": "string"}, "count": {"type": "integer"}}}
_JSON: Final = {
    "title": "Order",
    "type": "object",
    "required": ["id", "customer"],
    "properties": {
        "id": {"type": "integer"},
        "customer": {"type": "string"},
        "note": {"type": ["null", "string"]},
        "state": {"enum": ["NEW", "PAID"]},
        "total": {"type": "number"},
        "lines": {"type": "array", "items": _JSON_LINE},
    },
}
_PROTO: Final = """
syntax = "proto3";
message Order {
  int32 id = 1;
  string customer = 2;
  optional string note = 3;
  State state = 4;
  double total = 5;
  repeated Line lines = 6;
}
message Line { string item = 1; int32 count = 2; }
enum State { NEW = 0; PAID = 1; }
"""
SCHEMAS: Final = {"AVRO": json.dumps(_AVRO), "PROTOBUF": _PROTO, "JSON": json.dumps(_JSON)}
"""The schemas' texts, by the registry's name for their type."""


def orders(count: int) -> list[dict[str, Any]]:
    return [
        {
            "id": number,
            "customer": f"customer-{number}",
            "note": "left at the front desk",
            "state": "PAID",
            "total": number / 4 + 0.125,
            "lines": [{"item": "tea", "count": 2}, {"item": "rice", "count": 1}],
        }
        for number in range(1, count + 1)
    ]
