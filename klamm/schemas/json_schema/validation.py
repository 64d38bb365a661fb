"""Checks a new schema for faults that would make it useless."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any, Final

from klamm.schemas.json_schema.node import Documents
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
_MAPS_OF_SCHEMAS: Final = frozenset({"$defs", "definitions", "dependentSchemas", "patternProperties", "properties"})
_NUMBERS: Final = frozenset({"maximum", "minimum", "multipleOf"})
_COUNTS: Final = frozenset({"maxItems", "maxLength", "maxProperties", "minItems", "minLength", "minProperties"})
_BROKEN_PATTERNS: Final = ("unterminated", "unbalanced", "nothing to repeat")
"""Python's errors for expressions that are invalid everywhere; others may be valid in JavaScript or Java."""


def check(tree: Any, documents: Documents) -> None:
    """Check a schema with all its parts. Raises InvalidSchemaError."""
    waiting: list[tuple[str, Any]] = [("#", tree)]
    while waiting:
        path, schema = waiting.pop()
        if isinstance(schema, bool):
            continue
        if not isinstance(schema, dict):
            raise _invalid(path, "must be an object or a boolean")
        if "$ref" in schema:
            reference = schema["$ref"]
            if not isinstance(reference, str):
                raise _invalid(f"{path}/$ref", "must be a string")
            documents.find(reference)
        waiting += _inner(path, schema)
        _check_values(path, schema)


def _inner(path: str, schema: dict[str, Any]) -> Iterator[tuple[str, Any]]:
    """The schemas in a schema, with their paths."""
    for name, value in schema.items():
        here = f"{path}/{name}"
        if name in _SCHEMAS or (name == "items" and not isinstance(value, list)):
            yield here, value
        elif name in _LISTS_OF_SCHEMAS or name == "items":
            if not isinstance(value, list):
                raise _invalid(here, "must be an array of schemas")
            yield from ((f"{here}/{index}", item) for index, item in enumerate(value))
        elif name == "dependencies" and isinstance(value, dict):
            yield from ((f"{here}/{key}", item) for key, item in value.items() if not isinstance(item, list))
        elif name in _MAPS_OF_SCHEMAS:
            if not isinstance(value, dict):
                raise _invalid(here, "must be an object with schemas")
            yield from ((f"{here}/{key}", item) for key, item in value.items())


def _check_values(path: str, schema: dict[str, Any]) -> None:
    types = schema.get("type", [])
    for name in types if isinstance(types, list) else [types]:
        if not isinstance(name, str) or name not in _TYPES:
            raise _invalid(f"{path}/type", f"must be one of {', '.join(sorted(_TYPES))}")
    for name in _NUMBERS & schema.keys():
        if not _is_number(schema[name]) or (name == "multipleOf" and schema[name] <= 0):
            raise _invalid(f"{path}/{name}", "must be a number" if name != "multipleOf" else "must be more than 0")
    for name in _COUNTS & schema.keys():
        if not _is_number(schema[name]) or schema[name] < 0:
            raise _invalid(f"{path}/{name}", "must be a number from 0 on")
    for name in ("exclusiveMaximum", "exclusiveMinimum"):
        if name in schema and not isinstance(schema[name], bool | int | float):
            raise _invalid(f"{path}/{name}", "must be a number or a boolean")
    required = schema.get("required", [])
    if not isinstance(required, list | bool) or (isinstance(required, list) and not _are_strings(required)):
        raise _invalid(f"{path}/required", "must be an array of names")
    if "enum" in schema and not isinstance(schema["enum"], list):
        raise _invalid(f"{path}/enum", "must be an array")
    for name in ("dependencies", "dependentRequired"):
        dependencies = schema.get(name, {})
        if not isinstance(dependencies, dict):
            raise _invalid(f"{path}/{name}", "must be an object")
        for key, names in dependencies.items():
            if (name == "dependentRequired" or isinstance(names, list)) and not _are_strings(names):
                raise _invalid(f"{path}/{name}/{key}", "must be an array of names")
    if "pattern" in schema:
        _check_pattern(f"{path}/pattern", schema["pattern"])
    for pattern in schema.get("patternProperties", {}):
        _check_pattern(f"{path}/patternProperties", pattern)


def _check_pattern(path: str, pattern: Any) -> None:
    if not isinstance(pattern, str):
        raise _invalid(path, "must be a string")
    try:
        re.compile(pattern)
    except re.error as error:
        if str(error).startswith(_BROKEN_PATTERNS) or "unterminated" in str(error):
            raise _invalid(path, f"is not a regular expression: {error}") from None
    except OverflowError as error:
        raise _invalid(path, f"is not a regular expression: {error}") from None


def _is_number(value: Any) -> bool:
    return isinstance(value, int | float) and not isinstance(value, bool)


def _are_strings(values: Any) -> bool:
    return isinstance(values, list) and all(isinstance(value, str) for value in values)


def _invalid(path: str, reason: str) -> InvalidSchemaError:
    return InvalidSchemaError(f"Invalid JSON Schema: {path} {reason}")
