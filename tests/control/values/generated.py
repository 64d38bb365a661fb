"""Generates schemas and Python values from a seed. A schema comes with a function that draws values for it.

The pools are small, so that equal values, near misses, and values that fit several union branches are frequent.
"""

import itertools
import math
from collections.abc import Callable
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from random import Random
from typing import Any, NamedTuple
from uuid import UUID

from google.protobuf import descriptor_pb2, descriptor_pool, duration_pb2, struct_pb2, timestamp_pb2, wrappers_pb2
from google.protobuf.message_factory import GetMessageClass

from tests.schemas.converting import logical

INTS = [0, 1, -1, 7, 20_000, 2**24 + 1, 2**31 - 1, -(2**31)]
LONGS = [*INTS, 2**31, 2**53, 2**53 + 1, 2**63 - 1, -(2**63)]
FLOATS = [0.0, 1.0, 0.5, 0.1, 0.1 + 2**-55, 52.520008123, 2.0**53, 1e-50, 1e30, math.inf, math.nan]
DECIMALS = [Decimal(text) for text in ("0", "1", "12.5", "12.50", "-0.01", "0.001", "1234567.89", "1E+3")]
LONG_DECIMALS = [Decimal("12345678901234567.88"), Decimal("12345678901234567.89")]
UUIDS = [UUID(int=1), UUID("6ba7b810-9dad-11d1-80b4-00c04fd430c8")]
STRINGS = ["", "a", "RED", "café", "日本", "1", "12.50", "NaN", "null", "2026-03-04", "1701011200000", str(UUIDS[1])]
BYTES = [b"", b"a", b"ab", b"\xff\x00", b"caf\xe9"]
DATES = [date(2026, 3, 4), date(1969, 12, 31), date(2024, 10, 4)]
TIMES = [time(0), time(18, 30, 1, 5000), time(18, 30, 1, 5001)]
NAIVE = [datetime(2026, 3, 4, 12), datetime(2026, 3, 4, 12, 0, 0, 123_000)]
AWARE = [
    datetime(2026, 3, 4, 12, tzinfo=UTC),
    datetime(2026, 3, 4, 12, tzinfo=timezone(timedelta(hours=-5))),
    datetime(2026, 3, 4, 12, 0, 0, 123_456, tzinfo=UTC),
    datetime(1969, 7, 20, 20, 17, 40, 500_000, tzinfo=UTC),
]
JSON_SCALARS = [None, True, False, *LONGS, *FLOATS, *STRINGS]
ANY_KIND = [[None, True, [], {"x": 1}], LONGS, FLOATS, DECIMALS, UUIDS, STRINGS, BYTES, DATES, TIMES, NAIVE, AWARE]
MISFIT_RATE = 0.12
FIELD_NAMES = ["id", "order_id", "totalCents", "string"]


class Generated(NamedTuple):
    schema: Any
    draw: Callable[[], Any]


def anything(random: Random) -> Any:
    return random.choice(random.choice(ANY_KIND))


def _of_pool(random: Random, schema: Any, pool: list[Any]) -> Generated:
    return Generated(schema, lambda: anything(random) if random.random() < MISFIT_RATE else random.choice(pool))


def _lists(random: Random, item: Generated) -> Callable[[], list[Any]]:
    return lambda: [item.draw() for _ in range(random.randrange(3))]


def _maps(random: Random, item: Generated, keys: list[str]) -> Callable[[], dict[str, Any]]:
    return lambda: {key: item.draw() for key in random.sample(keys, random.randrange(3))}


def _objects(random: Random, fields: dict[str, Generated], rate: float) -> Callable[[], dict[str, Any]]:
    """Return a function that draws objects, which have each field with the probability `rate`."""
    return lambda: {name: field.draw() for name, field in fields.items() if random.random() < rate}


class AvroSchemas:
    def __init__(self, random: Random) -> None:
        self._random, self._numbers = random, itertools.count()
        self._named: list[Generated] = []

    def root(self) -> Generated:
        root = self.any(0)
        if isinstance(root.schema, dict) and root.schema["type"] == "bytes":
            return self._record(0)  # Confluent's Python serializer ignores the logical type of bare bytes
        return root

    def any(self, depth: int) -> Generated:
        choices = [self._scalar, self._scalar, self._union, self._union, self._record, self._array, self._map]
        choices.append(self._numeric_union)
        return self._scalar(depth) if depth > 2 else self._random.choice(choices)(depth)

    def _name(self) -> str:
        return f"shop.T{next(self._numbers)}"

    def _scalar(self, depth: int) -> Generated:
        fixed = {"name": self._name(), "size": 2}
        schema, pool = self._random.choice([
            ("null", [None]), ("boolean", [True, False]), ("int", INTS), ("long", LONGS), ("string", STRINGS),
            ("float", FLOATS + LONGS), ("double", FLOATS + LONGS), ("bytes", BYTES),
            ("float", FLOATS), ("double", FLOATS), ("string", STRINGS),
            ({"type": "fixed", **fixed}, BYTES[2:4]),
            ({"type": "enum", "name": self._name(), "symbols": ["RED", "a"]}, ["RED", "a"]),
            (logical("bytes", "decimal", precision=6, scale=2), DECIMALS),
            (logical("bytes", "decimal", precision=20, scale=2), DECIMALS + LONG_DECIMALS),
            (logical("fixed", "decimal", precision=4, scale=2, **fixed), DECIMALS),
            (logical("string", "uuid"), [*UUIDS, str(UUIDS[1])]),
            (logical("int", "date"), DATES),
            (logical("int", "time-millis"), TIMES),
            (logical("long", "time-micros"), TIMES),
            (logical("long", "timestamp-millis"), AWARE + NAIVE),
            (logical("long", "timestamp-micros"), AWARE + NAIVE),
            (logical("long", "local-timestamp-millis"), NAIVE),
        ])  # fmt: skip
        return _of_pool(self._random, schema, pool)

    def _numeric_union(self, depth: int) -> Generated:
        """Generate a union in which every number fits several branches. `_union` rarely has two such types."""
        kinds = self._random.sample(["float", "double", "int", "long"], self._random.randint(2, 3))
        return _of_pool(self._random, kinds, FLOATS + LONGS)

    def _array(self, depth: int) -> Generated:
        item = self.any(depth + 1)
        return Generated({"type": "array", "items": item.schema}, _lists(self._random, item))

    def _map(self, depth: int) -> Generated:
        item = self.any(depth + 1)
        return Generated({"type": "map", "values": item.schema}, _maps(self._random, item, FIELD_NAMES))

    def _record(self, depth: int) -> Generated:
        if self._named and self._random.random() < 0.2:
            return self._random.choice(self._named)
        fields = {name: self.any(depth + 1) for name in self._random.sample(FIELD_NAMES, self._random.randint(1, 2))}
        rows = [{"name": name, "type": field.schema} for name, field in fields.items()]
        if self._random.random() < 0.3:
            rows.append({"name": "note", "type": ["null", "string"], "default": None})
        name, draw = self._name(), _objects(self._random, fields, 0.97)
        self._named.append(Generated(name, draw))
        return Generated({"type": "record", "name": name, "fields": rows}, draw)

    def _union(self, depth: int) -> Generated:
        branches: dict[str, Generated] = {}
        for _ in range(self._random.randint(2, 5)):
            known = list(self._named)
            make = self._random.choice([self._scalar] * 6 + [self._record, self._record, self._array, self._map])
            branch = make(depth + 1)
            name = branch.schema
            if isinstance(name, dict):
                name = name.get("name", name["type"])
            if name in branches:  # Avro allows each type once, so forget the names that this branch has defined
                self._named = known
            else:
                branches[name] = branch

        def draw() -> Any:
            name = self._random.choice(list(branches))
            value = branches[name].draw()
            return (name, value) if self._random.random() < 0.05 else value  # fastavro's way to name a branch

        return Generated([branch.schema for branch in branches.values()], draw)


def json_schema(random: Random, depth: int = 0) -> Generated:
    kind = "scalar" if depth > 1 else random.choice(["scalar", "object", "object", "array", "oneOf", "anyOf"])
    if kind == "scalar":
        schema, pool = random.choice([
            ({"type": "integer"}, [*LONGS, 1.0]), ({"type": "number"}, FLOATS + LONGS + DECIMALS + LONG_DECIMALS),
            ({"type": "number", "maximum": 1}, FLOATS), ({"type": "boolean"}, [True, False]),
            ({"type": ["string", "null"], "maxLength": 10}, [None, *STRINGS]), ({"enum": [1, "a"]}, [1, "a", True]),
            ({"type": "string", "format": "date-time"}, AWARE + NAIVE), ({"description": "anything"}, JSON_SCALARS),
        ])  # fmt: skip
        return _of_pool(random, schema, pool)
    first, second = json_schema(random, depth + 1), json_schema(random, depth + 1)
    if kind == "array":
        return Generated({"type": "array", "items": first.schema}, _lists(random, first))
    if kind == "object":
        schema = {"type": "object", "properties": {"id": first.schema, "total": second.schema}, "required": ["id"]}
        return _with_misfits(random, Generated(schema, _objects(random, {"id": first, "total": second}, 0.9)))
    return Generated({kind: [first.schema, second.schema]}, lambda: random.choice([first, second]).draw())


def _with_misfits(random: Random, generated: Generated) -> Generated:
    return Generated(generated.schema, lambda: anything(random) if random.random() < MISFIT_RATE else generated.draw())


def json_values(random: Random) -> Callable[[], Any]:
    """Return a function that draws values of one shape, with few different scalars."""
    pool = random.choice([JSON_SCALARS, [True, False, 0, 1, 1.0, "1", None], FLOATS + LONGS, DECIMALS + LONG_DECIMALS])
    item = Generated(None, lambda: random.choice(pool))
    return random.choice([item.draw, _lists(random, item), _objects(random, {"id": item, "total": item}, 0.9)])


_Field = descriptor_pb2.FieldDescriptorProto
_IMPORTS = [timestamp_pb2, duration_pb2, struct_pb2, wrappers_pb2]
_PROTOBUF_TYPES = {
    "int32": INTS, "sint64": [*LONGS, "7", 1.0], "uint64": [0, 1, 2**53 + 1, 2**64 - 1], "bool": [True, False],
    "float": FLOATS, "double": FLOATS + LONGS, "string": STRINGS, "bytes": [*BYTES, "YQ==", "YQ"],
    ".shop.Colour": ["NONE", "RED", 0, 1, 5],
    ".google.protobuf.Timestamp": [*AWARE, "2026-03-04T12:00:00Z", "2026-03-04T13:00:00.000+01:00"],
    ".google.protobuf.Duration": ["1s", "1.000s", "1.5s", "-0.001s"],
    ".google.protobuf.Int64Value": [0, 7, "7", 2**53 + 1],
    ".google.protobuf.FloatValue": FLOATS,
    ".google.protobuf.Value": [None, True, 1, 2**53 + 1, "a", [1, "a"], {"id": 1}],
    ".google.protobuf.Struct": [{"id": 1}, {"id": True}, {"id": 2**53 + 1}, {"id": None, "total": [0.1]}],
}  # fmt: skip


def protobuf_schema(random: Random) -> Generated:
    """Generate a file with two messages. The schema is the class of the first, whose fields can hold the second."""
    file = descriptor_pb2.FileDescriptorProto(name="shop.proto", package="shop", syntax="proto3")
    colour = file.enum_type.add(name="Colour")
    colour.value.add(name="NONE", number=0)
    colour.value.add(name="RED", number=1)
    order, item = file.message_type.add(name="Order"), file.message_type.add(name="Item")
    types = [_of_pool(random, name, pool) for name, pool in _PROTOBUF_TYPES.items()]
    nested = Generated(".shop.Item", _add_fields(random, item, types))
    draw = _add_fields(random, order, [*types, nested, nested, nested])
    pool = descriptor_pool.DescriptorPool()
    for module in _IMPORTS:
        pool.AddSerializedFile(module.DESCRIPTOR.serialized_pb)
        file.dependency.append(module.DESCRIPTOR.name)
    pool.AddSerializedFile(file.SerializeToString())
    return Generated(GetMessageClass(pool.FindMessageTypeByName("shop.Order")), draw)


def _add_fields(random: Random, message: Any, types: list[Generated]) -> Callable[[], dict[str, Any]]:
    fields = {}
    has_oneof = random.random() < 0.3
    if has_oneof:
        message.oneof_decl.add(name="choice")
    for number, (name, camel_case) in enumerate([("id", "id"), ("order_id", "orderId"), ("paid_at", "paidAt")], 1):
        kind, shape = random.choice(types), random.choice(["single", "single", "single", "repeated", "map"])
        field = message.field.add(name=name, number=number, label=_Field.LABEL_OPTIONAL)
        draw = kind.draw
        _set_type(field, kind.schema)
        if has_oneof and number > 1:
            field.oneof_index = 0
        elif shape == "repeated":
            field.label, draw = _Field.LABEL_REPEATED, _lists(random, kind)
        elif shape == "map":
            entry = message.nested_type.add(name=f"{name.title().replace('_', '')}Entry")
            entry.options.map_entry = True
            _set_type(entry.field.add(name="key", number=1, label=_Field.LABEL_OPTIONAL), "int32")
            _set_type(entry.field.add(name="value", number=2, label=_Field.LABEL_OPTIONAL), kind.schema)
            _set_type(field, f".shop.{message.name}.{entry.name}")
            field.label, draw = _Field.LABEL_REPEATED, _maps(random, kind, ["0", "1", "-7"])
        fields[random.choice([name, camel_case])] = Generated(None, draw)
    return _objects(random, fields, 0.6)


def _set_type(field: Any, name: str) -> None:
    if name.startswith("."):
        field.type_name = name
        field.type = _Field.TYPE_ENUM if name == ".shop.Colour" else _Field.TYPE_MESSAGE
    else:
        field.type = _Field.Type.Value(f"TYPE_{name.upper()}")
