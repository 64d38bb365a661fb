"""Loads a .proto file and its dependencies into a private descriptor pool, for reading and writing values.

The registry accepts files that protoc rejects, but the protobuf library is as strict as protoc. To make such files
load, the descriptors contain only what affects a value's bytes and JSON, and clashing names are changed.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Any, Final

from google.protobuf import __version__ as protobuf_version
from google.protobuf import descriptor_pb2
from google.protobuf.descriptor import Descriptor
from google.protobuf.descriptor_pool import DescriptorPool

from klamm.schemas.parsed import InvalidSchemaError
from klamm.schemas.protobuf.built_in import PATHS
from klamm.schemas.protobuf.names import ResolvedType, TypeResolver, built_in_types, joined, top_names
from klamm.schemas.protobuf.strings import unescaped, without_quotes
from klamm.schemas.protobuf.tree import (
    MAP_KEYS,
    MAX,
    SCALARS,
    Enum,
    Extend,
    Field,
    File,
    Group,
    Message,
    Option,
    camel_case,
    entry_of,
)

_Field: Final = descriptor_pb2.FieldDescriptorProto
_FEATURES: Final = ("field_presence", "enum_type", "repeated_field_encoding", "utf8_validation", "message_encoding")
"""The features of editions that affect values. Edition 2024 has the same defaults for them as 2023."""
_OTHER_FEATURES: Final = ("json_format", "enforce_naming_style", "default_symbol_visibility")


def messages(names: TypeResolver) -> dict[tuple[int, ...], Descriptor]:
    """Return a file's message descriptors, keyed by message indexes. Raises InvalidSchemaError."""
    loader, file = _Loader(names), names.file
    try:
        for _, item in names.others:
            loader.load(item.file)
        loader.load(file)
        loader.load_for_any()
        if not (file.messages or file.enums) and [item.kind for item in file.imports] == ["public"]:
            file = names.imported(file.imports[0].path) or file  # Confluent's serializers index the imported file
            loader.load(file)
        return dict(_indexed(loader.pool, file.messages, loader.package(file), ()))
    except (TypeError, ValueError, KeyError) as error:
        raise InvalidSchemaError(f"protobuf cannot load the schema: {error}") from None


def _indexed(
    pool: DescriptorPool, items: Sequence[Message], scope: str, path: tuple[int, ...]
) -> Iterator[tuple[tuple[int, ...], Descriptor]]:
    for index, message in enumerate(items):
        name = joined(scope, message.name)
        yield (*path, index), pool.FindMessageTypeByName(name)
        yield from _indexed(pool, message.messages, name, (*path, index))


class _Loader:
    """Loads files into the descriptor pool.

    Files are tracked by `id()` instead of by name, because reference names can repeat or differ from import paths.
    """

    def __init__(self, names: TypeResolver) -> None:
        self.pool = DescriptorPool()
        self.root = names
        self._names = {id(item.file): item for _, other in (*names.others, ("", names)) for _, item in other.others}
        self._paths: dict[int, str] = {}
        self._packages: dict[int, str] = {}
        self.symbols: set[str] = set()
        self.moved: dict[int, str] = {}
        """The new full names of enums that were moved to avoid a name clash, by `id()`."""
        self.extensions: set[tuple[str, int]] = set()
        self.has_any = False
        for _, item in (("", names), *reversed(names.others)):
            self.package(item.file)

    def package(self, file: File) -> str:
        """Return a file's package name in the pool.

        If the file's types clash with those of another file, the file gets a unique hidden package.
        """
        if id(file) not in self._packages:
            package = file.package
            if any(joined(package, name) in self.symbols for name in top_names(file)):
                package = f"hidden{len(self._packages)}_.{package}".rstrip(".")
            self._packages[id(file)] = package
            self.symbols.update(joined(package, name) for name in top_names(file))
        return self._packages[id(file)]

    def load(self, file: File) -> str:
        """Add a file to the pool after its dependencies, and return its name in the pool."""
        if id(file) not in self._paths:
            self._paths[id(file)] = path = f"{len(self._paths)}.proto"
            names = self.root if file is self.root.file else self._names.get(id(file)) or TypeResolver(file, ())
            proto = _Writer(self, file, names).file(path)
            self.pool.AddSerializedFile(proto.SerializeToString())
        return self._paths[id(file)]

    def load_for_any(self) -> None:
        """Load all built-in types if the schema uses `google.protobuf.Any`, because an Any can hold a type that no
        field mentions.
        """
        if not self.has_any:
            return
        for prefix in PATHS:
            for name in built_in_types(prefix):
                resolved = self.root.find(f".{name}", "")
                if resolved is not None:
                    self.load(resolved.file)

    def unique(self, scope: str, name: str) -> str:
        while joined(scope, name) in self.symbols:
            name += "_"
        self.symbols.add(joined(scope, name))
        return name


class _Writer:
    """Builds one file's descriptor.

    In the methods, `scope` is the full name of a message or package in the source file. `place` is the name that it has
    in the descriptor pool.
    """

    def __init__(self, loader: _Loader, file: File, names: TypeResolver) -> None:
        self._loader, self._file, self._names = loader, file, names
        self._is_proto3 = file.syntax == "proto3"
        self._imports: dict[str, None] = {}

    def file(self, path: str) -> descriptor_pb2.FileDescriptorProto:
        file, package = self._file, self._loader.package(self._file)
        proto = descriptor_pb2.FileDescriptorProto(name=path, syntax=file.syntax or "proto2")
        if file.edition:
            if [int(part) for part in protobuf_version.split(".")[:2]] < [5, 27]:
                raise ValueError("editions need version 5.27 or later of the package protobuf")
            proto.edition = descriptor_pb2.EDITION_2023
            self._set_features(file.options, proto)
        if package:
            proto.package = package
        self._types(file, proto.message_type, proto.enum_type, package)
        for message, target in zip(file.messages, proto.message_type, strict=False):
            self._members(message, target, joined(file.package, message.name))
        self._extends(file.extends, proto.extension, file.package)
        proto.dependency.extend(name for name in self._imports if name != path)
        return proto

    def _set_features(self, options: Sequence[Option], target: Any) -> None:
        for name, value in _features(options).items() if self._file.edition else ():
            setattr(target.options.features, name, value)

    def _place(self, full_name: str, file: File) -> str:
        name = full_name.removeprefix(file.package).lstrip(".")
        return joined(self._loader.package(file), name).rstrip(".")

    def _types(self, owner: File | Message, messages: Any, enums: Any, place: str) -> None:
        """Declare the messages and enums of `owner`, without their fields.

        Fields are added later, because a field needs to know whether its enum was moved to avoid a name clash.
        """
        inner = owner.messages if isinstance(owner, File) else owner.all_messages()
        self._loader.symbols.update(joined(place, name) for name in (*top_names(owner), *(item.name for item in inner)))
        for message in inner:
            target = messages.add(name=message.name)
            self._types(message, target.nested_type, target.enum_type, joined(place, message.name))
        for enum in owner.enums:
            values = self._values(enum)
            names = {joined(place, name) for name in values}
            if names & self._loader.symbols:  # enum values share their enum's scope, so two enums can clash
                holder = messages.add(name=self._loader.unique(place, enum.name))
                enum_name = f"{enum.name}_" if enum.name in values else enum.name
                target = holder.enum_type.add(name=enum_name)
                self._loader.moved[id(enum)] = f"{joined(place, holder.name)}.{target.name}"
            else:
                target = enums.add(name=enum.name)
                self._loader.symbols |= names
            self._set_features(enum.options, target)
            for name, number in values.items():
                target.value.add(name=name, number=number)
            if len(set(values.values())) < len(values):
                target.options.allow_alias = True

    def _values(self, enum: Enum) -> dict[str, int]:
        values = {value.name: value.number for value in enum.values}
        if self._is_proto3 or not values:
            zero = next((name for name, number in values.items() if number == 0), f"UNKNOWN_ENUM_VALUE_{enum.name}_0")
            return {zero: 0, **values}
        return values

    def _members(self, message: Message, target: descriptor_pb2.DescriptorProto, scope: str) -> None:
        if self._file.edition and (features := _features(message.options)):
            raise ValueError(f"the feature {min(features)} cannot be set for a message, but only for a file or a field")
        for inner, nested in zip(message.all_messages(), target.nested_type, strict=False):
            self._members(inner, nested, f"{scope}.{inner.name}")
        taken = {member.name.lower() if isinstance(member, Group) else member.name for member in message.members()}
        members: list[Field | Group] = [
            *(message.by_number() if message.is_map_entry() else message.fields),
            *message.groups,
        ]
        rows = [(member, self._field(member, target, scope)) for member in members]
        for one_of in message.one_ofs:
            members = [*one_of.fields, *one_of.groups]
            fields = [self._field(member, target, scope) for member in members]
            _one_of(target, one_of.name, [field for field in fields if field.label != _Field.LABEL_REPEATED], taken)
        for member, field in rows:
            if self._is_proto3 and member.label == "optional":
                field.proto3_optional = True
                _one_of(target, f"_{field.name}", [field], taken)
        _json_names(target.field)
        if message.is_map_entry():
            target.options.map_entry = True
        if not self._is_proto3:
            for item in (item for statement in message.extensions for item in statement.ranges):
                if 0 < item.start <= min(item.end, MAX):
                    target.extension_range.add(start=item.start, end=min(item.end, MAX) + 1)
        self._extends(message.extends, target.extension, scope)

    def _field(self, member: Field | Group, owner: Any, scope: str) -> descriptor_pb2.FieldDescriptorProto:
        target: descriptor_pb2.FieldDescriptorProto = owner.field.add()
        place = self._place(scope, self._file)
        if isinstance(member, Group):
            self._fill(Field(member.name.lower(), member.number, member.name, member.label), target, scope)
            target.type = _Field.TYPE_MESSAGE if self._is_proto3 else _Field.TYPE_GROUP
        elif member.type == "map":
            self._fill(Field(member.name, member.number, "bytes", "repeated", options=member.options), target, scope)
            entry = entry_of(member)
            nested = owner.nested_type.add(name=self._loader.unique(place, entry.name))
            for field in entry.fields:
                self._fill(field, nested.field.add(), scope)
            nested.options.map_entry = member.key in MAP_KEYS
            target.type, target.type_name = _Field.TYPE_MESSAGE, f".{place}.{nested.name}"
        else:
            self._fill(member, target, scope)
        return target

    def _fill(self, field: Field, target: descriptor_pb2.FieldDescriptorProto, scope: str) -> None:
        target.name, target.number = field.name, field.number
        target.label = _Field.Label.Value(f"LABEL_{field.label or 'optional'}".upper())
        resolved = None if field.type in SCALARS else self._find(field.type, scope)
        if resolved is None:  # a stored file can name a missing type; bytes preserve the message's data
            target.type = _Field.Type.Value(f"TYPE_{field.type if field.type in SCALARS else 'bytes'}".upper())
        elif isinstance(resolved.type, Enum) and self._is_proto3 and _is_closed(resolved.type, resolved.file):
            target.type = _Field.TYPE_INT32  # a field without presence cannot have a closed enum
        else:
            target.type = _Field.TYPE_ENUM if isinstance(resolved.type, Enum) else _Field.TYPE_MESSAGE
            target.type_name = self._use(resolved)
        self._set_features(field.options, target)
        options = {option.name: option.value for option in field.options if isinstance(option.value, str)}
        is_number = target.type not in (_Field.TYPE_MESSAGE, _Field.TYPE_STRING, _Field.TYPE_BYTES)
        if "packed" in options and field.label == "repeated" and is_number:
            target.options.packed = options["packed"] == "true"
        if "json_name" in options:
            target.json_name = unescaped(options["json_name"])
        if "default" in options and not self._is_proto3 and field.label != "repeated":
            default = _default(options["default"], field.type, resolved)
            if default is not None:
                target.default_value = default

    def _find(self, name: str, scope: str) -> ResolvedType | None:
        resolved = self._names.find(name, scope)
        if resolved is not None and resolved.name.startswith("google.protobuf.") and resolved.file is not self._file:
            # A reference that replaces a built-in file replaces it everywhere, because the JSON mapping depends on the
            # names.
            return self._loader.root.referenced.get(resolved.name) or resolved
        return resolved

    def _use(self, resolved: ResolvedType) -> str:
        self._imports[self._loader.load(resolved.file)] = None
        self._loader.has_any |= resolved.name == "google.protobuf.Any"
        return "." + (self._loader.moved.get(id(resolved.type)) or self._place(resolved.name, resolved.file))

    def _extends(self, extends: Sequence[Extend], targets: Any, scope: str) -> None:
        """Add extension fields. Custom options are skipped, because they never occur in values."""
        if self._is_proto3:
            return
        for extend in extends:
            resolved = self._find(extend.name, scope)
            if resolved is None or isinstance(resolved.type, Enum) or resolved.file.syntax == "proto3":
                continue
            if resolved.name.startswith("google.protobuf."):
                continue
            ranges = [item for statement in resolved.type.extensions for item in statement.ranges]
            numbers = {member.number for member in resolved.type.members()}
            for field in extend.fields:
                extendee = self._use(resolved)
                key = extendee, field.number
                is_allowed = field.type != "map" and any(item.start <= field.number <= item.end for item in ranges)
                if is_allowed and field.number not in numbers and key not in self._loader.extensions:
                    self._loader.extensions.add(key)
                    target = targets.add(extendee=extendee)
                    self._fill(field, target, scope)
                    target.name = self._loader.unique(self._place(scope, self._file), field.name)
                    target.ClearField("json_name")
                    if field.label == "required":
                        target.label = _Field.LABEL_OPTIONAL


def _features(options: Sequence[Option]) -> dict[str, object]:
    """Return the features that options set, as in `features.enum_type = OPEN` or `features = {enum_type: OPEN}`."""
    given: dict[str, object] = {}
    for option in options:
        if option.name == "features" and isinstance(option.value, dict):
            given |= option.value
        elif option.name.startswith("features."):
            given[option.name.removeprefix("features.")] = option.value
    # A language's own features have names such as `(pb.go).api_level`.
    if unknown := [name for name in given if name.isidentifier() and name not in _FEATURES + _OTHER_FEATURES]:
        raise ValueError(f"unknown feature: {unknown[0][:50]}")
    return {name: given[name] for name in _FEATURES if name in given}


def _is_closed(enum: Enum, file: File) -> bool:
    if file.edition:
        return _features([*file.options, *enum.options]).get("enum_type") == "CLOSED"
    return file.syntax != "proto3"


def _one_of(target: Any, name: str, fields: Sequence[descriptor_pb2.FieldDescriptorProto], taken: set[str]) -> None:
    while name in taken:
        name += "_"
    taken.add(name)
    for field in fields:
        field.oneof_index, field.label = len(target.oneof_decl), _Field.LABEL_OPTIONAL
    if fields:
        target.oneof_decl.add(name=name)


def _json_names(fields: Sequence[descriptor_pb2.FieldDescriptorProto]) -> None:
    """Assign JSON names. A field whose JSON name is already taken uses its own name instead."""
    taken = {field.name for field in fields}
    for field in fields:
        name = field.json_name or camel_case(field.name)
        field.json_name = field.name if name in taken or not name else name
        taken.add(name)


def _default(value: str, kind: str, resolved: ResolvedType | None) -> str | None:
    """Convert a default to its descriptor form, or return None if it does not fit the type."""
    word = without_quotes(value)
    if resolved is not None:
        is_symbol = isinstance(resolved.type, Enum) and any(item.name == word for item in resolved.type.values)
        return word if is_symbol else None
    if kind == "string":
        return unescaped(value)
    if kind == "bytes":
        return word
    if kind == "bool":
        return word if word in ("true", "false") else None
    is_hexadecimal = "x" in word.lower()
    try:
        if kind in ("float", "double") and not is_hexadecimal:
            return _real_default(word)
        return _integer_default(word, kind)
    except ValueError:
        return None


def _real_default(word: str) -> str:
    if not word.endswith("inf"):
        word = word.rstrip("fF")  # as in 1.5f
    return repr(float(word))


def _integer_default(word: str, kind: str) -> str | None:
    is_octal = re.fullmatch(r"[-+]?0\d+", word) is not None
    number = int(word, 8 if is_octal else 0)
    bits = 32 if kind.endswith("32") else 64
    is_unsigned = kind.startswith(("u", "fixed"))
    lowest = 0 if is_unsigned else -(2 ** (bits - 1))
    if kind in SCALARS and lowest <= number < lowest + 2**bits:
        return str(number)
    return None
