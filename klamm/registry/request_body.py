"""Parses request bodies as leniently as Jackson: unknown fields are ignored, and numbers can be strings."""

from __future__ import annotations

from typing import Any, Final

from klamm.registry.errors import RegistryError
from klamm.registry.registration import Draft
from klamm.registry.stored_schema import METADATA_PARTS, Json, Reference, SchemaContent
from klamm.schemas.json_text import read_json

_RULE_KINDS: Final = ("CONDITION", "TRANSFORM")
_RULE_MODES: Final = ("DOWNGRADE", "READ", "UPGRADE", "UPDOWN", "WRITE", "WRITEREAD")
_CONFIG_TEXTS: Final = ("alias", "compatibilityPolicy", "compatibilityGroup")
_CONFIG_FLAGS: Final = ("normalize", "validateFields", "validateNewSchemas")
_CONFIG_METADATA: Final = ("defaultMetadata", "overrideMetadata")


def read_object(body: bytes) -> Json:
    """Parse a request body, which must be a JSON object. Raises RegistryError."""
    if not body.strip():
        raise RegistryError(422, "the request must have a body: a JSON object")
    try:
        tree = read_json(body)
    except ValueError as error:
        raise RegistryError(400, f"the body is not valid JSON: {error}") from None
    if tree is None:
        raise RegistryError(422, "the body must not be null: it must be a JSON object")
    if not isinstance(tree, dict):
        raise RegistryError(400, f"the body must be a JSON object, and is {_kind_of(tree)}")
    return tree


def read_draft(tree: Json) -> Draft:
    """Read the schema from a registration, lookup or compatibility request."""
    references = []
    for row in object_list(tree, "references"):
        if not isinstance(row, dict):
            raise RegistryError(400, "each of the references must be a JSON object")
        name, subject, version = _text(row, "name"), _text(row, "subject"), _number(row, "version")
        references.append(Reference(name or "null", subject or "null", 0 if version is None else version))
    _check_rules(tree)
    content = SchemaContent(
        _text(tree, "schemaType") or "AVRO",
        _text(tree, "schema") or "",
        tuple(references),
        read_metadata(tree, "metadata"),
    )
    schema_id, version = _number(tree, "id"), _number(tree, "version")
    return Draft(content, -1 if schema_id is None else max(schema_id, -1), max(version or 0, 0))


def read_config(tree: Json) -> Json:
    """Read a config update, and translate its field names to the stored ones."""
    changes: Json = {}
    if "compatibility" in tree:
        changes["compatibilityLevel"] = _text(tree, "compatibility")
    for name in _CONFIG_TEXTS:
        if name in tree:
            changes[name] = _text(tree, name)
    for name in _CONFIG_FLAGS:
        if name in tree:
            changes[name] = _flag(tree, name)
    for name in _CONFIG_METADATA:
        if name in tree:
            changes[name] = read_metadata(tree, name)
    return changes


def read_metadata(tree: Json, name: str) -> Json | None:
    metadata = tree.get(name)
    if metadata is None:
        return None
    if not isinstance(metadata, dict):
        raise RegistryError(400, f"{name} must be a JSON object, and is {_kind_of(metadata)}")
    result: Json = {}
    for part in METADATA_PARTS:
        value = metadata.get(part)
        if value is None:
            continue
        if part == "sensitive":
            result[part] = [str(item) for item in object_list(metadata, part)]
        elif not isinstance(value, dict):
            raise RegistryError(400, f"{part} of {name} must be a JSON object, and is {_kind_of(value)}")
        elif part == "tags":
            result[part] = {key: [str(item) for item in object_list(value, key)] for key in value}
        else:
            result[part] = {key: _text(value, key) or "" for key in value}
    return result


def _check_rules(tree: Json) -> None:
    """Raise RegistryError if the request has an invalid rule set.

    A valid rule set is accepted but not stored, as in Confluent's community edition.
    """
    rules = tree.get("ruleSet")
    if rules is None:
        return
    if not isinstance(rules, dict):
        raise RegistryError(400, f"ruleSet must be a JSON object, and is {_kind_of(rules)}")
    for rule in (*object_list(rules, "domainRules"), *object_list(rules, "migrationRules")):
        if not isinstance(rule, dict):
            raise RegistryError(400, "each rule must be a JSON object")
        for name, values in (("kind", _RULE_KINDS), ("mode", _RULE_MODES)):
            if rule.get(name) is not None and rule[name] not in values:
                raise RegistryError(400, f"the {name} of a rule must be one of {', '.join(values)}, not {rule[name]!r}")


def _text(tree: Json, name: str) -> str | None:
    value = tree.get(name)
    if isinstance(value, dict | list):
        hint = ": write the schema as a string" if name == "schema" else ""
        raise RegistryError(400, f"{name} must be a string, and is {_kind_of(value)}{hint}")
    if isinstance(value, bool):
        return "true" if value else "false"
    return None if value is None else str(value)


def _number(tree: Json, name: str) -> int | None:
    value = tree.get(name)
    try:
        number = None if value is None or value == "" else int(value)
    except (TypeError, ValueError, OverflowError):
        number = 1 << 31
    if number is not None and not -(1 << 31) <= number < 1 << 31:
        raise RegistryError(400, f"{name} must be a 32-bit integer")
    return number


def _flag(tree: Json, name: str) -> bool | None:
    value = tree.get(name)
    if value is None or isinstance(value, bool):
        return value
    if str(value).lower() not in ("true", "false"):
        raise RegistryError(400, f"{name} must be true or false")
    return str(value).lower() == "true"


def object_list(tree: Json, name: str) -> list[Any]:
    """Return an array field, or an empty list if it is missing. Raises RegistryError for other types."""
    value = tree.get(name)
    if value is None:
        return []
    if not isinstance(value, list):
        raise RegistryError(400, f"{name} must be a JSON array, and is {_kind_of(value)}")
    return value


def _kind_of(value: Any) -> str:
    if isinstance(value, dict):
        return "an object"
    if isinstance(value, list):
        return "an array"
    if isinstance(value, str):
        return "a string"
    if isinstance(value, bool):
        return "a boolean"
    return "a number"
