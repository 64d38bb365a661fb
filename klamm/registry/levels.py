"""Checks a new schema against earlier versions, as the compatibility level requires."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from klamm.registry.schema_parser import SchemaParser
from klamm.schemas.parsed import InvalidSchemaError, ParsedSchema

if TYPE_CHECKING:
    from klamm.registry.stored_schema import Json, SchemaContent, StoredSchema


def incompatibilities(
    parser: SchemaParser, content: SchemaContent, schema: ParsedSchema, earlier: Sequence[StoredSchema], config: Json
) -> list[str]:
    """Check a schema against the `earlier` versions (oldest first), and return the incompatibilities, if any.

    `schema` is the parsed form of `content`.
    """
    level = str(config["compatibilityLevel"])
    earlier = _in_group(content, earlier, config.get("compatibilityGroup"))
    if level == "NONE" or not earlier:
        return []
    if not level.endswith("_TRANSITIVE"):
        earlier = earlier[-1:]
    facts = f"{{validateFields: '{str(bool(config.get('validateFields'))).lower()}', compatibility: '{level}'}}"
    if any(stored.content.kind != content.kind for stored in earlier):
        return ["Incompatible because of different schema type", facts]
    is_lenient = config.get("compatibilityPolicy") == "LENIENT"
    for stored in reversed(earlier):
        forward: list[str] = []
        backward: list[str] = []
        try:
            old = parser.parse(stored.content, stored.subject)
            if level.startswith(("FORWARD", "FULL")):
                forward = old.problems(schema, ("old", "new"), is_lenient=is_lenient)
            if level.startswith(("BACKWARD", "FULL")):
                backward = schema.problems(old, ("new", "old"), is_lenient=is_lenient)
        except InvalidSchemaError as error:
            return [f"version {stored.version} cannot be compared: {error}", facts]
        if forward or backward:
            version = [f"{{oldSchemaVersion: {stored.version}}}", f"{{oldSchema: '{stored.content.text}'}}"]
            # Confluent's registry omits the version if only the forward half of FULL fails.
            return [*forward, *backward, *(version if backward or level.startswith("FORWARD") else []), facts]
    return []


def _in_group(content: SchemaContent, earlier: Sequence[StoredSchema], group: str | None) -> Sequence[StoredSchema]:
    """Select the versions that are in the same compatibility group as `content`.

    `group` is the name of a metadata property. Versions are in the same group if they have the same value for it.
    """
    if not group:
        return earlier
    value = metadata_property(content, group)
    return [stored for stored in earlier if metadata_property(stored.content, group) == value]


def metadata_property(content: SchemaContent, name: str) -> str | None:
    properties = (content.metadata or {}).get("properties") or {}
    value = properties.get(name)
    return None if value is None else str(value)
