"""Registration and shutdown of a broker: timeouts and retries."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.broker_heartbeat import BrokerHeartbeatRequest, BrokerHeartbeatResponse
from klamm.kproto.messages.broker_registration import BrokerRegistrationRequest, BrokerRegistrationResponse
from klamm.kproto.schema import Message
from klamm.launch.spec import ClusterSpec
from klamm.metadata.image.image import EMPTY
from klamm.runtime.entropy import SeededEntropy
from klamm.runtime.reply import Reply
from klamm.server.broker_lifecycle import BrokerLifecycle
from tests.served_node import started_node


class Clock:
    """Timers expire at once."""

    def __init__(self) -> None:
        self.now_ms = 0.0

    def monotonic_ms(self) -> float:
        return self.now_ms

    def call_later(self, delay_ms: float, callback: Any) -> Any:
        self.now_ms += delay_ms
        return asyncio.get_running_loop().call_soon(callback)


class Controller:
    """Does not respond to the first `silent` requests, which time out."""

    def __init__(self, clock: Clock, silent: int) -> None:
        self.clock, self.silent = clock, silent
        self.asked: list[tuple[bytes, float]] = []

    def send(self, request: Message, *, timeout_ms: float | None = None) -> Reply[Message]:
        assert isinstance(request, BrokerRegistrationRequest) and timeout_ms is not None
        self.asked.append((request.incarnation_id, timeout_ms))
        reply: Reply[Message] = Reply()
        if len(self.asked) <= self.silent:
            self.clock.now_ms += timeout_ms
            reply.resolve(KafkaError(errors.REQUEST_TIMED_OUT))
        else:
            reply.resolve(BrokerRegistrationResponse(broker_epoch=77))
        return reply


def lifecycle(controller: Controller) -> BrokerLifecycle:
    metadata: Any = SimpleNamespace(storage=SimpleNamespace(node_id=2, cluster_id="c"))
    log_dirs: Any = SimpleNamespace(online=[], registered_ids=[], previous_broker_epoch=-1)
    clock: Any = controller.clock
    return BrokerLifecycle(
        controller,
        metadata,
        log_dirs,
        clock,
        SeededEntropy(1),
        heartbeat_ms=2000,
        session_ms=9000,
        registration_timeout_ms=60_000,
    )


async def test_registration_is_retried_without_a_response() -> None:
    """The controller may have lost power and restarted."""
    controller = Controller(Clock(), silent=1)
    broker = lifecycle(controller)
    await broker.register([])
    assert broker.broker_epoch == 77
    assert [timeout_ms for _, timeout_ms in controller.asked] == [4500, 4500]
    assert len({incarnation_id for incarnation_id, _ in controller.asked}) == 1


async def test_registration_times_out() -> None:
    controller = Controller(Clock(), silent=1000)
    with pytest.raises(KafkaError) as caught:
        await lifecycle(controller).register([])
    assert caught.value.code == errors.REQUEST_TIMED_OUT
    assert 59_000 <= controller.clock.now_ms <= 61_000


@pytest.mark.settings("controlled.shutdown.enable")
@pytest.mark.parametrize("is_enabled", [True, False])
async def test_a_controlled_shutdown_can_be_disabled(is_enabled: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    asked = []

    async def controlled_shutdown(lifecycle: BrokerLifecycle) -> None:
        asked.append(lifecycle)

    monkeypatch.setattr(BrokerLifecycle, "controlled_shutdown", controlled_shutdown)
    async with started_node(ClusterSpec(settings={"controlled.shutdown.enable": str(is_enabled).lower()})):
        assert asked == []
    assert bool(asked) is is_enabled


class Refusing:
    """A controller that accepts all heartbeats, but never approves a shutdown."""

    def __init__(self) -> None:
        self.heartbeats: list[BrokerHeartbeatRequest] = []

    def send(self, request: Message, *, timeout_ms: float | None = None) -> Reply[Message]:
        assert isinstance(request, BrokerHeartbeatRequest)
        self.heartbeats.append(request)
        reply: Reply[Message] = Reply()
        reply.resolve(BrokerHeartbeatResponse(throttle_time_ms=0, error_code=0, is_caught_up=True, is_fenced=False))
        return reply


def registered(controller: Any, clock: Any) -> BrokerLifecycle:
    metadata: Any = SimpleNamespace(
        storage=SimpleNamespace(node_id=2, cluster_id="c"), image=EMPTY, is_alone=False, current_offset=90
    )
    broker = BrokerLifecycle(
        controller,
        metadata,
        SimpleNamespace(cordoned_ids=[]),  # type: ignore[arg-type]
        clock,
        SeededEntropy(1),
        heartbeat_ms=2000,
        session_ms=9000,
        registration_timeout_ms=60_000,
    )
    broker.broker_epoch = 77
    return broker


async def test_a_controlled_shutdown_times_out_after_five_minutes() -> None:
    controller, clock = Refusing(), Clock()
    with pytest.raises(KafkaError, match="within 300 s"):
        await registered(controller, clock).controlled_shutdown()
    assert all(request.want_shut_down for request in controller.heartbeats)
    assert 300_000 <= clock.now_ms <= 301_000


async def test_a_broker_is_unfenced_when_its_replicas_have_applied_the_metadata() -> None:
    controller, clock = Refusing(), Clock()
    broker = registered(controller, clock)
    applied, seen = iter([10, 50, 80, 80]), []
    broker.applied_offset = lambda: next(applied)

    async def before_unfencing() -> None:
        seen.append(len(controller.heartbeats))

    broker.before_unfencing = before_unfencing
    await broker.unfence()
    broker.close()
    assert [request.current_metadata_offset for request in controller.heartbeats] == [80] and seen == [0]


async def test_heartbeats_continue_after_a_bug(caplog: pytest.LogCaptureFixture) -> None:
    third = asyncio.Event()

    class Buggy(Refusing):
        def send(self, request: Message, *, timeout_ms: float | None = None) -> Reply[Message]:
            reply = super().send(request)
            if len(self.heartbeats) == 2:
                raise RuntimeError("a bug")
            if len(self.heartbeats) == 3:
                third.set()
            return reply

    broker = registered(Buggy(), Clock())
    await broker.unfence()
    await asyncio.wait_for(third.wait(), 10)
    broker.close()
    assert "cannot send a heartbeat" in caplog.text
