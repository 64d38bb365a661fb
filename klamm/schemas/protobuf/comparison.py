"""Compares two .proto files, the earlier with the later one, and lists every change that can break readers."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from klamm.metadata.controller.hash_order import in_hash_order
from klamm.schemas.protobuf.names import Names
from klamm.schemas.protobuf.tree import Field, File, Message, OneOf

_INTEGER: Final = "integer"
_GROUPS: Final = {
    **dict.fromkeys(("int32", "int64", "uint32", "uint64", "bool"), _INTEGER),
    **dict.fromkeys(("sint32", "sint64"), "zigzag"),
    **dict.fromkeys(("fixed32", "sfixed32"), "4 bytes"),
    **dict.fromkeys(("fixed64", "sfixed64"), "8 bytes"),
    **dict.fromkeys(("string", "bytes"), "bytes"),
    "float": "float",
    "double": "double",
}
"""Scalar types with the same encoding."""


class Change(NamedTuple):
    """`kind` is the name that Confluent's registry has for it."""

    kind: str
    path: tuple[str, ...]


class Proto(NamedTuple):
    file: File
    names: Names


def compare(old: Proto, new: Proto) -> list[Change]:
    """The breaking changes from `old` to `new`."""
    return _Comparison(old, new).files()


class _Comparison:
    def __init__(self, old: Proto, new: Proto) -> None:
        self._old, self._new = old, new

    def files(self) -> list[Change]:
        old, new = self._old.file, self._new.file
        changes = [Change("PACKAGE_CHANGED", ())] if old.package != new.package else []
        return changes + self._messages(old.messages, new.messages, ())

    def _messages(self, old: Sequence[Message], new: Sequence[Message], path: tuple[str, ...]) -> list[Change]:
        changes = []
        before, after = ({message.name: message for message in messages} for messages in (old, new))
        for name in in_hash_order([*before, *after]):
            if name not in after:
                changes.append(Change("MESSAGE_REMOVED", (*path, name)))
            elif name in before:
                changes += self._message(before[name], after[name], (*path, name))
        return changes

    def _message(self, old: Message, new: Message, path: tuple[str, ...]) -> list[Change]:
        changes = []
        before, after = ({field.number: field for field in message.fields} for message in (old, new))
        # A field that moves into a oneof, or out of it, is not missing. Its type is not compared.
        kept_old, kept_new = ({field.number for field in message.all_fields()} for message in (old, new))
        for number in sorted(before.keys() | after.keys()):
            here, earlier, later = (*path, str(number)), before.get(number), after.get(number)
            if earlier is not None and later is not None:
                changes += self._field(earlier, later, path, here)
            elif earlier is not None and earlier.label == "required" and number not in kept_new:
                changes.append(Change("REQUIRED_FIELD_REMOVED", here))
            elif later is not None and later.label == "required" and number not in kept_old:
                changes.append(Change("REQUIRED_FIELD_ADDED", here))
        changes += self._one_ofs(old, new, path)
        return changes + self._messages(old.messages, new.messages, path)

    def _one_ofs(self, old: Message, new: Message, path: tuple[str, ...]) -> list[Change]:
        changes = []
        outside = {field.number for field in old.fields}
        before, after = ({one_of.name: one_of for one_of in message.one_ofs} for message in (old, new))
        for name in in_hash_order([*before, *after]):
            here, later = (*path, name), after.get(name)
            if later is None:
                continue
            moved = [field for field in later.fields if field.number in outside]
            if name in before:
                removed = self._one_of(before[name], later, here)
                changes += removed or [Change("FIELD_MOVED_TO_EXISTING_ONEOF", here) for _ in moved]
            elif len(moved) > 1:
                changes.append(Change("MULTIPLE_FIELDS_MOVED_TO_ONEOF", here))
        return changes

    def _one_of(self, old: OneOf, new: OneOf, path: tuple[str, ...]) -> list[Change]:
        changes = []
        after = {field.number: field for field in new.fields}
        for field in old.fields:
            here = (*path, str(field.number))
            if field.number in after:
                changes += self._field(field, after[field.number], path, here)
            else:
                changes.append(Change("ONEOF_FIELD_REMOVED", here))
        return changes

    def _field(self, old: Field, new: Field, scope: tuple[str, ...], path: tuple[str, ...]) -> list[Change]:
        before, after = _kind(old, self._old, scope), _kind(new, self._new, scope)
        if before[0] != after[0]:
            return [Change("FIELD_KIND_CHANGED", path)]
        if before[0] == "message":
            return [Change("FIELD_NAMED_TYPE_CHANGED", path)] if before != after else []
        if before[0] == "map":
            value = Field("", 0, old.value), Field("", 0, new.value)
            return self._field(Field("", 0, old.key), Field("", 0, new.key), scope, path) + self._field(
                *value, scope, path
            )
        if before != after:
            return [Change("FIELD_SCALAR_KIND_CHANGED", path)]
        if before[1] != "bytes" and old.label and new.label and old.label != new.label:
            return [Change("FIELD_NUMERIC_LABEL_CHANGED", path)]
        return []


def _kind(field: Field, proto: Proto, scope: tuple[str, ...]) -> tuple[str, str]:
    """Scalar, message or map, and what must not change about it."""
    if field.type == "map":
        return "map", ""
    if field.type in _GROUPS:
        return "scalar", _GROUPS[field.type]
    package = proto.file.package
    full_name = proto.names.full_name(field.type, ".".join((package, *scope) if package else scope)) or field.type
    if proto.names.is_enum(full_name):
        return "scalar", _INTEGER
    return "message", full_name.removeprefix(f"{package}.") if package else full_name


_TEXTS: Final = {
    "PACKAGE_CHANGED": "The package at '{path}' in the {new} schema does not match the package in the {old} schema",
    "MESSAGE_REMOVED": "The {new} schema is missing a MESSAGE type at path '{path}' in the {old} schema",
    "FIELD_KIND_CHANGED": "The type of a field at path '{path}' in the {new} schema does not match the {old} schema",
    "FIELD_SCALAR_KIND_CHANGED": "The kind of a SCALAR field at path '{path}' in the {new} schema does not match its "
    "kind in the {old} schema",
    "FIELD_NAMED_TYPE_CHANGED": "The type of a MESSAGE field at path '{path}' in the {new} schema does not match its "
    "type in the {old} schema",
    "FIELD_NUMERIC_LABEL_CHANGED": "The label for a NUMERIC field at path '{path}' in the {new} schema does not match "
    "its label in the {old} schema",
    "REQUIRED_FIELD_ADDED": "A required field  at path '{path}' in the {new} schema is missing in the {old} schema",
    "REQUIRED_FIELD_REMOVED": "The {new} schema is missing a required field at path: '{path}' in the {old} schema",
    "ONEOF_FIELD_REMOVED": "The {new} schema is missing a oneof field at path '{path}' in the {old} schema",
    "MULTIPLE_FIELDS_MOVED_TO_ONEOF": "Multiple fields in the oneof at path '{path}' in the {new} schema are outside a "
    "oneof in the {old} schema",
    "FIELD_MOVED_TO_EXISTING_ONEOF": "A field in the oneof at path '{path}' in the {new} schema is outside an existing "
    "oneof in the {old} schema",
}


def message(change: Change, new: str, old: str) -> str:
    """The text of the API. `new` and `old` are the names of the two schemas."""
    description = _TEXTS[change.kind].format(path="#/" + "/".join(change.path), new=new, old=old)
    return f'{{errorType:"{change.kind}", description:"{description}"}}'
