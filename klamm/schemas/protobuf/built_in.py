"""The .proto files that a schema can import without a registry reference, as in Confluent's registry.

This module imports generated Python code only from `google.protobuf`. Any other generated module would add its file to
protobuf's default descriptor pool, where it could clash with the host program's copy of that file.
"""

from __future__ import annotations

from functools import cache
from importlib import import_module
from importlib.resources import files
from typing import Final

from klamm.schemas.protobuf.parser import parse_proto
from klamm.schemas.protobuf.tree import File

_GOOGLE_PROTOBUF: Final = "any api descriptor duration empty field_mask source_context struct timestamp type wrappers"
_GOOGLE_TYPE: Final = (
    "calendar_period color date datetime dayofweek decimal expr fraction interval latlng money month phone_number "
    "postal_address quaternion timeofday"
)
_CONFLUENT: Final = {
    "confluent/meta.proto": """
        syntax = "proto3"; package confluent; import "google/protobuf/descriptor.proto";
        message Meta {
          string doc = 1; map<string, string> params = 2; repeated string tags = 3; repeated Rule rules = 4;
        }
        message Rule { string name = 1; string doc = 2; string expr = 3; string sql = 4; }
        extend google.protobuf.FileOptions { Meta file_meta = 1088; }
        extend google.protobuf.MessageOptions { Meta message_meta = 1088; }
        extend google.protobuf.FieldOptions { Meta field_meta = 1088; }
        extend google.protobuf.EnumOptions { Meta enum_meta = 1088; }
        extend google.protobuf.EnumValueOptions { Meta enum_value_meta = 1088; }""",
    "confluent/type/decimal.proto": """
        syntax = "proto3"; package confluent.type;
        message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }""",
    "confluent/type/variant.proto": """
        syntax = "proto3"; package confluent.type; message Variant { bytes metadata = 1; bytes value = 2; }""",
}
PATHS: Final = {
    "google.protobuf.": tuple(f"google/protobuf/{name}.proto" for name in _GOOGLE_PROTOBUF.split()),
    "google.type.": tuple(f"google/type/{name}.proto" for name in _GOOGLE_TYPE.split()),
    "confluent.": tuple(_CONFLUENT),
}
"""The built-in file paths, by the prefix of their type names."""


@cache
def built_in(path: str) -> File:
    if path in _CONFLUENT:
        return parse_proto(_CONFLUENT[path])
    folder, _, name = path.rpartition("/")
    if folder == "google/protobuf":
        from klamm.schemas.protobuf.descriptor_reader import read_file

        return read_file(import_module(f"google.protobuf.{name.removesuffix('.proto')}_pb2").DESCRIPTOR.serialized_pb)
    return parse_proto(files("google.type").joinpath(name).read_text("utf-8"))
