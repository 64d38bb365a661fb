"""Enforces the user and client quotas that are stored in the metadata (KIP-13, KIP-55, KIP-124, KIP-599)."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final

from klamm.kproto import apis
from klamm.metadata.image.client_quotas import CLIENT_ID, USER
from klamm.server.quotas import mutations
from klamm.server.quotas.rate import Rate, TokenBucket
from klamm.server.quotas.throttle import Quota
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.kproto.request import RequestContext
    from klamm.kproto.schema import Message
    from klamm.metadata.image.image import QuotaEntity
    from klamm.metadata.image.topics import TopicsImage
    from klamm.runtime.clock import Clock
    from klamm.server.quotas.throttle import Usage

PRODUCER: Final = "producer_byte_rate"
CONSUMER: Final = "consumer_byte_rate"
TIME: Final = "request_percentage"
MUTATIONS: Final = "controller_mutation_rate"
KEYS: Final = frozenset({PRODUCER, CONSUMER, TIME, MUTATIONS})
_RATES_KEPT: Final = 10_000
"""The number of tracked client rates that triggers a cleanup, which drops the rates of inactive clients."""

QuotaLimits = Mapping["QuotaEntity", Mapping[str, float]]


class Windows(NamedTuple):
    """The number and length of the sampling windows (`quota.window.num` and `quota.window.size.seconds`)."""

    number: int
    size_ms: float


class _Client(NamedTuple):
    """Identifies the clients that share one quota, by user and client id. "" stands for all users or all client ids."""

    user: str
    client_id: str


def limit_of(limits: QuotaLimits, key: str, user: str, client_id: str) -> tuple[_Client, float] | None:
    """Return the most specific quota that applies to a client, or None if there is none.

    The result is a pair of the clients that share the quota, and its limit.
    """
    for entity, shared_by in (
        (((CLIENT_ID, client_id), (USER, user)), _Client(user, client_id)),
        (((CLIENT_ID, None), (USER, user)), _Client(user, client_id)),
        (((USER, user),), _Client(user, "")),
        (((CLIENT_ID, client_id), (USER, None)), _Client(user, client_id)),
        (((CLIENT_ID, None), (USER, None)), _Client(user, client_id)),
        (((USER, None),), _Client(user, "")),
        (((CLIENT_ID, client_id),), _Client("", client_id)),
        (((CLIENT_ID, None),), _Client("", client_id)),
    ):
        if (limit := limits.get(entity, {}).get(key)) is not None:
            return shared_by, limit
    return None


class MetadataQuotas:
    """Implements `ClientQuotas` with the quotas from the metadata."""

    def __init__(
        self,
        clock: Clock,
        limits: Callable[[], QuotaLimits],
        windows: Windows,
        mutations: Windows,
    ) -> None:
        self._clock, self._limits, self._windows, self._mutation_windows = clock, limits, windows, mutations
        self._rates: dict[tuple[str, _Client], Rate] = {}
        self._buckets: dict[_Client, TokenBucket] = {}

    def clear_usage(self) -> None:
        self._rates.clear()
        self._buckets.clear()

    def limits(self, context: RequestContext) -> bool:
        user, client_id = _user_of(context), context.client_id or ""
        return any(limit_of(self._limits(), key, user, client_id) for key in KEYS)

    def throttle_ms(self, quota: Quota, context: RequestContext, usage: Usage) -> int:
        if quota is Quota.FETCH and _is_from_follower(usage.request):
            return 0
        user, client_id = _user_of(context), context.client_id or ""
        percent_of_second = usage.time_ms / 10  # the unit of the request quota
        waits = [self._excess_ms(TIME, user, client_id, percent_of_second, self._windows.size_ms)]
        if quota is Quota.PRODUCE:
            waits.append(self._excess_ms(PRODUCER, user, client_id, usage.request_bytes))
        elif quota is Quota.FETCH:
            waits.append(self._excess_ms(CONSUMER, user, client_id, _fetched_bytes(usage.response)))
            # An HTTP request has no connection to mute. It keeps its records, and its response is delayed.
            is_withheld = context.api_key == apis.FETCH and usage.has_connection
            if round(max(waits)) and is_withheld:
                self._withhold(user, client_id, usage.response)
        elif quota is Quota.CONTROLLER_MUTATION:
            waits.append(usage.mutation_ms)
        return round(max(waits))

    def fetch_bytes_max(self, context: RequestContext) -> float:
        quota = limit_of(self._limits(), CONSUMER, _user_of(context), context.client_id or "")
        if quota is None:
            return math.inf
        _, bytes_per_second = quota
        return bytes_per_second * max(self._windows.number - 1, 1) * self._windows.size_ms / 1000

    def _withhold(self, user: str, client_id: str, response: Any) -> None:
        """Remove the records from a throttled fetch response, and do not charge them to the quota.

        Kafka does the same.
        """
        if (quota := limit_of(self._limits(), CONSUMER, user, client_id)) is not None:
            shared_by, _ = quota
            self._rates[CONSUMER, shared_by].take_back(_fetched_bytes(response))
        for topic in getattr(response, "responses", ()):
            for partition in topic.partitions:
                partition.records = b""

    def _excess_ms(
        self, key: str, user: str, client_id: str, amount: float, wait_max_ms: float = float("inf")
    ) -> float:
        quota = limit_of(self._limits(), key, user, client_id)
        if quota is None:
            return 0.0
        client, limit = quota
        now_ms = self._clock.monotonic_ms()
        rate = self._rates.get((key, client))
        if rate is None:
            if len(self._rates) >= _RATES_KEPT:
                self._rates = {name: kept for name, kept in self._rates.items() if not kept.is_over(now_ms)}
            rate = self._rates[key, client] = Rate(self._windows.number, self._windows.size_ms)
        rate.add(now_ms, amount)
        return rate.excess_ms(now_ms, limit, wait_max_ms)

    def admit(
        self, context: RequestContext, usage: Usage, request: Message, topics: TopicsImage, default_count: int
    ) -> tuple[Message, Sequence[Any]]:
        quota = limit_of(self._limits(), MUTATIONS, _user_of(context), context.client_id or "")
        if quota is None:
            return request, ()
        client, limit = quota
        if len(self._buckets) >= _RATES_KEPT:
            self._buckets.clear()
        bucket = self._buckets.setdefault(client, TokenBucket())
        burst = limit * self._mutation_windows.number * self._mutation_windows.size_ms / 1000
        now_ms, is_strict = self._clock.monotonic_ms(), mutations.is_strict(context.api_key, context.api_version)

        def take(partitions: int) -> bool:
            if is_strict and (wait_ms := bucket.wait_ms(now_ms, limit, burst)) > 0:
                usage.mutation_ms = wait_ms
                return False
            bucket.take(partitions)
            return True

        bucket.refill(now_ms, limit, burst)
        request, refused = mutations.split(request, topics, default_count, take)
        if not is_strict:
            usage.mutation_ms = bucket.wait_ms(now_ms, limit, burst)
        return request, refused


def _user_of(context: RequestContext) -> str:
    """Return the name in the request's principal, such as `alice` for `User:alice`."""
    _type, _, name = context.principal.partition(":")
    return name


def _is_from_follower(request: Any) -> bool:
    """Return whether a follower sent the fetch.

    Client quotas do not apply to followers, because they have their own throttles (KIP-73) and must not fall behind.
    """
    state = getattr(request, "replica_state", None)
    return state is not None and (request.replica_id >= 0 or state.replica_id >= 0)


def _fetched_bytes(response: Any) -> int:
    """Return the approximate size of a fetch response, which consists mostly of records."""
    if isinstance(response, bytes):
        return len(response)
    topics = getattr(response, "responses", None) or ()
    return sum(len(partition.records or b"") for topic in topics for partition in topic.partitions)
