"""Requests and responses, and the steps between a connection and a handler."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import reduce
from http import HTTPStatus
from typing import Final, TypeAlias
from urllib.parse import parse_qsl

from klamm.http.streamed_body import StreamedBody
from klamm.runtime.reply import Reply
from klamm.tuples import NamedTuple

TEXT: Final = "text/plain; charset=utf-8"


class Request(NamedTuple):
    """A complete request. `path` is percent-encoded, as `%2F` is part of a name. Header names are in lower case."""

    method: str
    path: str
    query: str = ""
    headers: Mapping[str, str] = {}
    body: bytes = b""
    peer: str = ""
    """The client's address."""
    certificate: bytes | None = None
    """That of the client, in DER."""
    principal: str = ""
    """Who the client is, such as `User:alice`; "" if nobody asks."""

    def parameters(self) -> dict[str, str]:
        """The parameters of the query. Of several with the same name the first counts."""
        pairs = parse_qsl(self.query, keep_blank_values=True)
        return dict(reversed(pairs))


class Response(NamedTuple):
    """`content_type` None: the response has no such header.

    `stream` is called once the headers are sent, and writes the body in place of `body`. The connection ends with it.
    """

    status: int
    body: bytes = b""
    content_type: str | None = None
    headers: Sequence[tuple[str, str]] = ()
    stream: Callable[[StreamedBody], None] | None = None


Handler: TypeAlias = Callable[[Request], Response | Reply[Response]]
Step: TypeAlias = Callable[[Request, Handler], Response | Reply[Response]]
"""Responds to a request itself, or calls the next handler: a place for authentication and access rules."""


def pipeline(steps: Sequence[Step], handler: Handler) -> Handler:
    """A handler that takes each request through `steps`, in their order, to `handler`."""

    def before(following: Handler, step: Step) -> Handler:
        return lambda request: step(request, following)

    return reduce(before, reversed(steps), handler)


def with_headers(headers: Sequence[tuple[str, str]], response: Response) -> Response:
    return response._replace(headers=[*response.headers, *headers])


def text_response(status: int, message: str) -> Response:
    """An error without a format of its own, such as one of the protocol."""
    return Response(status, f"{status} {HTTPStatus(status).phrase}: {message}\n".encode(), TEXT)
