"""Blocking HTTP requests for commands, using the TLS settings and credentials from `--command-config`."""

from __future__ import annotations

import http.client
from base64 import b64encode
from contextlib import closing
from typing import TYPE_CHECKING
from urllib.parse import unquote, urlsplit

from klamm.cli.client_access import login_options, mechanism_of
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    import ssl
    from collections.abc import Mapping


class Url(NamedTuple):
    """A parsed HTTP URL. `path` has no trailing slash, and `user` is `NAME:PASSWORD` or empty."""

    is_https: bool
    host: str
    port: int | None
    path: str
    user: str

    def __str__(self) -> str:
        """Format the URL without the user and password."""
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{'https' if self.is_https else 'http'}://{host}{f':{self.port}' if self.port else ''}{self.path}"


def parse_url(text: str, *, is_https: bool) -> Url | None:
    """Parse a URL, or return None if it is invalid. `is_https` chooses the scheme if the URL has none."""
    try:
        parts = urlsplit(text if "://" in text else f"{'https' if is_https else 'http'}://{text}")
        if parts.scheme not in ("http", "https") or not parts.hostname or parts.query or " " in text:
            return None
        user = unquote(parts.netloc.rpartition("@")[0])
        return Url(parts.scheme == "https", parts.hostname, parts.port, parts.path.rstrip("/"), user)
    except ValueError:
        return None


def send(
    url: Url,
    tls: ssl.SSLContext | None,
    timeout_s: float,
    method: str,
    target: str,
    body: bytes,
    authorization: str,
    *,
    agent: str = "",
) -> tuple[int, bytes, http.client.HTTPMessage]:
    """Send a JSON request and return the response's status, body and headers. Raises OSError."""
    headers = {"Content-Type": "application/json"} | ({"Authorization": authorization} if authorization else {})
    if agent:
        headers["User-Agent"] = agent
    try:
        connection = http.client.HTTPConnection(url.host, url.port, timeout=timeout_s)
        if url.is_https:
            connection = http.client.HTTPSConnection(url.host, url.port, timeout=timeout_s, context=tls)
        with closing(connection):
            connection.request(method, url.path + target, body or None, headers)
            response = connection.getresponse()
            return response.status, response.read(), response.headers
    except http.client.HTTPException as error:
        raise OSError(f"invalid HTTP: {error}") from None


def basic(user: str) -> str:
    """Return the Basic `Authorization` header value for `NAME:PASSWORD`."""
    return f"Basic {b64encode(user.encode()).decode()}"


def kafka_authorization(settings: Mapping[str, str]) -> str:
    """Return the `Authorization` header value for a Kafka client's SASL credentials, or "" if it has none.

    Raises ValueError or OSError.
    """
    if not settings.get("security.protocol", "").upper().startswith("SASL_"):
        return ""
    mechanism = mechanism_of(settings)
    options = login_options(settings, mechanism)
    if mechanism == "OAUTHBEARER":
        import asyncio

        from klamm.server.security.sasl.token_login import TokenLogin

        return f"Bearer {asyncio.run(TokenLogin(settings, options).token())}"
    return basic(f"{options.get('username', '')}:{options.get('password', '')}")
