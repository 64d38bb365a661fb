"""Serializes and deserializes Avro values with fastavro.

fastavro gets a rewritten schema with the same binary encoding, in which the types have the logical type `klamm`. This
makes fastavro call a callback for each item. The callback builds the JSON value, charges the work budget (`budget.py`),
and lets other threads run. A record's field has no callback if fastavro's value is already the right one. The record's
callback then charges for it.

Each nested record is read in a separate call of fastavro, and so are deeply nested containers. That way klamm's limit
on the depth applies: fastavro 1.15 stops at 50 nested optional records, and earlier versions have no limit.
"""

from __future__ import annotations

import io
from collections.abc import Callable
from contextvars import ContextVar
from functools import partial
from typing import Any, Final

import fastavro
from fastavro.read import LOGICAL_READERS
from fastavro.write import LOGICAL_WRITERS

from klamm.schemas.avro import logical
from klamm.schemas.avro.from_json import BRANCH, FromJson, branch_name, fitting, named_branch
from klamm.schemas.avro.from_python import CuttingTimes
from klamm.schemas.avro.matching import Matcher
from klamm.schemas.avro.schema import NAMED, PRIMITIVES, AvroSchema
from klamm.schemas.budget import CHARACTERS_PER_ITEM, ITEMS_MAX, enter, leave, spend
from klamm.schemas.values import MismatchError, shown_real, with_native_bytes

_CONTAINERS_PER_CALL: Final = 50
"""How deeply arrays, maps and unions are nested in one call of fastavro."""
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
        self._write_layout = fastavro.parse_schema(_Layout(is_readable=False, is_reading=False).of(schema))
        self._read_layouts: dict[tuple[int, bool], Any] = {}
        self._is_bare = schema.type_name == "bytes"
        """Whether the schema is just `bytes`. Confluent's serializers write such a value without a length prefix."""

    def read(self, data: bytes, *, is_readable: bool) -> Any:
        if self._is_bare:
            return _to_json(self._schema, is_readable)(data)
        stream = io.BytesIO(data)
        token = _reading.set((stream, self._read_layouts))
        try:
            value = _read_part(self._schema, is_readable)
        except (EOFError, IndexError, OverflowError, StopIteration, UnicodeError) as error:
            reason = "it ends too early" if isinstance(error, EOFError | StopIteration) else error
            raise ValueError(f"the data does not match its Avro schema: {reason}") from None
        except ValueError as error:
            if "FASTAVRO_MAX_ZERO_BYTE_ITEMS" in str(error):  # raising that limit would not help, as klamm's is lower
                spend(ITEMS_MAX + 1)
            raise
        finally:
            _reading.reset(token)
        if stream.tell() != len(data):
            raise ValueError(f"{len(data) - stream.tell()} bytes after the end of the Avro value")
        return value

    def write(self, value: Any, *, is_standard: bool = False) -> bytes:
        return self._serialized(FromJson("either" if is_standard else "number").datum(self._schema, value))

    def write_passed(self, value: Any) -> tuple[bytes, str]:
        return with_native_bytes(self._write_passed, value)

    def _write_passed(self, value: Any) -> tuple[bytes, str]:
        converter = CuttingTimes()
        data = self._serialized(converter.datum(self._schema, value))
        if self._is_bare and isinstance(value, str) and not value.isascii():
            return (
                data,
                ": each character is written as one byte, whereas Confluent's serializer uses UTF-8; pass bytes",
            )
        return data, next(converter.doubts(self._schema, value), "")

    def matches(self, data: bytes, wanted: Any) -> bool:
        shown = self.read(data, is_readable=True)
        return with_native_bytes(lambda form: Matcher().matches(self._schema, shown, form), wanted)

    def check_filter(self, wanted: Any) -> None:
        with_native_bytes(lambda form: Matcher().check(self._schema, form), wanted)

    def _serialized(self, datum: Any) -> bytes:
        if self._is_bare:
            return bytes(datum)
        stream = io.BytesIO()
        try:
            fastavro.schemaless_writer(stream, self._write_layout, datum)
        except UnicodeError:
            raise MismatchError("a string is not valid Unicode") from None
        return stream.getvalue()

    def example(self) -> Any:
        return _example(self._schema, ())


_reading: Final = ContextVar[tuple[io.BytesIO, dict[tuple[int, bool], Any]]]("reading")
"""The data and the cached layouts of the running `read`. fastavro's callbacks have no argument for them."""


def _read_part(schema: AvroSchema, is_readable: bool, _: None = None) -> Any:
    stream, layouts = _reading.get()
    if (key := (id(schema), is_readable)) not in layouts:
        layouts[key] = fastavro.parse_schema(_Layout(is_readable=is_readable, is_reading=True).of(schema))
    if not schema.is_record:
        return fastavro.schemaless_reader(stream, layouts[key], None)
    enter()
    record = fastavro.schemaless_reader(stream, layouts[key], None)
    leave()
    return record


class _Layout:
    """Rewrites a schema for fastavro. For reading, a nested record becomes a null whose callback reads it."""

    def __init__(self, *, is_readable: bool, is_reading: bool) -> None:
        self._is_readable, self._is_reading = is_readable, is_reading
        self._defined: set[str] = set()

    def of(self, schema: AvroSchema, depth: int = 0) -> Any:
        if self._is_reading and depth and (schema.is_record or depth >= _CONTAINERS_PER_CALL):
            return _item("null", partial(_read_part, schema, self._is_readable))
        if schema.type_name == "union":
            # Wrap each branch in a record, so that it can be chosen by name when writing and identified when reading.
            return [self._branch(schema, branch, depth) for branch in schema.branches]
        name, to_json = f"type_{id(schema)}", _to_json(schema, self._is_readable)
        if schema.of is not None:
            inner = "items" if schema.type_name == "array" else "values"
            return _item(schema.type_name, to_json, **{inner: self.of(schema.of, depth + 1)})
        if not schema.is_record and schema.type_name != "fixed":
            return _item("long" if schema.type_name == "enum" else schema.type_name, to_json)
        if schema.type_name == "fixed" and not schema.size:  # Avro allows this size, but fastavro 1.15 does not
            return _item("null", lambda _: to_json(b""))
        if name in self._defined:
            return name
        self._defined.add(name)
        if schema.type_name == "fixed":
            return _item("fixed", to_json, name=name, size=schema.size)
        return self._record(schema, name, depth)

    def _record(self, schema: AvroSchema, name: str, depth: int) -> Any:
        fields, items = [], sum(map(len, schema.fields_by_name)) // CHARACTERS_PER_ITEM
        for field in schema.fields:
            bare = self._without_callback(field.schema)
            fields.append({"name": field.name, "type": bare or self.of(field.schema, depth + 1)})
            if bare:
                items += 2 if field.schema.branches else 1  # a union's branch counts too
        return _item("record", partial(_shown_record, items), name=name, fields=fields)

    def _without_callback(self, schema: AvroSchema) -> str | list[str] | None:
        """Return the plain Avro type for a record's field, or None if the field needs a callback."""
        kind = schema.type_name
        if not self._is_reading:  # `FromJson` has converted the scalars
            return "long" if kind == "enum" else kind if kind in PRIMITIVES else None
        if _is_shown_as_read(schema):
            return kind
        kinds = [branch.type_name for branch in schema.branches]
        is_optional = len(kinds) == 2 and "null" in kinds
        return kinds if is_optional and all(map(_is_shown_as_read, schema.branches)) else None

    def _branch(self, union: AvroSchema, branch: AvroSchema, depth: int) -> Any:
        name = branch_name(union, branch)
        fields = [{"name": BRANCH, "type": self.of(branch, depth + 1)}]
        is_alone = sum(other.type_name != "null" for other in union.branches) < 2
        return _item("record", partial(_shown_branch, union, branch, is_alone), name=name, fields=fields)


def _is_shown_as_read(schema: AvroSchema) -> bool:
    return schema.type_name in ("null", "boolean", "int", "long", "string") and not logical.logical_type(schema)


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
    return lambda item: item


def _shown_symbol(symbols: list[str], index: int) -> str:
    if not 0 <= index < len(symbols):
        raise IndexError(f"symbol {index} of {len(symbols)}")
    spend(len(symbols[index]) // CHARACTERS_PER_ITEM)
    return symbols[index]


def _shown_record(items: int, record: dict[str, Any]) -> dict[str, Any]:
    spend(items)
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
    if schema.type_name == "union":
        if not schema.branches:
            return None
        branch = min(schema.branches, key=lambda each: _example_rank(each, outer))
        return _shown_branch(schema, branch, False, {BRANCH: _example(branch, outer)})
    if schema.of is not None:
        is_array = schema.type_name == "array"
        if _ends(schema.of, outer):
            return [] if is_array else {}
        item = _example(schema.of, outer)
        return [item] if is_array else {"key": item}
    if schema.is_record:
        return {field.name: _example(field.schema, (*outer, schema)) for field in schema.fields}
    return _scalar_example(schema)


def _example_rank(branch: AvroSchema, outer: tuple[AvroSchema, ...]) -> int:
    """Rank a union's branch: one with content is the best example, then null, then one that would recurse."""
    if _ends(branch, outer):
        return 2
    return 1 if branch.type_name == "null" else 0


def _scalar_example(schema: AvroSchema) -> object:
    kind, meaning = schema.type_name, logical.logical_type(schema)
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
