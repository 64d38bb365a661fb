"""Prints an Avro schema exactly like Java's `Schema.toString()`, whose output Confluent's registry stores."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Literal, TypeAlias

from klamm.schemas.avro.defaults import Defaults
from klamm.schemas.avro.normal import first_properties, keeps_default, normal_default
from klamm.schemas.avro.schema import NAMED, PRIMITIVES, AvroSchema, Field
from klamm.schemas.json_text import json_string, write_json

Form: TypeAlias = Literal["plain", "sorted", "normal", "former normal"]
"""The form in which a schema is printed.

`plain` keeps the order of the custom properties, and `sorted` sorts them. `normal` is the normalized form. `former
normal` is the normalized form in the former text format (see `ParsedSchema.former_text`).
"""


def avro_text(schema: AvroSchema, known: Iterable[str] = (), form: Form = "plain") -> str:
    """Print a schema. Types whose full names are in `known` are referenced by name instead of being defined."""
    return _Writer(known, form).text(schema, None)


class _Writer:
    def __init__(self, known: Iterable[str], form: Form) -> None:
        self._written = set(known)
        self._is_sorted, self._is_normal = form != "plain", form == "normal"
        self._former = Defaults() if form == "former normal" else None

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
        return (
            "{" + ",".join(parts + self._props(schema.props, first_properties(schema) if self._is_normal else ())) + "}"
        )

    def _named(self, schema: AvroSchema, space: str | None) -> str:
        if schema.full_name in self._written:
            is_short = schema.space == space and schema.name not in PRIMITIVES
            return json_string(schema.name if is_short else schema.full_name)
        self._written.add(schema.full_name)
        kind = "record" if self._is_normal and schema.is_record else schema.type_name
        parts = [f'"type":"{kind}"', f'"name":{json_string(schema.name)}']
        if schema.space != space:
            parts.append(f'"namespace":{json_string(schema.space or "")}')
        if schema.doc or (schema.doc is not None and not self._is_normal):
            parts.append(f'"doc":{json_string(schema.doc)}')
        if schema.type_name == "enum":
            parts.append(f'"symbols":{write_json(schema.symbols)}')
            if schema.default is not None:
                parts.append(f'"default":{json_string(schema.default)}')
        elif schema.type_name == "fixed":
            parts.append(f'"size":{schema.size}')
        else:
            parts.append('"fields":[' + ",".join(self._field(field, schema.space) for field in schema.fields) + "]")
        parts += self._props(schema.props, first_properties(schema) if self._is_normal else ())
        if schema.aliases:
            prefix = f"{schema.space}." if schema.space else ""
            short = [
                alias[len(prefix) :] if prefix and alias.rpartition(".")[0] == schema.space else alias
                for alias in self._aliases(schema.aliases)
            ]
            parts.append(f'"aliases":{write_json(short)}')
        return "{" + ",".join(parts) + "}"

    def _field(self, field: Field, space: str | None) -> str:
        parts = [f'"name":{json_string(field.name)}', f'"type":{self.text(field.schema, space)}']
        if field.doc is not None:
            parts.append(f'"doc":{json_string(field.doc)}')
        if field.has_default and (not self._is_normal or keeps_default(field.schema, field.default)):
            default = field.default
            if self._is_normal or self._former:
                default = normal_default(field.schema, default, self._former)
            parts.append(f'"default":{write_json(default, is_sorted=self._is_normal)}')
        if field.order != "ascending":
            parts.append(f'"order":"{field.order}"')
        if field.aliases:
            parts.append(f'"aliases":{write_json(self._aliases(field.aliases))}')
        return "{" + ",".join(parts + self._props(field.props)) + "}"

    def _aliases(self, aliases: list[str]) -> list[str]:
        return sorted(aliases) if self._is_normal else aliases

    def _props(self, props: dict[str, Any], first: Iterable[str] = ()) -> list[str]:
        items = (
            {name: props[name] for name in first} | dict(sorted(props.items())) if self._is_sorted else props
        ).items()
        return [f"{json_string(key)}:{write_json(value, is_sorted=self._is_sorted)}" for key, value in items]
