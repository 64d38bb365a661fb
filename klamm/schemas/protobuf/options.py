"""The options of descriptor.proto: their numbers, and the names of their values."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final, TypeAlias

from klamm.schemas.protobuf.tree import Option
from klamm.schemas.protobuf.wire import Fields, encode, read

TYPES: Final = (
    "",
    "double",
    "float",
    "int64",
    "uint64",
    "int32",
    "fixed64",
    "fixed32",
    "bool",
    "string",
    "group",
    "message",
    "bytes",
    "uint32",
    "enum",
    "sfixed32",
    "sfixed64",
    "sint32",
    "sint64",
)
LABELS: Final = ("", "optional", "required", "repeated")
_TEXT, _FLAG = "text", "flag"
Options: TypeAlias = dict[str, tuple[int, str | tuple[str, ...]]]
"""Name -> number, and the kind of value or the names of an enum's values."""

FILE: Final[Options] = {
    "java_package": (1, _TEXT),
    "java_outer_classname": (8, _TEXT),
    "optimize_for": (9, ("", "SPEED", "CODE_SIZE", "LITE_RUNTIME")),
    "java_multiple_files": (10, _FLAG),
    "go_package": (11, _TEXT),
    "cc_generic_services": (16, _FLAG),
    "java_generic_services": (17, _FLAG),
    "py_generic_services": (18, _FLAG),
    "java_generate_equals_and_hash": (20, _FLAG),
    "deprecated": (23, _FLAG),
    "java_string_check_utf8": (27, _FLAG),
    "cc_enable_arenas": (31, _FLAG),
    "objc_class_prefix": (36, _TEXT),
    "csharp_namespace": (37, _TEXT),
    "swift_prefix": (39, _TEXT),
    "php_class_prefix": (40, _TEXT),
    "php_namespace": (41, _TEXT),
    "php_metadata_namespace": (44, _TEXT),
    "ruby_package": (45, _TEXT),
}
MESSAGE: Final[Options] = {
    "message_set_wire_format": (1, _FLAG),
    "no_standard_descriptor_accessor": (2, _FLAG),
    "deprecated": (3, _FLAG),
    "map_entry": (7, _FLAG),
}
FIELD: Final[Options] = {
    "ctype": (1, ("STRING", "CORD", "STRING_PIECE")),
    "packed": (2, _FLAG),
    "deprecated": (3, _FLAG),
    "lazy": (5, _FLAG),
    "jstype": (6, ("JS_NORMAL", "JS_STRING", "JS_NUMBER")),
    "weak": (10, _FLAG),
    "unverified_lazy": (15, _FLAG),
    "debug_redact": (16, _FLAG),
}
ENUM: Final[Options] = {"allow_alias": (2, _FLAG), "deprecated": (3, _FLAG)}
ENUM_VALUE: Final[Options] = {"deprecated": (1, _FLAG)}
SERVICE: Final[Options] = {"deprecated": (33, _FLAG)}
METHOD: Final[Options] = {
    "deprecated": (33, _FLAG),
    "idempotency_level": (34, ("IDEMPOTENCY_UNKNOWN", "NO_SIDE_EFFECTS", "IDEMPOTENT")),
}
_ESCAPE: Final = re.compile(r"\\(?:([0-7]{1,3})|x([0-9a-fA-F]{1,2})|(.))", re.DOTALL)
_ESCAPED: Final = {"a": "\a", "b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v"}


def encode_options(options: Iterable[Option], known: Options) -> bytes | None:
    """The message with the known options; None without any. Custom options need their own files, and are omitted."""
    fields: list[tuple[int, int | str]] = []
    for option in options:
        if option.name not in known:
            continue
        number, kind = known[option.name]
        if kind == _TEXT:
            fields.append((number, unescaped(option.value)))
        elif kind == _FLAG:
            fields.append((number, int(option.value == "true")))
        elif option.value in kind:
            fields.append((number, kind.index(option.value)))
    return encode(sorted(fields, key=lambda field: field[0])) if fields else None


def read_options(fields: Fields, number: int, known: Options) -> list[Option]:
    """The options in a field of a descriptor."""
    found = []
    for data in fields.get(number, ()):
        values = read(data)
        for name, (option_number, kind) in known.items():
            for value in values.get(option_number, ()):
                if isinstance(value, bytes):
                    found.append(Option(name, escaped(value.decode("utf-8", "replace"))))
                elif kind == _FLAG:
                    found.append(Option(name, "true" if value else "false"))
                elif isinstance(kind, tuple) and value < len(kind):
                    found.append(Option(name, kind[value]))
    return found


def escaped(text: str) -> str:
    """A quoted string."""
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n") + '"'


def unescaped(value: str) -> str:
    """The value of a string in a .proto file."""
    data = _ESCAPE.sub(_unescape, without_quotes(value).encode("utf-8", "replace").decode("latin-1"))
    return data.encode("latin-1", "replace").decode("utf-8", "replace")


def without_quotes(value: str) -> str:
    return value[1:-1] if value.startswith('"') else value


def _unescape(match: re.Match[str]) -> str:
    octal, hexadecimal, character = match.groups()
    if character is not None:
        return _ESCAPED.get(character, character)
    return chr(int(octal, 8) if octal else int(hexadecimal, 16))
