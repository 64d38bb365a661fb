"""Encoders and decoders of messages, compiled from schemas to straight-line Python when first used.

There is one function for each message class and version, shared by everything in the process.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterator
from typing import Any

from klamm.kproto.codec_reader import Decoder, read_uvarint
from klamm.kproto.codec_writer import Encoder, UnsupportedField, write_uvarint
from klamm.kproto.errors import ProtocolError
from klamm.kproto.fields import RecordBytes, Struct

__all__ = [
    "EncodedElements",
    "UnsupportedField",
    "compile_decoder",
    "compile_encoder",
    "decode_in_steps",
    "encode_in_steps",
    "encode_struct",
    "read_uvarint",
    "write_uvarint",
]


def _check_version(cls: type[Struct], version: int) -> None:
    low, high = cls.__schema__.versions
    if not low <= version <= high:
        raise ProtocolError(f"{cls.__name__} has no version {version}, only {low} to {high}")


def compile_decoder(cls: type[Struct], version: int) -> Callable[..., Any]:
    """Compile the decoder of `cls` for `version`. Raises ProtocolError for an unknown version."""
    _check_version(cls, version)
    decoder = cls.__schema__.decoders[version] = Decoder(cls, version).compile()
    return decoder


def compile_encoder(cls: type[Struct], version: int) -> Callable[..., Any]:
    """Compile the encoder of `cls` for `version`. Raises ProtocolError for an unknown version."""
    _check_version(cls, version)
    encoder = cls.__schema__.encoders[version] = Encoder(cls, version).compile(cls)
    return encoder


_step_decoders: dict[tuple[type[Struct], int], Callable[..., Any]] = {}
_step_encoders: dict[tuple[type[Struct], int], Callable[..., Any]] = {}


def decode_in_steps(
    cls: type[Struct], data: RecordBytes, position: int, version: int
) -> Generator[None, None, tuple[Any, int]]:
    """Decode a large message incrementally.

    The result is that of `cls.decode_from`, but this generator yields several times per millisecond.
    """
    decoder = _step_decoders.get((cls, version))
    if decoder is None:
        _check_version(cls, version)
        decoder = _step_decoders[cls, version] = Decoder(cls, version, in_steps=True).compile()
    return decoder(data, position)  # type: ignore[no-any-return]


def encode_in_steps(message: Struct, parts: list[RecordBytes], version: int) -> Generator[None, None, None]:
    """Encode a large message incrementally.

    The output is that of `message.encode_to`, but this generator yields several times per millisecond. The caller may
    drain `parts` between steps. An array of structs may contain pre-encoded bytes, or be an `EncodedElements`.
    """
    cls = type(message)
    encoder = _step_encoders.get((cls, version))
    if encoder is None:
        _check_version(cls, version)
        encoder = _step_encoders[cls, version] = Encoder(cls, version, in_steps=True).compile(cls)
    return encoder(message, parts)  # type: ignore[no-any-return]


class EncodedElements:
    """An array whose elements are already encoded, and stored in byte chunks that each hold many elements.

    Only `encode_in_steps` accepts such an array.
    """

    def __init__(self) -> None:
        self.chunks: list[bytes] = []
        self.size_bytes = self._count = 0

    def add(self, count: int, chunk: bytes) -> None:
        self._count += count
        self.size_bytes += len(chunk)
        self.chunks.append(chunk)

    def join(self) -> None:
        """Merge all chunks into one."""
        self.chunks = [b"".join(self.chunks)]

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[bytes]:
        return iter(self.chunks)


_struct_encoders: dict[tuple[type[Struct], type[Struct], int], Callable[..., Any]] = {}


def encode_struct(message: type[Struct], struct_: Struct, version: int) -> bytes:
    """Encode `struct_` as it would appear inside `message` in `version`.

    A field that is declared with `encoded=True` accepts the resulting bytes in place of the struct.
    """
    key = message, type(struct_), version
    encoder = _struct_encoders.get(key)
    if encoder is None:
        _check_version(message, version)
        encoder = _struct_encoders[key] = Encoder(message, version).compile(type(struct_))
    parts: list[RecordBytes] = []
    encoder(struct_, parts)
    return b"".join(parts)
