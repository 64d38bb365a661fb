"""Reads and writes messages of Protobuf by their schema. Values have the names of the fields, as in the .proto file."""

from __future__ import annotations

import base64
import binascii
import struct
from collections.abc import Iterable
from typing import Any, Final, TypeAlias

from klamm.kproto.codec_writer import write_uvarint
from klamm.schemas.protobuf.names import types_of
from klamm.schemas.protobuf.parser import parse_proto
from klamm.schemas.protobuf.tree import SCALARS, Enum, Field, File, Message, Type

_VARINT, _FIXED64, _BYTES, _GROUP, _GROUP_END, _FIXED32 = range(6)
_FORMATS: Final = {
    "double": "<d",
    "float": "<f",
    "fixed32": "<I",
    "fixed64": "<Q",
    "sfixed32": "<i",
    "sfixed64": "<q",
}
_RANGES: Final = {
    "int32": (-1 << 31, 1 << 31),
    "sint32": (-1 << 31, 1 << 31),
    "uint32": (0, 1 << 32),
    "int64": (-1 << 63, 1 << 63),
    "sint64": (-1 << 63, 1 << 63),
    "uint64": (0, 1 << 64),
}
_DEPTH_MAX: Final = 100
_KNOWN_TYPES: Final = """
syntax = "proto3"; package google.protobuf;
message Timestamp { int64 seconds = 1; int32 nanos = 2; }
message Duration { int64 seconds = 1; int32 nanos = 2; }
message DoubleValue { double value = 1; }
message FloatValue { float value = 1; }
message Int64Value { int64 value = 1; }
message UInt64Value { uint64 value = 1; }
message Int32Value { int32 value = 1; }
message UInt32Value { uint32 value = 1; }
message BoolValue { bool value = 1; }
message StringValue { string value = 1; }
message BytesValue { bytes value = 1; }
message Any { string type_url = 1; bytes value = 2; }
message Empty {}
message FieldMask { repeated string paths = 1; }
message Struct { map<string, Value> fields = 1; }
message ListValue { repeated Value values = 1; }
enum NullValue { NULL_VALUE = 0; }
message Value {
  oneof kind {
    NullValue null_value = 1; double number_value = 2; string string_value = 3;
    bool bool_value = 4; Struct struct_value = 5; ListValue list_value = 6;
  }
}
"""
"""Types that schemas can use without a reference."""

Json: TypeAlias = dict[str, Any]


class ProtobufDataError(ValueError):
    """Data that does not match its schema."""


class ProtobufCodec:
    """For values as Confluent's serializers write them: the path to the message in its file, then the message."""

    def __init__(self, file: File, referenced: Iterable[File]) -> None:
        self._file = file
        self._types: dict[str, Type] = {}
        for known in (parse_proto(_KNOWN_TYPES), *referenced, file):
            self._types.update(types_of(known))

    def read(self, data: bytes) -> Any:
        """Raises ProtobufDataError."""
        try:
            path, position = _read_path(data)
            name, message = self._message_at(path)
            return self._read(message, name, data[position:], 0)
        except ProtobufDataError:
            raise
        except (IndexError, struct.error, ValueError) as error:
            raise ProtobufDataError(f"the data does not match its Protobuf schema: {error}") from None

    def write(self, value: Any, like: bytes = b"\0") -> bytes:
        """Encode a JSON value as the same message as in `like`; the first one of the file by default.

        Raises ProtobufDataError.
        """
        try:
            path, position = _read_path(like)
        except IndexError:
            path, position = [0], 0
        name, message = self._message_at(path)
        return (like[:position] or b"\0") + self._write(message, name, value, "value")

    def _message_at(self, path: list[int]) -> tuple[str, Message]:
        messages, names = self._file.messages, [self._file.package] if self._file.package else []
        message = None
        for index in path:
            if not 0 <= index < len(messages):
                raise ProtobufDataError(f"the schema has no message {index}")
            message = messages[index]
            messages = message.messages
            names.append(message.name)
        if message is None:
            raise ProtobufDataError("the data names no message")
        return ".".join(names), message

    def _type(self, name: str, scope: str) -> tuple[str, Type]:
        if name.startswith("."):
            scope, name = "", name[1:]
        while True:
            full_name = f"{scope}.{name}" if scope else name
            if full_name in self._types:
                return full_name, self._types[full_name]
            if not scope:
                raise ProtobufDataError(f"the type {name} is unknown")
            scope = scope.rpartition(".")[0]

    # -- reading

    def _read(self, message: Message, name: str, data: bytes, depth: int) -> Json:
        if depth > _DEPTH_MAX:
            raise ProtobufDataError("messages are nested too deeply")
        fields = {field.number: field for field in message.all_fields()}
        value: Json = {}
        position = 0
        while position < len(data):
            tag, position = _read_varint(data, position)
            raw, position = _read_raw(data, position, tag & 7)
            field = fields.get(tag >> 3)
            if field is None:
                value[str(tag >> 3)] = raw if isinstance(raw, int) else base64.b64encode(raw).decode()
            elif field.type == "map":
                key, item = self._entry(field, name, raw, depth)
                value.setdefault(field.name, {})[str(key).lower() if isinstance(key, bool) else str(key)] = item
            elif field.label == "repeated":
                value.setdefault(field.name, []).extend(self._items(field.type, name, raw, depth))
            else:
                value[field.name] = self._value(field.type, name, raw, depth)
        return value

    def _items(self, type_name: str, scope: str, raw: int | bytes, depth: int) -> list[Any]:
        """One element, or several that are packed."""
        is_enum = type_name not in SCALARS and isinstance(self._type(type_name, scope)[1], Enum)
        if isinstance(raw, int) or (type_name in ("string", "bytes") or (type_name not in SCALARS and not is_enum)):
            return [self._value(type_name, scope, raw, depth)]
        items, position = [], 0
        kind = _VARINT if is_enum else _wire_type(type_name)
        while position < len(raw):
            item, position = _read_raw(raw, position, kind)
            items.append(self._value(type_name, scope, item, depth))
        return items

    def _entry(self, field: Field, scope: str, raw: int | bytes, depth: int) -> tuple[Any, Any]:
        entry = Message("", [Field("key", 1, field.key), Field("value", 2, field.value)])
        if isinstance(raw, int):
            raise ProtobufDataError(f"{field.name} is not a map")
        found = self._read(entry, scope, raw, depth + 1)
        return found.get("key", 0 if field.key != "string" else ""), found.get("value")

    def _value(self, type_name: str, scope: str, raw: int | bytes, depth: int) -> Any:
        if type_name not in SCALARS:
            full_name, found = self._type(type_name, scope)
            if isinstance(found, Enum):
                return next((item.name for item in found.values if item.number == _signed(raw, 32)), raw)
            if isinstance(raw, int):
                raise ProtobufDataError(f"{full_name} is not a number")
            return self._read(found, full_name, raw, depth + 1)
        if type_name in ("string", "bytes"):
            if isinstance(raw, int):
                raise ProtobufDataError(f"a number in place of {type_name}")
            return raw.decode() if type_name == "string" else base64.b64encode(raw).decode()
        if type_name in _FORMATS:
            wanted = _FORMATS[type_name]
            if isinstance(raw, int):
                raise ProtobufDataError(f"a number in another form than {type_name}")
            return struct.unpack(wanted, raw)[0]
        if type_name == "bool":
            return raw != 0
        if type_name.startswith("sint"):
            number = _signed(raw, 65)
            return (number >> 1) ^ -(number & 1)
        if type_name.startswith("uint"):
            return raw
        return _signed(raw, 32 if type_name == "int32" else 64)

    # -- writing

    def _write(self, message: Message, name: str, value: Any, path: str) -> bytes:
        if not isinstance(value, dict):
            raise ProtobufDataError(f"{path}: expected an object for {name}")
        fields = {field.name: field for field in message.all_fields()}
        out = bytearray()
        for key, item in value.items():
            field, where = fields.get(key), f"{path}.{key}"
            if field is None:
                raise ProtobufDataError(f"{path}: {name} has no field {key}")
            if field.type == "map":
                if not isinstance(item, dict):
                    raise ProtobufDataError(f"{where}: expected an object")
                for map_key, map_value in item.items():
                    entry = Message("entry", [Field("key", 1, field.key), Field("value", 2, field.value)])
                    typed = {"key": _map_key(field.key, map_key, where), "value": map_value}
                    _put(out, field.number, _BYTES, self._write(entry, name, typed, where))
            elif field.label == "repeated":
                if not isinstance(item, list):
                    raise ProtobufDataError(f"{where}: expected a list")
                for index, element in enumerate(item):
                    _put(out, field.number, *self._encoded(field.type, name, element, f"{where}[{index}]"))
            elif item is not None:
                _put(out, field.number, *self._encoded(field.type, name, item, where))
        return bytes(out)

    def _encoded(self, type_name: str, scope: str, value: Any, path: str) -> tuple[int, int | bytes]:
        """The wire type, and a number or bytes."""
        if type_name not in SCALARS:
            full_name, found = self._type(type_name, scope)
            if isinstance(found, Enum):
                number = next((item.number for item in found.values if item.name == value), value)
                if isinstance(number, int):
                    return _VARINT, number
                raise ProtobufDataError(f"{path}: {full_name} has no value {value}")
            return _BYTES, self._write(found, full_name, value, path)
        is_number = isinstance(value, int | float) and not isinstance(value, bool)
        if type_name == "string" and isinstance(value, str):
            return _BYTES, value.encode("utf-8", "replace")
        if type_name == "bytes" and isinstance(value, str):
            try:
                return _BYTES, binascii.a2b_base64(value, strict_mode=True)
            except ValueError:
                raise ProtobufDataError(f"{path}: bytes must be in base64") from None
        if type_name == "bool" and isinstance(value, bool):
            return _VARINT, int(value)
        if type_name in _FORMATS and is_number:
            try:
                return _wire_type(type_name), struct.pack(_FORMATS[type_name], value)
            except (struct.error, OverflowError):
                pass
        elif type_name in _RANGES and isinstance(value, int) and is_number:
            low, high = _RANGES[type_name]
            if low <= value < high:
                return _VARINT, (value << 1) ^ (value >> 63) if type_name.startswith("sint") else value
        raise ProtobufDataError(f"{path}: expected {type_name}, not {str(value)[:100]!r}")


def _wire_type(type_name: str) -> int:
    wanted = _FORMATS.get(type_name)
    return _VARINT if wanted is None else _FIXED64 if struct.calcsize(wanted) == 8 else _FIXED32


def _map_key(type_name: str, text: str, path: str) -> Any:
    if type_name == "string":
        return text
    if type_name == "bool" and text in ("true", "false"):
        return text == "true"
    try:
        return int(text)
    except ValueError:
        raise ProtobufDataError(f"{path}: the key {text[:100]!r} is not {type_name}") from None


def _read_path(data: bytes) -> tuple[list[int], int]:
    """The indexes of a message in its file, nested ones after their parents. One zero byte is the first message."""
    count, position = _read_varint(data, 0)
    if count == 0:
        return [0], position
    path = []
    for _ in range(min(count >> 1, _DEPTH_MAX)):
        index, position = _read_varint(data, position)
        path.append(index >> 1)
    return path, position


def _read_varint(data: bytes, position: int) -> tuple[int, int]:
    value = shift = 0
    while shift < 70:
        byte = data[position]
        position += 1
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            return value & 0xFFFFFFFFFFFFFFFF, position
        shift += 7
    raise ProtobufDataError("an invalid number")


def _read_raw(data: bytes, position: int, kind: int) -> tuple[int | bytes, int]:
    """A number, or the bytes of any other value."""
    if kind == _VARINT:
        return _read_varint(data, position)
    if kind == _BYTES:
        size, position = _read_varint(data, position)
    elif kind in (_FIXED64, _FIXED32):
        size = 8 if kind == _FIXED64 else 4
    else:
        raise ProtobufDataError(f"wire type {kind}")
    if size > len(data) - position:
        raise ProtobufDataError(f"{size} bytes expected, but only {len(data) - position} are left")
    return data[position : position + size], position + size


def _signed(raw: int | bytes, bits: int) -> int:
    if not isinstance(raw, int):
        raise ProtobufDataError("bytes in place of a number")
    raw &= (1 << bits) - 1
    return raw - (1 << bits) if raw >> (bits - 1) else raw


def _put(out: bytearray, number: int, kind: int, value: int | bytes) -> None:
    out += write_uvarint(number << 3 | kind)
    if isinstance(value, int):
        out += write_uvarint(value & 0xFFFFFFFFFFFFFFFF)
        return
    if kind == _BYTES:
        out += write_uvarint(len(value))
    out += value
