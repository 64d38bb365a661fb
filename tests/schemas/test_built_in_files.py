"""klamm's definitions of Google's common types agree with the descriptors that Google publishes."""

from importlib import import_module

import pytest

from klamm.schemas.protobuf.built_in import PATHS, built_in
from klamm.schemas.protobuf.descriptor_reader import read_file
from klamm.schemas.protobuf.names import TypeResolver
from klamm.schemas.protobuf.normal import normal
from klamm.schemas.protobuf.text import proto_text


def definitions(file):
    """Return a file's normalized text, without the options that name generated code."""
    lines = proto_text(normal(TypeResolver(file, ()))).splitlines()
    return [line for line in lines if line and not line.startswith("option ")]


@pytest.mark.parametrize("path", PATHS["google.type."])
def test_a_common_type_has_googles_fields(path):
    published = import_module(path.removesuffix(".proto").replace("/", ".") + "_pb2").DESCRIPTOR.serialized_pb
    assert definitions(built_in(path)) == definitions(read_file(published))
