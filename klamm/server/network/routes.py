"""A route combines a row of the API table with the API's message classes and handler.

The message classes and the handler are imported when the API's first request arrives.
"""

from __future__ import annotations

import importlib
from collections.abc import Callable, Generator
from typing import TYPE_CHECKING, Any, Final

from klamm.kproto import apis
from klamm.kproto.apis import APIS
from klamm.kproto.catalog import message_class
from klamm.kproto.frame import SCRATCH_BYTES
from klamm.kproto.schema import Message, Struct
from klamm.runtime.reply import Reply
from klamm.server.network.api_table import SMALL_FRAME_BYTES, ApiRow, Responder, find_row
from klamm.server.network.policies import NO_POLICIES
from klamm.system.descriptors import DESCRIPTORS

if TYPE_CHECKING:
    from klamm.kproto.request import RequestContext
    from klamm.server.broker import Broker
    from klamm.server.network.request_counts import RequestCount

HandlerResult = Message | bytes | Reply[Any] | Generator[Any, Any, Any] | None
"""What a handler returns: the response, its encoded body, a Reply that resolves with either, or None for no response.

A handler that may take long is a generator that yields between steps; see `klamm/runtime/steps.py`.
"""
Handler = Callable[["Broker", "RequestContext", Any], HandlerResult]
Resources = str | bytes | tuple[str | bytes, str]
"""What a fast path must be authorized for: a topic's name or id, or a pair of that and a transactional id."""
CachedHandler = Callable[["Broker", "RequestContext", bytes], bytes]
"""A handler that gets the request's undecoded body, so that it can look up the encoded response in a cache.

Only an API that needs no authorization may have one.
"""

_SHORT_RESULTS: Final = 256
_Arrays = tuple[tuple[str, "_Arrays"], ...]
"""The names of a struct's array fields, each paired with the array fields of its elements."""


def _arrays(struct: type[Struct]) -> _Arrays:
    fields = [field for field in struct.__schema__.fields if field.array]
    return tuple((f.name, () if f.struct is None else _arrays(f.struct)) for f in fields)


def _left(struct: Struct, arrays: _Arrays, room: int) -> int:
    """Subtract the number of array elements in `struct` from `room`, and return the result, which can be negative."""
    for name, inner in arrays:
        elements = getattr(struct, name)
        if not elements:
            continue
        room -= len(elements)
        if room < 0 or type(elements) is not list:  # a pre-encoded array needs the stepwise encoder
            return -1
        if inner:
            for element in elements:
                if type(element) is not bytes and (room := _left(element, inner, room)) < 0:
                    return -1
    return room


class Route:
    """How one API is served on one kind of listener."""

    __slots__ = (
        "_arrays",
        "api",
        "direct_bytes",
        "handle",
        "handle_cached",
        "has_short_responses",
        "is_forwarded",
        "is_pipelined",
        "request",
        "response",
        "row",
        "tagged_from",
    )

    def __init__(self, row: ApiRow, key: int, listener: int) -> None:
        api = self.api = APIS[key]
        self.row = row
        self.is_forwarded = listener == apis.BROKER and row.responder is Responder.CONTROLLER
        self.is_pipelined = row.is_pipelined
        self.direct_bytes = SCRATCH_BYTES if self.is_pipelined else SMALL_FRAME_BYTES
        """The maximum size of a request that can take the fast path, which bypasses `RequestCall`.

        The limit is higher for Produce, because most of its bytes are records, which need no decoding.
        """
        if self.is_forwarded:
            self.direct_bytes = -1
        self.has_short_responses = row.has_short_responses
        self.tagged_from = api.high + 1
        """The first version whose response header has tagged fields."""
        for version in range(api.high, api.low - 1, -1):
            if api.response_header_version(version):
                self.tagged_from = version
        self.request = message_class(f"{api.name}Request")
        self.response = message_class(f"{api.name}Response")
        self._arrays = () if row.has_short_responses else _arrays(self.response)
        handler = importlib.import_module(f"klamm.server.handlers.{row.handler}")
        self.handle: Handler = handler.handle
        self.handle_cached: CachedHandler | None = getattr(handler, "handle_cached", None)

    def is_short(self, response: Message) -> bool:
        """Return whether the response to a small request can be encoded in one step."""
        return self.has_short_responses or _left(response, self._arrays, _SHORT_RESULTS) >= 0


class KnownHeader:
    """A cached request header, with its route and context. Requests that differ only in the correlation id share it.

    - `data` is the raw header, from after the correlation id up to `body_at`.
    - `policies` is the subset of the node's policies (`node_policies`) that applies to these requests.
    - `allowed` caches the topics for which small requests were authorized. The cache is valid only while the metadata
      offset equals `allowed_offset`.
    - `spared` counts the Produce requests for each topic that no fault rule names. It is cleared with `policies`.
    """

    __slots__ = (
        "allowed", "allowed_offset", "body_at", "context", "count", "data", "direct_context", "node_policies",
        "policies", "route", "spared", "version",
    )  # fmt: skip

    def __init__(self, route: Route, context: RequestContext, count: RequestCount, data: bytes, body_at: int) -> None:
        self.route = route
        self.context = self.direct_context = context
        """The context of the requests with this header.

        `direct_context` is the context to use instead when a request takes the fast path, which bypasses `RequestCall`.
        """
        self.count = count
        self.version = context.api_version
        self.data = data
        self.body_at = body_at
        self.node_policies = self.policies = NO_POLICIES
        self.allowed: set[Resources] = set()
        self.allowed_offset = -1
        self.spared: dict[Resources, int] = {}


_loaded: dict[tuple[int, int], Route] = {}


def find_route(key: int, listener: int) -> Route | None:
    """Return an API's route for a listener type (`apis.BROKER` or `apis.CONTROLLER`), or None if it is not served."""
    route = _loaded.get((key, listener))
    if route is None and (row := find_row(key, listener)) is not None:
        known = row
        route = _loaded[key, listener] = DESCRIPTORS.use(lambda: Route(known, key, listener))
    return route
