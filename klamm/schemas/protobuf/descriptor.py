"""Writes a .proto file as a FileDescriptorProto, which some clients prefer to the text."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from klamm.schemas.protobuf import options
from klamm.schemas.protobuf.names import Names
from klamm.schemas.protobuf.options import LABELS, TYPES, encode_options, unescaped, without_quotes
from klamm.schemas.protobuf.tree import Enum, Field, File, Message, Option, Range, Service
from klamm.schemas.protobuf.wire import encode

_Item = tuple[int, int | str | bytes]

FILE_NAME: Final = "default"


def descriptor(file: File, names: Names) -> bytes:
    """The descriptor of Confluent's registry: types keep the names that they have in the text."""
    return encode(_Writer(file, names).file())


class _Writer:
    def __init__(self, file: File, names: Names) -> None:
        self._file, self._names = file, names

    def file(self) -> Iterator[_Item]:
        file = self._file
        yield 1, FILE_NAME
        if file.package:
            yield 2, file.package
        yield from ((3, item.path) for item in file.imports)
        yield from ((4, encode(self._message(message, file.package))) for message in file.messages)
        yield from ((5, encode(_enum(enum))) for enum in file.enums)
        yield from ((6, encode(_service(service))) for service in file.services)
        for extend in file.extends:
            yield from ((7, encode(self._field(field, file.package, extendee=extend.name))) for field in extend.fields)
        yield from _options(8, file.options, options.FILE)
        for number, kind in ((10, "public"), (11, "weak")):
            yield from ((number, index) for index, item in enumerate(file.imports) if item.kind == kind)
        if file.syntax:
            yield 12, file.syntax

    def _message(self, message: Message, scope: str) -> Iterator[_Item]:
        scope = f"{scope}.{message.name}" if scope else message.name
        yield 1, message.name
        for index, one_of in enumerate(message.one_ofs):
            yield from ((2, encode(self._field(field, scope, one_of=index))) for field in one_of.fields)
        synthetic: list[str] = []
        for field in message.fields:
            one_of_index = -1
            if field.label == "optional" and self._file.syntax == "proto3":
                one_of_index = len(message.one_ofs) + len(synthetic)
                synthetic.append(f"_{field.name}")
            yield 2, encode(self._field(field, scope, one_of=one_of_index))
        yield from ((3, encode(self._message(inner, scope))) for inner in message.messages)
        yield from ((3, encode(_map_entry(field, self, scope))) for field in message.fields if field.type == "map")
        yield from ((4, encode(_enum(enum))) for enum in message.enums)
        for item in (item for ranges in message.extensions for item in ranges):
            if isinstance(item, Range):
                yield 5, encode([(1, item.start), (2, item.end + 1), (3, b"")])
        for extend in message.extends:
            yield from ((6, encode(self._field(field, scope, extendee=extend.name))) for field in extend.fields)
        yield from _options(7, message.options, options.MESSAGE)
        one_ofs = [one_of.name for one_of in message.one_ofs]
        yield from ((8, encode([(1, name), (2, b"")])) for name in one_ofs + synthetic)
        reserved = [item for ranges in message.reserved for item in ranges]
        yield from ((9, encode([(1, item.start), (2, item.end + 1)])) for item in reserved if isinstance(item, Range))
        yield from ((10, item) for item in reserved if isinstance(item, str))

    def _field(self, field: Field, scope: str, *, one_of: int = -1, extendee: str = "") -> Iterator[_Item]:
        yield 1, field.name
        if extendee:
            yield 2, extendee
        yield 3, field.number
        label = "repeated" if field.type == "map" else field.label or ("optional" if one_of >= 0 else "")
        if label:
            yield 4, LABELS.index(label)
        yield from self.type(field, scope)
        special = {option.name: option.value for option in field.options}
        if "default" in special:
            default = special["default"]
            # That of bytes keeps its escapes in a descriptor.
            yield 7, without_quotes(default) if field.type == "bytes" else unescaped(default)
        yield from _options(8, field.options, options.FIELD)
        if one_of >= 0:
            yield 9, one_of
        if "json_name" in special:
            yield 10, unescaped(special["json_name"])
        if field.label == "optional" and one_of >= 0:
            yield 17, 1

    def type(self, field: Field, scope: str) -> Iterator[_Item]:
        if field.type == "map":
            yield 6, _entry_name(field)
        elif field.type in TYPES:
            yield 5, TYPES.index(field.type)
        else:
            full_name = self._names.full_name(field.type, scope)
            if full_name is not None:
                yield 5, TYPES.index("enum" if self._names.is_enum(full_name) else "message")
            yield 6, field.type


def _entry_name(field: Field) -> str:
    """The name of the message that a map's entries have."""
    parts = field.name.split("_")
    return parts[0] + "".join(part[:1].upper() + part[1:] for part in parts[1:]) + "Entry"


def _map_entry(field: Field, writer: _Writer, scope: str) -> Iterator[_Item]:
    yield 1, _entry_name(field)
    for number, name, kind in ((1, "key", field.key), (2, "value", field.value)):
        yield 2, encode([(1, name), (3, number), *writer.type(Field(name, number, kind), scope)])
    yield 7, encode([(7, 1)])


def _enum(enum: Enum) -> Iterator[_Item]:
    yield 1, enum.name
    for value in enum.values:
        yield 2, encode([(1, value.name), (2, value.number), *_options(3, value.options, options.ENUM_VALUE)])
    yield from _options(3, enum.options, options.ENUM)
    reserved = [item for ranges in enum.reserved for item in ranges]
    yield from ((4, encode([(1, item.start), (2, item.end)])) for item in reserved if isinstance(item, Range))
    yield from ((5, item) for item in reserved if isinstance(item, str))


def _service(service: Service) -> Iterator[_Item]:
    yield 1, service.name
    for method in service.methods:
        row: list[_Item] = [(1, method.name), (2, method.request), (3, method.response)]
        row += _options(4, method.options, options.METHOD)
        yield 2, encode([*row, (5, int(method.streams_requests)), (6, int(method.streams_responses))])
    yield from _options(3, service.options, options.SERVICE)


def _options(number: int, given: list[Option], known: options.Options) -> Iterator[_Item]:
    data = encode_options(given, known)
    if data is not None:
        yield number, data
