"""Generates an example value for a JSON Schema, for a user to edit. `pattern`, `not` and `if` are ignored."""

from __future__ import annotations

import math
from typing import Any, Final

from klamm.schemas.budget import CHARACTERS_PER_ITEM, spend

_FORMATS: Final = {
    "date-time": "2026-01-01T00:00:00Z",
    "date": "2026-01-01",
    "time": "00:00:00Z",
    "duration": "PT1S",
    "email": "name@example.com",
    "hostname": "example.com",
    "ipv4": "192.0.2.1",
    "ipv6": "2001:db8::1",
    "uri": "https://example.com",
    "uuid": "00000000-0000-0000-0000-000000000000",
}
_LEVELS: Final = 4
"""The nesting depth beyond which example objects get only their required properties."""


def example(schema: object, resolver: Any, level: int = 0) -> object:
    """Build an example value. `resolver` is a `Resolver` from the `referencing` library."""
    spend()
    if not isinstance(schema, dict):
        return None
    for keyword in ("const", "default"):
        if keyword in schema:
            return schema[keyword]
    for keyword in ("examples", "enum"):
        if isinstance(schema.get(keyword), list) and schema[keyword]:
            return schema[keyword][0]
    parts = [_of_type(schema, resolver, level)]
    if "$ref" in schema:
        target = resolver.lookup(schema["$ref"])
        parts.append(example(target.contents, target.resolver, level))
    parts += [example(inner, resolver, level) for inner in schema.get("allOf", ())]
    if options := schema.get("oneOf") or schema.get("anyOf"):
        parts.append(example(_chosen_option(options, level), resolver, level))
    return _combined([part for part in parts if part is not None])


def _chosen_option(options: list[Any], level: int) -> object:
    """Choose one subschema of a oneOf or anyOf. Null is a poor example, but in deep levels it ends the recursion."""
    nulls = [option for option in options if isinstance(option, dict) and option.get("type") == "null"]
    others = [option for option in options if option not in nulls[:1]]
    ranked = nulls + others if level >= _LEVELS else others + nulls
    return ranked[0]


def _combined(examples: list[Any]) -> object:
    """Combine the examples of schemas that all apply. Objects are merged; of other values, the last one wins."""
    if not examples:
        return None
    if all(isinstance(each, dict) for each in examples):
        return {name: item for each in examples for name, item in each.items()}
    return examples[-1]


def _of_type(schema: dict[str, Any], resolver: Any, level: int) -> object:
    match _type_of(schema):
        case "object":
            return _object(schema, resolver, level)
        case "array":
            return _array(schema, resolver, level)
        case "string":
            return _string(schema)
        case "integer" | "number":
            return _number(schema)
        case "boolean":
            return False
    return None


def _type_of(schema: dict[str, Any]) -> object:
    """Return the schema's first type other than null. Without `type`, guess it from the other keywords."""
    if "type" in schema:
        declared = schema["type"]
        if isinstance(declared, list):
            return next((name for name in declared if name != "null"), None)
        return declared
    if "properties" in schema:
        return "object"
    if "items" in schema:
        return "array"
    return None


def _object(schema: dict[str, Any], resolver: Any, level: int) -> dict[str, object]:
    properties, required = schema.get("properties", {}), schema.get("required")
    names = []
    if level < _LEVELS:
        names += properties
    if isinstance(required, list):  # in draft 3, it is a boolean
        names += required
    return {name: example(properties.get(name), resolver, level + 1) for name in dict.fromkeys(map(str, names))}


def _array(schema: dict[str, Any], resolver: Any, level: int) -> list[object]:
    items = schema.get("prefixItems", schema.get("items"))
    if isinstance(items, list):
        return [example(item, resolver, level + 1) for item in items]
    count = schema.get("minItems", 0)
    shows_an_item = level < _LEVELS and bool(items) and schema.get("maxItems") != 0
    if shows_an_item:
        count = max(count, 1)
    return [example(items, resolver, level + 1) for _ in range(int(count))]


def _string(schema: dict[str, Any]) -> str:
    min_length = int(schema.get("minLength", 0))
    spend(min_length // CHARACTERS_PER_ITEM)
    text = _FORMATS.get(schema.get("format", ""), "text").ljust(min_length, "x")
    return text[: int(schema.get("maxLength", len(text)))]


def _number(schema: dict[str, Any]) -> int:
    step = schema.get("multipleOf") or 1
    lowest: float = schema.get("minimum", min(schema.get("maximum", 0), 0))
    exclusive = schema.get("exclusiveMinimum")
    if exclusive is True:  # up to draft 4, it is a flag on `minimum`
        lowest += step
    elif exclusive is not None and exclusive is not False:
        lowest = exclusive + step
    if isinstance(step, int):
        return math.ceil(lowest / step) * step
    return math.ceil(lowest)
