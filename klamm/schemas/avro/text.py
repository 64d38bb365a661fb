"""The text of an Avro schema: Java's `Schema.toString()`, which Confluent's registry stores."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from klamm.schemas.avro.defaults import normal_default
from klamm.schemas.avro.schema import NAMED, PRIMITIVES, AvroSchema, Field
from klamm.schemas.json_text import json_string, write_json


def avro_text(
    schema: AvroSchema, known: Iterable[AvroSchema] = (), *, is_sorted: bool = False, is_normal: bool = False
) -> str:
    """`known` types are only named. `is_sorted`: with the extra properties in order; `is_normal`: and with defaults in
    the form of their type."""
    return _Writer(known, is_sorted or is_normal, is_normal).text(schema, None)


class _Writer:
    def __init__(self, known: Iterable[AvroSchema], is_sorted: bool, is_normal: bool) -> None:
        self._written = {schema.full_name for schema in known}
        self._is_sorted, self._is_normal = is_sorted, is_normal

    def text(self, schema: AvroSchema, space: str | None) -> str:
        kind = schema.type_name
        if kind == "union":
            return "[" + ",".join(self.text(branch, space) for branch in schema.branches) + "]"
        if kind in PRIMITIVES and not schema.props:
            return f'"{kind}"'
        if kind in NAMED:
            return self._named(schema, space)
        parts = [f'"type":"{kind}"']
        if schema.of is not None:
            parts.append(f'"{"items" if kind == "array" else "values"}":{self.text(schema.of, space)}')
        return "{" + ",".join(parts + self._props(schema.props)) + "}"

    def _named(self, schema: AvroSchema, space: str | None) -> str:
        if schema.full_name in self._written:
            is_short = schema.space == space and schema.name not in PRIMITIVES
            return json_string(schema.name if is_short else schema.full_name)
        self._written.add(schema.full_name)
        parts = [f'"type":"{schema.type_name}"', f'"name":{json_string(schema.name)}']
        if schema.space != space:
            parts.append(f'"namespace":{json_string(schema.space or "")}')
        if schema.doc is not None:
            parts.append(f'"doc":{json_string(schema.doc)}')
        if schema.type_name == "enum":
            parts.append(f'"symbols":{write_json(schema.symbols)}')
            if schema.default is not None:
                parts.append(f'"default":{json_string(schema.default)}')
        elif schema.type_name == "fixed":
            parts.append(f'"size":{schema.size}')
        else:
            parts.append('"fields":[' + ",".join(self._field(field, schema.space) for field in schema.fields) + "]")
        parts += self._props(schema.props)
        if schema.aliases:
            prefix = f"{schema.space}." if schema.space else ""
            short = [
                alias[len(prefix) :] if prefix and alias.rpartition(".")[0] == schema.space else alias
                for alias in schema.aliases
            ]
            parts.append(f'"aliases":{write_json(short)}')
        return "{" + ",".join(parts) + "}"

    def _field(self, field: Field, space: str | None) -> str:
        parts = [f'"name":{json_string(field.name)}', f'"type":{self.text(field.schema, space)}']
        if field.doc is not None:
            parts.append(f'"doc":{json_string(field.doc)}')
        if field.has_default:
            default = normal_default(field.schema, field.default) if self._is_normal else field.default
            parts.append(f'"default":{write_json(default)}')
        if field.order != "ascending":
            parts.append(f'"order":"{field.order}"')
        if field.aliases:
            parts.append(f'"aliases":{write_json(field.aliases)}')
        return "{" + ",".join(parts + self._props(field.props)) + "}"

    def _props(self, props: dict[str, Any]) -> list[str]:
        items = sorted(props.items()) if self._is_sorted else props.items()
        return [f"{json_string(key)}:{write_json(value, is_sorted=self._is_sorted)}" for key, value in items]
