"""Writes a .proto file as a FileDescriptorProto, which some clients prefer to the text."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from google.protobuf.descriptor_pb2 import DescriptorProto, FieldDescriptorProto, FileDescriptorProto

from klamm.schemas.parsed import InvalidSchemaError
from klamm.schemas.protobuf.names import TypeResolver, joined
from klamm.schemas.protobuf.options import new_file, write_options
from klamm.schemas.protobuf.strings import unescaped, without_quotes
from klamm.schemas.protobuf.tree import SCALARS, Enum, Extend, Field, Message, Range, Service, entry_of

_FILE_NAME: Final = "default"


def descriptor(names: TypeResolver) -> bytes:
    """Serialize a file's descriptor as Confluent's registry does. Raises InvalidSchemaError.

    Type names are kept as they are written in the file, not fully qualified.
    """
    try:
        return _Writer(names).file().SerializeToString()
    except ValueError as error:
        raise InvalidSchemaError(f"the schema has no descriptor: {error}") from None


class _Writer:
    def __init__(self, names: TypeResolver) -> None:
        self._file, self._names = names.file, names

    def file(self) -> FileDescriptorProto:
        file = self._file
        target = new_file()
        target.name = _FILE_NAME
        if file.package:
            target.package = file.package
        if file.syntax:
            target.syntax = file.syntax
        for item in file.kept_imports():
            if self._names.imported(item.path) is not None:  # a client could not load an unresolved import
                if item.kind:
                    target.public_dependency.append(len(target.dependency))
                target.dependency.append(item.path)
        for message in file.messages:
            self._message(message, target.message_type.add(), file.package)
        for enum in file.enums:
            _enum(enum, target.enum_type.add())
        for service in file.services:
            _service(service, target.service.add())
        self._extends(file.extends, target, file.package)
        write_options(file.options, target)
        return target

    def _message(self, message: Message, target: DescriptorProto, scope: str) -> None:
        scope, target.name = joined(scope, message.name), message.name
        for inner in message.messages:
            self._message(inner, target.nested_type.add(), scope)
        for enum in message.enums:
            _enum(enum, target.enum_type.add())
        for one_of in message.one_ofs:
            _one_of(target, one_of.name, [self._field(field, target.field.add(), scope) for field in one_of.fields])
        for field in message.fields:
            row = self._field(field, target.field.add(), scope)
            if field.type == "map":
                entry = entry_of(field)
                entry.name = row.type_name
                self._message(entry, target.nested_type.add(), scope)
            elif field.label == "optional" and self._file.syntax == "proto3":
                row.proto3_optional = True
                _one_of(target, f"_{field.name}", [row])
        for statement in message.extensions:
            for item in statement.ranges:
                added = target.extension_range.add(start=item.start, end=item.end + 1)
                added.options.SetInParent()
                write_options(statement.options, added)
        _reserved(message.reserved, target, 1)
        self._extends(message.extends, target, scope)
        write_options(message.options, target)

    def _extends(self, extends: Iterable[Extend], target: Any, scope: str) -> None:
        for extend in extends:
            for field in extend.fields:
                self._field(field, target.extension.add(extendee=extend.name), scope)

    def _field(self, field: Field, target: FieldDescriptorProto, scope: str) -> FieldDescriptorProto:
        target.name, target.number = field.name, field.number
        if label := "repeated" if field.type == "map" else field.label:
            target.label = FieldDescriptorProto.Label.Value(f"LABEL_{label.upper()}")
        if field.type == "map":
            words = field.name.split("_")
            target.type_name = ("".join(map(str.capitalize, words)) if words[1:] else field.name) + "Entry"
        elif field.type in SCALARS:
            target.type = FieldDescriptorProto.Type.Value(f"TYPE_{field.type.upper()}")
        else:
            resolved = self._names.find(field.type, scope)
            target.type_name = f".{resolved.name}" if resolved and field.type.startswith(".") else field.type
            if resolved is not None:
                target.type = target.TYPE_ENUM if isinstance(resolved.type, Enum) else target.TYPE_MESSAGE
        if (default := field.option("default")) is not None:
            # In a descriptor, a bytes default keeps its escapes.
            target.default_value = without_quotes(default) if field.type == "bytes" else unescaped(default)
        if (json_name := field.option("json_name")) is not None:
            target.json_name = unescaped(json_name)
        write_options(field.options, target)
        return target


def _one_of(target: DescriptorProto, name: str, fields: Iterable[FieldDescriptorProto]) -> None:
    for field in fields:
        field.oneof_index, field.label = len(target.oneof_decl), field.LABEL_OPTIONAL
    target.oneof_decl.add(name=name).options.SetInParent()


def _reserved(statements: list[list[Range | str]], target: Any, past_end: int) -> None:
    for item in (item for statement in statements for item in statement):
        if isinstance(item, str):
            target.reserved_name.append(item)
        else:
            target.reserved_range.add(start=item.start, end=item.end + past_end)


def _enum(enum: Enum, target: Any) -> None:
    target.name = enum.name
    for value in enum.values:
        write_options(value.options, target.value.add(name=value.name, number=value.number))
    _reserved(enum.reserved, target, 0)
    write_options(enum.options, target)


def _service(service: Service, target: Any) -> None:
    target.name = service.name
    for method in service.methods:
        row = target.method.add(name=method.name, input_type=method.request, output_type=method.response)
        row.client_streaming, row.server_streaming = method.streams_requests, method.streams_responses
        write_options(method.options, row)
    write_options(service.options, target)
