"""The `ParsedSchema` implementation for Protobuf. The protobuf library is only imported when descriptors are needed."""

from __future__ import annotations

import base64
from collections.abc import Sequence
from functools import cached_property
from typing import TYPE_CHECKING

from klamm.schemas.parsed import ParsedSchema, Referenced, is_descriptor
from klamm.schemas.protobuf.comparison import compare, message
from klamm.schemas.protobuf.names import TypeResolver
from klamm.schemas.protobuf.normal import normal
from klamm.schemas.protobuf.parser import parse_proto
from klamm.schemas.protobuf.text import proto_text
from klamm.schemas.protobuf.validation import check

if TYPE_CHECKING:
    from google.protobuf.descriptor import Descriptor


def parse(text: str, referenced: Sequence[Referenced], is_new: bool) -> ProtobufSchema:
    """Parse a .proto file, or a descriptor in base64. Raises InvalidSchemaError."""
    others = [(item.name, item.schema.names) for item in referenced if isinstance(item.schema, ProtobufSchema)]
    if is_descriptor(text):
        from klamm.schemas.protobuf.descriptor_reader import read_descriptor

        schema = ProtobufSchema(TypeResolver(read_descriptor(text), others), text)
        if is_new:
            # A descriptor can contain things that are invalid in a .proto file.
            check(TypeResolver(parse_proto(schema.text), others))
    else:
        schema = ProtobufSchema(TypeResolver(parse_proto(text), others))
    if is_new:
        check(schema.names)
    return schema


def parse_for_values(text: str, referenced: Sequence[Referenced]) -> ProtobufSchema:
    """Parse like `parse`, but accept editions too. The result serves only for its `messages`."""
    if is_descriptor(text):
        return parse(text, referenced, False)
    others = [(item.name, item.schema.names) for item in referenced if isinstance(item.schema, ProtobufSchema)]
    return ProtobufSchema(TypeResolver(parse_proto(text, allows_editions=True), others))


class ProtobufSchema:
    """A parsed Protobuf schema. `descriptor` is the base64 descriptor that it was read from, if any."""

    def __init__(self, names: TypeResolver, descriptor: str = "") -> None:
        self.names, self._descriptor = names, descriptor

    @cached_property
    def text(self) -> str:
        return proto_text(self.names.file)

    @cached_property
    def normal_text(self) -> str:
        return proto_text(normal(self.names), is_normal=True)

    @property
    def comparable_text(self) -> str:
        return self.text

    def former_text(self, *, is_normal: bool) -> str:
        names = self.names
        if self._descriptor:
            from klamm.schemas.protobuf.descriptor_reader import read_descriptor

            names = TypeResolver(read_descriptor(self._descriptor, is_former=True), names.others)
        return proto_text(normal(names, is_former=True) if is_normal else names.file, is_former=True)

    def messages(self) -> dict[tuple[int, ...], Descriptor]:
        """Return the descriptors of all messages, keyed by their message indexes. Raises InvalidSchemaError.

        For example, (0, 1) is the second message nested in the first message. The descriptors are in a private
        descriptor pool, which also has all the types that they use.
        """
        return self._messages

    @cached_property
    def _messages(self) -> dict[tuple[int, ...], Descriptor]:
        from klamm.schemas.protobuf.pool import messages

        return messages(self.names)

    def formatted(self, form: str) -> str:
        if form != "serialized":
            return self.text
        from klamm.schemas.protobuf.descriptor import descriptor

        return base64.b64encode(descriptor(self.names)).decode()

    def problems(self, writer: ParsedSchema, names: tuple[str, str], *, is_lenient: bool) -> list[str]:
        assert isinstance(writer, ProtobufSchema)
        return [message(change, *names) for change in compare(writer.names, self.names)]
