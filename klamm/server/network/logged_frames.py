"""Decodes the request log's entries into messages, for the `requests` control and for `observations/reader.py`."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Final

from klamm.kproto.apis import APIS
from klamm.kproto.catalog import message_class
from klamm.kproto.codec import decode_in_steps
from klamm.kproto.errors import ProtocolError
from klamm.kproto.frame import RequestHeader, read_request_header
from klamm.proxy.exchange import response_start
from klamm.server.network.frame_outline import expanded
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterator

    from klamm.kproto.apis import Api
    from klamm.kproto.schema import Message, RecordBytes
    from klamm.runtime.steps import Work
    from klamm.server.network.request_log import Entry

_VERSIONS_AHEAD: Final = 8
"""By how much a request's version may exceed the newest one that klamm knows."""
_AT_ONCE_BYTES: Final = 4096
"""The size up to which a message is decoded in one step."""


class Exchange(NamedTuple):
    """A request and its response. A message is None if it is garbled, or was too large to keep.

    `response_bytes` is None if no response was sent. `request_bytes` is the size of all requests in the entry.
    """

    request: Message | None
    request_bytes: int
    response: Message | None = None
    response_bytes: int | None = None
    response_version: int = 0


def header_of(entry: Entry) -> RequestHeader | None:
    """Return the header that an entry's requests share, or None if it has none.

    After SaslHandshake v0, a client sends its SASL messages without a header.
    """
    try:
        header = read_request_header(memoryview(entry.request))
    except ProtocolError:
        return None
    return header if 0 <= header.api_version <= APIS[header.api_key].high + _VERSIONS_AHEAD else None


def exchanges_of(entry: Entry, header: RequestHeader) -> Work[list[Exchange]]:
    """Decode the requests of an entry, with their responses."""
    api, version, exchanges = APIS[header.api_key], header.api_version, []
    kind, frames, at = message_class(f"{api.name}Request"), expanded(entry.request, entry.request_gaps), 0
    has_body = len(entry.request) > header.body or not entry.request_gaps
    responses = iter(()) if entry.response_s is None else _split_frames(expanded(entry.response, entry.response_gaps))
    next_response = next(responses, None)
    for _ in range(entry.count):
        correlation_id, request, end = frames[at + 4 : at + 8], None, len(frames)
        if has_body:
            with contextlib.suppress(ProtocolError):
                request, end = yield from decoded(kind, frames, at + header.body, version)
        at, exchange = end + 4, Exchange(request, len(frames))
        if next_response is not None and next_response[:4] == correlation_id and getattr(request, "acks", None) != 0:
            response, response_version = yield from _response(api, version, next_response)
            exchange = Exchange(request, len(frames), response, len(next_response), response_version)
            next_response = next(responses, None)
        exchanges.append(exchange)
        yield
    return exchanges


def _response(api: Api, version: int, frame: memoryview) -> Work[tuple[Message | None, int]]:
    """Decode a response. Return it with its version, which is 0 if ApiVersions has refused the request's version."""
    with contextlib.suppress(ProtocolError):
        start, version = response_start(api, version, frame)
        message, end = yield from decoded(message_class(f"{api.name}Response"), frame, start, version)
        if end == len(frame):  # otherwise a garbled length may have moved secrets or records into other fields
            return message, version
    return None, version


def _split_frames(data: memoryview) -> Iterator[memoryview]:
    """Split bytes into frames, and yield these without their size prefixes."""
    at = 0
    while at < len(data):
        begin, at = at + 4, at + 4 + int.from_bytes(data[at : at + 4])
        yield data[begin:at]


def decoded(kind: type[Message], data: RecordBytes, at: int, version: int) -> Work[tuple[Message, int]]:
    """Decode a message, in steps if it may be long. Return it with its end. Raises ProtocolError."""
    if len(data) - at <= _AT_ONCE_BYTES:
        return kind.decode_from(data, at, version)
    return (yield from decode_in_steps(kind, data, at, version))
