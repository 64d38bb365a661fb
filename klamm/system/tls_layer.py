"""TLS for accepted connections, as a layer between a socket's transport and the connection's protocol.

asyncio and uvloop have such a layer, but it costs more for each request. It also drops the alert that tells a client
why its handshake failed, and the requests that were not yet delivered when the client closed the connection.

OpenSSL reads from and writes to memory buffers, so this layer works with every event loop. The socket's transport
buffers the encrypted bytes that the client has not read, and does the flow control.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any, Final, cast

from klamm.system.collector import without_frames
from klamm.system.stream import Stream

HANDSHAKE_S: Final = 30.0
"""The timeout for the TLS handshake."""
CLOSE_S: Final = 30.0
"""How long a client gets to read its last responses and close its side, after the protocol has closed."""
_ALERT_S: Final = 1.0
"""How long a client gets to read the TLS alert of a failed handshake."""
_PIECE_BYTES: Final = 256 * 1024
"""How much of a large response is encrypted between two socket writes, because OpenSSL's buffer never shrinks."""
_RECORD_BYTES: Final = 16384
"""The maximum plaintext size of a TLS record."""

_Bytes = bytes | bytearray | memoryview


class TlsAcceptor:
    """Creates the TLS layers of one listening socket. `context` returns the TLS context for a new connection.

    The layers' small responses are sent together in the next event loop iteration. With many clients, that takes about
    15 % less CPU time than alternating between OpenSSL and the kernel for each request.
    """

    def __init__(self, context: Callable[[], ssl.SSLContext]) -> None:
        self.context = context
        self.is_listening = True
        self._loop = asyncio.get_running_loop()
        self._due: list[TlsLayer] = []

    def wrap(self, protocol: asyncio.BaseProtocol) -> TlsLayer:
        return TlsLayer(self, protocol)

    def adopt(self, transport: asyncio.Transport) -> None:
        if isinstance(transport, TlsLayer):
            transport.acceptor = self

    def flush_soon(self, layer: TlsLayer) -> None:
        if not self._due:
            self._loop.call_soon(self._flush)
        self._due.append(layer)

    def _flush(self) -> None:
        due, self._due = self._due, []
        for layer in due:
            layer.flush()


class TlsLayer(asyncio.Protocol, asyncio.Transport):
    """The protocol of an accepted socket, and the transport of `protocol`.

    `protocol` gets `connection_made` after the handshake, and gets `connection_lost` even if the handshake fails. There
    are no half-closed connections: the layer closes after `eof_received`, whatever that returns.
    """

    _transport: asyncio.Transport
    _timer: asyncio.TimerHandle

    def __init__(self, acceptor: TlsAcceptor, protocol: asyncio.BaseProtocol) -> None:
        self.acceptor, context = acceptor, acceptor.context()
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_side=True)
        self._info = {"sslcontext": context, "ssl_object": self._tls}
        self._socket = Stream()  # for its direct writes
        self._loop = asyncio.get_running_loop()
        self.set_protocol(protocol)
        self._handshake_over = asyncio.Event()
        self._is_open = False  # true from the end of the handshake until the connection begins to close
        self._is_paused = False
        self._is_lingering = self._has_greeted = False
        self._error: OSError | None = None

    # --- the socket's protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._socket.connection_made(transport)
        self._transport.set_write_buffer_limits()  # the defaults, until the protocol sets its own
        timeout = ConnectionAbortedError(f"the handshake took longer than {HANDSHAKE_S:g} seconds")
        self._timer = self._loop.call_later(HANDSHAKE_S, self._fail, timeout)

    def data_received(self, data: bytes) -> None:
        try:
            if self._is_open:
                self._incoming.write(data)
                self._deliver()
            elif self._error is None and not self._handshake_over.is_set():
                self._incoming.write(data)
                self._continue_handshake()
        except Exception:  # Windows' event loop would leave the connection open
            self.abort()
            raise

    def eof_received(self) -> None:
        """Handle the end of the TCP stream. The socket is only read once all earlier data has been delivered."""
        if self._is_open:
            self._client_closed()

    def connection_lost(self, exc: Exception | None) -> None:
        self._is_open = False
        if self._socket.transport is not None:
            self._socket.transport = None
            self._timer.cancel()
        if self._has_greeted and not self._handshake_over.is_set():  # unlike a port check, which sends nothing
            exc = exc or ssl.SSLEOFError("the connection was closed during the handshake")
        self._handshake_over.set()
        self._release_protocol(self._error or (None if self._is_lingering else exc))

    def pause_writing(self) -> None:
        self._protocol.pause_writing()

    def resume_writing(self) -> None:
        self._protocol.resume_writing()

    def _release_protocol(self, error: Exception | None) -> None:
        """Tell the protocol that the connection is lost. It gets no further calls."""
        protocol = self._protocol
        self.set_protocol(asyncio.Protocol())
        protocol.connection_lost(error)

    def _fail(self, error: OSError) -> None:
        self._error = without_frames(error)
        self.abort()

    def _linger(self, timeout_s: float) -> None:
        """Stop sending, and discard the client's data until it closes the connection or the timeout expires.

        Closing with unread data would reset the connection, and the client could lose the last bytes sent to it.
        """
        self._is_lingering, self._is_paused = True, False
        self._timer.cancel()
        self._timer = self._loop.call_later(timeout_s, self.abort)
        self.flush()
        if not self._transport.is_closing():
            self._transport.resume_reading()
            with suppress(OSError):
                self._transport.write_eof()

    # --- the handshake

    async def await_handshake(self) -> None:
        """Wait until the handshake has succeeded or the socket is closed. Cancelling this ends the handshake."""
        try:
            await self._handshake_over.wait()
        finally:
            if not self._handshake_over.is_set():
                self.abort()
                self.connection_lost(None)

    def _continue_handshake(self) -> None:
        try:
            self._tls.do_handshake()
        except ssl.SSLWantReadError:
            self._has_greeted = True
            self.flush()
        except ssl.SSLError as error:
            # Only OpenSSL's own errors have an alert. If a later check failed, the output would complete the handshake.
            if error.errno == ssl.SSL_ERROR_SSL and self._outgoing.pending:
                self._send_alert(error)
            else:
                self._fail(error)
        else:
            self._timer.cancel()
            self.flush()
            self._is_open = True
            self._handshake_over.set()
            self._protocol.connection_made(self)
            self._deliver()

    def _send_alert(self, error: ssl.SSLError) -> None:
        """Tell the client why its handshake failed."""
        self._error = without_frames(error)
        self._linger(_ALERT_S)
        self._release_protocol(error)

    # --- reading

    def _deliver(self) -> None:
        """Decrypt the received records and pass them to the protocol, until it pauses or closes the connection."""
        tls: Any = self._tls  # the stubs do not know that `read` returns a count if it has a buffer
        stop: ssl.SSLError | None
        while self._is_open and not self._is_paused:
            protocol = self._protocol
            buffer = protocol.get_buffer(-1)
            room, size, stop = len(buffer), 0, None
            try:
                size = count = tls.read(room, buffer)  # at most one record
                while count and size < room and self._incoming.pending:
                    count = tls.read(room - size, buffer[size:])
                    size += count
                if not count:
                    stop = ssl.SSLZeroReturnError()
            except ssl.SSLError as error:
                stop = error.with_traceback(None)  # the traceback would be a reference cycle that holds the buffer
            if size:
                protocol.buffer_updated(size)
            if stop is not None:
                self._stop_reading(stop)
                return
            if size < room:  # asking OpenSSL for more would cost an exception
                return

    def _stop_reading(self, reason: ssl.SSLError) -> None:
        if not self._is_open:
            return
        if isinstance(reason, ssl.SSLWantReadError):
            self.flush()  # OpenSSL may have answered a message of its own
        elif not isinstance(reason, ssl.SSLZeroReturnError):
            self._fail(reason)
        elif not self._is_paused:  # a paused protocol has requests left, and OpenSSL repeats the close_notify later
            self._client_closed()

    def _client_closed(self) -> None:
        self._protocol.eof_received()
        self.close()
        self._socket.close()  # no more data can arrive

    def pause_reading(self) -> None:
        if not self.is_closing():
            self._is_paused = True
            self._transport.pause_reading()

    def resume_reading(self) -> None:
        if self._is_paused:
            self._is_paused = False
            self._loop.call_soon(self._catch_up)

    def _catch_up(self) -> None:
        """Deliver what was received before a pause, and only then read the socket again, so that no backlog grows."""
        try:
            self._deliver()
        except Exception:
            self.abort()
            raise
        if not self._is_paused and not self._transport.is_closing():
            self._transport.resume_reading()

    # --- writing

    def write(self, data: _Bytes) -> None:
        if len(data) + self._outgoing.pending > _RECORD_BYTES:
            self.writelines((data,))
        elif self._is_open:
            try:
                self._tls.write(data)
            except ssl.SSLError as error:
                self._fail(error)
            else:
                self.acceptor.flush_soon(self)

    def writelines(self, list_of_data: Iterable[_Bytes]) -> None:
        if not self._is_open:
            return
        try:
            for data in list_of_data:
                rest = memoryview(data)
                while rest:
                    rest = rest[self._tls.write(rest[:_PIECE_BYTES]) :]
                    if self._outgoing.pending >= _PIECE_BYTES:
                        self.flush()
        except ssl.SSLError as error:
            self._fail(error)
        else:
            self.flush()

    def flush(self) -> None:
        """Pass the encrypted bytes to the socket."""
        if (data := self._outgoing.read()) and not self._transport.is_closing():
            self._socket.send_one(data)

    def get_write_buffer_size(self) -> int:
        return self._outgoing.pending + self._transport.get_write_buffer_size()

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        self._transport.set_write_buffer_limits(high, low)

    def can_write_eof(self) -> bool:
        return False

    # --- the rest of the protocol's transport

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        self._protocol: Any = protocol if isinstance(protocol, asyncio.BufferedProtocol) else _Copying(protocol)

    def get_protocol(self) -> asyncio.BaseProtocol:
        protocol = self._protocol
        return cast(asyncio.BaseProtocol, protocol.inner if isinstance(protocol, _Copying) else protocol)

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return self._info[name] if name in self._info else self._transport.get_extra_info(name, default)

    def is_closing(self) -> bool:
        return not self._is_open or self._transport.is_closing()

    def close(self) -> None:
        """Send close_notify after all written data. Wait for the client to close, unless the listener has closed."""
        if self._is_open:
            self._is_open = False
            with suppress(ssl.SSLError):
                self._tls.unwrap()
            self._linger(CLOSE_S)
        if not self.acceptor.is_listening:
            self._socket.close()

    def abort(self) -> None:
        if self._is_open:  # without TLS, the kernel would already have these responses
            self._is_open = False
            self.flush()
        self._socket.abort()


class _Copying:
    """Adapts a protocol that takes its data as bytes, such as that of HTTP, to the interface of a buffered protocol."""

    def __init__(self, protocol: Any) -> None:
        self.inner = protocol
        self._buffer = memoryview(b"")

    def get_buffer(self, sizehint: int) -> memoryview:
        self._buffer = self._buffer or memoryview(bytearray(_RECORD_BYTES))
        return self._buffer

    def buffer_updated(self, nbytes: int) -> None:
        self.inner.data_received(self._buffer[:nbytes].tobytes())

    def __getattr__(self, name: str) -> Any:
        return getattr(self.inner, name)
