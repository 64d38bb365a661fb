"""Converts a request line and headers to a `Request`, and applies the rules of RFC 9112 that h11 does not check."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from klamm.http.content_encoding import CODINGS, coding_of
from klamm.http.message import Request

if TYPE_CHECKING:
    from collections.abc import Mapping

    import h11

_ABSOLUTE: Final = re.compile(r"(?i:https?)://(?P<host>[^/?]+)(?P<rest>.*)")
_HOST: Final = re.compile(r"(\[[\w:.%~-]+\]|[\w.~%!$&'()*+,;=:-]*)(:\d*)?", re.ASCII)


class RefusedError(Exception):
    """A request that is rejected before it reaches the handler."""

    def __init__(self, status: int, message: str, *headers: tuple[str, str]) -> None:
        super().__init__(message)
        self.status, self.message, self.headers = status, message, headers


def request_of(head: h11.Request) -> Request:
    """Validate a request's head and return a `Request` without a body. Raises RefusedError."""
    headers: dict[str, str] = {}
    for name, value in head.headers:
        key, text = name.decode("ascii"), value.decode("latin-1")
        headers[key] = f"{headers[key]}, {text}" if key in headers else text
    method, target = head.method.decode("ascii"), head.target.decode("ascii")
    if not head.http_version.startswith(b"1."):
        raise RefusedError(505, "this server supports HTTP/1.1 and HTTP/1.0")
    if method == "CONNECT":
        raise RefusedError(501, "this server is not a proxy")
    if absolute := _ABSOLUTE.fullmatch(target):  # the URL's host overrides the header (3.2.2)
        headers["host"], target = absolute["host"], "/" + absolute["rest"].removeprefix("/")
    elif not target.startswith("/") and (method, target) != ("OPTIONS", "*"):
        raise RefusedError(400, "the target of a request must be a path or an http URL")
    if not _HOST.fullmatch(headers.get("host", "")):
        raise RefusedError(400, "Host must be a name or an address, with an optional port")
    if headers.get("expect", "").lower() not in ("", "100-continue"):
        raise RefusedError(417, "Expect can only be 100-continue")
    coding = coding_of(headers.get("content-encoding", ""))
    if coding not in ("", *CODINGS) and ("transfer-encoding" in headers or announced_bytes(headers)):
        message = f"the Content-Encoding {coding} is not supported: use {' or '.join(CODINGS)}, or none"
        raise RefusedError(415, message, ("Accept-Encoding", ", ".join(CODINGS)))
    path, _, query = target.partition("?")
    return Request(method, path, query, headers)


def announced_bytes(headers: Mapping[str, str]) -> int:
    """Return the `Content-Length`, or 0 for a chunked body."""
    return 0 if "transfer-encoding" in headers else int(headers.get("content-length", 0))


def has_both_lengths(request: Request) -> bool:
    """Return whether the request has both `Transfer-Encoding` and `Content-Length`.

    A proxy may then disagree about where the request ends, so the connection must be closed afterwards (RFC 9112, 6.1).
    """
    return "transfer-encoding" in request.headers and "content-length" in request.headers
