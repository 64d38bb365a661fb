"""Normalizes a .proto file, removing differences in order and in how types, maps and options are written."""

from __future__ import annotations

import re
import struct
from collections.abc import Sequence
from dataclasses import replace
from decimal import Decimal
from itertools import groupby
from typing import Final, TypeVar

from klamm.schemas.protobuf.built_in import PATHS
from klamm.schemas.protobuf.names import TypeResolver, joined
from klamm.schemas.protobuf.tree import (
    SCALARS,
    Enum,
    EnumValue,
    Extend,
    Extensions,
    Field,
    File,
    Group,
    Import,
    Message,
    OneOf,
    Option,
    Range,
    Service,
    Value,
    merged,
)
from klamm.tuples import NamedTuple

_INTEGER: Final = re.compile(r"[-+]?(0[xX][0-9a-fA-F]{1,32}|0[0-7]{0,40}|[1-9]\d{0,40})", re.ASCII)
_FRACTION: Final = re.compile(r"([-+]?(?:\d+\.\d*|\.\d+|\d+(?=[eEfF]))(?:[eE][-+]?\d+)?)[fF]?", re.ASCII)
_Numbered = TypeVar("_Numbered", Field, Group)


class _OptionRow(NamedTuple):
    option: Option
    is_single: bool
    """Whether the option is a custom one that is not repeated, so that its occurrences are merged."""


def normal(names: TypeResolver, *, is_former: bool = False) -> File:
    """Return the normalized file: fields are sorted by number, options are sorted by name, and type names are fully
    qualified.

    If `is_former` is set, this normalizes for the former text format (see `ParsedSchema.former_text`).
    """
    return (_FormerForm(names) if is_former else _Form(names)).file(names.file)


class _Form:
    def __init__(self, names: TypeResolver) -> None:
        self._names = names

    def file(self, file: File) -> File:
        package = file.package
        return File(
            "" if file.syntax == "proto2" else file.syntax,
            package,
            self._imports(file),
            self._options(file.options, package),
            self._messages(file.messages, package),
            [self._enum(enum, package) for enum in file.enums],
            self._extends(file.extends, package),
            [self._service(service, package) for service in file.services],
        )

    def _imports(self, file: File) -> list[Import]:
        return sorted(set(file.imports))

    def _type(self, name: str, scope: str) -> str:
        """Return a type's full name with a leading dot. Unknown names are returned unchanged."""
        resolved = None if name in SCALARS or name in ("map", "") else self._names.find(name, scope)
        return name if resolved is None else f".{resolved.name}"

    def _messages(self, messages: Sequence[Message], scope: str) -> list[Message]:
        return [self._message(message, scope) for message in messages if not message.is_map_entry()]

    def _message(self, message: Message, scope: str) -> Message:
        scope = joined(scope, message.name)
        extensions = [
            Extensions([_shortest(item)], self._options(statement.options, scope))
            for statement in message.extensions
            for item in statement.ranges
        ]
        return Message(
            message.name,
            self._fields(message.fields, scope),
            sorted((self._one_of(one_of, scope) for one_of in self._kept(message.one_ofs)), key=_first_number),
            self._groups(message.groups, scope),
            self._messages(message.messages, scope),
            [self._enum(enum, scope) for enum in message.enums],
            self._extends(message.extends, scope),
            self._options(message.options, scope),
            _reserved(message.reserved),
            sorted(extensions, key=lambda statement: statement.ranges[0].start),
        )

    def _kept(self, one_ofs: list[OneOf]) -> list[OneOf]:
        return [one_of for one_of in one_ofs if one_of.fields or one_of.groups]

    def _extends(self, extends: Sequence[Extend], scope: str) -> list[Extend]:
        """Merge the `extend` blocks into one per extended message."""
        fields: dict[str, list[Field]] = {}
        for extend in extends:
            if extend.fields:
                fields.setdefault(self._type(extend.name, scope), []).extend(extend.fields)
        return [Extend(name, self._fields(items, scope)) for name, items in fields.items()]

    def _fields(self, fields: Sequence[Field], scope: str) -> list[Field]:
        return _by_number([self._field(self._as_map(field, scope), scope) for field in fields])

    def _as_map(self, field: Field, scope: str) -> Field:
        return self._names.as_map(field, scope)

    def _field(self, field: Field, scope: str) -> Field:
        kind, value = self._type(field.type, scope), self._type(field.value, scope)
        return replace(field, type=kind, value=value, options=self._options(field.options, scope))

    def _one_of(self, one_of: OneOf, scope: str) -> OneOf:
        fields, groups = self._fields(one_of.fields, scope), self._groups(one_of.groups, scope)
        return OneOf(one_of.name, fields, groups, self._options(one_of.options, scope))

    def _groups(self, groups: Sequence[Group], scope: str) -> list[Group]:
        return _by_number([self._group(group, scope) for group in groups])

    def _group(self, group: Group, scope: str) -> Group:
        return replace(group, fields=self._fields(group.fields, f"{scope}.{group.name}"))

    def _enum(self, enum: Enum, scope: str) -> Enum:
        values = [replace(value, options=self._options(value.options, scope)) for value in self._values(enum)]
        return Enum(enum.name, values, self._options(enum.options, scope), _reserved(enum.reserved))

    def _values(self, enum: Enum) -> list[EnumValue]:
        return sorted(enum.values, key=lambda value: (value.number, value.name))

    def _service(self, service: Service, scope: str) -> Service:
        methods = [
            replace(
                method,
                request=self._type(method.request, scope),
                response=self._type(method.response, scope),
                options=self._options(method.options, scope),
            )
            for method in service.methods
        ]
        return Service(service.name, methods, self._options(service.options, scope))

    def _options(self, options: Sequence[Option], scope: str) -> list[Option]:
        """Sort and normalize options.

        A known custom option gets its full name. If it occurs several times and is not a repeated field, its values are
        merged.
        """
        rows = []
        for option in options:
            extension = self._names.extension(option.head, scope) if option.is_custom else None
            if extension is None:
                rows.append(_OptionRow(option, is_single=False))
            else:
                full_name, field = extension
                renamed = Option(f"({full_name})", option.nested())
                rows.append(_OptionRow(renamed, is_single=field.label != "repeated"))
        normalized = []
        rows.sort(key=lambda row: row.option.head)
        for (_, is_single), group in groupby(rows, lambda row: (row.option.head, row.is_single)):
            same = [option for option, _ in group]
            if is_single:
                same = [Option(same[0].name, merged(option.value for option in same))]
            normalized += [Option(option.name, self._value(option.value, scope, is_inner=False)) for option in same]
        return normalized

    def _value(self, value: Value, scope: str, *, is_inner: bool = True) -> Value:
        if isinstance(value, str):
            return _number(value)
        if isinstance(value, list):
            items = [self._value(item, scope) for item in value]
            return items[0] if is_inner and len(items) == 1 else items
        fields: dict[str, Value] = {}
        for name, item in value.items():
            extension = self._names.extension(name[1:-1], scope) if name.startswith("[") else None
            if item != []:
                key = name
                if extension is not None:
                    full_name, _ = extension
                    key = f"[{full_name}]"
                fields.setdefault(key, self._value(item, scope))
        return dict(sorted(fields.items()))


class _FormerForm(_Form):
    """The former text format's normalization, which sorts less and leaves maps and option values unchanged."""

    def _imports(self, file: File) -> list[Import]:
        return sorted(file.imports, key=lambda item: (item.kind != "public", item.path))

    def _type(self, name: str, scope: str) -> str:
        """Qualify a type name. Any name in a built-in package counts as a known type."""
        full_name = name[1:] if name.startswith(".") else joined(scope, name)
        if name not in SCALARS and name not in ("map", "") and full_name.startswith(tuple(PATHS)):
            return f".{full_name}"
        qualified = super()._type(name, scope)
        return f".{name}" if qualified.startswith(tuple(PATHS)) else qualified

    def _messages(self, messages: Sequence[Message], scope: str) -> list[Message]:
        return [self._message(message, scope) for message in messages]

    def _kept(self, one_ofs: list[OneOf]) -> list[OneOf]:
        return one_ofs

    def _extends(self, extends: Sequence[Extend], scope: str) -> list[Extend]:
        return [Extend(self._type(extend.name, scope), self._fields(extend.fields, scope)) for extend in extends]

    def _as_map(self, field: Field, scope: str) -> Field:
        return field

    def _groups(self, groups: Sequence[Group], scope: str) -> list[Group]:
        return [self._group(group, scope) for group in groups]

    def _values(self, enum: Enum) -> list[EnumValue]:
        return sorted(enum.values, key=lambda value: value.number)

    def _options(self, options: Sequence[Option], scope: str) -> list[Option]:
        return sorted(options, key=lambda option: option.name)


def _number(word: str) -> str:
    """Format a number like Java's `DecimalFormat`, with at most three decimals. Other words are returned unchanged."""
    if integer := _INTEGER.fullmatch(word):
        return str(int(word, 8 if integer[1].startswith("0") and integer[1].isdigit() else 0))
    fraction = _FRACTION.fullmatch(word)
    if fraction is None or abs(number := float(fraction[1])) == float("inf"):
        return word
    if abs(number) < 3e38 and float(f"{number:.6g}") == number:  # Java reads it as a float
        number = struct.unpack("f", struct.pack("f", number))[0]
    return f"{Decimal(repr(number)) if abs(number) >= 1e15 else number:.3f}".rstrip("0").removesuffix(".")


def _by_number(items: list[_Numbered]) -> list[_Numbered]:
    return sorted(items, key=lambda item: item.number)


def _first_number(one_of: OneOf) -> int:
    return min((field.number for field in one_of.fields), default=0)


def _shortest(item: Range) -> Range:
    return item._replace(is_single=item.start == item.end)


def _reserved(statements: Sequence[Sequence[Range | str]]) -> list[list[Range | str]]:
    """Split `reserved` statements into one per range or name, sorted, with numbers first."""
    items = [item for statement in statements for item in statement]
    numbers = sorted((_shortest(item) for item in items if isinstance(item, Range)), key=lambda item: item.start)
    ordered: list[Range | str] = [*numbers, *sorted(item for item in items if isinstance(item, str))]
    return [[item] for item in ordered]
