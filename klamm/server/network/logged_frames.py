"""The first steps of decoding the request log's entries, which the `requests` control and the observations share."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from klamm.kproto.apis import APIS
from klamm.kproto.codec import decode_in_steps
from klamm.kproto.errors import ProtocolError
from klamm.kproto.frame import RequestHeader, read_request_header

if TYPE_CHECKING:
    from collections.abc import Iterator

    from klamm.kproto.schema import Message, RecordBytes
    from klamm.runtime.steps import Work
    from klamm.server.network.request_log import Entry

_VERSIONS_AHEAD: Final = 8
"""By how much a request's version may exceed the newest one that klamm knows."""
_AT_ONCE_BYTES: Final = 4096
"""The size up to which a message is decoded in one step."""


def header_of(entry: Entry) -> RequestHeader | None:
    """Return the header that an entry's requests share, or None if it has none.

    After SaslHandshake v0, a client sends its SASL messages without a header.
    """
    try:
        header = read_request_header(memoryview(entry.request))
    except ProtocolError:
        return None
    return header if 0 <= header.api_version <= APIS[header.api_key].high + _VERSIONS_AHEAD else None


def split_frames(data: memoryview) -> Iterator[memoryview]:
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
