"""Keeps the pages of other web sites from using services on this machine."""

from __future__ import annotations

import ipaddress
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from klamm.http.message import text_response

if TYPE_CHECKING:
    from klamm.http.message import Handler, Request, Response
    from klamm.runtime.reply import Reply


def refuse_other_sites(request: Request, following: Handler) -> Response | Reply[Response]:
    """A step of the HTTP server.

    A browser sends requests of any page it shows. It names the page's site in `Origin`, or, if that site has a name
    that leads to this machine (DNS rebinding), in `Host`. Programs are served under every name.
    """
    headers = request.headers
    origin, host = headers.get("origin"), headers.get("host", "").lower()
    own_names = {host, headers.get("x-forwarded-host", "").lower()} - {""}
    if origin is not None and _site(origin.lower()) not in own_names:
        return text_response(403, f"this request comes from a page of another web site, {origin}")
    if headers.get("user-agent", "").startswith("Mozilla/") and _is_local(request.peer):
        name = host[1:].partition("]")[0] if host.startswith("[") else host.partition(":")[0]
        if "." in name and not name.endswith(".localhost") and not _is_address(name):
            return text_response(403, f"browsers on this machine have to use localhost or an IP address, not {name}")
    return following(request)


def _site(origin: str) -> str:
    """The host and port of an origin; "" if it has none."""
    try:
        return urlsplit(origin).netloc
    except ValueError:  # an incomplete IPv6 address
        return ""


def _is_address(text: str) -> bool:
    try:
        ipaddress.ip_address(text)
    except ValueError:
        return False
    return True


def _is_local(peer: str) -> bool:
    return peer.startswith(("127.", "::ffff:127.")) or peer == "::1"
