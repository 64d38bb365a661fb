"""Protobuf as one of the kinds of schemas."""

from __future__ import annotations

import base64
from collections.abc import Sequence
from functools import cached_property
from typing import TYPE_CHECKING

from klamm.schemas.parsed import ParsedSchema, Referenced, is_descriptor
from klamm.schemas.protobuf.comparison import Proto, compare, message
from klamm.schemas.protobuf.descriptor import descriptor
from klamm.schemas.protobuf.descriptor_reader import read_descriptor
from klamm.schemas.protobuf.names import Names, check
from klamm.schemas.protobuf.normal import normal
from klamm.schemas.protobuf.parser import parse_proto
from klamm.schemas.protobuf.text import proto_text

if TYPE_CHECKING:
    from google.protobuf.descriptor import Descriptor


def parse(text: str, referenced: Sequence[Referenced], is_new: bool) -> ProtobufSchema:
    """Parse a .proto file, or a descriptor in base64. Raises InvalidSchemaError."""
    file = read_descriptor(text) if is_descriptor(text) else parse_proto(text)
    others = [(item.name, item.schema.proto.names) for item in referenced if isinstance(item.schema, ProtobufSchema)]
    names = Names(file, others)
    if is_new:
        check(file, names)
    return ProtobufSchema(Proto(file, names))


class ProtobufSchema:
    """A `ParsedSchema`."""

    def __init__(self, proto: Proto) -> None:
        self.proto = proto

    @cached_property
    def text(self) -> str:
        return proto_text(self.proto.file)

    @property
    def normal_text(self) -> str:
        return proto_text(normal(*self.proto))

    @property
    def comparable_text(self) -> str:
        return self.text

    def messages(self) -> dict[tuple[int, ...], Descriptor]:
        """Each message by its indexes, as serializers write them: (0, 1) is the second one in the first one.

        The descriptors are in a pool of their own, with all types that they use. Raises InvalidSchemaError.
        """
        return self._messages

    @cached_property
    def _messages(self) -> dict[tuple[int, ...], Descriptor]:
        from klamm.schemas.protobuf.pool import messages

        return messages(self.proto.names)

    def formatted(self, form: str) -> str:
        return base64.b64encode(descriptor(*self.proto)).decode() if form == "serialized" else self.text

    def problems(self, writer: ParsedSchema, names: tuple[str, str], *, is_lenient: bool) -> list[str]:
        assert isinstance(writer, ProtobufSchema)
        return [message(change, *names) for change in compare(writer.proto, self.proto)]
