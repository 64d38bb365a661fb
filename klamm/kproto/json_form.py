"""Converts messages to and from JSON, in the form that Kafka's JSON converters use.

Field names are in camelCase. Fields that the version lacks are omitted, and so are tagged fields with their default
value. Byte strings and `records` are base64, and UUIDs are in Kafka's string form. Unknown tagged fields are listed
separately, as {"path", "tag", "hex"}. This module is for tools, tests and traces, not for the hot path.
"""

from __future__ import annotations

import base64
import binascii
from functools import cache
from typing import Any

from klamm.kproto.errors import ProtocolError
from klamm.kproto.schema import PRIMITIVES, Field, Message, Struct
from klamm.kproto.uuids import uuid_bytes, uuid_text

INTEGERS = {"int8": 8, "int16": 16, "int32": 32, "int64": 64}
UNSIGNED = {"uint16": 16, "uint32": 32}


@cache
def json_name(name: str) -> str:
    """Convert a field name to camelCase: `topic_id` becomes `topicId`."""
    first, *rest = name.split("_")
    return first + "".join(word[:1].upper() + word[1:] for word in rest)


def to_json(struct: Struct, version: int, flexible: bool) -> dict[str, Any]:
    """Convert a message or struct to JSON."""
    out: dict[str, Any] = {}
    for field in struct.__schema__.fields:
        value = getattr(struct, field.name)
        tagged = flexible and field.tagged_in(version)
        if not tagged and not field.exists_in(version):
            if not field.ignorable and value != field.new_default():
                raise ProtocolError(f"{field.name} does not exist in version {version}: leave it at its default")
        elif not tagged or value != field.new_default():
            out[json_name(field.name)] = _value_to_json(field, value, version, flexible)
    return out


def _value_to_json(field: Field, value: Any, version: int, flexible: bool) -> Any:
    if value is None:
        if not field.nullable_in(version):
            raise ProtocolError(f"{field.name} must not be null")
        return None
    if field.array:
        return [_element_to_json(field, item, version, flexible) for item in value]
    return _element_to_json(field, value, version, flexible)


def _element_to_json(field: Field, value: Any, version: int, flexible: bool) -> Any:
    if field.struct is not None:
        return to_json(value, version, flexible)
    if field.type in ("bytes", "RecordBytes"):
        return base64.b64encode(value).decode()
    if field.type == "uuid":
        return uuid_text(value)
    return value


def from_json(cls: type[Struct], form: Any, version: int, flexible: bool) -> Any:
    """Create a message or struct from JSON. Raises ProtocolError with the name of the invalid field."""
    if not isinstance(form, dict):
        raise ProtocolError(f"{cls.__name__} must be an object, not {form!r:.40}")
    values: dict[str, Any] = {}
    for field in cls.__schema__.fields:
        name = _key_of(cls, field, form, version)
        tagged = flexible and field.tagged_in(version)
        if name in form and (tagged or field.exists_in(version)):
            values[field.name] = _value_from_json(field, form[name], version, flexible)
        elif field.exists_in(version) and not tagged:
            raise ProtocolError(f"{cls.__name__}: version {version} requires the field {name}")
    return cls(**values)


def _key_of(cls: type[Struct], field: Field, form: dict[str, Any], version: int) -> str:
    """Return the key under which `form` has the field: its current name or a former one.

    Raises ProtocolError if `form` has conflicting entries under two of these names.
    """
    keys = [json_name(field.name)]
    if field.formerly and field.exists_in(version):
        taken = {other.name for other in cls.__schema__.fields if other.exists_in(version)}
        keys += [json_name(name) for name in field.formerly if name not in taken]
    key, *others = [key for key in keys if key in form] or keys[:1]
    for other in others:
        if form[other] != form[key]:
            raise ProtocolError(f"{key} and {other} are the same field, but have different values: remove one of them")
    return key


def _value_from_json(field: Field, form: Any, version: int, flexible: bool) -> Any:
    if form is None:
        if not field.nullable_in(version):
            raise ProtocolError(f"{field.name} must not be null")
        return None
    if field.array:
        if not isinstance(form, list):
            raise ProtocolError(f"{field.name} must be an array, not {form!r:.40}")
        return [_element_from_json(field, item, version, flexible) for item in form]
    return _element_from_json(field, form, version, flexible)


def _element_from_json(field: Field, form: Any, version: int, flexible: bool) -> Any:
    if field.struct is not None:
        return from_json(field.struct, form, version, flexible)
    kind = field.type
    try:
        if kind in INTEGERS:
            return _integer(form, -(1 << INTEGERS[kind] - 1), (1 << INTEGERS[kind] - 1) - 1)
        if kind in UNSIGNED:
            return _integer(form, 0, (1 << UNSIGNED[kind]) - 1)
        if kind == "float64":
            return float(form)
        if kind == "uuid":
            if not isinstance(form, str):
                raise TypeError(f"must be a UUID string, not {form!r:.40}")
            return uuid_bytes(form)
        if kind in ("bytes", "RecordBytes"):
            return base64.b64decode(form, validate=True)
    except (ValueError, TypeError, OverflowError, binascii.Error) as error:
        raise ProtocolError(f"{field.name}: {error}") from None
    if not isinstance(form, type(PRIMITIVES[kind])):
        raise ProtocolError(f"{field.name} must be a {kind}, not {form!r:.40}")
    return form


def _integer(form: Any, low: int, high: int) -> int:
    if not isinstance(form, int) or isinstance(form, bool) or not low <= form <= high:
        raise ValueError(f"must be an integer from {low} to {high}, not {form!r:.40}")
    return form


def unknown_tags(struct: Struct) -> list[dict[str, Any]]:
    """Return all unknown tagged fields in `struct`, each with the path of the struct that holds it."""
    tags: list[dict[str, Any]] = []
    _collect_tags(struct, [], tags)
    return tags


def _collect_tags(struct: Struct, path: list[str | int], tags: list[dict[str, Any]]) -> None:
    for tag, data in struct.unknown_tagged_fields or ():
        tags.append({"path": path, "tag": tag, "hex": data.hex()})
    for field in struct.__schema__.fields:
        value = getattr(struct, field.name)
        if field.struct is None or value is None:
            continue
        name = json_name(field.name)
        if field.array:
            for i, item in enumerate(value):
                _collect_tags(item, [*path, name, i], tags)
        else:
            _collect_tags(value, [*path, name], tags)


def add_unknown_tags(message: Message, tags: list[dict[str, Any]]) -> None:
    """Add unknown tagged fields to a message. `tags` has the format that `unknown_tags` returns."""
    for entry in tags:
        target: Any = message
        for step in entry["path"]:
            target = target[step] if isinstance(step, int) else getattr(target, _field_of(target, step))
        if target.unknown_tagged_fields is None:
            target.unknown_tagged_fields = []
        target.unknown_tagged_fields.append((entry["tag"], bytes.fromhex(entry["hex"])))


def _field_of(struct: Struct, name: str) -> str:
    for field in struct.__schema__.fields:
        if json_name(field.name) == name:
            return field.name
    for field in struct.__schema__.fields:
        if name in map(json_name, field.formerly):
            return field.name
    raise ProtocolError(f"{type(struct).__name__} has no field {name}")
