"""The schema language: a class body declares a message for all of its versions.

    class ProduceRequest(Message, key=0, versions="3-13", flexible="9+"):
        transactional_id: string | None = v(default=None)
        acks: int16
        topic_data: list[TopicProduceData]

Type checkers require fields without a default. At run time an omitted field gets the default that Kafka's schemas give
its type (0, "", empty, false, the zero UUID). `| None` alone makes a field nullable in all versions. Codecs are
imported and compiled when first used (`codec.py`).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Self

from klamm.kproto.fields import MISSING as MISSING
from klamm.kproto.fields import PRIMITIVES as PRIMITIVES
from klamm.kproto.fields import ZERO_UUID as ZERO_UUID
from klamm.kproto.fields import Field as Field
from klamm.kproto.fields import Range as Range
from klamm.kproto.fields import RecordBytes as RecordBytes
from klamm.kproto.fields import Schema as Schema
from klamm.kproto.fields import Struct as Struct
from klamm.kproto.fields import UnknownTags as UnknownTags
from klamm.kproto.fields import float64 as float64
from klamm.kproto.fields import int8 as int8
from klamm.kproto.fields import int16 as int16
from klamm.kproto.fields import int32 as int32
from klamm.kproto.fields import int64 as int64
from klamm.kproto.fields import parse_range as parse_range
from klamm.kproto.fields import string as string
from klamm.kproto.fields import uint16 as uint16
from klamm.kproto.fields import uint32 as uint32
from klamm.kproto.fields import uuid as uuid
from klamm.kproto.fields import v as v


class Message(Struct):
    """A struct with an API key (or record type) and a range of versions."""

    __slots__ = ()

    def encode(self, version: int) -> bytes:
        """Encode the body. Raises ProtocolError for a value that `version` cannot represent."""
        parts: list[RecordBytes] = []
        (self.__schema__.encoders.get(version) or _encoder(type(self), version))(self, parts)
        return b"".join(parts)

    def encode_to(self, parts: list[RecordBytes], version: int) -> None:
        """Append the body's chunks to `parts`. `records` fields are not copied."""
        (self.__schema__.encoders.get(version) or _encoder(type(self), version))(self, parts)

    @classmethod
    def decode(cls, data: RecordBytes, version: int) -> Self:
        """Decode a body. Like Kafka, this ignores bytes after it. Raises ProtocolError."""
        struct, _ = cls.decode_from(data, 0, version)
        return struct

    @classmethod
    def decode_from(cls, data: RecordBytes, position: int, version: int) -> tuple[Self, int]:
        """Decode a body at `position`. Returns it and the position after it. Raises ProtocolError."""
        return (cls.__schema__.decoders.get(version) or _decoder(cls, version))(data, position)  # type: ignore[no-any-return]


def _encoder(cls: type[Message], version: int) -> Callable[..., Any]:
    from klamm.kproto.codec import compile_encoder

    return compile_encoder(cls, version)


def _decoder(cls: type[Message], version: int) -> Callable[..., Any]:
    from klamm.kproto.codec import compile_decoder

    return compile_decoder(cls, version)
