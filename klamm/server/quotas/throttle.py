"""The interface between request handling and client quotas.

It describes the resources that a request has used, and the resulting throttle time.
"""

from __future__ import annotations

from enum import Enum, auto
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol, TypeVar

from klamm.runtime.steps import Work, resumed

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from klamm.kproto.request import RequestContext
    from klamm.kproto.schema import Message
    from klamm.metadata.image.topics import TopicsImage
    from klamm.runtime.clock import Clock

R = TypeVar("R")


class Quota(Enum):
    """The quota that a request is charged to, in addition to the request time quota."""

    PRODUCE = auto()
    """The produce quota, which is charged with the bytes of the request."""
    FETCH = auto()
    """The fetch quota, which is charged with the bytes of the response."""
    REQUEST = auto()
    """No quota applies other than the request time quota."""
    CONTROLLER_MUTATION = auto()
    """The controller mutation quota, which is charged with the partitions that the request creates or deletes."""
    EXEMPT = auto()
    """No quota at all, because requests between nodes are not throttled."""


class Usage:
    """The resources that one request has used."""

    __slots__ = ("_clock", "has_connection", "mutation_ms", "request", "request_bytes", "response", "time_ms")

    def __init__(self, clock: Clock, request_bytes: int, *, has_connection: bool = True) -> None:
        self._clock = clock
        self.has_connection = has_connection
        """Whether the request came on a Kafka connection, which can be paused to throttle it. It is false for HTTP."""
        self.request_bytes = request_bytes
        self.request: Message | None = None
        """The decoded request, or None for a small request that was served without message objects."""
        self.response: Message | bytes | None = None
        self.time_ms = 0.0
        """The event loop time spent on the request."""
        self.mutation_ms = 0.0
        """The throttle time from the controller mutation quota."""

    def measured(self, work: Work[R]) -> Work[R]:
        """Run `work` and add the time of its steps to `time_ms`. Time spent waiting between steps does not count."""
        try:
            waits_for = self._timed(partial(next, work))
        except StopIteration as done:
            return done.value  # type: ignore[no-any-return]
        return (yield from resumed(work, waits_for, self._timed))

    def _timed(self, step: Callable[[], Any]) -> Any:
        start_ms = self._clock.monotonic_ms()
        try:
            return step()
        finally:
            self.time_ms += self._clock.monotonic_ms() - start_ms


class ClientQuotas(Protocol):
    """The quotas of a broker's clients."""

    def limits(self, context: RequestContext) -> bool:
        """Return whether any quota applies to the client."""
        ...

    def throttle_ms(self, quota: Quota, context: RequestContext, usage: Usage) -> int:
        """Charge a request's usage to the client, and return its throttle time."""
        ...

    def fetch_bytes_max(self, context: RequestContext) -> float:
        """Return the size of the largest fetch response that the client's quota allows."""
        ...

    def admit(
        self, context: RequestContext, usage: Usage, request: Message, topics: TopicsImage, default_count: int
    ) -> tuple[Message, Sequence[Any]]:
        """Charge the partitions that a request creates or deletes to the controller mutation quota.

        Returns the request without the topics that exceed the quota, and the error results for those topics.
        `default_count` is num.partitions.
        """
        ...
