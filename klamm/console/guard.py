"""Rejects requests from other web sites and other machines, because the console can modify and delete everything."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Final

from klamm.http.cors import HOST_HINT, OriginPolicy, is_loopback, name_of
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
    """Convert a request to `/api/registry/...` into a Schema Registry request. Returns None for other paths.

    The console's web pages may only call the console's own origin, so the console forwards their registry requests.
    """
    if not request.path.startswith(f"{_REGISTRY}/"):
        return None
    kept = ("accept", "authorization", "content-type")
    headers = {name: value for name, value in request.headers.items() if name in kept}
    return request._replace(path=request.path.removeprefix(_REGISTRY), headers=headers)


class Guard:
    """HTTP middleware that protects against cross-site requests and DNS rebinding.

    A page on another web site can make the browser send requests to this machine. If the site's host name resolves to
    this machine, these requests even count as same-origin. So the guard checks two headers:

    - Host must be an IP address, `localhost` or a host in `sites`.
    - Origin must be the console itself or one of `sites`.
    """

    def __init__(self, sites: OriginPolicy, *, is_remote: bool, machine: str = "") -> None:
        """Create the guard.

        If `is_remote` is set, requests from other machines are served too. The Host header may then also be `machine`,
        which is this machine's host name.
        """
        self._sites, self._is_remote = sites, is_remote
        self._machine = machine.lower() if is_remote and machine else None

    def __call__(self, request: Request, following: Handler) -> Response | Reply[Response]:
        reason = self._refusal(request)
        return following(request) if reason is None else error_response(*reason)

    def _refusal(self, request: Request) -> tuple[int, str] | None:
        headers, host = request.headers, request.headers.get("host", "").lower()
        if not self._is_remote and not is_loopback(request.peer):
            return 403, "the console only accepts local clients; klamm start --console-remote opens it to others"
        if name_of(host) != self._machine and not self._sites.is_known(name_of(host)):
            return 403, f"the console is not available as {host!r}: use its IP address or localhost; {HOST_HINT}"
        if (reason := self._sites.origin_refusal(request)) is not None:
            return 403, reason
        is_page = request.method in ("GET", "HEAD") and not request.path.startswith("/api/")
        is_from_outside = headers.get("sec-fetch-site", "none") not in ("none", "same-origin")
        if is_from_outside and not is_page and not self._sites.is_invited(request):
            return 403, "this request comes from another web site; klamm start --http-origin allows an origin"
        if request.method in ("GET", "HEAD"):
            return None
        body_type = headers.get("content-type", "").partition(";")[0].strip().lower()
        if body_type != JSON_TYPE:
            return 415, f"changes must have the content type {JSON_TYPE}"
        return None
