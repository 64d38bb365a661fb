"""Serializes and deserializes Avro values with fastavro.

fastavro gets a rewritten schema with the same binary encoding, in which every type has the logical type `klamm`. This
makes fastavro call a callback for each item. The callback builds the JSON value, charges the work budget (`budget.py`),
and lets other threads run. It also limits the nesting depth, because fastavro has no such limit.
"""

from __future__ import annotations

import io
from collections.abc import Callable
from functools import partial
from typing import Any, Final

import fastavro
from fastavro.read import LOGICAL_READERS
from fastavro.write import LOGICAL_WRITERS

from klamm.schemas.avro import logical
from klamm.schemas.avro.from_json import BRANCH, FromJson, branch_name, fitting, named_branch
from klamm.schemas.avro.schema import NAMED, PRIMITIVES, AvroSchema
from klamm.schemas.budget import CHARACTERS_PER_ITEM, enter, leave, spend
from klamm.schemas.values import MismatchError, shown_real

_ENTRY: Final = "klamm entry"
"""The name of an extra field at the start of each record.

It takes no bytes, and its callback tracks the nesting depth.
"""
_EXAMPLES: Final[dict[str, Any]] = {"null": None, "boolean": False, "float": 0.0, "double": 0.0, "int": 0, "long": 0}
_EXAMPLE_DAY: Final = "2026-01-01"
_EXAMPLE_LEVELS: Final = 6


def _read_item(item: Any, layout: Any, _: Any = None) -> Any:
    spend()
    return layout["to_json"](item)


for _kind in (*PRIMITIVES, "fixed", "array", "map", "record"):
    LOGICAL_READERS[f"{_kind}-klamm"] = _read_item
    LOGICAL_WRITERS[f"{_kind}-klamm"] = lambda item, _: item


class AvroCodec:
    """The `Codec` for an Avro schema."""

    def __init__(self, schema: AvroSchema) -> None:
        self._schema, self.name = schema, schema.full_name if schema.type_name in NAMED else ""
        self._layouts = {form: fastavro.parse_schema(_Layout(form).of(schema)) for form in (False, True)}
        self._is_bare = schema.type_name == "bytes"
        """Whether the schema is just `bytes`. Confluent's serializers write such a value without a length prefix."""

    def read(self, data: bytes, *, is_readable: bool) -> Any:
        if self._is_bare:
            return _to_json(self._schema, is_readable)(data)
        stream = io.BytesIO(data)
        try:
            value = fastavro.schemaless_reader(stream, self._layouts[is_readable], None)
        except (EOFError, IndexError, OverflowError, StopIteration, UnicodeError) as error:
            reason = "it ends too early" if isinstance(error, EOFError | StopIteration) else error
            raise ValueError(f"the data does not match its Avro schema: {reason}") from None
        if stream.tell() != len(data):
            raise ValueError(f"{len(data) - stream.tell()} bytes after the end of the Avro value")
        return value

    def write(self, value: Any, *, is_standard: bool = False) -> bytes:
        datum = FromJson("either" if is_standard else "number").datum(self._schema, value)
        if self._is_bare:
            return bytes(datum)
        stream = io.BytesIO()
        try:
            fastavro.schemaless_writer(stream, self._layouts[False], datum)
        except UnicodeError:
            raise MismatchError("a string is not valid Unicode") from None
        return stream.getvalue()

    def example(self) -> Any:
        return _example(self._schema, ())


class _Layout:
    def __init__(self, is_readable: bool) -> None:
        self._is_readable = is_readable
        self._defined: set[str] = set()

    def of(self, schema: AvroSchema) -> Any:
        if schema.type_name == "union":
            # Wrap each branch in a record, so that it can be chosen by name when writing and identified when reading.
            return [self._branch(schema, branch) for branch in schema.branches]
        name, to_json = f"type_{id(schema)}", _to_json(schema, self._is_readable)
        if schema.of is not None:
            inner = "items" if schema.type_name == "array" else "values"
            return _item(schema.type_name, to_json, **{inner: self.of(schema.of)})
        if not schema.is_record and schema.type_name != "fixed":
            return _item("long" if schema.type_name == "enum" else schema.type_name, to_json)
        if name in self._defined:
            return name
        self._defined.add(name)
        if schema.type_name == "fixed":
            return _item("fixed", to_json, name=name, size=schema.size)
        fields = [{"name": _ENTRY, "type": _item("null", lambda _: enter()), "default": None}]
        fields += [{"name": field.name, "type": self.of(field.schema)} for field in schema.fields]
        return _item("record", to_json, name=name, fields=fields)

    def _branch(self, union: AvroSchema, branch: AvroSchema) -> Any:
        name = branch_name(union, branch)
        fields = [{"name": BRANCH, "type": self.of(branch)}]
        is_alone = sum(other.type_name != "null" for other in union.branches) < 2
        return _item("record", partial(_shown_branch, union, branch, is_alone), name=name, fields=fields)


def _item(kind: str, to_json: Callable[[Any], Any], **more: Any) -> dict[str, Any]:
    return {"type": kind, "logicalType": "klamm", "to_json": to_json, **more}


def _to_json(schema: AvroSchema, is_readable: bool) -> Callable[[Any], Any]:
    kind, meaning = schema.type_name, logical.logical_type(schema)
    if meaning == "decimal":
        return partial(logical.shown_decimal, schema)
    if meaning and is_readable:
        return logical.shown_uuid if meaning == "uuid" else partial(logical.shown_time, meaning)
    if kind in ("bytes", "fixed"):
        return lambda data: data.decode("latin-1")
    if kind in ("float", "double"):
        return partial(shown_real, is_single=kind == "float")
    if kind == "enum":
        return partial(_shown_symbol, schema.symbols)
    if schema.is_record:
        return partial(_shown_record, sum(map(len, schema.fields_by_name)) // CHARACTERS_PER_ITEM)
    return lambda item: item


def _shown_symbol(symbols: list[str], index: int) -> str:
    if not 0 <= index < len(symbols):
        raise IndexError(f"symbol {index} of {len(symbols)}")
    spend(len(symbols[index]) // CHARACTERS_PER_ITEM)
    return symbols[index]


def _shown_record(items_of_names: int, record: dict[str, Any]) -> dict[str, Any]:
    spend(items_of_names)
    leave()
    del record[_ENTRY]
    return record


def _shown_branch(union: AvroSchema, branch: AvroSchema, is_alone: bool, record: dict[str, Any]) -> Any:
    """Return a union's value, wrapped as `{branch name: value}` if it would otherwise be ambiguous."""
    value = record[BRANCH]
    if named_branch(union, value) is None:
        if is_alone or value is None:
            return value
        others = fitting(union, value)
        if others[:1] == [branch] and (len(others) == 1 or not isinstance(value, dict)):
            return value
    spend(len(branch.full_name) // CHARACTERS_PER_ITEM)
    return {branch.full_name: value}


def _example(schema: AvroSchema, outer: tuple[AvroSchema, ...]) -> Any:
    """Build an example value. `outer` holds the enclosing records; optional parts that would recurse are omitted."""
    spend()
    kind, meaning = schema.type_name, logical.logical_type(schema)
    if kind == "union":
        ranked = sorted(schema.branches, key=lambda each: 2 if _ends(each, outer) else each.type_name == "null")
        return _shown_branch(schema, ranked[0], False, {BRANCH: _example(ranked[0], outer)}) if ranked else None
    if schema.of is not None:
        items = [] if _ends(schema.of, outer) else [_example(schema.of, outer)]
        return items if kind == "array" else dict(zip(["key"], items, strict=False))
    if schema.is_record:
        return {field.name: _example(field.schema, (*outer, schema)) for field in schema.fields}
    if kind in ("bytes", "fixed"):
        spend(schema.size // CHARACTERS_PER_ITEM)
        return _to_json(schema, True)(bytes(schema.size))
    if "timestamp" in meaning or meaning == "date":
        return logical.shown_time(meaning, logical.time_number(meaning, _EXAMPLE_DAY))
    if meaning:
        return logical.shown_time(meaning, 0)
    if schema.props.get("logicalType") == "uuid" and kind == "string":
        return logical.shown_uuid(bytes(16))
    return schema.symbols[0] if schema.symbols else _EXAMPLES.get(kind, "text")


def _ends(schema: AvroSchema, outer: tuple[AvroSchema, ...]) -> bool:
    return schema in outer or (len(outer) >= _EXAMPLE_LEVELS and (schema.is_record or bool(schema.branches)))
