"""A server with real connections, whose handlers the test supplies."""

from __future__ import annotations

import asyncio
import struct
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

from klamm.kproto import apis
from klamm.runtime.clock import SystemClock
from klamm.runtime.network import TcpNetwork
from klamm.runtime.reply import Reply
from klamm.server.network.connection import Connection
from klamm.server.network.listener import Listener, ListenerLimits
from klamm.server.network.memory import RequestMemory
from klamm.server.network.responses import Encoded
from klamm.server.quotas.connection_quotas import ConnectionQuotas

PRODUCE, FETCH, METADATA = (key.to_bytes(2, "big") for key in (apis.PRODUCE, apis.FETCH, apis.METADATA))
"""The beginning of a request."""
Serve = Callable[[memoryview], "Encoded | Reply[Encoded] | asyncio.Future[Encoded]"]


def frame(data: bytes) -> bytes:
    return struct.pack(">i", len(data)) + data


class FakeServer:
    """Responds with what `handler` returns for the bytes of a frame, and stores the frames."""

    listener_name = "TEST"

    def __init__(self, handler: Serve | None = None) -> None:
        self.handler: Serve = handler or (lambda data: [frame(bytes(data))])
        self.seen: list[bytes] = []
        self.connections: set[int] = set()

    def serve(self, connection: Connection, data: memoryview) -> Encoded | Reply[Encoded]:
        self.seen.append(bytes(data))
        self.connections.add(connection.id)
        response = self.handler(data)
        if not isinstance(response, asyncio.Future):
            return response
        reply: Reply[Encoded] = Reply()
        response.add_done_callback(lambda future: reply.resolve(future.exception() or future.result()))
        return reply

    def half_closed(self, connection: Connection) -> None:
        pass

    def connected(self, connection: Connection) -> bool:
        return True

    def disconnected(self, connection: Connection) -> None:
        pass


@asynccontextmanager
async def listening(
    server: FakeServer,
    limits: ListenerLimits | None = None,
    memory: RequestMemory | None = None,
    quotas: ConnectionQuotas | None = None,
) -> AsyncIterator[tuple[Listener, int]]:
    clock = SystemClock(asyncio.get_running_loop())
    memory = memory or memory_of(1 << 40)
    listener = Listener(server, TcpNetwork(), clock, memory, limits or ListenerLimits(), lambda: None, quotas)
    port = await listener.start("127.0.0.1", 0)
    try:
        yield listener, port
    finally:
        await listener.close()


def memory_of(limit_bytes: int, excess_bytes: int = 1 << 40) -> RequestMemory:
    return RequestMemory(limit_bytes, SystemClock(asyncio.get_running_loop()), excess_bytes)
