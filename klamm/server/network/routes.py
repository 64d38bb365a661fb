"""Routes: a row of the API table with the messages and the handler of its API.

These are imported when the first request of the API comes.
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
from klamm.server.network.api_table import SMALL_FRAME_BYTES, Responder, Row, find_row
from klamm.server.network.policies import NO_POLICIES
from klamm.system.descriptors import DESCRIPTORS

if TYPE_CHECKING:
    from klamm.kproto.request import RequestContext
    from klamm.server.broker import Broker
    from klamm.server.network.request_counts import RequestCount

HandlerResult = Message | bytes | Reply[Any] | Generator[Any, Any, Any] | None
"""The response, or its encoded body, or a Reply that resolves with it; None: there is none.

A generator is a long request in steps: see `klamm/runtime/steps.py`.
"""
Handler = Callable[["Broker", "RequestContext", Any], HandlerResult]
SmallRequest = tuple[Any, ...]
"""The values of a small request of the most common form. The first is the topic that it names (name or id) or None."""
ReadSmall = Callable[[memoryview, int, int], SmallRequest | None]
"""(frame, start of the body, version) -> the request; None: it has another form."""
HandleSmall = Callable[["Broker", "RequestContext", Any], HandlerResult]
"""Does what the handler does, without an object for each part of the request."""

_SHORT_RESULTS: Final = 256
_Arrays = tuple[tuple[str, "_Arrays"], ...]
"""The arrays of a struct, each with those of its elements."""


def _arrays(struct: type[Struct]) -> _Arrays:
    fields = [field for field in struct.__schema__.fields if field.array]
    return tuple((f.name, () if f.struct is None else _arrays(f.struct)) for f in fields)


def _left(struct: Struct, arrays: _Arrays, room: int) -> int:
    """What is left of `room` for elements of arrays; below 0 there are more."""
    for name, inner in arrays:
        elements = getattr(struct, name)
        if not elements:
            continue
        room -= len(elements)
        if room < 0 or type(elements) is not list:  # one that is encoded already needs the codec in steps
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
        "handle_small",
        "has_short_responses",
        "is_forwarded",
        "is_pipelined",
        "read_small",
        "request",
        "response",
        "row",
        "tagged_from",
    )

    def __init__(self, row: Row, key: int, listener: int) -> None:
        api = self.api = APIS[key]
        self.row = row
        self.is_forwarded = listener == apis.BROKER and row.responder is Responder.CONTROLLER
        self.is_pipelined = row.is_pipelined
        self.direct_bytes = -1 if self.is_forwarded else SCRATCH_BYTES if self.is_pipelined else SMALL_FRAME_BYTES
        """The largest frame that needs no `Call`. Requests of Produce are mostly records."""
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
        self.read_small: ReadSmall | None = getattr(handler, "read_small", None)
        self.handle_small: HandleSmall = getattr(handler, "handle_small", self.handle)

    def is_short(self, response: Message) -> bool:
        """Whether the response to a small request can be encoded in one step."""
        return self.has_short_responses or _left(response, self._arrays, _SHORT_RESULTS) >= 0


class KnownHeader:
    """A request header with its route and context. Requests that differ only in the correlation id share it.

    `data` is the header after that id, up to `body_at`. `policies` is the part of `node_policies` that concerns these
    requests. `allowed` has the topics for which small requests were authorized, by the ACLs at `allowed_offset` of the
    metadata.
    """

    __slots__ = (
        "allowed", "allowed_offset", "body_at", "context", "count", "data", "direct_context", "node_policies",
        "policies", "route", "version",
    )  # fmt: skip

    def __init__(self, route: Route, context: RequestContext, count: RequestCount, data: bytes, body_at: int) -> None:
        self.route = route
        self.context = self.direct_context = context
        """The second is for requests that need no `Call`."""
        self.count = count
        self.version = context.api_version
        self.data = data
        self.body_at = body_at
        self.node_policies = self.policies = NO_POLICIES
        self.allowed: set[str | bytes | None] = set()
        self.allowed_offset = -1


_loaded: dict[tuple[int, int], Route] = {}


def find_route(key: int, listener: int) -> Route | None:
    """The route of an API on that kind of listener (`apis.BROKER` or `apis.CONTROLLER`); None if it is not served."""
    route = _loaded.get((key, listener))
    if route is None and (row := find_row(key, listener)) is not None:
        known = row
        route = _loaded[key, listener] = DESCRIPTORS.use(lambda: Route(known, key, listener))
    return route
