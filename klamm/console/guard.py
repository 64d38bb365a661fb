"""Keeps other web sites and machines out: the console can delete and change everything."""

from __future__ import annotations

import ipaddress
import json
from collections.abc import Collection
from typing import TYPE_CHECKING, Final

from klamm.http.message import Response

if TYPE_CHECKING:
    from klamm.http.message import Handler, Request
    from klamm.runtime.reply import Reply

JSON_TYPE: Final = "application/json"
_REGISTRY: Final = "/api/registry"


def error_response(status: int, message: str) -> Response:
    body = json.dumps({"error": message}, ensure_ascii=False).encode("utf-8", "replace")
    return Response(status, body, JSON_TYPE, [("Cache-Control", "no-store")])


def for_registry(request: Request) -> Request | None:
    """The request to the Schema Registry in one to `/api/registry/`: pages can only ask the console."""
    if not request.path.startswith(f"{_REGISTRY}/"):
        return None
    kept = ("accept", "authorization", "content-type")
    headers = {name: value for name, value in request.headers.items() if name in kept}
    return request._replace(path=request.path.removeprefix(_REGISTRY), headers=headers)


class Guard:
    """A step of the HTTP server.

    A page of another site can send requests to this machine, also under a name of its own that leads here (DNS
    rebinding). So the name must be an address, `localhost`, or one of `names`, and the origin must be the console.
    """

    def __init__(self, names: Collection[str], *, is_remote: bool) -> None:
        """`is_remote`: whether other machines are served."""
        self._names = frozenset(name.lower() for name in names)
        self._is_remote = is_remote

    def __call__(self, request: Request, following: Handler) -> Response | Reply[Response]:
        reason = self._refusal(request)
        return following(request) if reason is None else error_response(*reason)

    def _refusal(self, request: Request) -> tuple[int, str] | None:
        headers, host = request.headers, request.headers.get("host", "").lower()
        if not self._is_remote and not is_loopback(request.peer):
            return 403, "the console serves this machine alone; klamm start --console-remote opens it to others"
        if not self._is_known(_name_of(host)):
            return 403, f"the console is not available as {host!r}: use its IP address or localhost"
        origin = headers.get("origin")
        if origin is not None and origin.lower() not in (f"http://{host}", f"https://{host}"):
            return 403, "this request comes from another web site"
        is_page = request.method in ("GET", "HEAD") and not request.path.startswith("/api/")
        if headers.get("sec-fetch-site", "none") not in ("none", "same-origin") and not is_page:
            return 403, "this request comes from another web site"
        if request.method in ("GET", "HEAD"):
            return None
        body_type = headers.get("content-type", "").partition(";")[0].strip().lower()
        if body_type != JSON_TYPE:
            return 415, f"changes must have the content type {JSON_TYPE}"
        return None

    def _is_known(self, name: str) -> bool:
        return name in self._names or name == "localhost" or name.endswith(".localhost") or _address(name) is not None


def _name_of(host: str) -> str:
    """A host without its port and brackets."""
    if host.startswith("["):
        return host[1:].partition("]")[0]
    return host.partition(":")[0]


def _address(text: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    try:
        return ipaddress.ip_address(text.partition("%")[0])
    except ValueError:
        return None


def is_loopback(peer: str) -> bool:
    """Whether a client is on this machine."""
    address = _address(peer)
    if isinstance(address, ipaddress.IPv6Address) and address.ipv4_mapped is not None:
        address = address.ipv4_mapped
    return address is not None and address.is_loopback
