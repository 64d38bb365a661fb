"""The interface for observing the proxy's connections, which the printer and the trace writer implement."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from klamm.proxy.addresses import Address
    from klamm.proxy.exchange import Exchange


class WatchedLink(Protocol):
    """A connection as a watcher sees it. `pending` has the unanswered requests."""

    @property
    def id(self) -> int: ...

    @property
    def to(self) -> Address: ...

    @property
    def client_address(self) -> Address: ...

    @property
    def pending(self) -> deque[Exchange]: ...

    @property
    def is_raw(self) -> bool: ...

    @property
    def first_bytes(self) -> bytes: ...

    @property
    def raw_bytes(self) -> list[int]: ...


class Watcher(Protocol):
    """Receives all events. `exchange.request_frame` and `exchange.response_frame` have the frames as they arrived."""

    def on_open(self, link: WatchedLink) -> None: ...

    def on_request(self, link: WatchedLink, exchange: Exchange) -> None: ...

    def on_response(self, link: WatchedLink, exchange: Exchange, took_ms: float) -> None: ...

    def on_close(self, link: WatchedLink, closed_by: str) -> None:
        """Handle a close by "client", "server" or "proxy". `link.pending` still has the unanswered requests."""
        ...

    def on_note(self, link: WatchedLink, text: str) -> None:
        """Handle a message for the user about the connection."""
        ...


class Watchers:
    """Forwards each event to several watchers."""

    def __init__(self, *watchers: Watcher) -> None:
        self._watchers = watchers

    def on_open(self, link: WatchedLink) -> None:
        for watcher in self._watchers:
            watcher.on_open(link)

    def on_request(self, link: WatchedLink, exchange: Exchange) -> None:
        for watcher in self._watchers:
            watcher.on_request(link, exchange)

    def on_response(self, link: WatchedLink, exchange: Exchange, took_ms: float) -> None:
        for watcher in self._watchers:
            watcher.on_response(link, exchange, took_ms)

    def on_close(self, link: WatchedLink, closed_by: str) -> None:
        for watcher in self._watchers:
            watcher.on_close(link, closed_by)

    def on_note(self, link: WatchedLink, text: str) -> None:
        for watcher in self._watchers:
            watcher.on_note(link, text)
