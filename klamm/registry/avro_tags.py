"""Adds and removes tags in an Avro schema. Tags are stored in the property `confluent:tags` of a record or a field."""

from __future__ import annotations

from dataclasses import replace
from typing import Any, Final

from klamm.registry.errors import RegistryError, invalid_schema
from klamm.registry.registration import Draft
from klamm.registry.request_body import object_list
from klamm.registry.stored_schema import Json, StoredSchema
from klamm.schemas.json_text import read_json, write_json

_TAGS: Final = "confluent:tags"


def with_tags(stored: StoredSchema, latest: StoredSchema | None, tree: Json) -> Draft:
    """Apply a request's tag changes to a stored schema, and return the draft of the next version.

    Raises RegistryError.
    """
    if stored.content.kind != "AVRO":
        raise invalid_schema(f"tags can only be changed in AVRO schemas, and this one is {stored.content.kind}")
    schema = read_json(stored.content.text)
    for key, is_added in (("tagsToAdd", True), ("tagsToRemove", False)):
        for change in object_list(tree, key):
            _change(schema, change, is_added)
    version = 1 if latest is None else latest.version + 1
    metadata: Json = dict(stored.content.metadata or {})
    metadata["properties"] = {**(metadata.get("properties") or {}), "confluent:version": str(version)}
    return Draft(replace(stored.content, text=write_json(schema), metadata=metadata))


def _change(schema: Any, change: Any, is_added: bool) -> None:
    try:
        entity, tags = change["schemaEntity"], [str(tag) for tag in change["tags"]]
        path, kind = str(entity["entityPath"]), str(entity["entityType"])
    except (KeyError, TypeError):
        raise RegistryError(422, "a change of tags must have schemaEntity (entityPath, entityType) and tags") from None
    is_field = kind.lower() == "sr_field"
    name, _, field = path.rpartition(".") if is_field else (path, "", "")
    target = _find(schema, name, "")
    if target is not None and is_field:
        target = next((row for row in target.get("fields", ()) if row.get("name") == field), None)
    if target is None:
        raise invalid_schema(f"No matching path '{path}' found in the schema")
    old = [str(tag) for tag in target.get(_TAGS, ())]
    new = [*old, *(tag for tag in tags if tag not in old)] if is_added else [tag for tag in old if tag not in tags]
    if new:
        target[_TAGS] = new
    else:
        target.pop(_TAGS, None)


def _find(schema: Any, name: str, space: str) -> Json | None:
    """Find a record definition by its full name. `space` is the enclosing namespace."""
    if isinstance(schema, list):
        return next((found for branch in schema if (found := _find(branch, name, space)) is not None), None)
    if not isinstance(schema, dict):
        return None
    space = str(schema.get("namespace", space))
    if schema.get("type") == "record" and (f"{space}.{schema['name']}" if space else schema["name"]) == name:
        return schema
    inner = [row.get("type") for row in schema.get("fields", ())] + [schema.get("items"), schema.get("values")]
    return _find([*inner, schema["type"]] if isinstance(schema.get("type"), dict | list) else inner, name, space)
