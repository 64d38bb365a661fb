"""Converts options between .proto text and descriptors.

It supports the standard options of descriptor.proto, and Confluent's custom option `Meta`. Other custom options are
omitted, because converting them would need the files that define them. Confluent's registry omits them too.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import cache
from typing import Any, Final

from google.protobuf import descriptor_pb2
from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.empty_pb2 import Empty
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass
from google.protobuf.unknown_fields import UnknownFieldSet

from klamm.kproto.codec_writer import write_uvarint
from klamm.schemas.protobuf.strings import escaped, unescaped
from klamm.schemas.protobuf.tree import Option, Value, as_list, merged

_ORDER: Final = """
    java_package java_outer_classname java_multiple_files java_generate_equals_and_hash java_string_check_utf8
    optimize_for go_package cc_generic_services java_generic_services py_generic_services
    no_standard_descriptor_accessor ctype packed jstype allow_alias deprecated
    cc_enable_arenas objc_class_prefix csharp_namespace swift_prefix php_class_prefix php_namespace
    php_metadata_namespace ruby_package map_entry idempotency_level debug_redact retention targets edition_defaults
    declaration features feature_support verification
""".split()  # noqa: SIM905
"""The options that Confluent's registry keeps, in the order in which it prints them."""
_FORMER: Final = {*_ORDER[: _ORDER.index("retention")], "message_set_wire_format", "lazy", "unverified_lazy", "weak"}
_META: Final = {
    "FileOptions": "confluent.file_meta",
    "MessageOptions": "confluent.message_meta",
    "FieldOptions": "confluent.field_meta",
    "EnumOptions": "confluent.enum_meta",
    "EnumValueOptions": "confluent.enum_value_meta",
}
_META_NUMBER: Final = 1088
_META_FIELDS: Final[Mapping[str, Sequence[str]]] = {
    "": ("doc", "params", "tags", "rules"),
    "params": ("key", "value"),
    "rules": ("name", "doc", "expr", "sql"),
}
"""The field names of Confluent's `Meta` option (under the key "") and of its nested messages.

Field numbers start at 1 and follow this order. All leaf fields are strings. These messages are parsed by hand, because
a generated class would have to be in protobuf's default pool, and would lose the order of `params`.
"""


def new_file() -> descriptor_pb2.FileDescriptorProto:
    """Create an empty FileDescriptorProto.

    Its class comes from a private descriptor pool, so that extensions that the host program has registered cannot alter
    the bytes of options.
    """
    file: descriptor_pb2.FileDescriptorProto = _file_class()()
    return file


@cache
def _file_class() -> Any:
    pool = DescriptorPool()
    pool.AddSerializedFile(descriptor_pb2.DESCRIPTOR.serialized_pb)
    return GetMessageClass(pool.FindMessageTypeByName("google.protobuf.FileDescriptorProto"))


def read_options(options: Message, is_former: bool) -> list[Option]:
    kind = options.DESCRIPTOR.name
    present = {field.name: (field, value) for field, value in options.ListFields()}
    if is_former:
        names = [name for name in present if name in _FORMER and (kind, name) != ("EnumValueOptions", "debug_redact")]
    else:
        names = [name for name in _ORDER if name in present]
    result = [Option(name, value) for name in names for value in as_list(_value(*present[name]))]
    if kind in _META and not is_former:
        parts = (data for number, data in _delimited(options.SerializeToString()) if number == _META_NUMBER)
        if meta := _read_meta(b"".join(parts), ""):
            result.append(Option(f"({_META[kind]})", meta))
    return result


def _value(field: Any, value: Any) -> Value:
    if isinstance(value, Message):
        return {inner.name: _value(inner, item) for inner, item in value.ListFields()}
    if isinstance(value, str | bytes):
        return escaped(text_of(value))
    if not isinstance(value, int | float):
        return [_value(field, item) for item in value]
    return str(field.enum_type.values_by_number[value].name) if field.enum_type else str(value).lower()


def text_of(value: str | bytes) -> str:
    """Decode a string field. The library returns bytes if the field is not valid UTF-8."""
    return value if isinstance(value, str) else value.decode("utf-8", "replace")


def _delimited(data: bytes) -> list[tuple[int, bytes]]:
    fields: Any = UnknownFieldSet(Empty.FromString(data))
    return [(field.field_number, field.data) for field in fields if isinstance(field.data, bytes)]


def _read_meta(data: bytes, kind: str) -> dict[str, Value]:
    meta: dict[str, Value] = {}
    fields = _delimited(data)
    for number, name in enumerate(_META_FIELDS[kind], 1):
        items = [item for field_number, item in fields if field_number == number]
        values: list[Value] = [
            _read_meta(item, name) if name in _META_FIELDS else escaped(text_of(item)) for item in items
        ]
        if kind == "params":
            meta[name] = values[-1] if values else '""'
        elif name in ("params", "tags", "rules"):
            meta |= {name: values} if values else {}
        elif items and items[-1]:
            meta[name] = values[-1]
    if meta.get("key") in ('"precision"', '"scale"'):  # the field order of older Confluent releases
        return dict(reversed(meta.items()))
    return meta


def write_options(options: Sequence[Option], owner: Any) -> None:
    """Set options on a descriptor element. An option whose value has the wrong type is omitted."""
    meta_name = _META.get(owner.options.DESCRIPTOR.name)
    for option in options:
        if option.name in _ORDER:
            _set(owner.options, option.name, option.value)
    if meta := merged(
        option.nested() for option in options if option.is_custom and option.head.lstrip(".") == meta_name
    ):
        owner.options.MergeFromString(_field(_META_NUMBER, _meta_bytes(meta, "")))


def _set(message: Any, name: str, value: Value) -> None:
    field = message.DESCRIPTOR.fields_by_name.get(name)
    if field is None:
        return
    target = getattr(message, name)
    is_repeated = hasattr(target, "append")
    if field.message_type is not None:
        inner = target.add() if is_repeated else target
        if isinstance(value, dict):
            for key, item in value.items():
                _set(inner, key, item)
    elif isinstance(value, str):
        with suppress(KeyError, TypeError, ValueError):
            scalar = _scalar(field, value)
            target.append(scalar) if is_repeated else setattr(message, name, scalar)


def _scalar(field: Any, value: str) -> object:
    if field.enum_type is not None:
        return field.enum_type.values_by_name[value].number
    if field.type == FieldDescriptor.TYPE_BOOL:
        return unescaped(value).lower() == "true"
    return unescaped(value) if field.type == FieldDescriptor.TYPE_STRING else int(value, 0)


def _meta_bytes(value: Value, kind: str) -> bytes:
    if kind and kind not in _META_FIELDS:
        return unescaped(value).encode() if isinstance(value, str) else b""
    fields = value if isinstance(value, dict) else {}
    return b"".join(
        _field(number, _meta_bytes(item, name))
        for number, name in enumerate(_META_FIELDS[kind], 1)
        for item in as_list(fields.get(name, []))
    )


def _field(number: int, data: bytes) -> bytes:
    return write_uvarint(number << 3 | 2) + write_uvarint(len(data)) + data
