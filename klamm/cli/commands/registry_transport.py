"""Sends a command's requests to a Schema Registry that may be distant: on kept connections, and with retries."""

from __future__ import annotations

import http.client
import selectors
import time
import weakref
from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Final

from klamm.http.message import Request, Response

if TYPE_CHECKING:
    import ssl

    from klamm.cli.http_access import Url

_RETRIED: Final = (408, 429, 500, 502, 503, 504)
"""The statuses after which Confluent's client retries."""
_TOO_MANY_REQUESTS: Final = 429
_PAUSES_S: Final = (0.25, 0.5, 1.0, 2.0)


class RegistryTransport:
    """Keeps one connection to each URL, and fails over between them."""

    def __init__(self, urls: Sequence[Url], tls: ssl.SSLContext | None, timeout_s: float) -> None:
        self._urls = list(urls)
        self._timeout_s = timeout_s
        self._connections = {url: _connection(url, tls, timeout_s) for url in urls}
        weakref.finalize(self, _close, list(self._connections.values()))
        self._has_responded = self._was_down = False
        self.waited_s = 0.0
        """The time that requests have taken, except during an outage: a restarted registry may have reused ids."""

    @property
    def url(self) -> Url:
        """The URL that has responded last."""
        return self._urls[0]

    def send(self, request: Request, headers: Mapping[str, str]) -> Response:
        """Return the first response that needs no retry, or else the last. No retry begins after the timeout.

        Raises OSError if no registry responds.
        """
        began_s, self._was_down = time.monotonic(), False
        response = self._send_with_retries(request, headers, began_s + self._timeout_s)
        if not self._was_down:
            self.waited_s += time.monotonic() - began_s
        return response

    def _send_with_retries(self, request: Request, headers: Mapping[str, str], deadline_s: float) -> Response:
        # A deletion may have taken effect despite the failure, and would then be refused the second time.
        is_repeatable = request.method != "DELETE"
        for pause_s in _PAUSES_S:
            try:
                response, wanted_pause_s = self._send_to_any(request, headers)
            except OSError:
                self._was_down = True
                # Without any response so far, the URL is more likely wrong than the registry restarting.
                if not (is_repeatable and self._has_responded) or time.monotonic() + pause_s > deadline_s:
                    raise
            else:
                self._was_down |= response.status >= 500  # as from a proxy, while the registry restarts
                pause_s = max(pause_s, wanted_pause_s)
                is_retried = response.status in _RETRIED if is_repeatable else response.status == _TOO_MANY_REQUESTS
                if not is_retried or time.monotonic() + pause_s > deadline_s:
                    return response
                self._urls.append(self._urls.pop(0))
            time.sleep(pause_s)
        return self._send_to_any(request, headers)[0]

    def _send_to_any(self, request: Request, headers: Mapping[str, str]) -> tuple[Response, int]:
        """Return the first URL's response with its Retry-After in seconds. A URL that fails moves to the end."""
        target, failures = f"{request.path}?{request.query}".removesuffix("?"), []
        for url in list(self._urls):
            connection, is_sent = self._connections[url], False
            _close_if_ended(connection)
            try:
                connection.request(request.method, url.path + target, request.body or None, headers)
                is_sent = True
                response = connection.getresponse()
                body = response.read()
            except (OSError, http.client.HTTPException) as error:
                connection.close()  # the next request opens it again
                reason = (error.strerror or error) if isinstance(error, OSError) else f"invalid HTTP: {error}"
                failures.append(f"{url}: {reason}")
                self._urls.append(self._urls.pop(0))
                if is_sent and request.method == "DELETE":  # it may have taken effect
                    break
            else:
                self._has_responded = True
                retry_after = response.getheader("Retry-After", "")[:9]
                return Response(response.status, body), int(retry_after) if retry_after.isdecimal() else 0
        raise OSError(f"no Schema Registry responds: {'; '.join(failures)}")


def _connection(url: Url, tls: ssl.SSLContext | None, timeout_s: float) -> http.client.HTTPConnection:
    if url.is_https:
        return http.client.HTTPSConnection(url.host, url.port or 443, timeout=timeout_s, context=tls)
    return http.client.HTTPConnection(url.host, url.port or 80, timeout=timeout_s)


def _close_if_ended(connection: http.client.HTTPConnection) -> None:
    """Close an idle connection that the registry has closed, which is no outage. The next request opens it again."""
    if connection.sock is not None:
        with selectors.DefaultSelector() as selector:
            selector.register(connection.sock, selectors.EVENT_READ)
            has_ended = bool(selector.select(0))
        if has_ended:
            connection.close()


def _close(connections: Iterable[http.client.HTTPConnection]) -> None:
    for connection in connections:
        connection.close()
