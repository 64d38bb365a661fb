"""The normalized form of a .proto file: equal for files that differ only in order and in the way they name types."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from klamm.schemas.protobuf.names import Names
from klamm.schemas.protobuf.tree import SCALARS, Enum, Extend, Field, File, Group, Message, OneOf, Option, Range


def normal(file: File, names: Names) -> File:
    """Fields by number, options by name, and types with their full names."""
    form = _Form(names)
    package = file.package
    return replace(
        file,
        syntax="" if file.syntax == "proto2" else file.syntax,
        imports=sorted(file.imports, key=lambda item: (item.kind != "public", item.path)),
        options=_by_name(file.options),
        messages=[form.message(message, package) for message in file.messages],
        enums=[_enum(enum) for enum in file.enums],
        extends=[form.extend(extend, package) for extend in file.extends],
        services=[
            replace(
                service,
                options=_by_name(service.options),
                methods=[
                    replace(
                        method,
                        request=form.type(method.request, package),
                        response=form.type(method.response, package),
                        options=_by_name(method.options),
                    )
                    for method in service.methods
                ],
            )
            for service in file.services
        ],
    )


class _Form:
    def __init__(self, names: Names) -> None:
        self._names = names

    def type(self, name: str, scope: str) -> str:
        """The full name of a type, with a dot before it. One that is not known stays as it is."""
        full_name = None if name in SCALARS or name == "map" else self._names.full_name(name, scope)
        return name if full_name is None else f".{full_name}"

    def message(self, message: Message, scope: str) -> Message:
        scope = f"{scope}.{message.name}" if scope else message.name
        return replace(
            message,
            fields=self._fields(message.fields, scope),
            one_ofs=sorted((self._one_of(one_of, scope) for one_of in message.one_ofs), key=_first_number),
            groups=[self._group(group, scope) for group in message.groups],
            messages=[self.message(inner, scope) for inner in message.messages],
            enums=[_enum(enum) for enum in message.enums],
            extends=[self.extend(extend, scope) for extend in message.extends],
            options=_by_name(message.options),
            reserved=_ranges(message.reserved),
            extensions=_ranges(message.extensions),
        )

    def extend(self, extend: Extend, scope: str) -> Extend:
        return replace(extend, name=self.type(extend.name, scope), fields=self._fields(extend.fields, scope))

    def _fields(self, fields: Sequence[Field], scope: str) -> list[Field]:
        found = (
            replace(
                field,
                type=self.type(field.type, scope),
                value=self.type(field.value, scope) if field.value else "",
                options=_by_name(field.options),
            )
            for field in fields
        )
        return sorted(found, key=lambda field: field.number)

    def _one_of(self, one_of: OneOf, scope: str) -> OneOf:
        groups = [self._group(group, scope) for group in one_of.groups]
        return replace(
            one_of, fields=self._fields(one_of.fields, scope), groups=groups, options=_by_name(one_of.options)
        )

    def _group(self, group: Group, scope: str) -> Group:
        return replace(group, fields=self._fields(group.fields, f"{scope}.{group.name}"))


def _first_number(one_of: OneOf) -> int:
    return min((field.number for field in one_of.fields), default=0)


def _enum(enum: Enum) -> Enum:
    values = [replace(value, options=_by_name(value.options)) for value in enum.values]
    values.sort(key=lambda value: value.number)
    return replace(enum, values=values, options=_by_name(enum.options), reserved=_ranges(enum.reserved))


def _by_name(options: Sequence[Option]) -> list[Option]:
    return sorted(options, key=lambda option: option.name)


def _ranges(statements: Sequence[Sequence[Range | str]]) -> list[list[Range | str]]:
    """A statement for each range, numbers before names."""
    items = [item for statement in statements for item in statement]
    numbers = sorted((item for item in items if isinstance(item, Range)), key=lambda item: item.start)
    names = sorted(item for item in items if isinstance(item, str))
    ordered: list[Range | str] = [*numbers, *names]
    return [[item] for item in ordered]
