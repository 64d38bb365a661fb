"""A parsed .proto file."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Final, TypeAlias

from klamm.tuples import NamedTuple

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
"""The highest field number. The keyword `max` in a range stands for it."""


Value: TypeAlias = "str | list[Value] | dict[str, Value]"
"""An option's value. A `str` is the source text: a quoted literal with its escapes, or a bare word such as a number."""
_NAME_PART: Final = re.compile(r"\(([^)]*)\)|([^.]+)")


@dataclass(slots=True)
class Option:
    """An option.

    `name` is the name as written, such as `(a).b`. If the value is a list or a message, `tokens` is its source text on
    one line.
    """

    name: str
    value: Value
    tokens: str = field(default="", compare=False)

    @property
    def is_custom(self) -> bool:
        return self.name.startswith("(")

    @property
    def head(self) -> str:
        """The first part of the option's name, without parentheses. For example, it is `a` for `(a).b`."""
        return self.name[1:].partition(")")[0] if self.is_custom else self.name

    def nested(self) -> Value:
        """Return a custom option's value as the value of its whole extension field.

        For example, `(a).b = 1` gives `{b: 1}`.
        """
        value = self.value
        for extension, name in _NAME_PART.findall(self.name)[:0:-1]:
            value = {extension or name: value}
        return value


class Range(NamedTuple):
    """An inclusive range of numbers. `is_single` means that it was written as one number."""

    start: int
    end: int
    is_single: bool = False


@dataclass(slots=True)
class Extensions:
    ranges: list[Range]
    options: list[Option] = field(default_factory=list)


@dataclass(slots=True)
class Field:
    """A field. `type` is the type name as written, or `map`, in which case `key` and `value` hold the types."""

    name: str
    number: int
    type: str
    label: str = ""
    """`optional`, `required`, `repeated`, or empty."""
    key: str = ""
    value: str = ""
    options: list[Option] = field(default_factory=list)

    def option(self, name: str) -> str | None:
        """Return the value of a scalar option, or None."""
        values = [option.value for option in self.options if option.name == name]
        return values[-1] if values and isinstance(values[-1], str) else None


@dataclass(slots=True)
class Group:
    label: str
    name: str
    number: int
    fields: list[Field] = field(default_factory=list)


@dataclass(slots=True)
class OneOf:
    name: str
    fields: list[Field] = field(default_factory=list)
    groups: list[Group] = field(default_factory=list)
    options: list[Option] = field(default_factory=list)


@dataclass(slots=True)
class EnumValue:
    name: str
    number: int
    options: list[Option] = field(default_factory=list)


@dataclass(slots=True)
class Enum:
    name: str
    values: list[EnumValue] = field(default_factory=list)
    options: list[Option] = field(default_factory=list)
    reserved: list[list[Range | str]] = field(default_factory=list)


@dataclass(slots=True)
class Message:
    """A message. `reserved` and `extensions` have one item per statement."""

    name: str
    fields: list[Field] = field(default_factory=list)
    one_ofs: list[OneOf] = field(default_factory=list)
    groups: list[Group] = field(default_factory=list)
    messages: list[Message] = field(default_factory=list)
    enums: list[Enum] = field(default_factory=list)
    extends: list[Extend] = field(default_factory=list)
    options: list[Option] = field(default_factory=list)
    reserved: list[list[Range | str]] = field(default_factory=list)
    extensions: list[Extensions] = field(default_factory=list)

    def all_fields(self) -> Iterator[Field]:
        """Yield all fields, including those in oneofs."""
        yield from self.fields
        for one_of in self.one_ofs:
            yield from one_of.fields

    def all_groups(self) -> list[Group]:
        return self.groups + [group for one_of in self.one_ofs for group in one_of.groups]

    def members(self) -> list[Field | Group]:
        return [*self.all_fields(), *self.all_groups()]

    def all_messages(self) -> list[Message]:
        """Return the nested messages, including those that groups define."""
        return self.messages + [Message(group.name, group.fields) for group in self.all_groups()]

    def is_map_entry(self) -> bool:
        """Return whether this is a map entry message, which is how descriptors represent maps."""
        if len(self.fields) != 2 or Option("map_entry", "true") not in self.options:
            return False
        key, value = self.by_number()
        return (key.name, key.number, value.name, value.number) == ("key", 1, "value", 2) and key.type in MAP_KEYS

    def by_number(self) -> list[Field]:
        return sorted(self.fields, key=lambda item: item.number)


@dataclass(slots=True)
class Extend:
    name: str
    fields: list[Field] = field(default_factory=list)


@dataclass(slots=True)
class Method:
    name: str
    request: str
    response: str
    streams_requests: bool = False
    streams_responses: bool = False
    options: list[Option] = field(default_factory=list)


@dataclass(slots=True)
class Service:
    name: str
    methods: list[Method] = field(default_factory=list)
    options: list[Option] = field(default_factory=list)


class Import(NamedTuple):
    """An import. `kind` is `public`, `weak` or empty."""

    path: str
    kind: str = ""


@dataclass(slots=True)
class File:
    """A .proto file. `syntax` is empty if the file declares none, which means proto2.

    `fault` is the message of the first minor error in the file. Such an error rejects a new schema, but is tolerated in
    a schema that is already stored.
    """

    syntax: str = ""
    package: str = ""
    imports: list[Import] = field(default_factory=list)
    options: list[Option] = field(default_factory=list)
    messages: list[Message] = field(default_factory=list)
    enums: list[Enum] = field(default_factory=list)
    extends: list[Extend] = field(default_factory=list)
    services: list[Service] = field(default_factory=list)
    fault: str = ""
    edition: str = ""
    """For example "2023", if `syntax` is "editions"."""

    def kept_imports(self) -> list[Import]:
        """Return the imports as Confluent's registry writes them: public ones last, and weak ones dropped."""
        return [item for kind in ("", "public") for item in self.imports if item.kind == kind]


Type: TypeAlias = Message | Enum


def camel_case(name: str) -> str:
    """Return a field's default JSON name."""
    return re.sub("_+(.?)", lambda match: match[1].upper(), name)


def entry_of(item: Field) -> Message:
    """Build the entry message for a map field."""
    name = camel_case(item.name)
    fields = [Field("key", 1, item.key), Field("value", 2, item.value)]
    return Message(f"{name[:1].upper()}{name[1:]}Entry", fields, options=[Option("map_entry", "true")])


def as_list(value: Value) -> list[Value]:
    return value if isinstance(value, list) else [value]


def merged(values: Iterable[Value]) -> Value:
    """Merge the values of an option that is set several times, as Confluent's registry does.

    If a field occurs in more than one value, its values are collected in a list.
    """
    last: Value = {}
    fields: dict[str, list[Value]] = {}
    for last in values:
        if not isinstance(last, dict):
            fields = {}
            continue
        for name, value in last.items():
            fields.setdefault(name, []).append(value)
    if not isinstance(last, dict):
        return last
    return {name: _distinct(items) if items[1:] else items[0] for name, items in fields.items()}


def _distinct(values: list[Value]) -> Value:
    return list({repr(item): item for value in values for item in as_list(value)}.values())
