"""Lets a user who may not use the console sign in as another one.

A browser keeps sending the password that it has, and asks for another one only after status 401.
"""

from __future__ import annotations

from html import escape
from typing import TYPE_CHECKING, Final

from klamm.console.assets import PREFIX, SAFETY
from klamm.http.message import Response
from klamm.server.cluster_client import context_of
from klamm.server.security.permissions import CLUSTER, Operation, authorizer_of, log_denial

if TYPE_CHECKING:
    from klamm.http.message import Request
    from klamm.server.broker import Broker

_SIGN_IN: Final = "sign-in"


def sign_in_response(broker: Broker, request: Request) -> Response | None:
    """Return the response to a page's request, or None if the user may use the console and has asked for a page."""
    authorizer, context, is_signing_in = authorizer_of(broker), context_of(request), request.path == PREFIX + _SIGN_IN
    if authorizer is None or not authorizer.refused(context, Operation.ALTER, (CLUSTER,)):
        return Response(302, headers=[("Location", "topics")]) if is_signing_in else None
    log_denial(context, Operation.ALTER, CLUSTER)
    link = "../" * (request.path.count("/") - 1) + PREFIX[1:] + _SIGN_IN
    other_user = f', or <a href="{link}">sign in as another user</a>' if "authorization" in request.headers else ""
    page = (
        '<!doctype html><meta name="color-scheme" content="light dark"><title>klamm</title><h1>No permission</h1>'
        f"<p>To use the console, {escape(context.principal)} needs the right to ALTER on CLUSTER kafka-cluster. "
        f"Ask an administrator for that ACL{other_user}.</p>"
    )
    is_asking = is_signing_in and other_user
    challenge = [("WWW-Authenticate", 'Basic realm="klamm", charset="UTF-8"')] if is_asking else []
    return Response(401 if is_asking else 403, page.encode(), "text/html; charset=utf-8", [*SAFETY, *challenge])
