"""Finds the types that the fields of a file name."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from klamm.schemas.parsed import InvalidSchemaError
from klamm.schemas.protobuf.tree import SCALARS, Enum, Field, File, Message, Type

_KNOWN_PACKAGES: Final = ("google.protobuf.", "google.type.", "confluent.")
"""Their types are available in every registry, without references."""
_KNOWN_ENUMS: Final = frozenset(
    {
        "google.protobuf.Edition",
        "google.protobuf.Field.Cardinality",
        "google.protobuf.Field.Kind",
        "google.protobuf.NullValue",
        "google.protobuf.Syntax",
        "google.type.CalendarPeriod",
        "google.type.DayOfWeek",
        "google.type.Month",
    }
)


def types_of(file: File) -> Iterator[tuple[str, Type]]:
    """All messages and enums of a file, with their full names."""
    prefix = f"{file.package}." if file.package else ""
    waiting: list[tuple[str, Type]] = [(f"{prefix}{message.name}", message) for message in file.messages]
    waiting += [(f"{prefix}{enum.name}", enum) for enum in file.enums]
    while waiting:
        name, item = waiting.pop()
        yield name, item
        if isinstance(item, Message):
            waiting += [(f"{name}.{inner.name}", inner) for inner in item.messages]
            waiting += [(f"{name}.{enum.name}", enum) for enum in item.enums]
            waiting += [(f"{name}.{group.name}", Message(group.name, group.fields)) for group in item.groups]


class Names:
    """The types that a file can use: its own, and those of the files that it refers to."""

    def __init__(self, file: File, others: Iterable[File]) -> None:
        self._is_enum: dict[str, bool] = {}
        for item in (*others, file):
            self._is_enum.update({name: isinstance(found, Enum) for name, found in types_of(item)})

    def full_name(self, name: str, scope: str) -> str | None:
        """The full name of a type as `name` refers to it in a message or package; None if there is none."""
        if name.startswith("."):
            return name[1:] if self._exists(name[1:]) else None
        while True:
            candidate = f"{scope}.{name}" if scope else name
            if self._exists(candidate):
                return candidate
            if not scope:
                return None
            scope = scope.rpartition(".")[0]

    def _exists(self, name: str) -> bool:
        return name in self._is_enum or name.startswith(_KNOWN_PACKAGES)

    def is_enum(self, full_name: str) -> bool:
        return self._is_enum.get(full_name, full_name in _KNOWN_ENUMS)


def check(file: File, names: Names) -> None:
    """Check the names and numbers of a new file. Raises InvalidSchemaError."""
    _check_distinct(_type_names(file), file.package or "the file")
    for full_name, item in types_of(file):
        if isinstance(item, Enum):
            continue
        fields = list(item.all_fields())
        _check_distinct(_type_names(item), full_name)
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


def _type_names(item: File | Message) -> list[str]:
    return [message.name for message in item.messages] + [enum.name for enum in item.enums]


def _check_distinct(names: Sequence[str], where: str) -> None:
    seen = set()
    for name in names:
        if name in seen:
            raise InvalidSchemaError(f"{name} is defined twice in {where}")
        seen.add(name)
