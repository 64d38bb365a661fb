"""HTTP request and response types, and the middleware pipeline in front of a handler."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import reduce
from http import HTTPStatus
from typing import TYPE_CHECKING, Final, TypeAlias
from urllib.parse import parse_qsl

from klamm.client.operation import LOOKUP_CLIENT_ID
from klamm.http.streamed_body import StreamedBody
from klamm.runtime.reply import Reply
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    import asyncio

TEXT: Final = "text/plain; charset=utf-8"


class Request(NamedTuple):
    """A complete HTTP request.

    `path` stays percent-encoded, because a path segment can contain `%2F`. Header names are in lower case.
    """

    method: str
    path: str
    query: str = ""
    headers: Mapping[str, str] = {}
    body: bytes = b""
    peer: str = ""
    """The client's address."""
    certificate: bytes | None = None
    """The client's TLS certificate, in DER."""
    principal: str = ""
    """The authenticated principal, such as `User:alice`, or "" if authentication is off."""

    def parameters(self) -> dict[str, str]:
        """Return the query parameters. If a name is repeated, the first value wins."""
        pairs = parse_qsl(self.query, keep_blank_values=True)
        return dict(reversed(pairs))


class Response(NamedTuple):
    """An HTTP response. If `content_type` is None, that header is omitted.

    If the callback `stream` is set, `body` is ignored. The callback is called after the headers are sent, and writes
    the body. The connection closes when the stream ends.
    """

    status: int
    body: bytes = b""
    content_type: str | None = None
    headers: Sequence[tuple[str, str]] = ()
    stream: Callable[[StreamedBody], None] | None = None
    problem: str = ""
    """The message that `text_response` has put into the body, for a caller that responds in another format."""
    take_over: Callable[[asyncio.Transport, bytes], None] | None = None
    """If set, nothing is sent. This callback gets the connection instead, and the bytes that followed the request.

    It must give the transport its own protocol, and resume reading.
    """


class CloseConnection(Exception):
    """Raised by a handler to close the client's connection without a response."""


Handler: TypeAlias = Callable[[Request], Response | Reply[Response]]
Step: TypeAlias = Callable[[Request, Handler], Response | Reply[Response]]
"""Middleware, such as authentication. It either responds itself or calls the next handler."""


def pipeline(steps: Sequence[Step], handler: Handler) -> Handler:
    """Return a handler that passes each request through the middleware in `steps`, in order, and then to `handler`."""

    def before(following: Handler, step: Step) -> Handler:
        return lambda request: step(request, following)

    return reduce(before, reversed(steps), handler)


def is_lookup(request: Request) -> bool:
    """Return whether one of klamm's commands has sent the request for a hint. Fault rules and the report skip those."""
    return request.headers.get("user-agent") == LOOKUP_CLIENT_ID


def with_headers(headers: Sequence[tuple[str, str]], response: Response) -> Response:
    return response._replace(headers=[*response.headers, *headers])


def text_response(status: int, message: str) -> Response:
    """Build a plain-text error response, for example for a protocol error."""
    return Response(status, f"{status} {HTTPStatus(status).phrase}: {message}\n".encode(), TEXT, problem=message)
