"""Counts the requests that a node has served, by API and version."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final, Protocol

if TYPE_CHECKING:
    from collections.abc import Callable

    from klamm.http.message import Request, Response
    from klamm.kproto.request import RequestContext
    from klamm.server.network.rejections import Rejection

_FETCHER: Final = re.compile(r"broker-(\d+)-fetcher-\d+")
"""The pattern of the client id in a follower's Fetch requests. Kafka's followers use the same form."""
_OTHER_WORK: Final = "klamm-node-"
"""The client id prefix of the requests that nodes send to brokers, apart from follower fetches."""


class RequestCount:
    """A request counter. All connections share the object, so that counting a request is a single addition."""

    __slots__ = ("requests",)

    def __init__(self) -> None:
        self.requests = 0


class ClientWatcher(Protocol):
    """Hears of what happens to clients outside of Kafka's responses, for the report."""

    def rejected(self, place: str, listener_name: str, rejection: Rejection) -> None:
        """Record a failed connection or login at a listener, or at the HTTP service that `place` names."""

    def http_response(self, service_title: str, request: Request, response: Response) -> None: ...


class RequestCounts:
    """A node's request counters. The key of `by_key` is (API key, version, whether the sender is a follower)."""

    def __init__(self) -> None:
        self.by_key: dict[tuple[int, int, bool], RequestCount] = {}
        self.watch: Callable[[RequestContext, object], None] | None = None
        """A callback that gets each request's result, or None.

        The result is a response, a Reply for a response, or the error that closes the connection. Unlike an `Observer`,
        this callback does not force requests off the fast path. In exchange, it does not see responses that are already
        encoded.
        """
        self.clients: ClientWatcher | None = None

    def rejected(self, listener_name: str, rejection: Rejection) -> None:
        if self.clients is not None:
            self.clients.rejected("", listener_name, rejection)

    def of(self, api_key: int, version: int, client_id: str | None) -> RequestCount:
        """Return the counter for requests with this header."""
        return self.by_key.setdefault((api_key, version, is_follower(client_id)), RequestCount())


def is_follower(client_id: str | None) -> bool:
    return client_id is not None and _FETCHER.fullmatch(client_id) is not None


def follower_id_of(client_id: str | None) -> int:
    """Return the broker id in the client id of a follower's fetcher, or -1 for any other client id."""
    match = _FETCHER.fullmatch(client_id or "")
    return -1 if match is None else int(match[1][:10])


def is_node(client_id: str | None) -> bool:
    return client_id is not None and (client_id.startswith(_OTHER_WORK) or is_follower(client_id))


def is_service(client_id: str | None) -> bool:
    """Return whether the client id is that of a node or one of its HTTP services."""
    return is_node(client_id) or client_id in ("klamm-rest", "klamm-console")
