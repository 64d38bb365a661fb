"""A link joins a client connection to a server connection.

Frames keep their order. A response is matched to the oldest request with its correlation id. Other protocols, such as
TLS, are forwarded unchanged.
"""

from __future__ import annotations

import asyncio
import struct
from collections import deque
from collections.abc import Callable, Coroutine
from typing import TYPE_CHECKING, Any, Final, Protocol

from klamm.kproto import apis
from klamm.kproto.errors import ProtocolError
from klamm.kproto.frame import Chunks, FrameReader, SpareBuffers
from klamm.kproto.messages.api_versions import ApiVersionsResponse
from klamm.proxy.addresses import Address, endpoints, has_addresses, replace_addresses
from klamm.proxy.exchange import DecodedResponse, Exchange, read_exchange
from klamm.proxy.faults import RequestAction
from klamm.proxy.lane import LANE_BYTES_MAX, Lane, QueueSlot
from klamm.proxy.side import LANE, Side
from klamm.proxy.versions import fallback_response, hide_unknown_versions
from klamm.runtime.tasks import spawn
from klamm.system.addresses import address_text

if TYPE_CHECKING:
    from klamm.kproto.message_summary import TopicNames
    from klamm.proxy.faults import Faults
    from klamm.proxy.watcher import Watcher
    from klamm.runtime.clock import Clock
    from klamm.runtime.network import Network

_FIRST_FRAME_SIZE_MAX: Final = 0x10000000
"""The maximum size of a connection's first frame.

A larger size is taken to mean that the client uses another protocol.
"""
_SIZE: Final = struct.Struct(">i")
_TLS: Final = b"\x16\x03"


class LinkHost(Protocol):
    """What a link needs from its proxy."""

    network: Network
    clock: Clock
    watcher: Watcher | None
    faults: Faults | None
    names: TopicNames
    scratch: memoryview
    spares: SpareBuffers
    on_sent: Callable[[int, Chunks], None] | None
    hides_unknown_versions: bool
    hidden_versions: set[str]

    def local_address(self, link: Link, address: Address) -> Address | None:
        """Return the proxy's address for a server address, or None until `open_port` has opened it."""
        ...

    async def open_port(self, address: Address) -> None:
        """Open a proxy port that forwards to a server address. Raises OSError."""
        ...

    def on_end(self, link: Link) -> None: ...


class Link:
    """Forwards one client connection to the server at `to`. Link ids are counted from 1."""

    def __init__(self, host: LinkHost, link_id: int, to: Address) -> None:
        self.id = link_id
        self.to = to
        self.client_address: Address = ("", 0)
        self.local_host = ""
        self.is_raw = False
        self.first_bytes = b""
        self.raw_bytes = [0, 0]
        """The number of bytes forwarded undecoded to the server and to the client."""
        self.pending: deque[Exchange] = deque()
        self._host = host
        self._client = Side(host.scratch, host.spares, self._from_client, self._client_closed)
        self._server = Side(host.scratch, host.spares, self._from_server, self._server_closed)
        self._client.on_connect = self._client_connected
        self._to_server = Lane(host.clock, self._server.write, self.close, self._requests_sent)
        self._to_client = Lane(host.clock, self._write_to_client, self.close, lambda: self._server.resume(LANE))
        self._client.peer, self._server.peer = self._server, self._client
        self._has_begun = False
        self._is_ended = False
        self._closed_by = ""
        """The side that closed the link. It is only set while the other side is still receiving the remaining data."""
        self._tasks: set[asyncio.Task[None]] = set()

    @property
    def client_side(self) -> Side:
        """The asyncio protocol of the client connection."""
        return self._client

    # -- opening and closing --

    def _client_connected(self) -> None:
        transport = self._client.transport
        assert transport is not None
        host, port = (transport.get_extra_info("peername") or ("", 0))[:2]
        self.client_address = (host, port)
        self.local_host, *_ = transport.get_extra_info("sockname") or ("127.0.0.1",)
        if self._host.watcher is not None:
            self._host.watcher.on_open(self)
        self._start_task(self._connect(self._to_server.hold()))

    async def _connect(self, until_connected: QueueSlot) -> None:
        try:
            await self._host.network.connect(lambda: self._server, *self.to)
        except OSError as error:
            self.note(f"cannot connect to {address_text(*self.to)}: {error}")
            self.end("server")
            return
        if self._is_ended:
            self._server.close()
        else:
            self._to_server.ready(until_connected)

    def _client_closed(self, is_half: bool) -> None:
        if not is_half:
            self.end("client")
            return
        self._closed_by = "client"  # it may still wait for responses
        if self._to_server.is_idle:
            self._finish()

    def _requests_sent(self) -> None:
        """Resume reading from the client, now that the lane to the server is empty."""
        self._client.resume(LANE)
        if self._closed_by:
            self._finish()

    def _finish(self) -> None:
        """Half-close the server connection.

        A TLS connection cannot be half-closed, so in that case the whole link is closed after the last response.
        """
        if not self._server.finish() and not self.pending:
            self.end("client")

    def _server_closed(self, is_half: bool) -> None:
        if self._to_client.is_idle:
            self._to_client.flush()
            self.end(self._closed_by or "server")
        else:
            held = self._to_client.hold()
            held.close_after = True
            self._to_client.ready(held)

    def close(self) -> None:
        """Close both sides."""
        self.end("proxy")

    def end(self, closed_by: str) -> None:
        """Close both sides once all written data is sent."""
        if self._is_ended:
            return
        self._is_ended = True
        if self._host.watcher is not None:
            self._host.watcher.on_close(self, closed_by)
        self.pending.clear()
        self._to_client.drop()
        self._to_server.drop()
        self._client.release()
        self._server.release()
        for task in self._tasks:
            if task is not asyncio.current_task():
                task.cancel()
        self._host.on_end(self)

    def note(self, text: str) -> None:
        """Pass a note to the watcher."""
        if self._host.watcher is not None:
            self._host.watcher.on_note(self, text)

    # -- frames --

    def _from_client(self, frames: FrameReader, buffer: memoryview, count: int) -> None:
        if not self._has_begun:
            self._has_begun = True
            self._detect_protocol(buffer, count)
        if self.is_raw:
            if self._host.faults is not None:
                self._host.faults.wait_if_paused(None, self._to_server)
            self._pass(0, self._to_server, buffer, count)
            return
        for frame in frames.received(count):
            self._on_request(frame if frames.owned else bytes(frame), frame)
        if frames.error is not None:
            self._invalid_frame("client", frames.error)
            return
        self._to_server.flush()
        if not self._to_server.is_idle and self._to_server.held_bytes > LANE_BYTES_MAX:
            self._client.pause(LANE)

    def _write_to_client(self, chunks: Chunks) -> None:
        if self._host.on_sent is not None and self._client.is_open:
            self._host.on_sent(self.id, chunks)
        self._client.write(chunks)

    def _detect_protocol(self, buffer: memoryview, count: int) -> None:
        start = self.first_bytes = bytes(buffer[: min(count, 4)])
        if start[:2] == _TLS:
            self._pass_unread(
                "TLS passes without being read; addresses in it are not replaced, so the client will bypass the proxy"
            )
        elif count >= 4 and not 0 <= _SIZE.unpack(start)[0] < _FIRST_FRAME_SIZE_MAX:
            self._pass_unread("not the Kafka protocol; passes without being read")

    def _pass_unread(self, reason: str) -> None:
        self.is_raw = True
        self.note(reason)

    def _pass(self, direction: int, lane: Lane, buffer: memoryview, count: int) -> None:
        self.raw_bytes[direction] += count
        lane.put(bytes(buffer[:count]))
        lane.flush()
        if not lane.is_idle and lane.held_bytes > LANE_BYTES_MAX:
            (self._server if direction else self._client).pause(LANE)

    def _on_request(self, data: bytes | memoryview, frame: memoryview) -> None:
        host = self._host
        exchange = read_exchange(frame)
        exchange.sent_ms = host.clock.monotonic_ms()
        if host.watcher is not None or host.faults is not None:
            exchange.request_frame = data
        if exchange.api is None and exchange.api_key == apis.API_VERSIONS and host.hides_unknown_versions:
            self._ask_for_known_version(exchange)
            return
        if host.faults is not None:
            host.faults.wait_if_paused(exchange.api_key, self._to_server)
            host.faults.select(self.id, self.to, exchange)
            data = exchange.changed_frame or data
        chunks = (_SIZE.pack(len(data)), data)
        if host.watcher is not None:
            host.watcher.on_request(self, exchange)
        faults = host.faults if exchange.rule is not None else None
        if faults is not None and (next_step := faults.on_request(exchange)) is not RequestAction.FORWARD:
            if next_step is RequestAction.CLOSE:
                self.close()
            elif next_step is RequestAction.RESPOND:
                self.pending.append(exchange)
            self._send_own_responses()
            return
        if exchange.has_response:
            self.pending.append(exchange)
        if faults is None or not faults.send_request(exchange, self._to_server, chunks):
            self._to_server.put(*chunks)

    def _from_server(self, frames: FrameReader, buffer: memoryview, count: int) -> None:
        if self.is_raw:
            self._pass(1, self._to_client, buffer, count)
            return
        for frame in frames.received(count):
            self._on_response(frame if frames.owned else bytes(frame))
        if frames.error is not None:
            self._invalid_frame("server", frames.error)
            return
        self._to_client.flush()
        if not self._to_client.is_idle and self._to_client.held_bytes > LANE_BYTES_MAX:
            self._server.pause(LANE)
        if self._closed_by and self._to_client.is_idle:
            self._finish()

    def _invalid_frame(self, sender: str, error: ProtocolError) -> None:
        self.note(f"invalid frame from the {sender}: {error}")
        self.end(sender)

    def _on_response(self, data: bytes | memoryview) -> None:
        exchange = self._exchange_of(data)
        if exchange is None:
            self.note(f"response of {len(data)} bytes without a request")
            self._to_client.put(_SIZE.pack(len(data)), data)
            return
        received = data
        if self._host.faults is not None:
            data = self._host.faults.corrupted(self.id, self.to, exchange, received)
        self._notify_response(exchange, received)
        if exchange.api is not None and has_addresses(exchange.api_key, exchange.version):
            self._replace_addresses(exchange, data)
        elif exchange.api_key == apis.API_VERSIONS and self._host.hides_unknown_versions:
            self._hide_unknown_versions(exchange, data)
        else:
            self._send_response(exchange, (_SIZE.pack(len(data)), data))
        if self.pending and self.pending[0].own_response is not None:
            self._send_own_responses()

    def _notify_response(self, exchange: Exchange, data: bytes | memoryview) -> None:
        watcher = self._host.watcher
        if watcher is not None:
            exchange.response_frame = data
            watcher.on_response(self, exchange, self._host.clock.monotonic_ms() - exchange.sent_ms)

    def _exchange_of(self, data: bytes | memoryview) -> Exchange | None:
        """Remove and return the exchange that a response belongs to, usually the oldest."""
        pending = self.pending
        if not pending:
            return None
        if pending[0].is_token:
            return pending.popleft()
        if len(data) < 4:
            return None
        (correlation_id,) = _SIZE.unpack_from(data)
        if pending[0].correlation_id == correlation_id:
            return pending.popleft()
        if not any(exchange.correlation_id == correlation_id for exchange in pending):
            return None
        while pending[0].correlation_id != correlation_id:
            pending.popleft()
        return pending.popleft()

    def _send_response(self, exchange: Exchange, chunks: Chunks, held: QueueSlot | None = None) -> None:
        faults = self._host.faults
        if exchange.rule is not None and faults is not None:
            faults.send_response(exchange, self._to_client, held or self._to_client.hold(), chunks)
        elif held is None:
            self._to_client.put(*chunks)
        else:
            held.data = chunks
            self._to_client.ready(held)

    def _send_own_responses(self) -> None:
        """Send the proxy's own responses that are next in request order."""
        while self.pending and (own := self.pending[0].own_response) is not None:
            exchange = self.pending.popleft()
            self._notify_response(exchange, own)
            self._to_client.put(_SIZE.pack(len(own)), own)
        self._to_client.flush()

    def _decoded_response(self, exchange: Exchange, data: bytes | memoryview) -> DecodedResponse | None:
        try:
            return exchange.decode_response(data)
        except ProtocolError as error:
            self.note(f"cannot read the response to {exchange.name} version {exchange.version}: {error}")
            return None

    # -- versions --

    def _ask_for_known_version(self, exchange: Exchange) -> None:
        exchange.own_response = fallback_response(exchange)
        if self._host.watcher is not None:
            self._host.watcher.on_request(self, exchange)
        self.pending.append(exchange)
        self._send_own_responses()

    def _hide_unknown_versions(self, exchange: Exchange, data: bytes | memoryview) -> None:
        response = self._decoded_response(exchange, data)
        chunks: Chunks = (_SIZE.pack(len(data)), data)
        if response is not None:
            assert isinstance(response.message, ApiVersionsResponse)
            if hidden := hide_unknown_versions(response.message):
                chunks = (response.encoded_in(data),)
            if not self._host.hidden_versions.issuperset(hidden):
                self._host.hidden_versions.update(hidden)
                self.note(f"unknown to the proxy, and offered only with --offer-all-versions: {', '.join(hidden)}")
        self._send_response(exchange, chunks)

    # -- addresses --

    def _replace_addresses(self, exchange: Exchange, data: bytes | memoryview) -> None:
        chunks = (_SIZE.pack(len(data)), data)
        if (response := self._decoded_response(exchange, data)) is None:
            self._send_response(exchange, chunks)
            return
        if exchange.api_key == apis.METADATA:
            self._host.names.learn(response.message)
        if self._host.faults is not None:
            self._host.faults.learn(response.message)
        addresses: list[Address] = [(endpoint.host, endpoint.port) for endpoint in endpoints(response.message)]
        if all(self._host.local_address(self, address) == address for address in addresses):
            self._send_response(exchange, chunks)
        elif all(self._host.local_address(self, address) for address in addresses):
            self._send_response(exchange, (self._with_local_addresses(data, response),))
        else:
            held = self._to_client.hold()
            self._start_task(self._open_ports_and_send(exchange, data, response, addresses, held))

    async def _open_ports_and_send(
        self,
        exchange: Exchange,
        data: bytes | memoryview,
        response: DecodedResponse,
        addresses: list[Address],
        held: QueueSlot,
    ) -> None:
        try:
            for address in addresses:
                await self._host.open_port(address)
        except OSError as error:
            self.note(f"cannot open a port for a node of the cluster: {error}")
            self.end("proxy")
            return
        self._send_response(exchange, (self._with_local_addresses(data, response),), held)

    def _with_local_addresses(self, data: bytes | memoryview, response: DecodedResponse) -> bytes:
        def local(address: Address) -> Address:
            replacement = self._host.local_address(self, address)
            assert replacement is not None
            return replacement

        return replace_addresses(data, response, local)

    def _start_task(self, work: Coroutine[Any, Any, None]) -> None:
        task = spawn(work, "pass on the requests of a client", lambda _: self.end("proxy"))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
