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


def example(schema: Any, resolver: Any, level: int = 0) -> Any:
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
        nulls = [each for each in options if isinstance(each, dict) and each.get("type") == "null"]
        others = [each for each in options if each not in nulls[:1]]
        parts.append(example((nulls + others if level >= _LEVELS else others + nulls)[0], resolver, level))
    parts = [part for part in parts if part is not None]
    if parts and all(isinstance(part, dict) for part in parts):
        return {name: item for part in parts for name, item in part.items()}
    return parts[-1] if parts else None


def _of_type(schema: dict[str, Any], resolver: Any, level: int) -> Any:
    kind = schema.get("type", "object" if "properties" in schema else "array" if "items" in schema else None)
    if isinstance(kind, list):
        kind = next((each for each in kind if each != "null"), None)
    if kind == "object":
        properties, required = schema.get("properties", {}), schema.get("required")
        names = [*(properties if level < _LEVELS else ()), *(required if isinstance(required, list) else ())]
        return {name: example(properties.get(name), resolver, level + 1) for name in dict.fromkeys(map(str, names))}
    if kind == "array":
        items = schema.get("prefixItems", schema.get("items"))
        if isinstance(items, list):
            return [example(item, resolver, level + 1) for item in items]
        count = max(schema.get("minItems", 0), level < _LEVELS and bool(items) and schema.get("maxItems") != 0)
        return [example(items, resolver, level + 1) for _ in range(int(count))]
    if kind == "string":
        spend(int(schema.get("minLength", 0)) // CHARACTERS_PER_ITEM)
        text = _FORMATS.get(schema.get("format", ""), "text").ljust(int(schema.get("minLength", 0)), "x")
        return text[: int(schema.get("maxLength", len(text)))]
    if kind in ("integer", "number"):
        above, step = schema.get("exclusiveMinimum"), schema.get("multipleOf") or 1
        lowest = schema.get("minimum", min(schema.get("maximum", 0), 0))
        if above is not None and above is not False:
            lowest = (lowest if above is True else above) + step
        return math.ceil(lowest / step) * step if isinstance(step, int) else math.ceil(lowest)
    return False if kind == "boolean" else None
