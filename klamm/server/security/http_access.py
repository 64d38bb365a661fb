"""Secures a node's HTTP services with the users, certificates and ACLs of one of its Kafka listeners."""

from __future__ import annotations

import binascii
import hmac
from base64 import b64decode, b64encode
from functools import partial
from typing import TYPE_CHECKING, Final

from klamm.http.message import Response, text_response
from klamm.kproto.request import ANONYMOUS
from klamm.metadata.scram_keys import ITERATIONS_MIN, MECHANISMS, keys_of, salted_password
from klamm.runtime.reply import Reply, mapped
from klamm.server.cluster_client import context_of
from klamm.server.config.listener_settings import AWS_MSK_IAM
from klamm.server.http_services import http_listener, requires_authentication
from klamm.server.security.guarded_listener import guard_of
from klamm.server.security.node_secret import NODE_PRINCIPAL
from klamm.server.security.permissions import authorizer_of, log_denial
from klamm.server.security.sasl.exchange import AuthenticationError
from klamm.system.collector import without_frames

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from klamm.http.message import Handler, Request
    from klamm.http.streamed_body import StreamedBody
    from klamm.kproto.formats.metadata_records import UserScramCredentialRecord
    from klamm.runtime.network import TlsContext
    from klamm.server.broker import Broker
    from klamm.server.http_services import HttpService
    from klamm.server.security.sasl.exchange import Identity, Mechanism

_PLAIN: Final = "PLAIN"
_TOKENS: Final = "OAUTHBEARER"
_VERIFIED_MAX: Final = 10_000
_NODE_HEADER: Final = "x-klamm-node"


class HttpAccess:
    """Authenticates and authorizes requests on all HTTP ports of a node. Raises ConfigError for invalid settings."""

    def __init__(self, broker: Broker, node_secret: str = "") -> None:
        """Set up access control. `node_secret` is the secret with which nodes authenticate to each other, or ""."""
        listener = http_listener(broker.config)
        self._broker, self._node_secret = broker, node_secret
        self._streams: dict[StreamedBody, Callable[[], str | None]] = {}
        """The open streaming responses.

        Each maps to a function that returns why the stream must end, or None if it may continue.
        """
        self._session_ms = 0
        self.description = f", protected like the listener {listener.name}"
        """A description of the access control, which is appended to the log line that announces an HTTP service."""
        self._mechanisms: dict[str, Mechanism] = {}
        self._passwords: Passwords | None = None
        self.asks_users = requires_authentication(broker.config, listener)
        """Whether authentication is required."""
        self.own_headers = {_NODE_HEADER: node_secret} if node_secret else {}
        """The authentication headers for requests to other nodes' HTTP services."""
        self.tls: TlsContext | None = None
        """The TLS context for HTTPS, or None for plain HTTP."""
        if listener.security_protocol == "PLAINTEXT":
            return
        guard = guard_of(broker, listener)
        self.tls, self._certificate_rules = None if guard.tls is None else guard.tls.context, guard.mapping_rules
        if (sasl := guard.sasl) is not None:
            self._mechanisms = dict(sasl.mechanisms)
            self._session_ms = min(filter(None, sasl.session_ms.values()), default=0)
            self.own_headers = self.own_headers or _own_login(broker, listener.name, self._mechanisms)
            self._passwords = Passwords(broker, [MECHANISMS[name] for name in self._mechanisms if name in MECHANISMS])
            if AWS_MSK_IAM in self._mechanisms:
                self._mechanisms.setdefault(_PLAIN, _access_keys_as_passwords(broker, listener.name))

    # -- authentication

    def identify(self, request: Request, following: Handler) -> Response | Reply[Response]:
        """Authenticate a request, as HTTP middleware.

        On success, the request is passed to the next handler, `following`, with its principal filled in. Otherwise the
        request is rejected.
        """
        if self._is_from_node(request):
            return following(request._replace(principal=NODE_PRINCIPAL))
        if self._passwords is None:
            principal = self._certificate_principal(request)
            if principal is None:
                return text_response(403, "no rule of ssl.principal.mapping.rules applies to the certificate")
            return following(request._replace(principal=principal))
        authenticated = self._authenticate(request)
        if not isinstance(authenticated, Reply):
            return self._identified(request, following, authenticated)
        later: Reply[Response] = Reply()

        def identified(principal: str | Exception | None) -> None:
            name = None if isinstance(principal, Exception) else principal
            try:
                response = self._identified(request, following, name)
            except Exception as error:  # the server handles this as if it had called the service directly
                later.resolve(without_frames(error))
                return
            if isinstance(response, Reply):
                response.then(later.resolve)
            else:
                later.resolve(response)

        authenticated.then(identified)
        return later

    def _identified(self, request: Request, following: Handler, principal: str | None) -> Response | Reply[Response]:
        if principal is not None:
            return following(request._replace(principal=principal))
        challenges = [("WWW-Authenticate", 'Basic realm="klamm", charset="UTF-8"')]
        if _TOKENS in self._mechanisms:
            challenges.append(("WWW-Authenticate", "Bearer"))
        refusal = text_response(401, "the users are those of the Kafka listener")._replace(headers=challenges)
        if "authorization" not in request.headers and _NODE_HEADER not in request.headers:
            return refusal
        later: Reply[Response] = Reply()
        delay_ms = self._broker.config.int("connection.failed.authentication.delay.ms")
        # Delay the response to slow down password guessing.
        self._broker.clock.call_later(delay_ms, partial(later.resolve, refusal))
        return later

    def _is_from_node(self, request: Request) -> bool:
        """Return whether the request comes from another node, which it proves by sending the nodes' shared secret.

        If so, that node has already authorized the user.
        """
        secret = request.headers.get(_NODE_HEADER, "")
        return bool(self._node_secret) and hmac.compare_digest(secret.encode(), self._node_secret.encode())

    def _certificate_principal(self, request: Request) -> str | None:
        if request.certificate is None:
            return ANONYMOUS
        from klamm.server.security.tls.principals import principal_of

        return principal_of(request.certificate, self._certificate_rules)

    def _authenticate(self, request: Request) -> str | Reply[str | None] | None:
        scheme, _, value = request.headers.get("authorization", "").partition(" ")
        if scheme.lower() == "bearer" and _TOKENS in self._mechanisms:
            return mapped(self._token_identity(value), _principal)
        if scheme.lower() != "basic":
            return None
        try:
            name, _, password = b64decode(value.strip(), validate=True).decode("utf-8").partition(":")
        except (binascii.Error, UnicodeDecodeError):
            return None
        if _PLAIN in self._mechanisms:
            principal = mapped(_exchange(self._mechanisms[_PLAIN], f"\0{name}\0{password}".encode()), _principal)
            if principal is not None:
                return principal
        assert self._passwords is not None
        return self._passwords.check(name, password)

    def _token_identity(self, token: str) -> Identity | Reply[Identity | None] | None:
        return _exchange(self._mechanisms[_TOKENS], f"n,,\x01auth=Bearer {token.strip()}\x01\x01".encode())

    # -- authorization

    def guarded(self, service: HttpService) -> Handler:
        """Return the service's handler, wrapped to reject users who lack the permissions that it needs."""

        def respond(request: Request) -> Response | Reply[Response]:
            if (refusal := self._missing_permission(service, request)) is not None:
                return text_response(403, refusal)
            return mapped(service.respond(request), partial(self._watched, service, request))

        return respond

    def _missing_permission(self, service: HttpService, request: Request) -> str | None:
        authorizer = authorizer_of(self._broker)
        if authorizer is None or self._is_from_node(request):
            return None
        context = context_of(request)
        for operation, resource in service.needs(request):
            if authorizer.refused(context, operation, (resource,)):
                log_denial(context, operation, resource)
                return (
                    f"{context.principal} needs the right to {operation.name} on {resource.type.name} {resource.name}"
                )
        return None

    # -- streaming responses

    def end_refused_streams(self) -> None:
        """End the streams whose users have lost access. Called when ACLs or users change."""
        for body, refusal in list(self._streams.items()):
            if (reason := refusal()) is not None:
                body.fail(reason)

    def _watched(self, service: HttpService, request: Request, response: Response) -> Response:
        """Wrap a streaming response so that it ends when its user loses access or must reauthenticate."""
        write, passwords, name = response.stream, self._passwords, request.principal.partition(":")[2]
        if write is None:
            return response
        credential = None if passwords is None else passwords.stored(name)

        def refusal() -> str | None:
            if credential is not None and passwords is not None and passwords.stored(name) != credential:
                return f"{request.principal} was deleted or has a new password"
            return self._missing_permission(service, request)

        def begin(body: StreamedBody) -> None:
            clock, timers = self._broker.clock, []
            if self._session_ms:
                reason = "the session has expired (connections.max.reauth.ms): send the request again"
                timers.append(clock.call_later(self._session_ms, partial(body.fail, reason)))

            def end_with_token(identity: Identity | None) -> None:
                expires_ms = 0 if identity is None else identity.expires_ms
                if expires_ms is not None and body.is_open:
                    expire = partial(body.fail, "the token has expired: send the request again with a new one")
                    timers.append(clock.call_later(max(0, expires_ms - clock.time_ms()), expire))

            def forget() -> None:
                del self._streams[body]
                while timers:
                    timers.pop().cancel()

            self._streams[body], body.on_closed = refusal, forget
            scheme, _, token = request.headers.get("authorization", "").partition(" ")
            if scheme.lower() == "bearer" and _TOKENS in self._mechanisms and not self._is_from_node(request):
                mapped(self._token_identity(token), end_with_token)
            write(body)

        return response._replace(stream=begin)


def _own_login(broker: Broker, listener: str, mechanisms: Iterable[str]) -> dict[str, str]:
    """Return a Basic authorization header with this node's credentials for the listener, if it has any."""
    from klamm.server.security.sasl.mechanisms import login_modules

    for mechanism in mechanisms:
        options = login_modules(broker.config, listener, mechanism)[0].options
        if "username" in options and "password" in options:
            pair = f"{options['username']}:{options['password']}"
            return {"authorization": f"Basic {b64encode(pair.encode()).decode()}"}
    return {}


def _access_keys_as_passwords(broker: Broker, listener: str) -> Mechanism:
    """Return a PLAIN mechanism for the listener's IAM users, because browsers and registry clients cannot sign."""
    from klamm.server.security.sasl.mechanisms import login_modules, passwords
    from klamm.server.security.sasl.plain import PlainExchange

    return partial(PlainExchange, passwords(login_modules(broker.config, listener, AWS_MSK_IAM), AWS_MSK_IAM))


def _exchange(mechanism: Mechanism, message: bytes) -> Identity | Reply[Identity | None] | None:
    """Run a one-message SASL exchange. Return the identity, or None if authentication fails."""
    exchange = mechanism()
    try:
        result = exchange.respond(message)
    except AuthenticationError:
        return None
    return mapped(result, lambda _: exchange.identity)


def _principal(identity: Identity | None) -> str | None:
    return None if identity is None else identity.principal


class Passwords:
    """Checks passwords against SCRAM credentials.

    Successful checks are cached, because a check takes milliseconds on a worker thread.
    """

    def __init__(self, broker: Broker, mechanisms: list[int]) -> None:
        self._broker, self._mechanisms = broker, mechanisms
        self._secret = broker.entropy.uuid()
        self._verified: dict[str, tuple[UserScramCredentialRecord, bytes]] = {}

    def stored(self, name: str) -> UserScramCredentialRecord | None:
        known = self._broker.metadata.image.scram_credentials
        return next((known[code, name] for code in self._mechanisms if (code, name) in known), None)

    def check(self, name: str, password: str) -> str | Reply[str | None] | None:
        """Return the user's principal, or None for a wrong password or an unknown user."""
        credential = self.stored(name)
        digest = hmac.digest(self._secret, password.encode(), "sha256")
        verified_credential, verified_digest = self._verified.get(name, (None, b""))
        is_known = credential is not None and verified_credential is credential
        if is_known and hmac.compare_digest(verified_digest, digest):
            return f"User:{name}"
        if not self._mechanisms:
            return None

        def compare() -> bool:
            code, salt, iterations = self._mechanisms[0], self._secret, ITERATIONS_MIN
            if credential is not None:
                code, salt, iterations = credential.mechanism, bytes(credential.salt), credential.iterations
            stored_key, _ = keys_of(code, salted_password(code, password, salt, iterations))
            return credential is not None and hmac.compare_digest(stored_key, bytes(credential.stored_key))

        def principal(is_equal: bool) -> str | None:
            if not is_equal or credential is None:
                return None
            if len(self._verified) >= _VERIFIED_MAX:
                self._verified.clear()
            self._verified[name] = credential, digest
            return f"User:{name}"

        return self._broker.runtime.in_thread(compare, "passwords").map(principal)
