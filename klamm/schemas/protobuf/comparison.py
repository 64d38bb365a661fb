"""Compares an old .proto file with a new one, and lists every change that can break readers."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from klamm.metadata.hash_order import in_hash_order
from klamm.schemas.parsed import CHANGES_MAX
from klamm.schemas.protobuf.names import ResolvedType, TypeResolver, joined
from klamm.schemas.protobuf.tree import Enum, Field, Message
from klamm.tuples import NamedTuple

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
"""Maps each scalar type to its wire encoding. Types with the same encoding are compatible."""


class Change(NamedTuple):
    """A breaking change. `kind` is its name in Confluent's registry."""

    kind: str
    path: tuple[str, ...]


def compare(old: TypeResolver, new: TypeResolver) -> list[Change]:
    """Return the breaking changes from `old` to `new`."""
    packages = old.file.package, new.file.package
    changes = [Change("PACKAGE_CHANGED", ())] if old.file.package != new.file.package else []
    return changes + _Comparison(old, new).messages(old.file.messages, new.file.messages, _Place(packages, ()))


class _Place(NamedTuple):
    """A message's location: the old and the new package, and its path within the package."""

    packages: tuple[str, str]
    path: tuple[str, ...]

    def scopes(self) -> list[str]:
        return [joined(package, ".".join(self.path)) for package in self.packages]


class _Comparison:
    def __init__(self, old: TypeResolver, new: TypeResolver) -> None:
        self._old, self._new = old, new
        self._imported: dict[tuple[str, str], list[Change]] = {}

    def messages(self, old: Sequence[Message], new: Sequence[Message], place: _Place) -> list[Change]:
        changes = []
        before, after = ({message.name: message for message in messages} for messages in (old, new))
        for name in in_hash_order([*before, *after]):
            here = place._replace(path=(*place.path, name))
            if name in before and name in after:
                changes += self._message(before[name], after[name], here)
            elif name in before and not before[name].is_map_entry():
                changes.append(Change("MESSAGE_REMOVED", here.path))
            del changes[CHANGES_MAX:]
        return changes

    def _message(self, old: Message, new: Message, place: _Place) -> list[Change]:
        changes = []
        before, after = ({field.number: field for field in message.fields} for message in (old, new))
        in_one_ofs = {field.number for one_of in old.one_ofs for field in one_of.fields}
        for one_of in new.one_ofs:
            # A field that has moved into a oneof does not count as removed, and its type is not compared.
            moved = sum(before.pop(field.number, None) is not None for field in one_of.fields)
            if moved > 1:
                changes.append(Change("MULTIPLE_FIELDS_MOVED_TO_ONEOF", (*place.path, one_of.name)))
            elif moved and any(field.number in in_one_ofs for field in one_of.fields):
                changes.append(Change("FIELD_MOVED_TO_EXISTING_ONEOF", (*place.path, one_of.name)))
        changes += self._one_ofs(old, new, place)
        for number in sorted(before.keys() | after.keys()):
            here, earlier, later = (*place.path, str(number)), before.get(number), after.get(number)
            if earlier is not None and later is not None:
                changes += self._field(earlier, later, place, here)
            elif earlier is not None and earlier.label == "required":
                changes.append(Change("REQUIRED_FIELD_REMOVED", here))
            elif later is not None and later.label == "required":
                changes.append(Change("REQUIRED_FIELD_ADDED", here))
            del changes[CHANGES_MAX:]
        return changes + self.messages(old.messages, new.messages, place)

    def _one_ofs(self, old: Message, new: Message, place: _Place) -> list[Change]:
        changes = []
        before, after = ({one_of.name: one_of for one_of in message.one_ofs} for message in (old, new))
        for name in in_hash_order([*before, *after]):
            if name in before and name in after:
                later = {field.number: field for field in after[name].fields}
                for field in sorted(before[name].fields, key=lambda field: field.number):
                    here = (*place.path, name, str(field.number))
                    if field.number in later:
                        changes += self._field(field, later[field.number], place, here)
                    else:
                        changes.append(Change("ONEOF_FIELD_REMOVED", here))
                    del changes[CHANGES_MAX:]
        return changes

    def _field(self, old: Field, new: Field, place: _Place, path: tuple[str, ...]) -> list[Change]:
        old_scope, new_scope = place.scopes()
        old, new = self._old.as_map(old, old_scope), self._new.as_map(new, new_scope)
        if old.type == new.type == "map":
            keys = self._types(Field("", 0, old.key), Field("", 0, new.key), place, path)
            return keys + self._types(Field("", 0, old.value), Field("", 0, new.value), place, path)
        if "map" in (old.type, new.type):
            return [Change("FIELD_KIND_CHANGED", path)]
        return self._types(old, new, place, path)

    def _types(self, old: Field, new: Field, place: _Place, path: tuple[str, ...]) -> list[Change]:
        old_scope, new_scope = place.scopes()
        before, after = _type(old, self._old, old_scope), _type(new, self._new, new_scope)
        if isinstance(before, str) != isinstance(after, str):
            return [Change("FIELD_KIND_CHANGED", path)]
        if isinstance(before, str):
            if before != after:
                return [Change("FIELD_SCALAR_KIND_CHANGED", path)]
            is_relabelled = before != "bytes" and old.label and new.label and old.label != new.label
            return [Change("FIELD_NUMERIC_LABEL_CHANGED", path)] if is_relabelled else []
        if before is None or not isinstance(after, ResolvedType):
            return [Change("FIELD_NAMED_TYPE_CHANGED", path)] if old.type != new.type else []
        if _local_name(before) != _local_name(after):
            return [Change("FIELD_NAMED_TYPE_CHANGED", path)]
        changes = self._imported_message(before, after)
        return changes and [*changes, Change("FIELD_NAMED_TYPE_CHANGED", path)]

    def _imported_message(self, old: ResolvedType, new: ResolvedType) -> list[Change]:
        """Compare two message types from imported files by their content, and return the breaking changes.

        Messages that the two compared files define themselves are skipped here, because they are compared separately.
        """
        if old.file is new.file or (old.file is self._old.file and new.file is self._new.file):
            return []
        assert isinstance(old.type, Message) and isinstance(new.type, Message)
        key = old.name, new.name
        if key not in self._imported:
            self._imported[key] = []  # a recursive type is assumed compatible; the outer comparison decides
            place = _Place((old.file.package, new.file.package), tuple(_local_name(old).split(".")))
            self._imported[key] = self._message(old.type, new.type, place)
        return self._imported[key]


def _type(field: Field, names: TypeResolver, scope: str) -> str | ResolvedType | None:
    """Return the encoding group of a scalar or enum field, the resolved message type, or None if the type
    is unknown.
    """
    if field.type in _GROUPS:
        return _GROUPS[field.type]
    resolved = names.find(field.type, scope)
    return _INTEGER if resolved is not None and isinstance(resolved.type, Enum) else resolved


def _local_name(resolved: ResolvedType) -> str:
    return resolved.name.removeprefix(f"{resolved.file.package}.")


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
    """Format a change as Confluent's message. `new` and `old` label the two schemas."""
    description = _TEXTS[change.kind].format(path="#/" + "/".join(change.path), new=new, old=old)
    return f'{{errorType:"{change.kind}", description:"{description}"}}'
