"""Tells the report of a failed test what the clients of a node's HTTP port have got."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from klamm.http.message import is_lookup
from klamm.runtime.reply import Reply
from klamm.server.network.rejections import Problem, Rejection, foreign_protocol, handshake_rejection

if TYPE_CHECKING:
    from collections.abc import Sequence

    from klamm.http.connection import HttpConnection
    from klamm.http.message import Handler, Request, Response
    from klamm.server.broker import Broker
    from klamm.server.http_services import HttpService


class HttpWatch:
    """Passes a port's responses and failed connections to the broker's `ClientWatcher`, if it has one.

    Only the services that applications use are watched. The console and the metrics are not.
    """

    def __init__(self, broker: Broker, services: Sequence[HttpService], *, has_tls: bool) -> None:
        self._counts, self._services, self._has_tls = broker.request_counts, services, has_tls
        self._titles = " and ".join(each.title for each in services if each.is_for_applications)

    def __call__(self, request: Request, following: Handler) -> Response | Reply[Response]:
        response = following(request)
        if self._counts.clients is not None and not is_lookup(request) and (title := self._title_of(request)):
            if isinstance(response, Reply):
                response.then(partial(self._responded, title, request))
            else:
                self._responded(title, request, response)
        return response

    def _title_of(self, request: Request) -> str:
        segment = request.path.partition("/")[2].partition("/")[0]
        for service in self._services:
            if segment in service.paths:
                return service.title if service.is_for_applications else ""
        return "" if segment == "favicon.ico" else self._titles

    def _responded(self, title: str, request: Request, response: Response | Exception) -> None:
        if self._counts.clients is not None and not isinstance(response, Exception):
            self._counts.clients.http_response(title, request, response)

    def closed(self, connection: HttpConnection) -> None:
        """Report a connection whose client has used the wrong protocol, or has failed in the TLS handshake."""
        if self._counts.clients is None or not self._titles:
            return
        first, rejection = connection.first_bytes, None
        if foreign_protocol(first) is Problem.UNEXPECTED_TLS:
            rejection = Rejection(Problem.UNEXPECTED_TLS)
        elif first.startswith(b"\0\0"):  # the size of a small frame
            rejection = Rejection(Problem.KAFKA)
        elif self._has_tls and not first and connection.error is not None:
            rejection = handshake_rejection(connection.error)
            if rejection.problem is Problem.HTTP:
                rejection = Rejection(Problem.MISSING_TLS)
        if rejection is not None:
            self._counts.clients.rejected(f"the {self._titles}", "", rejection)
