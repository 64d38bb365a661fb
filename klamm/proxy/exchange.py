"""An exchange is a request that passes through the proxy, together with its response.

Any bytes are accepted. A request with an unknown API or version still gets a name, and is forwarded without decoding.
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, Final

from klamm.kproto import apis
from klamm.kproto.apis import APIS, Api
from klamm.kproto.catalog import message_class
from klamm.kproto.codec_reader import read_uvarint
from klamm.kproto.errors import ProtocolError
from klamm.kproto.frame import read_request_header
from klamm.kproto.schema import Message
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.faults.item_errors import ItemErrors
    from klamm.faults.rules import Rule

_HEADER: Final = struct.Struct(">hhih")
_INT16: Final = struct.Struct(">h")
_UNSUPPORTED_VERSION: Final = b"\x00\x23"
_VERSIONS_AHEAD: Final = 32
"""The maximum amount by which a request's version may exceed the newest version that klamm knows.

A frame with a higher version is assumed not to be a Kafka request at all.
"""


class DecodedResponse(NamedTuple):
    """A decoded response, the version it was encoded in, and the start and end of its body in the frame."""

    message: Message
    version: int
    start: int
    end: int

    def encoded_in(self, frame: bytes | memoryview) -> bytes:
        """Return the size-prefixed `frame`, with the changed `message` as its body."""
        body = self.message.encode(self.version)
        tail = frame[self.end :]  # keep any bytes after the body, which Kafka ignores
        return b"".join([struct.pack(">i", self.start + len(body) + len(tail)), frame[: self.start], body, tail])


class Exchange:
    """A request and its response.

    `api` is None if the API or its version is unknown, in which case only the header can be read. `is_token` marks a
    raw SASL token without a header, as sent after SaslHandshake v0. The frames have no size prefix, and are None unless
    a watcher or a rule needs them. Times are monotonic milliseconds.
    """

    __slots__ = (
        "api",
        "api_key",
        "body_at",
        "changed_frame",
        "client_id",
        "correlation_id",
        "fault",
        "has_response",
        "is_token",
        "item_errors",
        "own_response",
        "request_frame",
        "response_frame",
        "rule",
        "sent_ms",
        "size_bytes",
        "version",
    )

    def __init__(self, api_key: int, version: int, correlation_id: int, client_id: str | None, size_bytes: int) -> None:
        self.api_key, self.version = api_key, version
        self.correlation_id = correlation_id
        self.client_id = client_id
        self.size_bytes = size_bytes
        self.api: Api | None = None
        self.body_at = 0
        self.is_token = False
        self.has_response = True
        self.request_frame: bytes | memoryview | None = None
        self.response_frame: bytes | memoryview | None = None
        self.own_response: bytes | None = None
        """A response that the proxy sends itself, instead of forwarding the request."""
        self.rule: Rule | None = None
        """The fault rule that applies."""
        self.item_errors: ItemErrors | None = None
        self.changed_frame: bytes | None = None
        """A modified request frame that is forwarded instead of the original."""
        self.fault = ""
        """A description of the applied fault."""
        self.sent_ms = 0.0

    @property
    def name(self) -> str:
        """The API's name, even if the version is unknown."""
        if self.is_token:
            return "SaslToken"
        api = APIS.get(self.api_key)
        return api.name if api is not None else f"Api{self.api_key}"

    def request(self) -> Message:
        """Decode the request. `api` and `request_frame` must not be None. Raises ProtocolError."""
        assert self.api is not None and self.request_frame is not None
        request_class = message_class(f"{self.api.name}Request")
        request, _ = request_class.decode_from(self.request_frame, self.body_at, self.version)
        return request

    def decoded_request(self) -> Message | None:
        """Decode the request, or return None if that is not possible."""
        try:
            return self.request() if self.api is not None else None
        except ProtocolError:
            return None

    def response(self) -> Message:
        """Decode the response. `api` and `response_frame` must not be None. Raises ProtocolError."""
        assert self.response_frame is not None
        return self.decode_response(self.response_frame).message

    def decode_response(self, frame: bytes | memoryview) -> DecodedResponse:
        """Decode the frame of a response to this request. Raises ProtocolError."""
        assert self.api is not None
        start, version = response_start(self.api, self.version, frame)
        message, end = message_class(f"{self.api.name}Response").decode_from(frame, start, version)
        return DecodedResponse(message, version, start, end)


def response_start(api: Api, version: int, frame: bytes | memoryview) -> tuple[int, int]:
    """Return the position of a response's body in the frame, and the body's version.

    That is the request's version, unless an ApiVersions response has fallen back to version 0 (KIP-511).
    """
    if api.key == apis.API_VERSIONS and bytes(frame[4:6]) == _UNSUPPORTED_VERSION:
        return 4, 0
    return 4 + api.response_header_version(version), version


def read_exchange(frame: memoryview) -> Exchange:
    """Create an exchange from a request's header. A frame without a valid header is treated as a SASL token."""
    size = len(frame)
    try:
        api_key, version, correlation_id, id_size = _HEADER.unpack_from(frame)
        api = APIS.get(api_key)
        if not _is_plausible(api, api_key, version) or id_size < -1 or 10 + id_size > size:
            return _token(size)
        if api is not None and api.low <= version <= api.high:
            header = read_request_header(frame)
            exchange = Exchange(api_key, version, correlation_id, header.client_id, size)
            exchange.api, exchange.body_at = api, header.body
            if api_key == apis.PRODUCE:
                exchange.has_response = _acks(frame, header.body, version) != 0
            return exchange
        client_id = str(frame[10 : 10 + id_size], "utf-8", "replace") if id_size >= 0 else None
        return Exchange(api_key, version, correlation_id, client_id, size)
    except (struct.error, ProtocolError):
        return _token(size)


def _is_plausible(api: Api | None, api_key: int, version: int) -> bool:
    """Return whether these look like a request header's fields, rather than the first bytes of a SASL token."""
    newest = api.high if api is not None else 0
    return 0 <= api_key < 1024 and 0 <= version <= newest + _VERSIONS_AHEAD


def _token(size: int) -> Exchange:
    exchange = Exchange(-1, 0, 0, None, size)
    exchange.is_token = True
    return exchange


def _acks(frame: memoryview, body: int, version: int) -> int:
    """Read `acks` from a Produce request.

    The field comes after the nullable transactional id, which is a compact string since version 9.
    """
    if version >= 9:
        size, position = read_uvarint(frame, body)
        position += max(size - 1, 0)
    else:
        (size,) = _INT16.unpack_from(frame, body)
        position = body + 2 + max(size, 0)
    (acks,) = _INT16.unpack_from(frame, position)
    return int(acks)
