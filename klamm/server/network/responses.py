"""Encodes a response into a few byte chunks, however many fields it has. Large byte fields are not copied."""

from __future__ import annotations

import logging
from itertools import compress, count
from typing import TYPE_CHECKING, Any, Final, cast

from klamm.kproto import errors
from klamm.kproto.codec import decode_in_steps, encode_in_steps
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.frame import response_prefix
from klamm.kproto.schema import Message, RecordBytes, Struct
from klamm.runtime.steps import Pace
from klamm.server.network.error_responses import error_response_in_steps
from klamm.system.collector import without_frames

if TYPE_CHECKING:
    from klamm.runtime.steps import Work
    from klamm.server.network.routes import Route

log = logging.getLogger(__name__)

RESPONSE_BYTES_MAX: Final = 256 * 1024 * 1024
"""The maximum response size.

The limit protects memory, because a small request that lists one item a million times can ask for a huge response.
"""
_JOIN_BELOW_BYTES: Final = 65536
_COPY_BELOW_BYTES: Final = 16384
"""The size below which chunks are copied and joined. Larger chunks are sent without copying."""
_PARTS_MAX: Final = 4096

Encoded = list[RecordBytes]
"""The chunks of one response, including the frame size and header. The list is empty if there is no response."""


def encode_response(response: Message, version: int, correlation_id: int, header_version: int) -> Encoded:
    """Encode a response in one step. Raises ProtocolError.

    The caller must know that the response is small, not counting its record batches.
    """
    parts: list[RecordBytes] = [b""]
    response.encode_to(parts, version)
    size = sum(map(len, parts))
    parts[0] = response_prefix(size, correlation_id, header_version)
    return [b"".join(parts)] if size < _JOIN_BELOW_BYTES else _joined(parts)


def encode_long_response(
    response: Message, route: Route, version: int, correlation_id: int, request: Message | None
) -> Work[Encoded]:
    """Encode a response of any size, or an error response if that fails. Raises ProtocolError if both fail."""
    try:
        return (yield from _encode(response, route, version, correlation_id))
    except KafkaError as error:
        refused = without_frames(error)
    except ProtocolError as error:
        log.error("%s version %d: the response cannot be encoded: %s", route.api.name, version, error)
        refused = KafkaError(errors.UNKNOWN_SERVER_ERROR)
    response = yield from error_response_in_steps(route, version, refused, request)
    return (yield from _encode(response, route, version, correlation_id))


def _encode(response: Message, route: Route, version: int, correlation_id: int) -> Work[Encoded]:
    chunks: Encoded = [b""]
    parts: list[RecordBytes] = []
    size = 0
    for _ in encode_in_steps(response, parts, version):
        if len(parts) >= _PARTS_MAX:
            size += sum(map(len, parts))
            if size > RESPONSE_BYTES_MAX:
                raise too_large()
            chunks += _joined(parts)
            parts.clear()
        yield
    size += sum(map(len, parts))
    chunks += _joined(parts)
    chunks[0] = response_prefix(size, correlation_id, version >= route.tagged_from)
    return [b"".join(chunks)] if size < _JOIN_BELOW_BYTES else chunks


def decoded_response(response: Message | bytes, route: Route, version: int) -> Work[Message]:
    """Return the response as a fully decoded message.

    This is needed because a handler may return the whole response, or some of its array elements, as encoded bytes.
    """
    if isinstance(response, Message):
        if not (yield from _has_encoded_parts(response)):
            return response
        parts: list[RecordBytes] = []
        yield from encode_in_steps(response, parts, version)
        response = b"".join(parts)
    decoded, _ = yield from decode_in_steps(route.response, response, 0, version)
    return cast(Message, decoded)


def _has_encoded_parts(response: Message) -> Work[bool]:
    structs: list[Any] = [response]
    pace = Pace(256)
    while structs:
        struct = structs.pop()
        if not isinstance(struct, Struct):
            return True
        for field in struct.__schema__.fields:
            if field.array and field.struct and (rows := getattr(struct, field.name)):
                structs += rows if isinstance(rows, list | tuple) else [rows]
        if pace.is_over():
            yield
    return False


def too_large() -> KafkaError:
    """Return the error for a request whose response would exceed RESPONSE_BYTES_MAX."""
    return KafkaError(errors.INVALID_REQUEST, f"the response would be larger than {RESPONSE_BYTES_MAX} bytes")


def _joined(parts: list[RecordBytes]) -> Encoded:
    """Join runs of small parts into single chunks, and leave large parts uncopied."""
    chunks: Encoded = []
    begin = 0
    for index in compress(count(), map(_COPY_BELOW_BYTES.__le__, map(len, parts))):  # the indexes of the large parts
        if begin < index:
            chunks.append(b"".join(parts[begin:index]))
        chunks.append(parts[index])
        begin = index + 1
    if begin < len(parts):
        chunks.append(b"".join(parts[begin:]))
    return chunks
