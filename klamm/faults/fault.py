"""A fault that a broker injects into a request, and the interface that chooses it."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple, Protocol

if TYPE_CHECKING:
    from klamm.kproto.request import RequestContext
    from klamm.kproto.schema import Message


class Fault(NamedTuple):
    """What happens to one request."""

    response: Message | None = None
    """Sent in place of the handler's response."""
    delay_ms: float = 0
    """The response is sent that much later."""
    is_dropped: bool = False
    """There is no response."""
    is_handled: bool = True
    """False: the request has no effect, and no response but that of the fault."""


class Faults(Protocol):
    """Chooses the requests that get a fault."""

    def choose(self, context: RequestContext, request: Message) -> Fault | None: ...
