"""A parsed .proto file."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final, TypeAlias

SCALARS: Final = frozenset(
    {
        "bool",
        "bytes",
        "double",
        "fixed32",
        "fixed64",
        "float",
        "int32",
        "int64",
        "sfixed32",
        "sfixed64",
        "sint32",
        "sint64",
        "string",
        "uint32",
        "uint64",
    }
)
MAP_KEYS: Final = SCALARS - {"bytes", "double", "float"}
MAX: Final = 536870911
"""The highest field number, `max` in ranges."""


@dataclass
class Option:
    """`value` is text as in the file: a quoted string, a number, a name, or a message in braces."""

    name: str
    value: str


@dataclass
class Range:
    """`end` is included."""

    start: int
    end: int


@dataclass
class Field:
    """`type` is as written, or `map` with `key` and `value` types."""

    name: str
    number: int
    type: str
    label: str = ""
    """`optional`, `required`, `repeated`, or empty."""
    key: str = ""
    value: str = ""
    options: list[Option] = field(default_factory=list)


@dataclass
class Group:
    label: str
    name: str
    number: int
    fields: list[Field] = field(default_factory=list)


@dataclass
class OneOf:
    name: str
    fields: list[Field] = field(default_factory=list)
    groups: list[Group] = field(default_factory=list)
    options: list[Option] = field(default_factory=list)


@dataclass
class EnumValue:
    name: str
    number: int
    options: list[Option] = field(default_factory=list)


@dataclass
class Enum:
    name: str
    values: list[EnumValue] = field(default_factory=list)
    options: list[Option] = field(default_factory=list)
    reserved: list[list[Range | str]] = field(default_factory=list)


@dataclass
class Message:
    """`reserved` and `extensions` have an item for each statement."""

    name: str
    fields: list[Field] = field(default_factory=list)
    one_ofs: list[OneOf] = field(default_factory=list)
    groups: list[Group] = field(default_factory=list)
    messages: list[Message] = field(default_factory=list)
    enums: list[Enum] = field(default_factory=list)
    extends: list[Extend] = field(default_factory=list)
    options: list[Option] = field(default_factory=list)
    reserved: list[list[Range | str]] = field(default_factory=list)
    extensions: list[list[Range | str]] = field(default_factory=list)

    def all_fields(self) -> Iterator[Field]:
        """The fields, and those in a oneof."""
        yield from self.fields
        for one_of in self.one_ofs:
            yield from one_of.fields

    def all_groups(self) -> list[Group]:
        return self.groups + [group for one_of in self.one_ofs for group in one_of.groups]

    def members(self) -> list[Field | Group]:
        return [*self.all_fields(), *self.all_groups()]

    def all_messages(self) -> list[Message]:
        """The nested messages, and those that groups define."""
        return self.messages + [Message(group.name, group.fields) for group in self.all_groups()]

    def is_map_entry(self) -> bool:
        """Whether this is the entry of a map in the form that a descriptor has."""
        return (
            Option("map_entry", "true") in self.options
            and [(item.name, item.number) for item in self.fields] == [("key", 1), ("value", 2)]
            and self.fields[0].type in MAP_KEYS
        )


@dataclass
class Extend:
    name: str
    fields: list[Field] = field(default_factory=list)


@dataclass
class Method:
    name: str
    request: str
    response: str
    streams_requests: bool = False
    streams_responses: bool = False
    options: list[Option] = field(default_factory=list)


@dataclass
class Service:
    name: str
    methods: list[Method] = field(default_factory=list)
    options: list[Option] = field(default_factory=list)


@dataclass
class Import:
    """`kind`: `public`, `weak`, or empty."""

    path: str
    kind: str = ""


@dataclass
class File:
    """`syntax` is empty if the file has none, which means proto2."""

    syntax: str = ""
    package: str = ""
    imports: list[Import] = field(default_factory=list)
    options: list[Option] = field(default_factory=list)
    messages: list[Message] = field(default_factory=list)
    enums: list[Enum] = field(default_factory=list)
    extends: list[Extend] = field(default_factory=list)
    services: list[Service] = field(default_factory=list)


Type: TypeAlias = Message | Enum


def camel_case(name: str) -> str:
    """The name that a field has in JSON without an option."""
    return re.sub("_+(.?)", lambda match: match[1].upper(), name)


def entry_of(item: Field) -> Message:
    """The message that the entries of a map have."""
    name = camel_case(item.name)
    fields = [Field("key", 1, item.key), Field("value", 2, item.value)]
    return Message(f"{name[:1].upper()}{name[1:]}Entry", fields, options=[Option("map_entry", "true")])
