"""Socketless clients of an in-process node. Each request is one read event of a real `Connection`."""

from __future__ import annotations

import asyncio
import struct
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, closing
from itertools import count
from pathlib import Path
from typing import Any

from klamm.kproto.apis import APIS
from klamm.kproto.catalog import message_class
from klamm.kproto.schema import Message
from klamm.launch.spec import ClusterSpec
from klamm.server.network.connection import Connection
from tests.served_node import ServedNode, started_node

_ids = count(1_000_000)


class Peer(asyncio.Transport):
    """A client that is also its connection's transport. Call `frame` and `response` unmetered, as they run codecs."""

    def __init__(self, served: ServedNode) -> None:
        super().__init__({"peername": ("127.0.0.1", 1)})
        (listener,) = (each for each in served.node.broker.listeners.all if each.name == "PLAINTEXT")
        self._connection = Connection(listener, next(_ids))
        self._connection.connection_made(self)
        self._received: list[Any] = []
        self._has_received = asyncio.Event()

    def frame(self, request: Message, version: int) -> bytes:
        """Encode the next request."""
        self._api, self._version = APIS[request.__schema__.key], version
        tags = b"\0" if request.__schema__.is_flexible(version) else b""
        data = struct.pack(">hhih", self._api.key, version, 7, 4) + b"test" + tags + request.encode(version)
        return struct.pack(">i", len(data)) + data

    def send(self, frame: bytes) -> None:
        """Deliver a frame in one read event, or in several if it does not fit the buffer."""
        while frame:
            buffer = self._connection.get_buffer(-1)
            size = min(len(buffer), len(frame))
            buffer[:size], frame = frame[:size], frame[size:]
            del buffer
            self._connection.buffer_updated(size)

    @property
    def has_response(self) -> bool:
        return bool(self._received)

    async def responded(self) -> None:
        await self._has_received.wait()

    async def response(self) -> Any:
        await self.responded()
        data = b"".join(self._received)
        self._received.clear()
        self._has_received.clear()
        body_at = 8 + self._api.response_header_version(self._version)
        return message_class(f"{self._api.name}Response").decode(data[body_at:], self._version)

    async def ask(self, request: Message, version: int) -> Any:
        self.send(self.frame(request, version))
        return await self.response()

    def write(self, data: Any) -> None:
        self.writelines([data])

    def writelines(self, chunks: Any) -> None:
        self._received += chunks
        self._has_received.set()

    def is_closing(self) -> bool:
        return False

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        pass


@asynccontextmanager
async def plain_node(data_dir: Path | None, faults: Sequence[Any] = (), **settings: str) -> AsyncIterator[ServedNode]:
    """Run a node without HTTP services, which would observe requests. Without `data_dir`, it runs in memory."""
    spec = ClusterSpec(data_dir=data_dir and str(data_dir), faults=faults, settings=settings)
    async with started_node(spec) as started:
        with closing(ServedNode(started.node, {})) as served:
            yield served
