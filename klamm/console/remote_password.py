"""Requires a password from clients on other machines, if the broker has no users that it could authenticate instead."""

from __future__ import annotations

import hmac
from base64 import b64decode
from typing import TYPE_CHECKING, Final

from klamm.console.guard import error_response
from klamm.http.cors import is_loopback

if TYPE_CHECKING:
    from klamm.http.message import Handler, Request, Response
    from klamm.runtime.reply import Reply

USER: Final = "admin"


class RemotePassword:
    """HTTP middleware for Basic authentication. Loopback clients need no password."""

    def __init__(self, password: str) -> None:
        self._expected = f"{USER}:{password}".encode()

    def __call__(self, request: Request, following: Handler) -> Response | Reply[Response]:
        if is_loopback(request.peer) or hmac.compare_digest(_credentials(request), self._expected):
            return following(request)
        refusal = error_response(
            401, f"the user is {USER}; the password is in KLAMM_CONSOLE_PASSWORD, or was printed at startup"
        )
        return refusal._replace(headers=[*refusal.headers, ("WWW-Authenticate", 'Basic realm="klamm console"')])


def _credentials(request: Request) -> bytes:
    scheme, _, value = request.headers.get("authorization", "").partition(" ")
    try:
        return b64decode(value.strip(), validate=True) if scheme.lower() == "basic" else b""
    except ValueError:  # invalid base64, or not ASCII
        return b""
