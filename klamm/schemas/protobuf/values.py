"""Converts Protobuf values between bytes and JSON, using the protobuf library.

klamm walks nested messages itself, so that it can charge the work budget and report the path of an error.

The output differs from the standard JSON mapping: it has the .proto field names, 64-bit integers as numbers, and
unknown fields under their field number. In the input, a well-known type can also be given as an ordinary message, such
as `{"seconds": 5}`.
"""

from __future__ import annotations

import base64
import re
from functools import lru_cache, partial
from operator import attrgetter
from typing import Any, Final

from google.protobuf import json_format
from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.descriptor_pb2 import FieldDescriptorProto
from google.protobuf.empty_pb2 import Empty
from google.protobuf.message import Error, Message
from google.protobuf.message_factory import GetMessageClass
from google.protobuf.unknown_fields import UnknownFieldSet

from klamm.schemas.budget import CHARACTERS_PER_ITEM, enter, leave, spend
from klamm.schemas.exact_json import FromObject, Number, decimal_of, write_exact
from klamm.schemas.json_matching import json_matches
from klamm.schemas.values import (
    MismatchError,
    expected,
    is_same_scalar,
    real_number,
    shown_real,
    whole_number,
    with_native_bytes,
)
from klamm.tuples import NamedTuple

_ANY, _VALUE, _STRUCT, _LIST = (f"google.protobuf.{name}" for name in ("Any", "Value", "Struct", "ListValue"))
_NULL: Final = "google.protobuf.NullValue"
_WRAPPED: Final = ("Double", "Float", "Int64", "UInt64", "Int32", "UInt32", "Bool", "String", "Bytes")
_WRAPPERS: Final = frozenset(f"google.protobuf.{name}Value" for name in _WRAPPED)
_EXAMPLES: Final[dict[str, Any]] = {
    "google.protobuf.Timestamp": "2026-01-01T00:00:00Z",
    "google.protobuf.Duration": "1s",
    "google.protobuf.FieldMask": "name",
    _ANY: {},
    _VALUE: "text",
    _STRUCT: {"key": "text"},
    _LIST: ["text"],
}
_WELL_KNOWN: Final = _WRAPPERS | _EXAMPLES.keys()
"""The well-known types, which have a special JSON mapping."""
_KINDS: Final = frozenset(f"{name}_value" for name in ("null", "number", "string", "bool", "struct", "list"))
_REALS: Final = (FieldDescriptor.CPPTYPE_FLOAT, FieldDescriptor.CPPTYPE_DOUBLE)
_INTEGERS: Final = {
    FieldDescriptor.CPPTYPE_INT32: range(-1 << 31, 1 << 31),
    FieldDescriptor.CPPTYPE_INT64: range(-1 << 63, 1 << 63),
    FieldDescriptor.CPPTYPE_UINT32: range(1 << 32),
    FieldDescriptor.CPPTYPE_UINT64: range(1 << 64),
}
_SURROGATE: Final = re.compile(r"[\ud800-\udfff]")
_BASE64: Final = re.compile(r"[A-Za-z0-9+/_-]*+={0,2}")
_NUMBER: Final = attrgetter("number")
_UNCOUNTED_BYTES: Final = 1024
_EXAMPLE_LEVELS: Final = 4
_FAILURES: Final = (json_format.Error, Error, ValueError, TypeError, OverflowError)
"""The exceptions that the protobuf library raises for a value that it cannot convert."""


class ProtobufCodec:
    """The `Codec` for one Protobuf message."""

    def __init__(self, descriptor: Descriptor) -> None:
        self.descriptor, self.name = descriptor, descriptor.full_name

    def parsed(self, data: bytes) -> Message:
        """Return the library's object for a value. Raises the library's Error."""
        return _parsed(self.descriptor, data)

    def read(self, data: bytes, *, is_readable: bool) -> Any:
        try:
            return _shown(_parsed(self.descriptor, data), is_readable)
        except Error as error:
            reason = str(error).replace(Empty.DESCRIPTOR.full_name, self.name)  # large data is first parsed as Empty
            raise ValueError(f"the data does not match its Protobuf schema: {reason}") from None

    def write(self, value: Any, *, is_standard: bool = False) -> bytes:
        return _serialized(self.descriptor, value)

    def write_passed(self, value: Any) -> tuple[bytes, str]:
        return with_native_bytes(self.write, value), ""

    def matches(self, data: bytes, wanted: Any) -> bool:
        try:
            message = _parsed(self.descriptor, data)
            return with_native_bytes(lambda form: _matches(message, form), wanted)
        except Error as error:
            raise ValueError(f"the data does not match its Protobuf schema: {error}") from None

    def check_filter(self, wanted: Any) -> None:
        self.matches(b"", wanted)  # an empty message has every field, with its default

    def example(self) -> Any:
        return _example(self.descriptor, ())


def _is_repeated(field: Any) -> bool:
    return bool(field.is_repeated if hasattr(field, "is_repeated") else field.label == field.LABEL_REPEATED)


class _MapEntry(NamedTuple):
    """The field descriptors of a map's keys and values."""

    key: Any
    value: Any


def _entry_of(field: Any) -> _MapEntry | None:
    """Return the fields of a map's entries, or None if the field is not a map."""
    entry = field.message_type
    if entry is None or not entry.GetOptions().map_entry:
        return None
    return _MapEntry(key=entry.fields_by_number[1], value=entry.fields_by_number[2])


class _Field(NamedTuple):
    """A field's descriptor with the facts that each value needs, because asking the library for them is slow."""

    descriptor: Any
    name: str
    """The name in JSON."""
    entry: _MapEntry | None
    is_repeated: bool
    has_presence: bool


def _facts(field: Any) -> _Field:
    name = f"[{field.full_name}]" if field.is_extension else field.name
    return _Field(field, name, _entry_of(field), _is_repeated(field), field.has_presence)


@lru_cache(maxsize=256)
def _fields_of(descriptor: Descriptor) -> dict[str, _Field]:
    """Return a message's fields without its extensions, by name and in the order of their numbers."""
    return {field.name: _facts(field) for field in sorted(descriptor.fields, key=_NUMBER)}


def _inner_type(outer: Descriptor, url: str) -> Descriptor | None:
    """Resolve the type URL of an Any, or return None if the schema lacks that type."""
    try:
        inner: Descriptor = outer.file.pool.FindMessageTypeByName(url.rpartition("/")[2])
    except (KeyError, ValueError, SystemError):  # SystemError is raised for a lone surrogate
        return None
    return inner


# -- reading


def _parsed(descriptor: Descriptor, data: bytes) -> Message:
    spend(len(data) // CHARACTERS_PER_ITEM)
    if len(data) > _UNCOUNTED_BYTES:
        _count(descriptor, UnknownFieldSet(Empty.FromString(data)))
    return GetMessageClass(descriptor).FromString(data)


def _count(descriptor: Descriptor, fields: Any) -> None:
    """Charge the work budget for all nested messages before the library allocates them.

    This is needed because a small value can have very many messages: an empty message takes only two bytes.
    """
    spend(1 + len(descriptor.fields) // 8)
    enter()
    for wire_field in fields:
        field = descriptor.fields_by_number.get(wire_field.field_number)
        if field is not None and field.message_type is not None and not isinstance(data := wire_field.data, int):
            _count(field.message_type, UnknownFieldSet(Empty.FromString(data)) if isinstance(data, bytes) else data)
    leave()


def _shown(message: Message, is_readable: bool) -> Any:
    enter()
    try:
        if is_readable and message.DESCRIPTOR.full_name in _WELL_KNOWN:
            return _shown_well_known(message)
        return _shown_fields(message, is_readable)
    finally:
        leave()


def _shown_fields(message: Any, is_readable: bool) -> dict[str, Any]:
    shown: dict[str, Any] = {}
    for (field, name, entry, is_repeated, _), value in _listed(message, is_readable):
        if len(name) >= CHARACTERS_PER_ITEM:
            spend(len(name) // CHARACTERS_PER_ITEM)
        if entry:
            keys = {str(key).lower() if isinstance(key, bool) else str(key): key for key in sorted(value)}
            shown[name] = {text: _shown_item(entry.value, value[key], is_readable) for text, key in keys.items()}
        elif is_repeated:
            shown[name] = [_shown_item(field, item, is_readable) for item in value]
        else:
            shown[name] = _shown_item(field, value, is_readable)
    unknown = UnknownFieldSet(message)
    return shown | _unknown(unknown) if len(unknown) else shown


def _listed(message: Any, has_defaults: bool) -> list[tuple[_Field, Any]]:
    """Return the fields that are set, with their values. `has_defaults` adds those that cannot be unset."""
    fields, values = _fields_of(message.DESCRIPTOR), dict(message.ListFields())
    listed = []
    if has_defaults:
        spend(len(fields) // 8)
        for name, each in fields.items():
            if each.descriptor in values:
                listed.append((each, values.pop(each.descriptor)))
            elif not each.has_presence:
                listed.append((each, getattr(message, name)))
    for field, value in values.items():
        listed.append((_facts(field) if field.is_extension else fields[field.name], value))
    return listed


def _unknown(fields: Any) -> dict[str, Any]:
    by_number: dict[str, list[Any]] = {}
    for field in fields:
        spend()
        data = field.data
        item = base64.b64encode(data).decode() if isinstance(data, bytes) else data
        by_number.setdefault(str(field.field_number), []).append(
            item if isinstance(item, int | str) else _unknown(data)
        )
    return {number: items if len(items) > 1 else items[0] for number, items in by_number.items()}


def _shown_item(field: Any, item: Any, is_readable: bool) -> Any:
    spend()
    if field.message_type is not None:
        return _shown(item, is_readable)
    if field.enum_type is not None:
        symbol = field.enum_type.values_by_number.get(item)
        spend(len(symbol.name) // CHARACTERS_PER_ITEM if symbol else 0)
        return symbol.name if symbol else item
    if isinstance(item, bytes):
        if field.type == field.TYPE_STRING:
            raise ValueError(f"{field.full_name} is not UTF-8")
        return base64.b64encode(item).decode()
    return shown_real(item, is_single=field.type == field.TYPE_FLOAT) if isinstance(item, float) else item


def _shown_well_known(message: Any) -> Any:
    """Convert a well-known type to its standard JSON form.

    If that would lose data, as for a timestamp in the year 10000, return its fields like those of an ordinary message.
    """
    descriptor, plain = message.DESCRIPTOR, _shown_fields(message, False)
    if len(UnknownFieldSet(message)):
        return plain
    if descriptor.full_name in _WRAPPERS:
        return _shown_item(descriptor.fields[0], message.value, True)
    try:
        if descriptor.full_name != _ANY:
            standard = json_format.MessageToDict(message)
            is_same = _serialized(descriptor, standard) == message.SerializeToString(deterministic=True)
            return standard if is_same else plain
        if inner := _inner_type(descriptor, message.type_url):
            fields = _shown(_parsed(inner, message.value), True)
            return {"@type": message.type_url, **({"value": fields} if inner.full_name in _WELL_KNOWN else fields)}
    except _FAILURES:
        spend(0)  # re-raises if the failure was an exhausted budget
    return plain


# -- writing


def _serialized(descriptor: Descriptor, value: Any) -> bytes:
    message = GetMessageClass(descriptor)()
    _fill(message, value)
    try:
        return message.SerializeToString(deterministic=True)
    except Error as error:
        raise MismatchError(str(error)[:300]) from None


def _fill(message: Any, value: Any) -> None:
    descriptor = message.DESCRIPTOR
    enter(1 + len(descriptor.fields) // 8)
    try:
        if descriptor.full_name in _WELL_KNOWN and not _is_plain(descriptor.full_name, value):
            _fill_well_known(message, value)
        elif isinstance(value, dict):
            _fill_fields(message, value)
        else:
            raise expected(f"an object for {descriptor.full_name}", value)
    finally:
        leave()


def _is_plain(name: str, value: Any) -> bool:
    """Return whether a well-known type's JSON value is an ordinary message, such as `{"seconds": 5}`."""
    if not isinstance(value, dict):
        return False
    if name == _VALUE:
        return len(value) == 1 and value.keys() <= _KINDS
    if name == _STRUCT:
        fields = value.get("fields") if len(value) == 1 else None
        return isinstance(fields, dict) and bool(fields) and all(_is_plain(_VALUE, item) for item in fields.values())
    return name != _ANY or "@type" not in value


def _fill_well_known(message: Any, value: Any) -> None:
    descriptor = message.DESCRIPTOR
    if descriptor.full_name in _WRAPPERS:
        _set(message, _fields_of(descriptor)["value"], value)
    elif descriptor.full_name != _ANY:
        doubles = _with_doubles(value)
        try:
            json_format.ParseDict(doubles, message)
        except (*_FAILURES, AttributeError):
            raise expected(
                f"a {descriptor.name} such as {write_exact(_EXAMPLES[descriptor.full_name])}", value
            ) from None
    elif isinstance(value, dict) and (inner := _inner_type(descriptor, str(value["@type"]))):
        message.type_url, message.value = value["@type"], _serialized(inner, _content_of_any(inner, value))
    else:
        raise expected("an object whose @type is a message of the schema", value)


def _content_of_any(inner: Descriptor, value: dict[str, Any]) -> Any:
    fields = {name: item for name, item in value.items() if name != "@type"}
    is_wrapped = inner.full_name in _WELL_KNOWN and fields.keys() == {"value"}
    return fields["value"] if is_wrapped else fields


def _with_doubles(value: Any) -> Any:
    """Convert all numbers in a Struct's JSON to doubles."""
    spend()
    if not isinstance(value, dict | list):
        is_number = isinstance(value, int | float) and not isinstance(value, bool)
        return real_number(value, is_single=False) if is_number else value
    enter()
    try:
        if isinstance(value, list):
            return [_with_doubles(item) for item in value]
        return {name: _with_doubles(item) for name, item in value.items()}
    finally:
        leave()


def _fill_fields(message: Any, value: dict[str, Any]) -> None:
    descriptor, seen = message.DESCRIPTOR, dict[Any, str]()
    fields = _fields_of(descriptor)
    spend(len(value))
    for name, item in value.items():
        facts = fields.get(name) or _facts(_field(descriptor, name))
        field = facts.descriptor
        if item is None and _means_unset(field, item):
            continue
        if (other := seen.setdefault(field.containing_oneof or field, name)) != name:
            raise MismatchError(f"{descriptor.full_name} can have only one of {other} and {name}")
        try:
            _set(message, facts, item)
        except MismatchError as error:
            raise error.at(name) from None


def _means_unset(field: Any, item: Any) -> bool:
    """Return whether a JSON value leaves a field unset. That is so for null, unless the field's type can hold it."""
    is_value = field.message_type is not None and field.message_type.full_name == _VALUE
    is_null = field.enum_type is not None and field.enum_type.full_name == _NULL
    return item is None and (_is_repeated(field) or not (is_value or is_null))


def _field(descriptor: Any, name: str) -> Any:
    try:
        if name.isascii() and name.startswith("[") and name.endswith("]"):
            field = descriptor.file.pool.FindExtensionByName(name[1:-1])
            if field.containing_type is descriptor:
                return field
        if name.isidentifier() and (field := descriptor.fields_by_name.get(name)):
            return field
        spend(len(descriptor.fields) // 8)
        return next(field for field in descriptor.fields if field.json_name == name)
    except (KeyError, StopIteration, ValueError):
        raise MismatchError(f"{descriptor.full_name} has no field {name[:100]}") from None


def _set(message: Any, facts: _Field, value: Any) -> None:
    field, name, entry, is_repeated, _ = facts
    if not is_repeated and field.message_type is None:
        if field.is_extension:
            message.Extensions[field] = _scalar(field, value)
        else:
            setattr(message, name, _scalar(field, value))
        return
    target = message.Extensions[field] if field.is_extension else getattr(message, name)
    if not is_repeated:
        target.SetInParent()
        _fill(target, value)
        return
    if not isinstance(value, dict if entry else list):
        raise expected("an object" if entry else "a list", value)
    spend(len(value))
    step: Any
    for step, item in value.items() if isinstance(value, dict) else enumerate(value):
        try:
            if not entry and field.message_type is None:
                target.append(_scalar(field, item))
            elif not entry:
                _fill(target.add(), item)
            elif entry.value.message_type is None:
                target[_map_key(entry.key, step)] = _scalar(entry.value, item)
            else:
                _fill(target[_map_key(entry.key, step)], item)
        except MismatchError as error:
            raise error.at(step) from None


def _map_key(field: Any, text: str) -> Any:
    return _scalar(field, {"true": True, "false": False}.get(text, text) if field.type == field.TYPE_BOOL else text)


def _scalar(field: Any, value: Any) -> Any:
    """Convert a JSON value to the value of a scalar field.

    The library's `json_format` is not used, because it rounds 9007199254740993.0 and skips invalid base64 characters.
    """
    kind, is_text = field.cpp_type, isinstance(value, str)
    if kind == FieldDescriptor.CPPTYPE_ENUM:
        return _enum_number(field.enum_type, value)
    if kind in _REALS or kind in _INTEGERS:
        number = value
        if is_text and len(value) < 400 and decimal_of(value) is not None:
            number = Number(value)
        if kind in _REALS:
            return real_number(number, is_single=kind == field.CPPTYPE_FLOAT)
        if (whole := number if type(number) is int else whole_number(number)) is not None and whole in _INTEGERS[kind]:
            return whole
    elif field.type == field.TYPE_BYTES:
        if isinstance(value, bytes):
            return value
        if isinstance(value, FromObject):  # a UUID or a date would pass for base64
            raise expected("bytes", value.source)
        if is_text and _BASE64.fullmatch(value) and len(value.rstrip("=")) % 4 != 1:
            return base64.urlsafe_b64decode(f"{value}==")
        raise expected("bytes in base64", value)
    elif field.type == field.TYPE_BOOL and isinstance(value, bool):
        return value
    elif field.type == field.TYPE_STRING and is_text and (value.isascii() or not _SURROGATE.search(value)):
        return str(value)
    raise expected(FieldDescriptorProto.Type.Name(field.type).removeprefix("TYPE_").lower(), value)


def _enum_number(enum: Any, value: object) -> int:
    """Return the number of an enum value, which JSON gives as a name, a number, or a string of digits."""
    if value is None and enum.full_name == _NULL:
        return 0
    if isinstance(value, str) and value.isascii() and value in enum.values_by_name:
        return int(enum.values_by_name[value].number)
    if isinstance(value, str) and re.fullmatch("-?[0-9]+", value):
        number = whole_number(Number(value))
    else:
        number = whole_number(value)
    if number is not None and _has_number(enum, number):
        return number
    raise expected(f"one of {', '.join(symbol.name for symbol in list(enum.values)[:50])}", value)


def _has_number(enum: Any, number: int) -> bool:
    """Return whether an enum accepts a number. An open enum accepts any int32."""
    if number not in _INTEGERS[FieldDescriptor.CPPTYPE_INT32]:
        return False
    return not enum.is_closed or number in enum.values_by_number


# -- matching


def _matches(message: Any, wanted: Any) -> bool:
    """Compare the fields that `wanted` names. Each one is compared, so that a misfit in any of them is noticed."""
    descriptor = message.DESCRIPTOR
    if descriptor.full_name in _WELL_KNOWN:
        return _well_known_matches(message, wanted)
    if not isinstance(wanted, dict):
        raise expected(f"an object for {descriptor.full_name}", wanted)
    results = []
    for name, item in wanted.items():
        if name.isdecimal():
            results.append(json_matches(_unknown(UnknownFieldSet(message)), {name: item}))
            continue
        field = _field(descriptor, name)
        try:
            results.append(_field_matches(message, field, item))
        except MismatchError as error:
            raise error.at(name) from None
    return all(results)


def _well_known_matches(message: Any, wanted: Any) -> bool:
    descriptor = message.DESCRIPTOR
    if descriptor.full_name == _ANY and isinstance(wanted, dict):
        inner = _inner_type(descriptor, message.type_url)
        if inner is not None and not wanted.keys() & {"type_url", "typeUrl"}:
            is_same_type = wanted.get("@type", message.type_url) == message.type_url
            return is_same_type and _matches(_parsed(inner, message.value), _content_of_any(inner, wanted))
    other = type(message)()
    _fill(other, wanted)
    return json_matches(_shown(message, True), _shown(other, True))


def _field_matches(message: Any, field: Any, wanted: Any) -> bool:
    is_set = field in dict(message.ListFields())
    if _means_unset(field, wanted):
        return not is_set
    stored = message.Extensions[field] if field.is_extension else getattr(message, field.name)
    if entry := _entry_of(field):
        if not isinstance(wanted, dict):
            raise expected("an object", wanted)
        items = {_map_key(entry.key, key): item for key, item in wanted.items()}
        return all(key in stored and _item_matches(entry.value, stored[key], item) for key, item in items.items())
    if _is_repeated(field):
        if not isinstance(wanted, list):
            raise expected("a list", wanted)
        return len(stored) == len(wanted) and all(map(partial(_item_matches, field), stored, wanted))
    return _item_matches(field, stored, wanted) and (is_set or not field.has_presence)


def _item_matches(field: Any, stored: Any, wanted: Any) -> bool:
    spend()
    if field.message_type is not None:
        return _matches(stored, wanted)
    item = _scalar(field, wanted)
    return json_matches(stored, wanted) if isinstance(item, str) else is_same_scalar(stored, item)


# -- examples


def _example(descriptor: Any, outer: tuple[Descriptor, ...]) -> Any:
    """Build an example value. `outer` holds the enclosing messages; optional fields that would recurse are omitted."""
    if descriptor.full_name in _WRAPPERS:
        return _example_item(descriptor.fields[0], outer)
    if descriptor.full_name in _EXAMPLES:
        return _EXAMPLES[descriptor.full_name]
    outer = (*outer, descriptor)
    example = {}
    filled_one_ofs = set()
    for field in sorted(descriptor.fields, key=_NUMBER):
        spend()
        if field.containing_oneof in filled_one_ofs or _is_left_out(field, outer):
            continue
        if field.containing_oneof is not None:
            filled_one_ofs.add(field.containing_oneof)
        example[field.name] = _example_field(field, outer)
    return example


def _is_left_out(field: Any, outer: tuple[Descriptor, ...]) -> bool:
    """Return whether a field is an optional message that would make an example recursive or too deep."""
    entry = _entry_of(field)
    inner = entry.value.message_type if entry else field.message_type
    is_required = field.is_required if hasattr(field, "is_required") else field.label == field.LABEL_REQUIRED
    if inner is None or is_required:
        return False
    return inner in outer or len(outer) >= _EXAMPLE_LEVELS


def _example_field(field: Any, outer: tuple[Descriptor, ...]) -> object:
    if entry := _entry_of(field):
        value = _example_item(entry.value, outer)
        return {str(_example_item(entry.key, outer)).lower(): value}
    item = _example_item(field, outer)
    return [item] if _is_repeated(field) else item


def _example_item(field: Any, outer: tuple[Descriptor, ...]) -> Any:
    if field.message_type is not None:
        return _example(field.message_type, outer)
    if field.enum_type is not None:
        return field.enum_type.values[0].name
    if field.cpp_type in _REALS:
        return 0.0
    return {field.TYPE_STRING: "text", field.TYPE_BYTES: "", field.TYPE_BOOL: False}.get(field.type, 0)
