"""An asynchronous client connection to another node. Responses arrive in request order.

A channel connects, or reconnects, when there is a request to send. It never retries a request; the caller decides that.
With negotiation, it first asks for the peer's API versions (KIP-35) and uses the newest common version. Without
negotiation, as between replicas, the caller chooses the version.
"""

from __future__ import annotations

import asyncio
import logging
import math
import ssl
import struct
from collections import deque
from collections.abc import Mapping
from functools import cache
from typing import TYPE_CHECKING, Final, cast

from klamm.client.channels import Channels as Channels
from klamm.kproto import apis, errors
from klamm.kproto.apis import APIS, Api
from klamm.kproto.catalog import message_class
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.frame import FrameReader
from klamm.kproto.messages.header import RequestHeader
from klamm.kproto.schema import Message, RecordBytes
from klamm.runtime.reply import Reply
from klamm.runtime.tasks import spawn
from klamm.system import tcp_reset
from klamm.system.addresses import address_text
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.client.sasl_login import Login
    from klamm.kproto.messages.api_versions import ApiVersionsResponse
    from klamm.runtime.clock import Timer

log = logging.getLogger(__name__)

RESPONSE_SIZE_MAX: Final = 1 << 30
"""The maximum size of a response. No Kafka node sends a larger one, because fetch requests limit the response size."""
_API_VERSIONS_VERSION: Final = 4
_SIZE: Final = struct.Struct(">i")
_LOGIN_AFTER: Final = 0.85
"""The fraction of a SASL session's lifetime after which the client reauthenticates."""
SOFTWARE_NAME: Final = "klamm"
SOFTWARE_VERSION: Final = "1"


class _Sent(NamedTuple):
    """A request that is in flight."""

    correlation_id: int
    api: Api
    version: int
    deadline_ms: float
    reply: Reply[Message]


class _Unsent(NamedTuple):
    """A request that is waiting for the connection. If `version` is None, the newest common version is used."""

    request: Message
    version: int | None
    timeout_ms: float
    reply: Reply[Message]


@cache
def response_class(key: int) -> type[Message]:
    """Return an API's response class, importing it on first use."""
    return message_class(f"{APIS[key].name}Response")


class Traffic:
    """Request, response and byte counters of a channel."""

    __slots__ = ("bytes_in", "bytes_out", "requests", "responses")

    def __init__(self) -> None:
        self.requests = self.responses = self.bytes_out = self.bytes_in = 0


class Channel:
    """A connection to `host`:`port` that is opened on demand.

    Each reply that `send` returns resolves with the response, or with a KafkaError that has one of these codes:

    - NETWORK_EXCEPTION if connecting fails or the connection is lost.
    - REQUEST_TIMED_OUT if the response does not arrive in time.
    - UNSUPPORTED_VERSION if no API version that both sides support can represent the request.
    """

    def __init__(
        self,
        channels: Channels,
        host: str,
        port: int,
        *,
        client_id: str,
        request_timeout_ms: float,
        is_negotiating: bool = True,
    ) -> None:
        self.host, self.port = host, port
        self._channels = channels
        self._client_id = client_id
        self._request_timeout_ms = request_timeout_ms
        self._is_negotiating = is_negotiating
        self._connection: _Connection | None = None
        self._connecting: asyncio.Task[None] | None = None
        self._unsent: deque[_Unsent] = deque()
        self._is_closed = False
        self.traffic = Traffic()
        self._refusal = ""
        """The last TLS or SASL failure, kept so that it is not logged again on every attempt."""
        self.versions: Mapping[int, tuple[int, int]] | None = None
        """The peer's version range for each API key, from the last connection. None before the first connection."""

    @property
    def is_connected(self) -> bool:
        return self._connection is not None

    def send(self, request: Message, version: int | None = None, *, timeout_ms: float | None = None) -> Reply[Message]:
        """Send a request, by default in the newest common version. `timeout_ms` does not include connecting."""
        reply: Reply[Message] = Reply()
        if self._is_closed:
            reply.resolve(KafkaError(errors.NETWORK_EXCEPTION, "the channel is closed"))
            return reply
        timeout_ms = self._request_timeout_ms if timeout_ms is None else timeout_ms
        unsent = _Unsent(request, version, timeout_ms, reply)
        if self._connection is not None and self._connection.is_ready:
            self._connection.send(unsent)
            return reply
        self._unsent.append(unsent)
        if self._connection is None and self._connecting is None:
            self._connecting = spawn(self._connect(), f"connect to {self._address}", self._connect_failed)
        return reply

    async def _connect(self) -> None:
        connection = _Connection(self, self._channels, self._client_id)
        timer = self._channels.clock.call_later(self._request_timeout_ms, self._connect_timed_out)
        try:
            await self._channels.network.connect(lambda: connection, self.host, self.port)
            if self._channels.login is not None:
                await connection.log_in(self._channels.login, self._request_timeout_ms)
        except KafkaError as error:
            self._connecting = None
            self._warn(f"refuses to authenticate this node: {error.message}")
            connection.close()
            self._fail_unsent(KafkaError(errors.NETWORK_EXCEPTION, f"{self._address}: {error.message}"))
            return
        except (OSError, UnicodeError) as error:  # UnicodeError: the host is not a valid name
            if isinstance(error, ssl.SSLError):
                self._warn(f"has no TLS connection with this node: {error}")
            self._connect_failed(error)
            return
        except BaseException:
            connection.close()
            raise
        finally:
            timer.cancel()
        self._connecting = None
        if self._is_closed:
            connection.close()
            return
        self._connection, self._refusal = connection, ""
        if self._is_negotiating:
            connection.negotiate(self._request_timeout_ms)
        else:
            connection.is_ready = True
            self.ready(connection)

    @property
    def _address(self) -> str:
        return address_text(self.host, self.port)

    def _connect_failed(self, error: Exception) -> None:
        self._connecting = None
        self._fail_unsent(KafkaError(errors.NETWORK_EXCEPTION, f"{self._address}: {error}"))

    def _warn(self, refusal: str) -> None:
        if refusal != self._refusal:
            log.warning("%s:%d %s", self.host, self.port, refusal)
        self._refusal = refusal

    def _connect_timed_out(self) -> None:
        if self._connecting is not None:
            self._connecting.cancel()
            self._connecting = None
            self._fail_unsent(KafkaError(errors.REQUEST_TIMED_OUT, f"{self._address} does not respond"))

    def ready(self, connection: _Connection) -> None:
        """Send the queued requests, now that the connection is ready."""
        waiting, self._unsent = self._unsent, deque()
        for unsent in waiting:
            connection.send(unsent)

    def lost(self, connection: _Connection, error: KafkaError) -> None:
        """Fail the queued requests, because the connection was closed."""
        if self._connection is connection:
            self._connection = None
            self._fail_unsent(error)

    def _fail_unsent(self, error: KafkaError) -> None:
        waiting, self._unsent = self._unsent, deque()
        for unsent in waiting:
            unsent.reply.resolve(error)

    def close(self) -> None:
        """Close the connection. Requests without a response fail with NETWORK_EXCEPTION."""
        self._is_closed = True
        if self._connecting is not None:
            self._connecting.cancel()
            self._connecting = None
        error = KafkaError(errors.NETWORK_EXCEPTION, "the channel is closed")
        if self._connection is not None:
            self._connection.fail(error)
        self._fail_unsent(error)


class _Connection(asyncio.BufferedProtocol):
    """One TCP connection of a channel."""

    def __init__(self, channel: Channel, channels: Channels, client_id: str) -> None:
        self.is_ready = False
        self._channel = channel
        self._clock = channels.clock
        self._client_id = client_id
        self._frames = FrameReader(channels.scratch, RESPONSE_SIZE_MAX, channels.spares)
        self._transport: asyncio.Transport | None = None
        self._sent: deque[_Sent] = deque()
        self._correlation_id = 0
        self._versions: dict[int, tuple[int, int]] | None = None
        self._timer: Timer | None = None
        self._check_ms = math.inf
        self._login: asyncio.Future[None] | None = None

    # -- asyncio.BufferedProtocol --

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._frames.buffer()

    def buffer_updated(self, nbytes: int) -> None:
        frames = self._frames
        try:
            for frame in frames.received(nbytes):
                self._on_response(frame if frames.owned else memoryview(bytes(frame)))
            if frames.error is not None:
                raise frames.error
        except ProtocolError as error:
            log.warning("%s:%d: %s", self._channel.host, self._channel.port, error)
            self.fail(KafkaError(errors.NETWORK_EXCEPTION, str(error)))

    def connection_lost(self, exc: Exception | None) -> None:
        self._transport = None
        self.fail(KafkaError(errors.NETWORK_EXCEPTION, str(exc) if exc else "the connection was closed"))

    # -- requests --

    async def log_in(self, login: Login, timeout_ms: float) -> None:
        """Authenticate, and schedule reauthentication before the session expires. Raises KafkaError."""

        async def ask(request: Message, version: int) -> Message:
            reply: Reply[Message] = Reply()
            self.send(_Unsent(request, version, timeout_ms, reply))
            return await reply.future()

        session_ms = await login.authenticate(ask)
        if session_ms > 0:
            self._clock.call_later(session_ms * _LOGIN_AFTER, lambda: self._log_in_again(login, timeout_ms))

    def _log_in_again(self, login: Login, timeout_ms: float) -> None:
        if self._transport is None:
            return
        self.is_ready = False  # queue further requests

        async def repeat() -> None:
            try:
                await self.log_in(login, timeout_ms)
            except KafkaError as error:
                self.fail(KafkaError(errors.NETWORK_EXCEPTION, f"the login was refused: {error.message}"))
                return
            self.is_ready = True
            self._channel.ready(self)

        lost = KafkaError(errors.NETWORK_EXCEPTION, "the login has failed")
        self._login = spawn(repeat(), "authenticate again", lambda _: self.fail(lost))

    def negotiate(self, timeout_ms: float) -> None:
        from klamm.kproto.messages.api_versions import ApiVersionsRequest

        request = ApiVersionsRequest(client_software_name=SOFTWARE_NAME, client_software_version=SOFTWARE_VERSION)
        reply: Reply[Message] = Reply()
        reply.then(self._negotiated)
        self.send(_Unsent(request, _API_VERSIONS_VERSION, timeout_ms, reply))

    def _negotiated(self, result: Message | Exception) -> None:
        if isinstance(result, Exception):
            return
        response = cast("ApiVersionsResponse", result)
        if response.error_code:
            self.fail(KafkaError(response.error_code, "the peer refused to list its versions"))
            return
        self._versions = self._channel.versions = {
            row.api_key: (row.min_version, row.max_version) for row in response.api_keys
        }
        self.is_ready = True
        self._channel.ready(self)

    def send(self, unsent: _Unsent) -> None:
        request, version, timeout_ms, reply = unsent
        if self._transport is None or self._transport.is_closing():
            reply.resolve(KafkaError(errors.NETWORK_EXCEPTION, "the connection is closed"))
            return
        api = APIS[type(request).__schema__.key]
        try:
            version = self._newest(api) if version is None else version
            parts: list[RecordBytes] = [b""]
            request.encode_to(parts, version)
        except (KafkaError, ProtocolError) as error:
            reply.resolve(KafkaError(errors.UNSUPPORTED_VERSION, str(error)))
            return
        self._correlation_id = (self._correlation_id + 1) & 0x7FFFFFFF
        header = RequestHeader(
            request_api_key=api.key,
            request_api_version=version,
            correlation_id=self._correlation_id,
            client_id=self._client_id,
        ).encode(api.request_header_version(version))
        parts[0] = _SIZE.pack(len(header) + sum(map(len, parts))) + header
        deadline_ms = self._clock.monotonic_ms() + timeout_ms
        self._sent.append(_Sent(self._correlation_id, api, version, deadline_ms, reply))
        if deadline_ms < self._check_ms:
            self._check_at(deadline_ms)
        data = b"".join(parts)
        traffic = self._channel.traffic
        traffic.requests += 1
        traffic.bytes_out += len(data)
        self._transport.write(data)

    def _newest(self, api: Api) -> int:
        low, high = (self._versions or {}).get(api.key, (0, -1))
        if not max(low, api.low) <= min(high, api.high):
            raise KafkaError(
                errors.UNSUPPORTED_VERSION,
                f"the peer supports only versions {low} to {high} of {api.name}, klamm {api.low} to {api.high}",
            )
        return min(high, api.high)

    def _on_response(self, frame: memoryview) -> None:
        if len(frame) < 4 or not self._sent:
            raise ProtocolError("received a response without a request")
        traffic = self._channel.traffic
        traffic.responses += 1
        traffic.bytes_in += len(frame) + 4
        (correlation_id,) = _SIZE.unpack_from(frame)
        sent = self._sent.popleft()
        if correlation_id != sent.correlation_id:
            self._sent.appendleft(sent)
            raise ProtocolError(
                f"expected a response with correlation id {sent.correlation_id}, received {correlation_id}"
            )
        start, version = 4 + sent.api.response_header_version(sent.version), sent.version
        if sent.api.key == apis.API_VERSIONS and bytes(frame[4:6]) == b"\x00\x23":
            version = 0  # responses with UNSUPPORTED_VERSION always have version 0 (KIP-511)
        try:
            response = response_class(sent.api.key).decode_from(frame, start, version)[0]
        except ProtocolError:
            self._sent.appendleft(sent)
            raise
        sent.reply.resolve(response)

    def _check_at(self, deadline_ms: float) -> None:
        """Move the timeout check to `deadline_ms`, because a new request can have an earlier deadline."""
        if self._timer is not None:
            self._timer.cancel()
        self._check_ms = deadline_ms
        self._timer = self._clock.call_later(deadline_ms - self._clock.monotonic_ms(), self._check_time)

    def _check_time(self) -> None:
        self._timer, self._check_ms = None, math.inf
        first = min(self._sent, key=lambda sent: sent.deadline_ms, default=None)
        if first is None:
            return
        if first.deadline_ms <= self._clock.monotonic_ms():
            self.fail(KafkaError(errors.REQUEST_TIMED_OUT, f"no response to {first.api.name} in time"))
        else:
            self._check_at(first.deadline_ms)

    def fail(self, error: KafkaError) -> None:
        """Close the connection and fail all in-flight requests."""
        self.is_ready = False
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        self.close()
        waiting, self._sent = self._sent, deque()
        self._channel.lost(self, error)
        for sent in waiting:
            sent.reply.resolve(error)

    def close(self) -> None:
        if self._transport is not None:
            if self._sent:
                # Discard unsent bytes. These requests will be retried or abandoned, and the peer would still execute a
                # late copy, regardless of what has happened since.
                tcp_reset.reset(self._transport)
            else:
                self._transport.close()
            self._transport = None
