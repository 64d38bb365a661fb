"""Request latencies and error counts, measured on a sample of the requests.

After 100 requests, sampling pauses for four seconds. So a quiet broker measures almost every request, and a busy broker
is not slowed down. Request counts are always exact.
"""

from __future__ import annotations

from collections import deque
from itertools import islice
from typing import TYPE_CHECKING, Any, Final

from klamm.kproto import errors
from klamm.kproto.apis import APIS, FETCH
from klamm.kproto.schema import Struct
from klamm.server.network.request_counts import is_follower

if TYPE_CHECKING:
    from klamm.kproto.request import RequestContext
    from klamm.kproto.schema import Message
    from klamm.runtime.clock import Timer
    from klamm.server.broker import Broker
    from klamm.server.network.call import RequestCall

_PAUSE_MS: Final = 4000.0
_PER_PERIOD: Final = 100
_KEPT: Final = 1000
_CODES_MAX: Final = 64
"""The maximum number of nested structs in a response to check for an error code."""


def request_names(api_key: int, *, by_follower: bool) -> tuple[str, ...]:
    """Return the names under which Kafka's metrics count a request.

    A Fetch also counts as FetchConsumer or FetchFollower.
    """
    name = APIS[api_key].name
    return (name, "FetchFollower" if by_follower else "FetchConsumer") if api_key == FETCH else (name,)


class RequestLatencies:
    """The most recent latencies of one request type, in ms.

    `local` holds the times spent in the handler, and `remote` the times spent waiting after the handler has returned.
    """

    def __init__(self) -> None:
        self.local: deque[float] = deque(maxlen=_KEPT)
        self.remote: deque[float] = deque(maxlen=_KEPT)
        self.total: deque[float] = deque(maxlen=_KEPT)

    def add(self, local: float, remote: float) -> None:
        self.local.append(local)
        self.remote.append(remote)
        self.total.append(local + remote)


class RequestSamples:
    """A request observer that measures only the first requests of each sampling period."""

    def __init__(self, broker: Broker) -> None:
        self._broker, self._counts, self._clock = broker, broker.request_counts, broker.clock
        self.times = {name: RequestLatencies() for name in ("Produce", "FetchConsumer", "FetchFollower")}
        """The latencies by request name.

        The request names that dashboards need are always present. Other names are added on first use.
        """
        self.errors: dict[tuple[str, str], int] = {}
        """The number of errors by (request name, error name), extrapolated from the sampled requests."""
        self._measured: dict[str, int] = {}
        self._failed: dict[tuple[str, str], int] = {}
        self._counted: dict[str, int] = {}
        """The request totals at the last `settle` call."""
        self._left = 0
        self._timer: Timer | None = None

    def begin(self) -> None:
        """Start a sampling period."""
        self._timer = None
        self._left = _PER_PERIOD
        self._broker.observe(self, True)

    def close(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._broker.observe(self, False)

    def requests(self) -> dict[str, int]:
        """Return the number of requests since startup, by request name."""
        totals: dict[str, int] = {}
        for (key, _, by_follower), count in self._counts.by_key.items():
            for name in request_names(key, by_follower=by_follower):
                totals[name] = totals.get(name, 0) + count.requests
        return totals

    def settle(self) -> None:
        """Scale the errors sampled since the last call up to the number of all requests, and add them to `errors`."""
        totals = self.requests()
        for (name, error), failed in self._failed.items():
            share = max((totals[name] - self._counted.get(name, 0)) / max(self._measured[name], 1), 1.0)
            self.errors[name, error] = self.errors.get((name, error), 0) + round(failed * share)
        self._failed.clear()
        self._measured.clear()
        self._counted = totals

    def wants(self, context: RequestContext) -> bool:
        return True

    def began(self, call: RequestCall) -> None:
        self._left -= 1
        if self._left <= 0 and self._timer is None:
            self._broker.observe(self, False)
            self.settle()
            self._timer = self._clock.call_later(_PAUSE_MS, self.begin)

    def ended(self, call: RequestCall, response: Message | None) -> None:
        names = request_names(call.context.api_key, by_follower=is_follower(call.context.client_id))
        local_ms, remote_ms = call.handled_ms - call.began_ms, self._clock.monotonic_ms() - call.handled_ms
        for name in names:
            self.times.setdefault(name, RequestLatencies()).add(local_ms, remote_ms)
            self._measured[name] = self._measured.get(name, 0) + 1
        if response is not None and (code := first_error(response)):
            error = errors.name_of(code)
            for name in names:
                self._failed[name, error] = self._failed.get((name, error), 0) + 1


def first_error(response: Struct) -> int:
    """Return a response's top-level error code if it has one, and otherwise a nested error code or NONE."""
    left = _CODES_MAX
    structs: list[Any] = [response]
    while structs and left:
        struct = structs.pop()
        left -= 1
        if code := getattr(struct, "error_code", 0):
            return int(code)
        for field in struct.__schema__.fields:
            if field.array and field.struct is not None:
                structs += (row for row in islice(getattr(struct, field.name) or (), left) if isinstance(row, Struct))
    return errors.NONE
