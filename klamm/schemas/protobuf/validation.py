"""Checks the names and numbers of a new .proto file."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from klamm.schemas.parsed import InvalidSchemaError
from klamm.schemas.protobuf.names import TypeResolver, top_names
from klamm.schemas.protobuf.tree import MAP_KEYS, MAX, SCALARS, Enum, Extend, Field, Group, Message, Option

_INT32: Final = range(-(1 << 31), 1 << 31)


def check(names: TypeResolver) -> None:
    """Validate a file's names, field numbers and type references. Raises InvalidSchemaError."""
    file = names.file
    if file.fault:
        raise InvalidSchemaError(file.fault)
    if file.package:
        for part in file.package.split("."):
            _checked(part, "the package")
    _check_distinct(top_names(file), file.package or "the file")
    _check_distinct((service.name for service in file.services), file.package or "the file")
    _check_extends(file.extends, names, file.package)
    for method in (method for service in file.services for method in service.methods):
        _check_type(method.request, names, file.package)
        _check_type(method.response, names, file.package)
    for full_name, item, _ in names.own.values():
        if isinstance(item, Enum):
            for value in item.values:
                _checked(value.name, full_name)
                if value.number not in _INT32:
                    raise InvalidSchemaError(f"{full_name}: the number of {value.name} must have at most 32 bits")
        else:
            _check_message(item, names, full_name)


def _check_message(message: Message, names: TypeResolver, full_name: str) -> None:
    _check_distinct(top_names(message), full_name)
    _check_distinct((member.name for member in message.members()), full_name)
    for one_of in message.one_ofs:
        _checked(one_of.name, full_name)
    _check_extends(message.extends, names, full_name)
    numbers: dict[int, Field | Group] = {}
    for member in message.members():
        other = numbers.setdefault(member.number, member)
        if other is not member:
            raise InvalidSchemaError(f"{full_name}: {other.name} and {member.name} have the number {member.number}")
        _check_member(member, names, full_name)
    if Option("map_entry", "true") in message.options and not message.is_map_entry():
        raise InvalidSchemaError(
            f"{full_name}: a map entry must have the fields key = 1, of a key's type, and value = 2"
        )


def _check_extends(extends: Iterable[Extend], names: TypeResolver, scope: str) -> None:
    for extend in extends:
        for field in extend.fields:
            _check_type(extend.name, names, scope)
            _check_member(field, names, scope)


def _check_member(member: Field | Group, names: TypeResolver, scope: str) -> None:
    if not 0 < member.number <= MAX:
        raise InvalidSchemaError(f"{scope}: the number of field {member.name} must be positive, and at most {MAX}")
    _checked(member.name, scope)
    if isinstance(member, Group):
        return
    if member.type == "map" and member.key not in MAP_KEYS:
        raise InvalidSchemaError(f"{scope}: the key of map {member.name} must be an integer, a bool or a string")
    kind = member.value if member.type == "map" else member.type
    if kind not in SCALARS:
        _check_type(kind, names, scope)


def _check_type(name: str, names: TypeResolver, scope: str) -> None:
    if names.find(name, scope, is_exact=True) is None:
        raise InvalidSchemaError(f"Could not resolve type: {name}")


def _check_distinct(names: Iterable[str], where: str) -> None:
    seen = set()
    for name in names:
        if name in seen:
            raise InvalidSchemaError(f"{name} is defined twice in {where}")
        seen.add(_checked(name, where))


def _checked(name: str, where: str) -> str:
    if not (name.isascii() and name.isidentifier()):
        raise InvalidSchemaError(f"{where}: the name {name!r} must match [A-Za-z_][A-Za-z0-9_]*")
    return name
