"""Converts Kafka's message schemas into declarations in the syntax of klamm/kproto/schema.py."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator, Mapping
from typing import Any, Final, TypeAlias

from klamm.kproto import schema as language
from klamm.kproto.fields import Field, FieldSpec, Range, Struct, parse_range

Schema: TypeAlias = Mapping[str, Any]
"""A message, struct or field of schemas.json.gz."""

_INDENT: Final = "    "
_TYPES: Final = {"records": "RecordBytes"}
_IMPLIED: Final = {"bool": "False", "string": '""', "bytes": 'b""', "records": 'b""', "uuid": "ZERO_UUID"}
EMPTY: Final = (1, 0)


def snake_case(name: str) -> str:
    """`TopicId` -> `topic_id`."""
    return re.sub(r"(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])", "_", name).lower()


def meet(one: Range, other: Range) -> Range:
    """The versions that are in both ranges."""
    both = max(one[0], other[0]), min(one[1], other[1])
    return both if both[0] <= both[1] else EMPTY


def versions_of(field: Schema, key: str, within: Range) -> Range:
    return meet(parse_range(field.get(key, "none")), within)


def struct_name(field: Schema) -> str | None:
    """The struct that a field holds, one or a list of them."""
    kind: str = field["type"].removeprefix("[]")
    return kind if kind[0].isupper() else None


def message_header(message: Schema) -> str:
    """The first line of a message's class."""
    key = f", key={message['apiKey']}" if message.get("apiKey") is not None else ""
    flexible = message["flexibleVersions"]
    is_flexible = versions_of(message, "flexibleVersions", parse_range(message["validVersions"])) != EMPTY
    tail = f', flexible="{flexible}"' if is_flexible else ""
    return f'class {message["name"]}(Message{key}, versions="{message["validVersions"]}"{tail}):'


def field_line(field: Schema, within: Range, **by_hand: Any) -> str:
    """The declaration of a field in a struct that exists `within` these versions.

    `by_hand`: arguments that are not from the schema, such as `formerly`.
    """
    kind = field["type"].removeprefix("[]")
    annotation = _TYPES.get(kind, kind)
    if field["type"].startswith("[]"):
        annotation = f"list[{annotation}]"
    there = versions_of(field, "versions", within)
    nullable = versions_of(field, "nullableVersions", there)
    arguments: dict[str, str] = {}
    if nullable != EMPTY:
        annotation += " | None"
        if nullable != there:
            arguments["nullable"] = f'"{field["nullableVersions"]}"'
    if versions_of(field, "taggedVersions", within) != EMPTY:
        arguments["tag"] = str(field["tag"])
        if versions_of(field, "taggedVersions", within) != there:
            arguments["tagged"] = f'"{field["taggedVersions"]}"'
    if field.get("ignorable"):
        arguments["ignorable"] = "True"
    if field.get("flexibleVersions") == "none":
        arguments["flexible"] = "False"
    arguments |= {name: repr(value).replace("'", '"') for name, value in by_hand.items()}
    return f"{snake_case(field['name'])}: {annotation}{_value(field, there, within, arguments)}"


def _value(field: Schema, there: Range, within: Range, arguments: dict[str, str]) -> str:
    versions = [f'"{field["versions"]}"'] if there != within else []
    has_default = "default" in field or field["name"] == "ThrottleTimeMs"
    if versions or {"tag", "ignorable"} & arguments.keys() or has_default:
        arguments = {"default": _default(field), **arguments}
    if arguments.keys() == {"default"} and not versions:
        return f" = {arguments['default']}"
    if not arguments and not versions:
        return ""
    return f" = v({', '.join([*versions, *(f'{name}={value}' for name, value in arguments.items())])})"


def _default(field: Schema) -> str:
    text, kind = field.get("default"), field["type"]
    if text == "null":
        return "None"
    if kind.startswith("[]"):
        return "[]"
    if struct_name(field):
        return "MISSING"
    if text is None:
        return _IMPLIED.get(kind, "0.0" if kind == "float64" else "0")
    if kind == "string":
        return f'"{text}"'
    if kind == "bool":
        return str(text == "true")
    return f"0x{text[2:].upper()}" if text.startswith("0x") else str(text)


def field_of(line: ast.AnnAssign) -> Field:
    """The field that a line in a class body declares."""
    assert isinstance(line.target, ast.Name)
    value = language.v()
    if line.value is not None:
        value = eval(compile(ast.Expression(line.value), "<field>", "eval"), dict(vars(language)))
        if not isinstance(value, FieldSpec):
            value = language.v(default=value)
    return Field(line.target.id, ast.unparse(line.annotation), value, lambda name: Struct)


def meaning(line: ast.AnnAssign, within: Range) -> tuple[object, ...]:
    """What a declaration says about these versions. Two that mean the same can be written in different ways."""
    field = field_of(line)
    there = meet(field.versions, within)
    kind = ast.unparse(line.annotation).removesuffix(" | None")
    tagged = meet(field.tagged, within)
    default = None if field.default is None else repr(field.default)
    return kind, there, meet(field.nullable, there), field.tag, tagged, field.ignorable, field.flexible, default


def parse_line(line: str) -> ast.AnnAssign:
    """The syntax of a field's declaration."""
    (node,) = ast.parse(line.strip()).body
    assert isinstance(node, ast.AnnAssign)
    return node


def struct_lines(header: str, fields: list[Schema], within: Range, depth: int = 0) -> Iterator[str]:
    """A new class: its fields, and inside it the structs that only they use."""
    yield f"{_INDENT * depth}{header}"
    if not fields:
        yield f"{_INDENT * (depth + 1)}pass"
    for field in fields:
        yield f"{_INDENT * (depth + 1)}{field_line(field, within)}"
    for field in fields:
        if field.get("fields"):
            yield ""
            inner = versions_of(field, "versions", within)
            yield from struct_lines(f"class {struct_name(field)}(Struct):", field["fields"], inner, depth + 1)
