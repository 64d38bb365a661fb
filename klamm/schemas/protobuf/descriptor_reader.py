"""Reads a FileDescriptorProto, the form in which some clients register their schemas."""

from __future__ import annotations

import base64
import binascii
import re

from klamm.schemas.parsed import InvalidSchemaError
from klamm.schemas.protobuf import options
from klamm.schemas.protobuf.options import LABELS, TYPES, escaped, read_options
from klamm.schemas.protobuf.tree import (
    Enum,
    EnumValue,
    Extend,
    Field,
    File,
    Import,
    Message,
    Method,
    OneOf,
    Option,
    Range,
    Service,
)
from klamm.schemas.protobuf.wire import Fields, int_of, read, text_of


def read_descriptor(text: str) -> File:
    """Raises InvalidSchemaError."""
    try:
        data = base64.b64decode(re.sub(r"\s", "", text), altchars=b"-_" if "-" in text or "_" in text else None)
    except binascii.Error as error:
        raise InvalidSchemaError(f"neither a .proto file nor a descriptor in base64: {error}") from None
    return read_file(data)


def read_file(data: bytes) -> File:
    fields = read(data)
    syntax = text_of(fields, 12)
    if syntax == "editions":
        raise InvalidSchemaError("edition is not currently supported")
    imports = [Import(item.decode("utf-8", "replace")) for item in fields.get(3, ())]
    for number, kind in ((10, "public"), (11, "weak")):
        for index in fields.get(number, ()):
            if isinstance(index, int) and index < len(imports):
                imports[index].kind = kind
    is_proto3 = syntax == "proto3"
    return File(
        syntax,
        text_of(fields, 2),
        imports,
        read_options(fields, 8, options.FILE),
        [_message(read(item), is_proto3) for item in fields.get(4, ())],
        [_enum(read(item)) for item in fields.get(5, ())],
        _extends(fields, 7, is_proto3),
        [_service(read(item)) for item in fields.get(6, ())],
    )


def _message(fields: Fields, is_proto3: bool) -> Message:
    message = Message(text_of(fields, 1), options=read_options(fields, 7, options.MESSAGE))
    entries: dict[str, Message] = {}
    for item in fields.get(3, ()):
        inner = _message(read(item), is_proto3)
        if any((option.name, option.value) == ("map_entry", "true") for option in inner.options):
            entries[inner.name] = inner
        else:
            message.messages.append(inner)
    one_ofs = [OneOf(text_of(read(item), 1)) for item in fields.get(8, ())]
    for item in fields.get(2, ()):
        row = read(item)
        field = _field(row, is_proto3)
        entry = entries.get(field.type.rpartition(".")[2]) if field.label == "repeated" else None
        if entry is not None and len(entry.fields) == 2:
            field.label, field.type = "", "map"
            field.key, field.value = entry.fields[0].type, entry.fields[1].type
        index = int_of(row, 9, -1)
        if 0 <= index < len(one_ofs) and not int_of(row, 17):
            field.label = ""
            one_ofs[index].fields.append(field)
        else:
            message.fields.append(field)
    message.one_ofs = [one_of for one_of in one_ofs if one_of.fields]  # those of optional fields are implied
    message.enums = [_enum(read(item)) for item in fields.get(4, ())]
    message.extends = _extends(fields, 6, is_proto3)
    message.extensions = [[_range(read(item))] for item in fields.get(5, ())]
    message.reserved = [[_range(read(item))] for item in fields.get(9, ())]
    message.reserved += [[item.decode("utf-8", "replace")] for item in fields.get(10, ())]
    return message


def _field(row: Fields, is_proto3: bool) -> Field:
    kind, label = int_of(row, 5), int_of(row, 4)
    if not 0 <= kind < len(TYPES) or not 0 <= label < len(LABELS):
        raise InvalidSchemaError(f"invalid descriptor: type {kind} and label {label} of field {text_of(row, 1)}")
    field = Field(text_of(row, 1), int_of(row, 3), text_of(row, 6) or TYPES[kind], LABELS[label])
    if is_proto3 and field.label == "optional" and not int_of(row, 17):
        field.label = ""
    field.options = read_options(row, 8, options.FIELD)
    if 7 in row:
        default = text_of(row, 7)
        if TYPES[kind] == "bytes":
            default = f'"{default}"'  # has its escapes already
        field.options.append(Option("default", escaped(default) if TYPES[kind] == "string" else default))
    if 10 in row and text_of(row, 10) != _json_name(field.name):
        field.options.append(Option("json_name", escaped(text_of(row, 10))))
    return field


def _json_name(name: str) -> str:
    """The name that a field has in JSON without an option."""
    return re.sub("_+(.)", lambda match: match[1].upper(), name)


def _extends(fields: Fields, number: int, is_proto3: bool) -> list[Extend]:
    found: dict[str, Extend] = {}
    for item in fields.get(number, ()):
        row = read(item)
        found.setdefault(text_of(row, 2), Extend(text_of(row, 2))).fields.append(_field(row, is_proto3))
    return list(found.values())


def _range(row: Fields) -> Range:
    return Range(int_of(row, 1), int_of(row, 2) - 1)


def _enum(fields: Fields) -> Enum:
    values = [
        EnumValue(text_of(row, 1), int_of(row, 2), read_options(row, 3, options.ENUM_VALUE))
        for row in map(read, fields.get(2, ()))
    ]
    reserved: list[list[Range | str]] = [
        [Range(int_of(row, 1), int_of(row, 2))] for row in map(read, fields.get(4, ()))
    ]
    reserved += [[item.decode("utf-8", "replace")] for item in fields.get(5, ())]
    return Enum(text_of(fields, 1), values, read_options(fields, 3, options.ENUM), reserved)


def _service(fields: Fields) -> Service:
    methods = [
        Method(
            text_of(row, 1),
            text_of(row, 2),
            text_of(row, 3),
            bool(int_of(row, 5)),
            bool(int_of(row, 6)),
            read_options(row, 4, options.METHOD),
        )
        for row in map(read, fields.get(2, ()))
    ]
    return Service(text_of(fields, 1), methods, read_options(fields, 3, options.SERVICE))
