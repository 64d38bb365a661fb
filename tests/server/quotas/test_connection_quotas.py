"""Limits of connections: which are refused, which wait, and changes while the broker runs."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from weakref import WeakSet

import pytest

from compat.harness.waiting import eventually
from klamm.runtime.clock import SystemClock
from klamm.runtime.network import TcpNetwork
from klamm.server.network.connection import Connection
from klamm.server.network.listener import Listener
from klamm.server.network.listener import ListenerLimits as ListenerLimits
from klamm.server.network.memory import RequestMemory
from klamm.server.quotas.connection_quotas import (
    UNLIMITED,
    ConnectionLimit,
    ConnectionLimits,
    ConnectionQuotas,
    canonical,
)
from klamm.server.quotas.rate import Rate
from tests.clock import FakeClock


class Address(str):
    """An address that a weak reference can follow."""


class FakeAcceptor:
    """A fake `Acceptor` that records the last calls."""

    def __init__(self) -> None:
        self.is_paused = False
        self.shrunk_to: int | None = None

    def pause(self) -> None:
        self.is_paused = True

    def resume(self) -> None:
        self.is_paused = False

    def shrink(self, count: int) -> None:
        self.shrunk_to = count


def quotas_of(
    limits: ConnectionLimits, clock: FakeClock | None = None
) -> tuple[ConnectionQuotas, FakeAcceptor, FakeAcceptor]:
    """Return quotas with one client listener and one inter-broker listener."""
    quotas = ConnectionQuotas(clock or FakeClock(), limits, inter_broker="INTERNAL")
    clients, brokers = FakeAcceptor(), FakeAcceptor()
    quotas.add("CLIENTS", clients)
    quotas.add("INTERNAL", brokers)
    return quotas, clients, brokers


def test_a_full_broker_pauses_clients_but_accepts_brokers() -> None:
    quotas, clients, brokers = quotas_of(ConnectionLimits(ConnectionLimit(2), {"INTERNAL": ConnectionLimit(3)}))
    quotas.accepted("CLIENTS")
    assert not clients.is_paused
    quotas.accepted("INTERNAL")
    assert clients.is_paused and not brokers.is_paused
    quotas.closed("INTERNAL")
    assert not clients.is_paused


def test_a_broker_replaces_an_idle_client() -> None:
    quotas, clients, _ = quotas_of(ConnectionLimits(ConnectionLimit(2)))
    quotas.accepted("CLIENTS")
    quotas.accepted("CLIENTS")
    assert clients.shrunk_to is None
    quotas.accepted("INTERNAL")
    assert clients.shrunk_to == 1


def test_a_listener_has_its_own_limits() -> None:
    quotas, clients, brokers = quotas_of(ConnectionLimits(listeners={"CLIENTS": ConnectionLimit(1)}))
    quotas.accepted("CLIENTS")
    assert clients.is_paused and not brokers.is_paused


def test_new_limits_apply_at_once() -> None:
    quotas, clients, _ = quotas_of(ConnectionLimits(ConnectionLimit(2)))
    for _ in range(2):
        quotas.accepted("CLIENTS")
    quotas.reconfigure(ConnectionLimits(ConnectionLimit(3)))
    assert not clients.is_paused
    quotas.reconfigure(ConnectionLimits(ConnectionLimit(1)))
    assert clients.is_paused and clients.shrunk_to == 1


def test_overrides_replace_the_maximum_of_an_address() -> None:
    quotas, _, _ = quotas_of(ConnectionLimits(per_address=1, overrides={"10.0.0.2": 2, "::ffff:10.0.0.3": 0}))
    assert [quotas.admit("10.0.0.1") for _ in range(2)] == [True, False]
    assert [quotas.admit("10.0.0.2") for _ in range(3)] == [True, True, False]
    assert not quotas.admit("10.0.0.3")
    quotas.left("10.0.0.1")
    quotas.left("10.0.0.1")
    assert quotas.admit("10.0.0.1")
    quotas.reconfigure(ConnectionLimits(per_address=2))
    assert quotas.admit("10.0.0.1")


def test_addresses_without_connections_are_not_kept() -> None:
    quotas, _, _ = quotas_of(ConnectionLimits())
    kept: WeakSet[Address] = WeakSet()
    for number in range(1000):
        address = Address(f"10.0.0.{number}")
        kept.add(address)
        quotas.admit(address)
        quotas.left(address)
    del address
    assert not kept


def test_the_rate_of_connections_is_limited() -> None:
    clock = FakeClock()
    quotas, clients, brokers = quotas_of(ConnectionLimits(ConnectionLimit(rate=5)), clock)
    accepted = 0
    while clock.monotonic_ms() < 60_000:
        while not clients.is_paused and accepted < 10_000:
            quotas.accepted("CLIENTS")
            accepted += 1
        clock.advance(10)
    # The average holds over ten seconds, which may be used up at once.
    assert 5 * 60 <= accepted <= 5 * 60 + 5 * 11
    assert not brokers.is_paused


def test_an_address_has_a_rate_of_new_connections() -> None:
    clock = FakeClock()
    quotas, _, _ = quotas_of(ConnectionLimits(address_rates={"": 1, "10.0.0.2": UNLIMITED}), clock)
    taken = 0
    for _ in range(600):
        taken += quotas.excess_ms("10.0.0.1") == 0
        assert quotas.excess_ms("10.0.0.2") == 0
        clock.advance(100)
    assert 60 <= taken <= 60 + 11
    kept: WeakSet[Address] = WeakSet()
    for number in range(5000):
        address = Address(f"10.1.0.{number}")
        kept.add(address)
        quotas.excess_ms(address)
        clock.advance(100)
    assert len(kept) <= 1000


def test_the_rate_forgets_old_windows() -> None:
    rate = Rate(11, 1000)
    for _ in range(200):
        rate.add(0)
    assert rate.excess_ms(0, 10, 1000) == 1000
    assert rate.excess_ms(0, 10) == 10_000
    assert rate.excess_ms(11_000, 10) == 0


@pytest.mark.parametrize(
    ("host", "address"),
    [
        ("127.0.0.1", "127.0.0.1"),
        ("::ffff:127.0.0.1", "127.0.0.1"),
        ("0:0:0:0:0:0:0:1", "::1"),
        ("fe80::1%eth0", "fe80::1"),
        ("example.org", ""),
    ],
)
def test_addresses_have_one_form(host: str, address: str) -> None:
    assert canonical(host) == address


class Echo:
    listener_name = "CLIENTS"

    def __init__(self) -> None:
        self.connections: list[Connection] = []
        """The connection of each request."""

    def serve(self, connection: Connection, frame: memoryview) -> list[bytes]:
        self.connections.append(connection)
        return [len(frame).to_bytes(4, "big") + bytes(frame)]

    def connected(self, connection: Connection) -> bool:
        return True

    def disconnected(self, connection: Connection) -> None:
        pass


@asynccontextmanager
async def listening(
    limits: ConnectionLimits, echo: Echo | None = None
) -> AsyncIterator[tuple[ConnectionQuotas, Listener, int]]:
    clock = SystemClock(asyncio.get_running_loop())
    quotas = ConnectionQuotas(clock, limits)
    memory = RequestMemory(1 << 40, clock)
    listener = Listener(echo or Echo(), TcpNetwork(), clock, memory, ListenerLimits(), lambda: None, quotas)
    port = await listener.start("127.0.0.1", 0)
    try:
        yield quotas, listener, port
    finally:
        await listener.close()


async def ask(port: int) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    writer.write(b"\0\0\0\2ok")
    return reader, writer


async def test_clients_of_a_full_listener_are_served_when_there_is_room() -> None:
    async with listening(ConnectionLimits(ConnectionLimit(2))) as (_, listener, port):
        kept = [await ask(port) for _ in range(2)]
        for reader, _ in kept:
            assert await reader.readexactly(6) == b"\0\0\0\2ok"
        reader, waiting = await ask(port)
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(reader.readexactly(1), 0.05)
        assert listener.connection_count == 2
        kept[0][1].close()
        assert await reader.readexactly(6) == b"\0\0\0\2ok"
        for writer in (waiting, kept[1][1]):
            writer.close()


async def test_an_address_that_connects_too_fast_is_not_served() -> None:
    async with listening(ConnectionLimits(address_rates={"127.0.0.1": 1})) as (_, _, port):
        clients = [await ask(port) for _ in range(30)]
        served = 0
        for reader, _ in clients:
            try:
                served += await reader.readexactly(6) == b"\0\0\0\2ok"
            except (ConnectionError, asyncio.IncompleteReadError):
                pass
        assert 10 <= served < 20
        for _, writer in clients:
            writer.close()


async def test_an_address_over_its_limit_is_refused() -> None:
    async with listening(ConnectionLimits(per_address=1, overrides={"localhost": 2})) as (quotas, _, port):

        def may_have_two() -> bool:
            admitted = [quotas.admit("127.0.0.1") for _ in range(2)]
            for _ in admitted:
                quotas.left("127.0.0.1")
            return all(admitted)

        await eventually(may_have_two)  # the name is looked up
        kept = [await ask(port) for _ in range(2)]
        for reader, _ in kept:
            assert await reader.readexactly(6) == b"\0\0\0\2ok"
        reader, refused = await ask(port)
        with pytest.raises((ConnectionError, asyncio.IncompleteReadError)):
            await reader.readexactly(1)
        for writer in (refused, *(writer for _, writer in kept)):
            writer.close()


async def test_a_listener_does_not_count_connections_of_the_previous_one() -> None:
    limits, echo = ConnectionLimits(listeners={"CLIENTS": ConnectionLimit(1)}), Echo()
    async with listening(limits, echo) as (quotas, listener, port):
        _, slow = await asyncio.open_connection("127.0.0.1", port)
        large = 16 << 20
        slow.write(large.to_bytes(4, "big") + bytes(large))  # the response is not read
        await eventually(lambda: any(connection.unsent_bytes for connection in echo.connections))
        await listener.close()
        clock = SystemClock(asyncio.get_running_loop())
        memory = RequestMemory(1 << 40, clock)
        following = Listener(Echo(), TcpNetwork(), clock, memory, ListenerLimits(), lambda: None, quotas)
        try:
            port = await following.start("127.0.0.1", 0)
            slow.transport.abort()
            await eventually(lambda: not listener.connection_count)
            clients = [await ask(port) for _ in range(2)]
            assert await clients[0][0].readexactly(6) == b"\0\0\0\2ok"
            await asyncio.sleep(0)
            is_full = following.connection_count == 1
            for _, writer in clients:
                writer.close()
        finally:
            await following.close()
        assert is_full
