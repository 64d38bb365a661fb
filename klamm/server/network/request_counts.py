"""How many requests a node has served, by API and version."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Callable

    from klamm.kproto.request import RequestContext

_FETCHER: Final = re.compile(r"broker-\d+-fetcher-\d+")
"""The client id of a follower, in Kafka as well."""
_OTHER_WORK: Final = "klamm-node-"
"""How the client ids of a node's other requests to brokers begin."""


class RequestCount:
    """Shared by all connections, so that counting is a single addition."""

    __slots__ = ("requests",)

    def __init__(self) -> None:
        self.requests = 0


class RequestCounts:
    """`by_key`: (API key, version, whether a follower sends it) -> its count."""

    def __init__(self) -> None:
        self.by_key: dict[tuple[int, int, bool], RequestCount] = {}
        self.watch: Callable[[RequestContext, object], None] | None = None
        """Gets the result of each request: a response, a Reply with one, or the error that closes the connection.

        Unlike an `Observer` it leaves requests on the shortcut, and misses the responses that are encoded already.
        """

    def of(self, api_key: int, version: int, client_id: str | None) -> RequestCount:
        """The counter for requests with this header."""
        return self.by_key.setdefault((api_key, version, is_follower(client_id)), RequestCount())


def is_follower(client_id: str | None) -> bool:
    return client_id is not None and _FETCHER.fullmatch(client_id) is not None


def is_node(client_id: str | None) -> bool:
    return client_id is not None and (client_id.startswith(_OTHER_WORK) or is_follower(client_id))


def is_service(client_id: str | None) -> bool:
    """Whether a node sends the request, also for a user of its HTTP services."""
    return is_node(client_id) or client_id in ("klamm-rest", "klamm-console")
