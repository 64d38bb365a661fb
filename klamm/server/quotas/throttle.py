"""Client quotas: what a request has used, and how long its client has to wait."""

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
    """What a request is counted against, besides the time that it takes."""

    PRODUCE = auto()
    """The bytes of the request."""
    FETCH = auto()
    """The bytes of the response."""
    REQUEST = auto()
    """Its time alone."""
    CONTROLLER_MUTATION = auto()
    """The partitions that it creates or deletes."""
    EXEMPT = auto()
    """Nothing: nodes of the cluster are not throttled."""


class Usage:
    """What one request has used."""

    __slots__ = ("_clock", "mutation_ms", "request", "request_bytes", "response", "time_ms")

    def __init__(self, clock: Clock, request_bytes: int) -> None:
        self._clock = clock
        self.request_bytes = request_bytes
        self.request: Message | None = None
        """None for a small request that was not decoded as a whole."""
        self.response: Message | bytes | None = None
        self.time_ms = 0.0
        """How long the event loop was busy with it."""
        self.mutation_ms = 0.0
        """How long the client has to wait because of the partitions that it creates and deletes."""

    def measured(self, work: Work[R]) -> Work[R]:
        """Do `work`, and add up the time of its steps; the time between them does not count."""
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
        """Whether the client has any quota."""
        ...

    def throttle_ms(self, quota: Quota, context: RequestContext, usage: Usage) -> int:
        """Count what a request has used; returns for how long its client must not send another one."""
        ...

    def fetch_bytes_max(self, context: RequestContext) -> float:
        """The largest response to a fetch that the client's quota lets through."""
        ...

    def admit(
        self, context: RequestContext, usage: Usage, request: Message, topics: TopicsImage, default_count: int
    ) -> tuple[Message, Sequence[Any]]:
        """Count the partitions that a request creates or deletes.

        Returns it without the topics that are too much, and the results for these. `default_count` is num.partitions.
        """
        ...
