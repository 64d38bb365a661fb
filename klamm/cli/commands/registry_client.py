"""A blocking client for the Schema Registry given with `--registry`: klamm's, or any other with Confluent's API."""

from __future__ import annotations

import argparse
import time
from typing import Any, Final

from klamm.cli.client_access import access_from, read_settings
from klamm.cli.http_access import Url, basic, kafka_authorization, parse_url, send
from klamm.http.message import Request, Response
from klamm.kproto.errors import ProtocolError
from klamm.runtime.steps import run_to_completion
from klamm.schemas.files.registering import without_schema_text
from klamm.schemas.lookup import NoSchemaError, Schemas

_PREFIX: Final = "schema.registry."
_UNAUTHORIZED, _FORBIDDEN, _SERVER_ERROR = 401, 403, 500
_NOT_FOUND: Final = 404
_CACHED_S: Final = 1.0
"""How long the client caches schemas.

The time is short, because a schema id can later be reused for another schema, or appear in a new registry context.
"""


class RegistryClient:
    """A blocking Schema Registry client that fails over between several URLs.

    Raises ValueError for invalid options, OSError if no registry responds, and ProtocolError if a request is refused.
    """

    def __init__(self, urls: str, args: argparse.Namespace, agent: str = "") -> None:
        self._agent = agent
        self.command_config: str | None = args.command_config
        self._settings = settings = read_settings(args.command_config)
        own = {name.removeprefix(_PREFIX): text for name, text in settings.items() if name.startswith(_PREFIX)}
        has_own_tls = any(name.startswith("ssl.") for name in own)
        self._tls = access_from(own | {"security.protocol": "SSL"} if has_own_tls else settings).tls
        self._timeout_s = args.timeout
        self._urls = [self._parse(text.strip()) for text in urls.split(",")]
        user, token = ((settings | own).get(name) for name in ("basic.auth.user.info", "bearer.auth.token"))
        user = self._urls[0].user or user
        self._authorization = ""
        if user:
            self._authorization = basic(user)
        elif token:
            self._authorization = f"Bearer {token}"
        self._has_own_user = bool(self._authorization)
        self._schemas, self._since_s = Schemas(self._respond), time.monotonic()
        if (status := self._respond(Request("GET", "/schemas/types")).status) != 200:
            raise ValueError(f"{self._urls[0]} is not a Schema Registry: /schemas/types has the status {status}")

    @property
    def address(self) -> str:
        """The URL that has responded last, without credentials."""
        return str(self._urls[0])

    @property
    def schemas(self) -> Schemas:
        if time.monotonic() - self._since_s > _CACHED_S:
            self._schemas, self._since_s = self._schemas.fresh(), time.monotonic()
        return self._schemas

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

    def _parse(self, text: str) -> Url:
        if (url := parse_url(text, is_https=self._tls is not None)) is None:
            raise ValueError(f"--registry must be a URL such as http://127.0.0.1:8081, not {text.rpartition('@')[2]!r}")
        return url

    def _respond(self, request: Request) -> Response:
        status, body = self._send(request)
        # Send the Kafka credentials only after a 401, and never over plain HTTP if the broker connection is encrypted.
        is_safe = self._urls[0].is_https or self._settings.get("security.protocol", "").upper() != "SASL_SSL"
        if status == _UNAUTHORIZED and is_safe and not self._has_own_user:
            self._authorization = kafka_authorization(self._settings)
            status, body = self._send(request)
        if status == _FORBIDDEN and request.path.endswith(("/contexts", "/subjects")):
            # Records can be decoded without these lists, so the caller decides.
            return Response(status, b'{"message": "the Schema Registry denies this user the list (status 403)"}')
        if status in (_UNAUTHORIZED, _FORBIDDEN) or status >= _SERVER_ERROR:
            hint = "; set basic.auth.user.info in the file of --command-config" if status == _UNAUTHORIZED else ""
            reason = body[:300].decode(errors="replace").strip()
            raise ProtocolError(f"the Schema Registry at {self._urls[0]} responds with status {status}: {reason}{hint}")
        return Response(status, body)

    def _send(self, request: Request) -> tuple[int, bytes]:
        """Send the request to the first URL that responds. A URL that fails moves to the end of the list."""
        target, failures = f"{request.path}?{request.query}".removesuffix("?"), []
        for url in list(self._urls):
            try:
                method, body = request.method, request.body
                return send(
                    url, self._tls, self._timeout_s, method, target, body, self._authorization, agent=self._agent
                )[:2]
            except OSError as error:
                failures.append(f"{url}: {error.strerror or error}")
                self._urls.append(self._urls.pop(0))
        raise OSError(f"no Schema Registry responds: {'; '.join(failures)}")
