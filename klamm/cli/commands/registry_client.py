"""A blocking client for the Schema Registry given with `--registry`: klamm's, or any other with Confluent's API."""

from __future__ import annotations

import argparse
import time
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final

from klamm.cli.client_access import access_from, command_settings
from klamm.cli.commands.registry_transport import RegistryTransport
from klamm.cli.http_access import Url, basic, kafka_authorization, parse_url
from klamm.http.message import Request, Response
from klamm.kproto.errors import ProtocolError
from klamm.runtime.steps import run_to_completion
from klamm.schemas.files.registering import without_schema_text
from klamm.schemas.lookup import DeniedError, NoSchemaError, Schemas, is_failure

if TYPE_CHECKING:
    import ssl

_PREFIX: Final = "schema.registry."
_UNAUTHORIZED, _FORBIDDEN, _NOT_FOUND = 401, 403, 404
_CACHED_S: Final = 1.0
"""How long the client caches what any registration can change, such as the list of contexts or an unknown id."""
_KEPT_S_PER_WAITED_S: Final = 50
"""Known ids are kept this many times as long as their lookups have taken, so that these cost at most 2 % of the time.

An id gets another schema only if the registry is reset. That is usual for a local one, where lookups are cheap.
"""
_KEPT_S_MAX: Final = 300


class RegistryClient:
    """A blocking Schema Registry client that fails over between several URLs.

    Raises ValueError for invalid options, OSError if no registry responds, and ProtocolError if a request is refused.
    """

    def __init__(self, urls: str, args: argparse.Namespace, agent: str = "") -> None:
        self._agent = agent
        self.command_config: str | None = args.command_config
        self._settings = settings = command_settings(args)
        own = {name.removeprefix(_PREFIX): text for name, text in settings.items() if name.startswith(_PREFIX)}
        tls = _tls_of(settings, own)
        parsed = [_parse(text.strip(), is_https=tls is not None) for text in urls.split(",")]
        if tls is None and any(url.is_https for url in parsed):
            tls = access_from({"security.protocol": "SSL"}).tls  # KAFKA_OPTS may name a trust store
        self._is_all_https = all(url.is_https for url in parsed)  # a failover would take credentials along
        self._transport = RegistryTransport(parsed, tls, args.timeout)
        user, token = ({**settings, **own}.get(name) for name in ("basic.auth.user.info", "bearer.auth.token"))
        user = parsed[0].user or user
        self._authorization = ""
        if user:
            self._authorization = basic(user)
        elif token:
            self._authorization = f"Bearer {token}"
        self._has_own_user = bool(self._authorization)
        self._schemas = Schemas(self._respond)
        self._responses_since_s = self._ids_since_s = self._idle_s()
        self._earlier_waited_s = 0.0
        if (status := self._respond(Request("GET", "/schemas/types")).status) != 200:
            raise ValueError(f"{self.address} is not a Schema Registry: /schemas/types has the status {status}")

    @property
    def address(self) -> str:
        """The URL that has responded last, without credentials."""
        return str(self._transport.url)

    @property
    def schemas(self) -> Schemas:
        now_s = self._idle_s()
        if now_s - self._responses_since_s > _CACHED_S:
            self._responses_since_s = now_s
            waited_s = self._transport.waited_s
            if now_s - self._ids_since_s > min(_KEPT_S_PER_WAITED_S * (waited_s - self._earlier_waited_s), _KEPT_S_MAX):
                self._schemas = self._schemas.fresh()
                self._ids_since_s, self._earlier_waited_s = now_s, waited_s
            else:
                self._schemas.forget_responses()
        return self._schemas

    def _idle_s(self) -> float:
        """Read a clock that stands still during requests, so that slow lookups do not outdate their own results."""
        return time.monotonic() - self._transport.waited_s

    def ask(self, path: str, body: dict[str, Any] | None = None, method: str = "") -> Any:
        """Send an uncached request like `Schemas.ask`, and return the response's JSON. Raises NoSchemaError."""
        try:
            return run_to_completion(self._schemas.fresh().ask(path, body, method))
        except NoSchemaError as error:
            raise NoSchemaError(without_schema_text(str(error)), error.status) from None

    def find(self, path: str, body: dict[str, Any] | None = None) -> Any:
        """Send a request like `ask`, but return None for status 404."""
        try:
            return self.ask(path, body)
        except NoSchemaError as error:
            if error.status != _NOT_FOUND:
                raise
            return None

    def _respond(self, request: Request) -> Response:
        response = self._send(request)
        # Send the Kafka credentials only after a 401, and never over plain HTTP if the broker connection is encrypted.
        is_safe = self._is_all_https or self._settings.get("security.protocol", "").upper() != "SASL_SSL"
        if response.status == _UNAUTHORIZED and is_safe and not self._has_own_user:
            self._authorization = kafka_authorization(self._settings)
            response = self._send(request)
        status = response.status
        if status == _FORBIDDEN and request.path.endswith(("/contexts", "/subjects")):
            # Records can be decoded without these lists, so the caller decides.
            return Response(status, b'{"message": "the Schema Registry denies this user the list (status 403)"}')
        if status in (_UNAUTHORIZED, _FORBIDDEN) or is_failure(status):
            hint = "; set basic.auth.user.info in the file of --command-config" if status == _UNAUTHORIZED else ""
            reason = response.body[:300].decode(errors="replace").strip()
            kind = DeniedError if status == _FORBIDDEN else ProtocolError
            raise kind(f"the Schema Registry at {self.address} responds with status {status}: {reason}{hint}")
        return response

    def _send(self, request: Request) -> Response:
        headers = {"Content-Type": "application/json", "Authorization": self._authorization, "User-Agent": self._agent}
        return self._transport.send(request, {name: value for name, value in headers.items() if value})


def _parse(text: str, *, is_https: bool) -> Url:
    if (url := parse_url(text, is_https=is_https)) is None:
        raise ValueError(f"--registry must be a URL such as http://127.0.0.1:8081, not {text.rpartition('@')[2]!r}")
    return url


def _tls_of(settings: Mapping[str, str], own: Mapping[str, str]) -> ssl.SSLContext | None:
    """Return a context for the registry's `own` TLS settings, or else for the brokers' and the system's CAs."""
    if any(name.startswith("ssl.") for name in own):
        return access_from({**own, "security.protocol": "SSL"}).tls
    tls = access_from(settings).tls
    if tls is not None and tls.check_hostname:  # without that check, anyone's public certificate would pass
        tls.load_default_certs()
    return tls
