"""The quotas of users and clients."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from klamm.kproto.messages.alter_client_quotas import AlterClientQuotasRequest
from klamm.kproto.messages.fetch import FetchRequest
from klamm.kproto.messages.metadata import MetadataRequest
from klamm.kproto.request import RequestContext
from klamm.server.quotas.client_quotas import MetadataQuotas, Windows, limit_of
from klamm.server.quotas.rate import TokenBucket
from klamm.server.quotas.throttle import Quota
from tests.clock import FakeClock
from tests.served_node import served_node

RATE = "producer_byte_rate"
PRECEDENCE: list[tuple[tuple[str, str | None], ...]] = [
    (("client-id", "c"), ("user", "u")),
    (("client-id", None), ("user", "u")),
    (("user", "u"),),
    (("client-id", "c"), ("user", None)),
    (("client-id", None), ("user", None)),
    (("user", None),),
    (("client-id", "c"),),
    (("client-id", None),),
]


def test_the_most_specific_quota_counts() -> None:
    limits: dict[Any, dict[str, float]] = {entity: {RATE: float(n)} for n, entity in enumerate(PRECEDENCE)}
    for expected, entity in enumerate(PRECEDENCE):
        found = limit_of(limits, RATE, "u", "c")
        assert found is not None and found[1] == expected
        del limits[entity]
    assert limit_of(limits, RATE, "u", "c") is None


def context(user: str, client_id: str) -> RequestContext:
    return RequestContext(0, 0, client_id, "10.0.0.1", "PLAINTEXT", 1, f"User:{user}")


def usage(size: int = 0, **more: Any) -> Any:
    return SimpleNamespace(time_ms=0.0, request_bytes=size, request=None, response=None, **more)


def test_clients_share_the_quota_of_their_user() -> None:
    clock = FakeClock()
    limits: dict[Any, dict[str, float]] = {(("user", "u"),): {RATE: 100.0}, (("client-id", None),): {RATE: 1000.0}}
    quotas = MetadataQuotas(clock, lambda: limits, Windows(11, 1000), Windows(11, 1000))
    assert quotas.throttle_ms(Quota.PRODUCE, context("u", "a"), usage(1000)) == 0
    # The rate is 200 a second over ten seconds: it takes ten more to get down to 100.
    assert quotas.throttle_ms(Quota.PRODUCE, context("u", "b"), usage(1000)) == 10_000
    assert quotas.throttle_ms(Quota.PRODUCE, context("other", "a"), usage(1000)) == 0
    assert quotas.throttle_ms(Quota.FETCH, context("u", "a"), usage()) == 0
    clock.advance(11_000)
    assert quotas.throttle_ms(Quota.PRODUCE, context("u", "a"), usage(1000)) == 0


def test_the_time_of_the_event_loop_is_limited_for_one_window_at_most() -> None:
    limits: dict[Any, dict[str, float]] = {(("client-id", "a"),): {"request_percentage": 1.0}}
    quotas = MetadataQuotas(FakeClock(), lambda: limits, Windows(11, 1000), Windows(11, 1000))
    busy = usage()
    busy.time_ms = 90.0
    assert quotas.throttle_ms(Quota.REQUEST, context("u", "a"), busy) == 0
    assert quotas.throttle_ms(Quota.REQUEST, context("u", "a"), busy) == 1000


def test_a_bucket_lets_a_burst_through_and_then_waits() -> None:
    bucket = TokenBucket()
    assert bucket.wait_ms(0, rate=2, burst=20) == 0
    bucket.take(30)
    assert bucket.wait_ms(0, rate=2, burst=20) == 5000
    assert bucket.wait_ms(5000, rate=2, burst=20) == 0


@pytest.mark.parametrize("value", [1000.0, None])
async def test_a_broker_throttles_and_stops_when_the_quota_is_removed(value: float | None) -> None:
    async with served_node() as node:
        await node.create("t")
        row = AlterClientQuotasRequest.EntryData
        for quota in (1000.0, value):
            ops = [row.OpData(key=RATE, value=quota or 0.0, remove=quota is None)]
            entity = [row.EntityData(entity_type="client-id", entity_name="test")]
            await node.ask(AlterClientQuotasRequest(entries=[row(entity=entity, ops=ops)], validate_only=False))
        begun_ms = node.node.clock.monotonic_ms()
        response = await node.produce("t", bytes(11_000))
        assert (response.throttle_time_ms > 0) is (value is not None)
        if value is not None:
            assert response.throttle_time_ms < 1500
            await node.ask(MetadataRequest(topics=[]))
            assert node.node.clock.monotonic_ms() - begun_ms >= response.throttle_time_ms * 0.9


@pytest.mark.parametrize("fields", [{"replica_id": 1}, {"replica_state": FetchRequest.ReplicaState(replica_id=1)}])
def test_followers_are_not_throttled(fields: dict[str, Any]) -> None:
    limits: dict[Any, dict[str, float]] = {(("user", None),): {"consumer_byte_rate": 1.0}}
    quotas = MetadataQuotas(FakeClock(), lambda: limits, Windows(11, 1000), Windows(11, 1000))
    response = bytes(10_000)
    for more, is_throttled in (({}, True), (fields, False)):
        used = usage()
        used.response = response
        used.request = FetchRequest(max_wait_ms=0, min_bytes=0, topics=[], forgotten_topics_data=[], **more)
        assert (quotas.throttle_ms(Quota.FETCH, context("ANONYMOUS", "broker-1"), used) > 0) is is_throttled
