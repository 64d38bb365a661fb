"""Validates a JSON Schema's keywords and references."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from importlib import import_module
from typing import Any, Final, TypeAlias

from klamm.schemas.json_schema.documents import MAPS_OF_SCHEMAS, Documents
from klamm.schemas.parsed import InvalidSchemaError

_TYPES: Final = frozenset({"array", "boolean", "integer", "null", "number", "object", "string"})
_SCHEMAS: Final = frozenset(
    {
        "additionalItems",
        "additionalProperties",
        "contains",
        "else",
        "if",
        "not",
        "propertyNames",
        "then",
        "unevaluatedItems",
        "unevaluatedProperties",
    }
)
_LISTS_OF_SCHEMAS: Final = frozenset({"allOf", "anyOf", "oneOf", "prefixItems"})
_NUMBERS: Final = frozenset({"maximum", "minimum", "multipleOf"})
_COUNTS: Final = frozenset({"maxItems", "maxLength", "maxProperties", "minItems", "minLength", "minProperties"})
_DEFINITIONS: Final = ("$defs", "definitions")
_KINDS: Final = {
    "required": (list, 4, "an array of names, in the schema of the object"),
    "uniqueItems": (bool, 4, "a boolean"),
    **dict.fromkeys(("description", "format", "title"), (str, 4, "a string")),
    "$id": (str, 6, "a string"),
    **dict.fromkeys(("readOnly", "writeOnly"), (bool, 7, "a boolean")),
    "deprecated": (bool, 2019, "a boolean"),
}
"""Maps a keyword to the required type of its value, the first draft that has the keyword, and a description of the
type.
"""
_DRAFTS: Final = {
    "draft-04": 4,
    "json-schema.org/schema": 4,
    "draft-06": 6,
    "draft/2019-09": 2019,
    "draft/2020-12": 2020,
}
_DEPTH_MAX: Final = 200
_BROKEN_PATTERNS: Final = ("unterminated", "unbalanced", "nothing to repeat")
"""The error messages of `re` which mean that a pattern is invalid in every regex dialect.

A pattern with any other error may still be valid in JavaScript or Java.
"""


_Path: TypeAlias = "tuple[_Path | None, str]"
"""A path in a schema as a linked list: (parent path, last segment).

Paths are not strings, because building a string for each path would copy long names many times.
"""


def check_new(tree: Any, documents: Documents) -> None:
    """Run `check`, plus the checks that Confluent's registry applies to new schemas. Raises InvalidSchemaError."""
    level = [tree]
    for _ in range(_DEPTH_MAX):
        inner = (item for part in level for item in _items(part))
        level = [item for item in inner if isinstance(item, dict | list)]
    if level:
        raise InvalidSchemaError(f"Invalid JSON Schema: it is nested in more than {_DEPTH_MAX} levels")
    check(tree, documents)
    url = str(tree.get("$schema")) if isinstance(tree, dict) else ""
    draft = next((number for part, number in _DRAFTS.items() if part in url), 7)
    waiting: list[tuple[_Path, Any]] = [((None, "#"), tree)]
    seen = set()
    while waiting:
        path, schema = waiting.pop()
        if not isinstance(schema, dict) or id(schema) in seen:
            continue
        seen.add(id(schema))
        if draft > 7:  # these drafts validate all subschemas, including unused definitions
            _check_kinds(path, schema, draft)
            waiting += _inner(path, schema)
        elif isinstance(schema.get("$ref"), str):
            target, owner = documents.find(schema)
            if owner is documents:
                waiting.append(((None, schema["$ref"]), target))
        else:
            _check_kinds(path, schema, draft)
            waiting += _inner(path, {name: item for name, item in schema.items() if name not in _DEFINITIONS})


def _items(value: object) -> Iterable[Any]:
    if isinstance(value, dict):
        return value.values()
    if isinstance(value, list):
        return value
    return ()


def _check_kinds(path: _Path, schema: dict[str, Any], draft: int) -> None:
    for name, value in schema.items():
        if name in _KINDS:
            kind, since, words = _KINDS[name]
            if draft >= since and not isinstance(value, kind):
                raise _invalid((path, name), f"must be {words}")
        elif name in _COUNTS and draft <= 7 and not _is_count(value):
            raise _invalid((path, name), "must be an integer of 32 bits")
        elif name in ("exclusiveMaximum", "exclusiveMinimum"):
            needs_boolean = draft == 4
            if isinstance(value, bool) != needs_boolean:
                raise _invalid((path, name), "must be a boolean if $schema names draft 4, and otherwise a number")


def _is_count(value: object) -> bool:
    return isinstance(value, int) and value < 1 << 31


def check(tree: Any, documents: Documents) -> None:
    """Check that all parts of a schema can be compared. Raises InvalidSchemaError."""
    waiting: list[tuple[_Path, Any]] = [((None, "#"), tree)]
    while waiting:
        path, schema = waiting.pop()
        if isinstance(schema, bool):
            continue
        if not isinstance(schema, dict):
            raise _invalid(path, "must be an object or a boolean")
        if "$ref" in schema:
            if not isinstance(schema["$ref"], str):
                raise _invalid((path, "$ref"), "must be a string")
            documents.find(schema)
        waiting += _inner(path, schema)
        _check_values(path, schema)


def with_foreign_references(documents: Documents) -> Iterator[dict[str, Any]]:
    """Yield the subschemas whose `$ref` names an unknown document. Raises InvalidSchemaError."""
    waiting: list[tuple[_Path, Any]] = [((None, "#"), documents.root)]
    while waiting:
        path, schema = waiting.pop()
        if isinstance(schema, dict):
            if isinstance(schema.get("$ref"), str) and not documents.has(schema):
                yield schema
            waiting += _inner(path, schema)


def _inner(path: _Path, schema: dict[str, Any]) -> Iterator[tuple[_Path, Any]]:
    """Yield the direct subschemas of a schema, with their paths."""
    for name, value in schema.items():
        here = (path, name)
        if name in _SCHEMAS or (name == "items" and not isinstance(value, list)):
            yield here, value
        elif name in _LISTS_OF_SCHEMAS or name == "items":
            if not isinstance(value, list):
                raise _invalid(here, "must be an array of schemas")
            yield from (((here, str(index)), item) for index, item in enumerate(value))
        elif name == "dependencies" and isinstance(value, dict):
            yield from (((here, key), item) for key, item in value.items() if not isinstance(item, list))
        elif name in MAPS_OF_SCHEMAS:
            if not isinstance(value, dict):
                raise _invalid(here, "must be an object with schemas")
            yield from (((here, key), item) for key, item in value.items())


def _check_values(path: _Path, schema: dict[str, Any]) -> None:
    _check_type_names(path, schema.get("type", []))
    _check_limits(path, schema)
    required = schema.get("required", [])
    is_list_of_names = isinstance(required, list) and _are_strings(required)
    if not is_list_of_names and not isinstance(required, bool):  # draft 3 has a boolean
        raise _invalid((path, "required"), "must be an array of names")
    if "enum" in schema and not isinstance(schema["enum"], list):
        raise _invalid((path, "enum"), "must be an array")
    for keyword in ("dependencies", "dependentRequired"):
        _check_dependencies(path, keyword, schema.get(keyword, {}))
    if "pattern" in schema:
        _check_pattern((path, "pattern"), schema["pattern"])
    for pattern in schema.get("patternProperties", {}):
        _check_pattern((path, "patternProperties"), pattern)


def _check_type_names(path: _Path, declared: object) -> None:
    names = declared if isinstance(declared, list) else [declared]
    for name in names:
        if not isinstance(name, str) or name not in _TYPES:
            raise _invalid((path, "type"), f"must be one of {', '.join(sorted(_TYPES))}")


def _check_limits(path: _Path, schema: dict[str, Any]) -> None:
    for name in _NUMBERS & schema.keys():
        if name == "multipleOf":
            if not _is_number(schema[name]) or schema[name] <= 0:
                raise _invalid((path, name), "must be more than 0")
        elif not _is_number(schema[name]):
            raise _invalid((path, name), "must be a number")
    for name in _COUNTS & schema.keys():
        if not _is_number(schema[name]) or schema[name] < 0:
            raise _invalid((path, name), "must be a number from 0 on")
    for name in ("exclusiveMaximum", "exclusiveMinimum"):
        if name in schema and not isinstance(schema[name], bool | int | float):
            raise _invalid((path, name), "must be a number or a boolean")


def _check_dependencies(path: _Path, keyword: str, dependencies: object) -> None:
    if not isinstance(dependencies, dict):
        raise _invalid((path, keyword), "must be an object")
    for name, dependency in dependencies.items():
        is_schema = keyword == "dependencies" and not isinstance(dependency, list)
        if not is_schema and not _are_strings(dependency):
            raise _invalid((path, f"{keyword}/{name}"), "must be an array of names")


def _check_pattern(path: _Path, pattern: Any) -> None:
    if not isinstance(pattern, str):
        raise _invalid(path, "must be a string")
    try:
        import_module("re._parser").parse(pattern)  # only parse: compiling a large character class takes milliseconds
    except re.error as error:
        if str(error).startswith(_BROKEN_PATTERNS) or "unterminated" in str(error):
            raise _invalid(path, f"is not a regular expression: {error}") from None
    except OverflowError as error:
        raise _invalid(path, f"is not a regular expression: {error}") from None


def _is_number(value: Any) -> bool:
    return isinstance(value, int | float) and not isinstance(value, bool)


def _are_strings(values: Any) -> bool:
    return isinstance(values, list) and all(isinstance(value, str) for value in values)


def _invalid(path: _Path, reason: str) -> InvalidSchemaError:
    segments = []
    rest: _Path | None = path
    while rest is not None:
        rest, segment = rest
        segments.append(str(segment))
    return InvalidSchemaError(f"Invalid JSON Schema: {'/'.join(reversed(segments))} {reason}")
