"""Finds the types that the fields of a file name."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import cache
from typing import NamedTuple

from klamm.schemas.parsed import InvalidSchemaError
from klamm.schemas.protobuf.built_in import PATHS, built_in
from klamm.schemas.protobuf.tree import SCALARS, Enum, Field, File, Message, Type


class Found(NamedTuple):
    """A type with its full name."""

    name: str
    type: Type
    file: File


def joined(scope: str, name: str) -> str:
    return f"{scope}.{name}" if scope else name


def top_names(item: File | Message) -> list[str]:
    return [message.name for message in item.messages] + [enum.name for enum in item.enums]


def types_of(file: File) -> Iterator[Found]:
    """All messages and enums of a file."""
    waiting: list[tuple[str, Sequence[Type]]] = [(file.package, [*file.messages, *file.enums])]
    while waiting:
        scope, items = waiting.pop()
        for item in items:
            name = joined(scope, item.name)
            yield Found(name, item, file)
            if isinstance(item, Message):
                waiting.append((name, [*item.all_messages(), *item.enums]))


@cache
def built_in_types(prefix: str) -> dict[str, Found]:
    return {found.name: found for path in PATHS[prefix] for found in types_of(built_in(path))}


class Names:
    """The types that a file can use: its own, those of the files that it refers to, and the built-in ones."""

    def __init__(self, file: File, others: Sequence[tuple[str, Names]]) -> None:
        self.file = file
        self._own = {found.name: found for found in types_of(file)}
        self.others = [names for _, names in others]
        self._files = {path: names.file for path, names in others}
        self._referenced: dict[str, Found] = {}
        for _, names in others:
            self._referenced.update(names._own)

    def find(self, name: str, scope: str) -> Found | None:
        """The type that `name` refers to in a message or package."""
        if name.startswith("."):
            return self._get(name[1:])
        while True:
            found = self._get(joined(scope, name))
            if found is not None or not scope:
                return found
            scope = scope.rpartition(".")[0]

    def find_referenced(self, full_name: str) -> Found | None:
        return self._referenced.get(full_name)

    def imported(self, path: str) -> File | None:
        is_built_in = path not in self._files and any(path in paths for paths in PATHS.values())
        return built_in(path) if is_built_in else self._files.get(path)

    def _get(self, name: str) -> Found | None:
        found = self._own.get(name) or self._referenced.get(name)
        for prefix in PATHS:
            if found is None and name.startswith(prefix):
                found = built_in_types(prefix).get(name)
        return found

    def full_name(self, name: str, scope: str) -> str | None:
        found = self.find(name, scope)
        return None if found is None else found.name

    def is_enum(self, full_name: str) -> bool:
        found = self._get(full_name)
        return found is not None and isinstance(found.type, Enum)


def check(file: File, names: Names) -> None:
    """Check the names and numbers of a new file. Raises InvalidSchemaError."""
    _check_distinct(top_names(file), file.package or "the file")
    for full_name, item, _ in types_of(file):
        if isinstance(item, Enum):
            continue
        fields = list(item.all_fields())
        _check_distinct(top_names(item), full_name)
        _check_distinct([field.name for field in fields], full_name)
        numbers: dict[int, Field] = {}
        for field in fields:
            if field.number <= 0:
                raise InvalidSchemaError(f"{full_name}: the number of field {field.name} must be positive")
            other = numbers.setdefault(field.number, field)
            if other is not field:
                raise InvalidSchemaError(f"{full_name}: {other.name} and {field.name} have the number {field.number}")
            for name in (field.value,) if field.type == "map" else (field.type,):
                if name not in SCALARS and names.full_name(name, full_name) is None:
                    raise InvalidSchemaError(f"Could not resolve type: {name}")


def _check_distinct(names: Sequence[str], where: str) -> None:
    seen = set()
    for name in names:
        if name in seen:
            raise InvalidSchemaError(f"{name} is defined twice in {where}")
        seen.add(name)
