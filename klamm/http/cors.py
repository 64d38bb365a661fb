"""CORS and DNS rebinding protection: blocks browser requests from other web sites unless the user allows them."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable
from functools import partial
from typing import TYPE_CHECKING, Final

from klamm.http.message import Response, text_response, with_headers
from klamm.runtime.reply import mapped

if TYPE_CHECKING:
    from klamm.http.message import Handler, Request
    from klamm.runtime.reply import Reply

HOST_HINT: Final = "klamm start --http-host allows a name"
_NAME: Final = r"(?:[\w-]+\.)*[\w-]+\.?|\[[0-9a-f:.]+\]"
_ORIGIN: Final = rf"(?P<scheme>[a-z][a-z0-9+.-]*)://(?P<name>{_NAME})(?::(?P<port>[0-9]{{1,5}}))?/?"
_DEFAULT_PORTS: Final = {"http": 80, "https": 443}
_PORT_MAX: Final = 65535
_VARY: Final = ("Vary", "Origin")
_PREFLIGHT: Final = (
    ("Access-Control-Allow-Methods", "GET, HEAD, POST, PUT, PATCH, DELETE"),
    ("Access-Control-Allow-Private-Network", "true"),
    ("Access-Control-Max-Age", "600"),
    ("Vary", "Access-Control-Request-Headers"),
)
_EXPOSED: Final = ("Access-Control-Expose-Headers", "Allow, Content-Disposition, WWW-Authenticate")


class OriginPolicy:
    """HTTP middleware that enforces --http-origin and --http-host. Raises ValueError if an option's value is invalid.

    The checks are needed because any web page can make a browser send requests to this server. The page's site then
    appears in `Origin`, or in `Host` if the site's name resolves to this machine (DNS rebinding). Clients other than
    browsers are served under any host name.
    """

    def __init__(
        self,
        origins: Iterable[str] = (),
        hosts: Iterable[str] = (),
        *,
        origin_option: str = "--http-origin",
        host_option: str = "--http-host",
    ) -> None:
        """`origin_option` and `host_option` name the options in error messages."""
        self._origins = frozenset(_parse_origin(text, origin_option) for text in origins)
        self._hosts = frozenset(_parse_host(text, host_option) for text in hosts)

    def __call__(self, request: Request, following: Handler) -> Response | Reply[Response]:
        if not self._origins:
            return self._refusal(request) or following(request)
        if not self.is_invited(request):
            return mapped(self._refusal(request) or following(request), partial(with_headers, [_VARY]))
        origin = ("Access-Control-Allow-Origin", request.headers["origin"])
        allowed = [origin, ("Access-Control-Allow-Credentials", "true"), _VARY]
        if request.method == "OPTIONS" and "access-control-request-method" in request.headers:
            # A preflight request has no credentials, so answer it before the authentication middleware.
            names = re.findall(r"[\w!#$%&'*+.^`|~-]+", request.headers.get("access-control-request-headers", ""), re.A)
            return Response(204, headers=[*allowed, *_PREFLIGHT, ("Access-Control-Allow-Headers", ", ".join(names))])
        return mapped(self._refusal(request) or following(request), partial(with_headers, [*allowed, _EXPOSED]))

    def is_invited(self, request: Request) -> bool:
        """Return whether the request's `Origin` was allowed with --http-origin."""
        return request.headers.get("origin", "").lower() in self._origins

    def is_known(self, name: str) -> bool:
        """Return whether a host name is safe from DNS rebinding: localhost, an IP address or an --http-host name."""
        return name in self._hosts or name == "localhost" or name.endswith(".localhost") or _address(name) is not None

    def origin_refusal(self, request: Request) -> str | None:
        """Return the reason to reject a cross-origin request, or None if its `Origin` is absent or allowed."""
        origin = request.headers.get("origin")
        if origin is None or self.is_invited(request) or self._is_own(origin.lower().partition("://")[2], request):
            return None
        refusal = f"this request comes from a page of another web site, {origin}"
        return f"{refusal}; klamm start --http-origin allows an origin, and --http-host the name of a reverse proxy"

    def _is_own(self, site: str, request: Request) -> bool:
        host = request.headers.get("host", "").lower()
        if site and site in (host, request.headers.get("x-forwarded-host", "").lower()):
            return True
        # A reverse proxy can replace Host, or drop its port. Another port of the same host is another site.
        is_proxied = name_of(site) != name_of(host) or host == name_of(host)
        is_same_origin = request.headers.get("sec-fetch-site", "same-origin") == "same-origin"
        return name_of(site) in self._hosts and is_proxied and is_same_origin

    def _refusal(self, request: Request) -> Response | None:
        reason = self.origin_refusal(request)
        if (
            reason is None
            and request.headers.get("user-agent", "").startswith("Mozilla/")
            and is_loopback(request.peer)
        ):
            name = name_of(request.headers.get("host", ""))
            if "." in name and not self.is_known(name):
                reason = f"browsers on this machine have to use localhost or an IP address, not {name}; {HOST_HINT}"
        return None if reason is None else text_response(403, reason)


def name_of(host: str) -> str:
    """Return a `Host` value in lower case, without port, brackets and trailing dot."""
    name = host[1:].partition("]")[0] if host.startswith("[") else host.partition(":")[0]
    return name.lower().removesuffix(".")


def is_loopback(peer: str) -> bool:
    """Return whether `peer` is a loopback address."""
    address = _address(peer)
    if isinstance(address, ipaddress.IPv6Address) and address.ipv4_mapped is not None:
        address = address.ipv4_mapped
    return address is not None and address.is_loopback


def _address(text: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    try:
        return ipaddress.ip_address(text.partition("%")[0])
    except ValueError:
        return None


def _parse_origin(text: str, option: str) -> str:
    """Validate an --http-origin value and normalize it to the form that browsers send. Raises ValueError."""
    match = re.fullmatch(_ORIGIN, text.strip().lower())
    name = match and _in_ascii(match["name"])
    if not match or not name or not 0 < int(match["port"] or 1) <= _PORT_MAX:
        raise ValueError(
            f"{option}: {text!r} is not valid; expected a scheme, a host and an optional port, such as "
            "http://localhost:3000, without a path or a wildcard"
        )
    has_port = match["port"] and int(match["port"]) != _DEFAULT_PORTS.get(match["scheme"])
    return f"{match['scheme']}://{name}" + (f":{int(match['port'])}" if has_port else "")


def _parse_host(text: str, option: str) -> str:
    name = text.strip().lower()
    if not re.fullmatch(_NAME, name) or not (name := _in_ascii(name)):
        raise ValueError(
            f"{option}: {text!r} is not valid; expected a name such as kafka or kafka.example.com, without a "
            "scheme, a port or a wildcard"
        )
    return name_of(name)


def _in_ascii(name: str) -> str:
    """Normalize a host name (IDNA) or a bracketed IPv6 address as browsers do. Returns "" if it is invalid."""
    try:
        return f"[{ipaddress.IPv6Address(name[1:-1])}]" if name.startswith("[") else name.encode("idna").decode()
    except ValueError:
        return ""
