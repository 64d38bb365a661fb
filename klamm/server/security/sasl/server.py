"""Authenticates the clients of a listener before it serves their requests (KIP-43, KIP-152, KIP-368)."""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from enum import Enum, auto
from typing import TYPE_CHECKING, Final

from klamm.kproto import apis, errors
from klamm.kproto.apis import APIS
from klamm.kproto.errors import ProtocolError
from klamm.kproto.frame import read_request_header
from klamm.kproto.messages.sasl_authenticate import SaslAuthenticateRequest, SaslAuthenticateResponse
from klamm.kproto.messages.sasl_handshake import SaslHandshakeRequest, SaslHandshakeResponse
from klamm.runtime.reply import Reply
from klamm.server.network.rejections import Problem, RejectedError, Rejection
from klamm.server.network.responses import encode_response
from klamm.server.security.sasl.exchange import AuthenticationError
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.kproto.schema import Message
    from klamm.runtime.clock import Clock, Timer
    from klamm.server.network.connection import Connection
    from klamm.server.network.listener import RequestServer
    from klamm.server.network.responses import Encoded
    from klamm.server.security.sasl.exchange import Exchange, Identity, Mechanism

log = logging.getLogger(__name__)

TIME_MS: Final = 30_000.0
"""How long a new connection has to authenticate."""
_REPEAT_MS: Final = 1000.0
"""The minimum time between the starts of two re-authentications on a connection."""


class _State(Enum):
    VERSIONS = auto()
    """The client may send ApiVersions or SaslHandshake."""
    HANDSHAKE = auto()
    EXCHANGE = auto()
    DONE = auto()
    FAILED = auto()


class SaslSettings(NamedTuple):
    mechanisms: Mapping[str, Mechanism]
    session_ms: Mapping[str, int]
    """`connections.max.reauth.ms` by mechanism. 0 means that clients need not re-authenticate."""
    frame_bytes_max: int
    """The maximum request size before authentication."""
    delay_ms: float
    """How long the response to a failed authentication is delayed."""


class Session(NamedTuple):
    """An authenticated connection. `client_id` is that of its SaslHandshake request."""

    identity: Identity
    client_id: str | None


class _Client:
    """The authentication state of one connection."""

    __slots__ = (
        "client_id",
        "exchange",
        "expires_ms",
        "has_headers",
        "identity",
        "mechanism",
        "repeated_ms",
        "state",
        "timer",
    )

    def __init__(self, timer: Timer) -> None:
        """Create the state. `timer` closes the connection if the client does not authenticate in time."""
        self.timer = timer
        self.state = _State.VERSIONS
        self.exchange: Exchange | None = None
        self.mechanism = ""
        self.client_id: str | None = None
        self.identity: Identity | None = None
        """The last authenticated identity. It is kept during re-authentication."""
        self.has_headers = False
        """Whether SASL messages are wrapped in SaslAuthenticate requests. This is the case after a v1 SaslHandshake."""
        self.expires_ms: float | None = None
        """The monotonic time by which the client must re-authenticate."""
        self.repeated_ms = float("-inf")
        """The monotonic time at which the client last started to re-authenticate."""


class SaslServer:
    """A `RequestServer` that authenticates each connection with SASL before it passes requests on to `server`."""

    def __init__(
        self,
        server: RequestServer,
        settings: SaslSettings,
        clock: Clock,
        highest: Callable[[int, str | None], int] = lambda key, client_id: APIS[key].high,
    ) -> None:
        """Wrap `server`. `highest(key, client_id)` returns the highest version of an API that a client may use."""
        self._server, self._settings, self._clock, self._highest = server, settings, clock, highest
        self.listener_name = server.listener_name
        self._serve = server.serve
        self._clients: dict[int, _Client] = {}
        self.on_rejection: Callable[[str, Rejection], None] = lambda listener_name, rejection: None

    def connected(self, connection: Connection) -> bool:
        """Start the authentication timeout for a new connection, and limit its request size."""
        self._clients[connection.id] = _Client(self._clock.call_later(TIME_MS, lambda: self._expire(connection)))
        connection.limit_requests(self._settings.frame_bytes_max)
        return True

    def half_closed(self, connection: Connection) -> None:
        self._server.half_closed(connection)

    def disconnected(self, connection: Connection) -> None:
        client = self._clients.pop(connection.id, None)
        if client is not None:
            client.timer.cancel()  # otherwise the timer would keep the closed connection in memory
            if client.state is _State.EXCHANGE:
                # Some clients do not acknowledge the challenge that refuses their token.
                reason = getattr(client.exchange, "refusal", "")
                if reason or not connection.was_closed_by_node:
                    problem = Problem.LOGIN if reason else Problem.LOGIN_CLOSED
                    detail = ", ".join(filter(None, (client.mechanism, reason)))
                    self.on_rejection(self.listener_name, Rejection(problem, detail, client.client_id))
        self._server.disconnected(connection)

    def serve(self, connection: Connection, frame: memoryview) -> Encoded | Reply[Encoded]:
        """Serve one request. Raises ProtocolError if the connection is to be closed."""
        client = self._clients.get(connection.id)
        if client is None:  # closed while its requests waited
            return []
        if client.state is _State.DONE:
            key = int.from_bytes(frame[:2], "big")
            if key != apis.SASL_HANDSHAKE or not self._may_repeat(client):
                if client.expires_ms is None:
                    return self._serve(connection, frame)
                if self._clock.monotonic_ms() > client.expires_ms:
                    rejection = Rejection(Problem.SESSION_EXPIRED, client_id=client.client_id)
                    raise RejectedError("the client has not re-authenticated in time", rejection)
                response = self._serve(connection, frame)
                connection.shortcut = None  # the native path would not check for session expiry
                return response
            client.state, client.repeated_ms = _State.HANDSHAKE, self._clock.monotonic_ms()
        if client.state is _State.EXCHANGE:
            return self._continue(connection, client, bytes(frame))
        if client.state is _State.FAILED:
            return Reply()
        return self._greet(connection, client, frame)

    def session(self, connection: Connection) -> Session | None:
        """Return a connection's session, or None until its client has authenticated."""
        client = self._clients.get(connection.id)
        return None if client is None or client.identity is None else Session(client.identity, client.client_id)

    def expire_session(self, connection: Connection) -> None:
        """End a connection's session now, as if its lifetime were over."""
        self._clients[connection.id].expires_ms = float("-inf")
        connection.shortcut = None

    # -- the steps

    def _greet(self, connection: Connection, client: _Client, frame: memoryview) -> Encoded | Reply[Encoded]:
        key, version, correlation_id, client_id, body_at = read_request_header(frame)
        if key == apis.API_VERSIONS and client.state is _State.VERSIONS:
            if version <= self._highest(key, client_id):
                client.state = _State.HANDSHAKE
            return self._serve(connection, frame)
        api = APIS.get(key)
        if key != apis.SASL_HANDSHAKE or api is None or not api.low <= version <= self._highest(key, client_id):
            name = f"API {key}" if api is None else f"{api.name} version {version}"
            message = f"{name} before the client is authenticated"
            if api is None or key in (apis.SASL_HANDSHAKE, apis.API_VERSIONS):
                raise ProtocolError(message)
            detail = f"the listener has {', '.join(self._settings.mechanisms)}"
            raise RejectedError(message, Rejection(Problem.NO_LOGIN, detail, client_id))
        mechanism = SaslHandshakeRequest.decode(bytes(frame[body_at:]), version).mechanism
        mechanisms = self._settings.mechanisms
        response = SaslHandshakeResponse(error_code=errors.NONE, mechanisms=list(mechanisms))
        if mechanism not in mechanisms:
            response.error_code = errors.UNSUPPORTED_SASL_MECHANISM
            reason = f"mechanism {mechanism[:50]!r} is not enabled; the listener has {', '.join(mechanisms)}"
            detail = f"it has asked for {mechanism[:50]!r}, and the listener has {', '.join(mechanisms)}"
            self.on_rejection(self.listener_name, Rejection(Problem.MECHANISM, detail, client_id))
            return self._refuse(connection, client, reason, response, version, correlation_id)
        if client.identity is not None and mechanism != client.mechanism:
            raise ProtocolError(f"a client of {client.mechanism} cannot authenticate again with {mechanism}")
        client.state, client.mechanism, client.exchange = _State.EXCHANGE, mechanism, mechanisms[mechanism]()
        client.has_headers, client.client_id = version >= 1, client_id
        return _encoded(response, version, correlation_id)

    def _continue(self, connection: Connection, client: _Client, frame: bytes) -> Encoded | Reply[Encoded]:
        """Handle the client's next SASL message."""
        assert client.exchange is not None
        data, version, correlation_id = frame, -1, 0
        if client.has_headers:
            key, version, correlation_id, client_id, body_at = read_request_header(memoryview(frame))
            api = APIS[apis.SASL_AUTHENTICATE]
            if key != apis.SASL_AUTHENTICATE or not api.low <= version <= self._highest(key, client_id):
                if refusal := getattr(client.exchange, "refusal", ""):
                    raise RejectedError(f"API {key} after a refused token", self._end_refused(client, refusal))
                raise ProtocolError(f"API {key} version {version} instead of SaslAuthenticate")
            data = bytes(SaslAuthenticateRequest.decode(frame[body_at:], version).auth_bytes)
        try:
            result = client.exchange.respond(data)
        except AuthenticationError as error:
            return self._failed(connection, client, error, version, correlation_id)
        if not isinstance(result, Reply):
            return self._responded(connection, client, result, version, correlation_id)
        later: Reply[Encoded] = Reply()

        def resolved(outcome: bytes | Exception) -> None:
            try:
                if isinstance(outcome, AuthenticationError):
                    self._failed(connection, client, outcome, version, correlation_id)
                elif isinstance(outcome, Exception):
                    later.resolve(outcome)
                else:
                    sent = self._responded(connection, client, outcome, version, correlation_id)
                    if not isinstance(sent, Reply):
                        later.resolve(sent)
            except ProtocolError as error:
                later.resolve(error)

        result.then(resolved)
        return later

    def _responded(
        self, connection: Connection, client: _Client, data: bytes, version: int, correlation_id: int
    ) -> Encoded | Reply[Encoded]:
        assert client.exchange is not None
        session_ms = 0
        identity = client.exchange.identity
        if identity is not None:
            if client.identity is not None and client.identity.principal != identity.principal:
                before, now = (each.principal.replace(":", ".", 1) for each in (client.identity, identity))
                reason = f"Cannot change principals during re-authentication from {before}: {now}"
                return self._failed(connection, client, AuthenticationError(reason, reason), version, correlation_id)
            session_ms = self._complete(connection, client, identity)
        if version < 0:
            return [len(data).to_bytes(4, "big") + data]
        response = SaslAuthenticateResponse(
            error_code=errors.NONE, error_message=None, auth_bytes=data, session_lifetime_ms=session_ms
        )
        return _encoded(response, version, correlation_id)

    def _complete(self, connection: Connection, client: _Client, identity: Identity) -> int:
        """Mark the client as authenticated. Return the session lifetime in milliseconds, or 0 if it is unlimited."""
        now_ms = self._clock.monotonic_ms()
        client.state, client.identity, client.exchange = _State.DONE, identity, None
        connection.authenticated(identity.principal, is_token=identity.is_token)
        limits = [limit for limit in (self._settings.session_ms.get(client.mechanism, 0),) if limit > 0]
        if identity.expires_ms is not None:
            limits.append(max(identity.expires_ms - self._clock.time_ms(), 0))
        if not limits:
            client.expires_ms = None
            return 0
        session_ms = min(limits)
        client.expires_ms = now_ms + session_ms
        return session_ms

    def _may_repeat(self, client: _Client) -> bool:
        """Return whether the client has a limited session and may re-authenticate now."""
        return client.expires_ms is not None and self._clock.monotonic_ms() - client.repeated_ms >= _REPEAT_MS

    # -- refusals

    def _failed(
        self, connection: Connection, client: _Client, error: AuthenticationError, version: int, correlation_id: int
    ) -> Reply[Encoded]:
        what = "authentication" if client.identity is None else "re-authentication"
        message = (
            error.message
            or f"Authentication failed during {what} due to invalid credentials with SASL mechanism {client.mechanism}"
        )
        response = SaslAuthenticateResponse(
            error_code=errors.SASL_AUTHENTICATION_FAILED, error_message=message, auth_bytes=b""
        )
        detail = f"{client.mechanism}, {error.detail or error}"
        self.on_rejection(self.listener_name, Rejection(Problem.LOGIN, detail, client.client_id, user=error.user))
        return self._refuse(connection, client, str(error), response, version, correlation_id)

    def _refuse(
        self,
        connection: Connection,
        client: _Client,
        reason: str,
        response: Message,
        version: int,
        correlation_id: int,
    ) -> Reply[Encoded]:
        """Send the final response and close the connection, after a delay that slows down password guessing."""
        client.state = _State.FAILED
        log.info("connection from %s refused: %s", connection.client_host, reason)
        last = [] if version < 0 else _encoded(response, version, correlation_id)

        def end() -> None:
            connection.send(last)
            connection.close()

        self._clock.call_later(self._settings.delay_ms, end)
        return Reply()

    def _end_refused(self, client: _Client, refusal: str) -> Rejection:
        client.state = _State.FAILED
        return Rejection(Problem.LOGIN, f"{client.mechanism}, {refusal}", client.client_id)

    def _expire(self, connection: Connection) -> None:
        client = self._clients.get(connection.id)
        if client is not None and client.identity is None:
            log.info("connection from %s closed: not authenticated in time", connection.client_host)
            connection.abort()


def _encoded(response: Message, version: int, correlation_id: int) -> Encoded:
    header_version = APIS[type(response).__schema__.key].response_header_version(version)
    return encode_response(response, version, correlation_id, header_version)
