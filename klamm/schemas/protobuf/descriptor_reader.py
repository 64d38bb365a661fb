"""Reads a FileDescriptorProto, the form in which some clients register their schemas."""

from __future__ import annotations

import base64
import binascii
import re
from typing import Any

from google.protobuf.descriptor_pb2 import DescriptorProto, FieldDescriptorProto, FileDescriptorProto
from google.protobuf.message import DecodeError

from klamm.schemas.parsed import InvalidSchemaError
from klamm.schemas.protobuf.options import new_file, read_options, text_of
from klamm.schemas.protobuf.strings import escaped
from klamm.schemas.protobuf.tree import (
    Enum,
    EnumValue,
    Extend,
    Extensions,
    Field,
    File,
    Import,
    Message,
    Method,
    OneOf,
    Option,
    Range,
    Service,
    camel_case,
)


def read_descriptor(text: str, *, is_former: bool = False) -> File:
    """Parse a base64-encoded descriptor. Raises InvalidSchemaError.

    If `is_former` is set, it is read for the former text format (see `ParsedSchema.former_text`).
    """
    try:
        data = base64.b64decode(re.sub(r"\s", "", text), altchars=b"-_" if "-" in text or "_" in text else None)
    except binascii.Error as error:
        raise InvalidSchemaError(f"neither a .proto file nor a descriptor in base64: {error}") from None
    return read_file(data, is_former=is_former)


def read_file(data: bytes, *, is_former: bool = False) -> File:
    proto = new_file()
    try:
        proto.ParseFromString(data)
        return _Reader(proto, is_former).file()
    except (DecodeError, UnicodeDecodeError):
        raise InvalidSchemaError("invalid descriptor: it is cut off, damaged or nested too deeply") from None


class _Reader:
    def __init__(self, proto: FileDescriptorProto, is_former: bool) -> None:
        self._proto, self._is_former = proto, is_former
        self._is_proto3 = proto.syntax == "proto3"

    def file(self) -> File:
        proto = self._proto
        if proto.syntax == "editions":
            raise InvalidSchemaError("edition is not currently supported")
        kinds = dict.fromkeys(proto.weak_dependency, "weak") | dict.fromkeys(proto.public_dependency, "public")
        return File(
            text_of(proto.syntax),
            text_of(proto.package),
            [Import(text_of(path), kinds.get(index, "")) for index, path in enumerate(proto.dependency)],
            self._options(proto),
            [self._message(message) for message in proto.message_type],
            [self._enum(enum) for enum in proto.enum_type],
            self._extends(proto),
            [self._service(service) for service in proto.service],
        )

    def _options(self, owner: Any) -> list[Option]:
        return read_options(owner.options, self._is_former) if owner.HasField("options") else []

    def _message(self, proto: DescriptorProto) -> Message:
        message = Message(text_of(proto.name), options=self._options(proto))
        message.messages = [self._message(inner) for inner in proto.nested_type]
        one_ofs = [OneOf(text_of(one_of.name)) for one_of in proto.oneof_decl]
        for row in proto.field:
            field = self._field(row)
            if row.HasField("oneof_index") and 0 <= row.oneof_index < len(one_ofs) and not row.proto3_optional:
                field.label = ""
                one_ofs[row.oneof_index].fields.append(field)
            else:
                message.fields.append(field)
        # Drop the synthetic oneofs of optional fields.
        message.one_ofs = [one_of for one_of in one_ofs if one_of.fields]
        message.enums = [self._enum(enum) for enum in proto.enum_type]
        message.extends = self._extends(proto)
        message.extensions = [Extensions([_range(item, 1)], self._options(item)) for item in proto.extension_range]
        message.reserved = _reserved(proto, 1)
        if self._is_former:
            _remove_entries(message)
        return message

    def _field(self, row: FieldDescriptorProto) -> Field:
        kind = row.Type.Name(row.type).removeprefix("TYPE_").lower()
        label = row.Label.Name(row.label).removeprefix("LABEL_").lower()
        if self._is_proto3 and label != "repeated" and not row.proto3_optional:
            label = ""
        field = Field(text_of(row.name), row.number, text_of(row.type_name) or kind, label, options=self._options(row))
        if row.HasField("default_value") and (self._is_former or not self._is_proto3):
            default = text_of(row.default_value)
            if kind == "bytes":
                default = f'"{default}"'  # already escaped
            field.options.append(Option("default", escaped(default) if kind == "string" else default))
        if row.HasField("json_name") and not (self._is_former and row.json_name == camel_case(field.name)):
            field.options.append(Option("json_name", escaped(text_of(row.json_name))))
        return field

    def _extends(self, owner: FileDescriptorProto | DescriptorProto) -> list[Extend]:
        extends: dict[str, Extend] = {}
        for row in owner.extension:
            extends.setdefault(row.extendee, Extend(text_of(row.extendee))).fields.append(self._field(row))
        return list(extends.values())

    def _enum(self, proto: Any) -> Enum:
        values = [EnumValue(text_of(row.name), row.number, self._options(row)) for row in proto.value]
        return Enum(text_of(proto.name), values, self._options(proto), _reserved(proto, 0))

    def _service(self, proto: Any) -> Service:
        methods = [
            Method(
                text_of(row.name),
                text_of(row.input_type),
                text_of(row.output_type),
                row.client_streaming,
                row.server_streaming,
                self._options(row),
            )
            for row in proto.method
        ]
        return Service(text_of(proto.name), methods, self._options(proto))


def _range(proto: Any, past_end: int) -> Range:
    return Range(proto.start, proto.end - past_end, is_single=proto.start == proto.end - past_end)


def _reserved(proto: Any, past_end: int) -> list[list[Range | str]]:
    items: list[Range | str] = [_range(item, past_end) for item in proto.reserved_range]
    return [[item] for item in items + [text_of(name) for name in proto.reserved_name]]


def _remove_entries(message: Message) -> None:
    entries = {inner.name: inner for inner in message.messages if inner.is_map_entry()}
    message.messages = [inner for inner in message.messages if inner.name not in entries]
    for field in message.fields:
        entry = entries.get(field.type.rpartition(".")[2]) if field.label == "repeated" else None
        if entry is not None:
            field.label, field.type, field.key, field.value = "", "map", entry.fields[0].type, entry.fields[1].type
