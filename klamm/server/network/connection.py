"""A client connection, which receives requests and sends their responses in the same order.

Ordering: as in Kafka, a request is served only after all earlier requests on its connection have their responses, even
if they are long polls. A request therefore sees the effects of earlier requests, and never reports older state than
they did. The exception is that Produce does not wait for an earlier Produce, to keep pipelining fast. If
`klamm.lenient` is on, a long poll ends when the next request arrives.

I/O: all connections of a listener read into one scratch buffer. The responses to all requests from one socket read (a
"read event") go out in one write, unless they are large. If a client pipelines many requests, serving them is spread
over several event loop iterations.

A request passes through these states. Most skip the second and third, because they are served and answered at once.

    state       where it is     it moves on when
    arriving    `_frames`       its last byte is read
    postponed   `_postponed`    earlier requests have their responses, the peer reads, and the event loop has time
    in flight   `_slots`        it has its response, and so have all earlier requests
    answered    `_out`          the read event ends, or a delayed response is complete: `_write` sends it

The connection reads from its socket unless it is paused. Several reasons can hold at once, and each ends by itself:

    reason       begins when                                      ends when
    _ORDER       a request is postponed                           none is left
    _PEER        the peer leaves too many response bytes unread   it has read enough of them
    _IN_FLIGHT   too many requests or bytes are in flight         enough responses are written
    _MEMORY      the node has no memory for the arriving request  `RequestMemory` calls `resume_reading`
    _MUTED       the client has exceeded a quota                  the throttle time has passed
    _SUSPENDED   a restore moves it to another node               `proceed` is called
    _CLOSING     it is closing, as described next                 never

A connection ends in one of three ways. The first two send the responses to all earlier requests before they close.

- The peer sends EOF (`has_eof`).
- A request fails: its slot gets `_CLOSE` in place of a response. If a frame is invalid while earlier requests have no
  response yet, the error waits in `_error` until they have.
- The node calls `close` or `abort` (`_is_ended`), for example because the connection is idle.
"""

from __future__ import annotations

import asyncio
import struct
from collections import deque
from functools import partial
from typing import TYPE_CHECKING, Final, Protocol

from klamm import native
from klamm.kproto import apis
from klamm.kproto.errors import ProtocolError
from klamm.kproto.frame import SCRATCH_BYTES, FrameReader, SpareBuffers, read_request_header
from klamm.kproto.request import ANONYMOUS, LongPoll
from klamm.kproto.schema import RecordBytes
from klamm.runtime.reply import Reply
from klamm.server.network.api_table import ROWS
from klamm.server.network.memory import READ_BYTES, RequestMemory
from klamm.system.collector import without_frames
from klamm.system.stream import Stream

if TYPE_CHECKING:
    from collections.abc import Callable

    from klamm.runtime.clock import Clock
    from klamm.server.network.produce_shortcut import ProduceShortcut
    from klamm.server.network.request_log import ConnectionLog
    from klamm.server.network.responses import Encoded
    from klamm.server.network.routes import KnownHeader

MAX_IN_FLIGHT: Final = 256
"""The maximum number of pending requests per connection. Further requests stay in the socket."""
MAX_IN_FLIGHT_BYTES: Final = 8 * 1024 * 1024
"""The maximum total size of pending requests, so that a long pipeline cannot fill memory while the disk is slow."""
# The reasons why reading is paused, as bit flags.
_PEER: Final = 1
_IN_FLIGHT: Final = 2
_MEMORY: Final = 4
_CLOSING: Final = 8
_ORDER: Final = 16
_MUTED: Final = 32
_SUSPENDED: Final = 64
_SHORT_READ_BYTES: Final = 8192
"""The maximum size of a socket read that the native Produce path serves without checking the event loop's time budget.

No check is needed, because serving this many bytes takes well under a millisecond.
"""
# `serve_produce` returns the position of the first frame that it has left to Python. Two results are special:
_DECLINED: Final = 0
"""No request was served."""
_ALL_DONE: Final = -1
"""All requests were served, and nothing is left to send or wake. C twin: ALL_DONE in native/produce.c."""
_BATCH_BYTES, _BATCH_CHUNKS = 256 * 1024, 256
"""How much output may accumulate while a pipeline is served, before it is written to the transport."""
_SESSION: Final = struct.Struct(">ii")
_PIPELINED: Final = frozenset(key for key, row in ROWS.items() if row.is_pipelined)


class ConnectionHooks(Protocol):
    """The interface that a connection needs from the listener that accepted it."""

    clock: Clock
    request_size_max: int
    memory: RequestMemory
    scratch: memoryview
    """A read buffer of SCRATCH_BYTES. It is not shared between event loops, which may run on different threads."""
    spares: SpareBuffers

    def is_turn_over(self) -> bool:
        """Return whether this event loop iteration's time budget for pipelined requests is used up."""
        ...

    def serve(self, connection: Connection, frame: memoryview) -> Encoded | Reply[Encoded]:
        """Serve one request. Raises ProtocolError if the connection is to be closed."""
        ...

    def opened(self, connection: Connection) -> bool:
        """Register a new connection. Return False to reject it."""
        ...

    def half_closed(self, connection: Connection) -> None:
        """Called when the peer has shut down its sending side while responses are still pending."""
        ...

    def closed(self, connection: Connection, error: Exception | None) -> None:
        """Called when the connection has closed or failed to open. `error` is the reason, if known."""
        ...

    def read_done(self) -> None:
        """Wake the requests that wait for newly appended records.

        This is called after the responses to all requests from one socket read have been written.
        """
        ...

    def fault(self, connection: Connection, error: Exception) -> None:
        """Log why this node closes a connection."""
        ...


_CLOSE: Final[Encoded] = []
"""Stands in for the response to a request that closes the connection. It is compared by identity."""


class _Slot:
    """A pending request's entry in the response queue. `api_key` is -1 for a placeholder that has no request."""

    __slots__ = ("api_key", "held_bytes", "response")

    def __init__(self, api_key: int, held_bytes: int) -> None:
        self.response: Encoded | None = None
        self.api_key = api_key
        self.held_bytes = held_bytes


def _api_key_of(frame: RecordBytes) -> int:
    return int.from_bytes(frame[:2], "big")


def _is_further_fetch(frame: RecordBytes, pending_key: int) -> bool:
    """Return whether `frame` is a Fetch or ShareFetch with the same API key as the pending request.

    A Fetch that closes its session does not count. The Java client sends such a Fetch last, when it shuts down.
    """
    if pending_key not in (apis.FETCH, apis.SHARE_FETCH) or _api_key_of(frame) != pending_key:
        return False
    try:
        _, version, _, _, body_at = read_request_header(memoryview(frame))
    except ProtocolError:
        return False
    if pending_key == apis.SHARE_FETCH or version < 7:
        return True
    # The session follows the limits and the isolation level. Before version 15, the replica id precedes those.
    session_at = body_at + (17 if version < 15 else 13)
    if len(frame) < session_at + _SESSION.size:
        return True
    session_id, session_epoch = _SESSION.unpack_from(frame, session_at)
    closes_session = session_id != 0 and session_epoch == -1
    return not closes_session


class Connection(Stream):
    """The asyncio protocol of one client connection. The module docstring explains its states."""

    def __init__(self, hooks: ConnectionHooks, connection_id: int) -> None:
        super().__init__()
        self._hooks = hooks
        self.id = connection_id
        self.client_host = ""
        self.is_encrypted = False
        self.principal, self.is_token = ANONYMOUS, False
        """The authenticated principal, and whether it logged in with a delegation token."""
        self._now = asyncio.get_running_loop().time
        self.active_s = self._now()
        """When the peer last sent data, or a delayed response last completed."""
        self.moved_ms = 0.0
        """The time at which the listener last saw traffic on this connection, according to `has_moved`.

        The listener sets this attribute and `is_counted`.
        """
        self.is_counted = False
        self._seen = (0.0, 0)
        self.known_headers: dict[int, KnownHeader] = {}
        """The last request header seen for each API key."""
        self.greeting: tuple[int, bytes] | None = None
        """The version and first bytes of the ApiVersions request, which names the client's software (KIP-511)."""
        self.long_poll: LongPoll | None = None
        self.shortcut: ProduceShortcut | None = None
        """The native fast path for Produce requests, which the dispatcher sets up.

        Received bytes are offered to it before they are parsed in Python, unless a request is pending.
        """
        self.log: ConnectionLog | None = None
        """This connection's part of the request log, if the broker has one (`request_log.py`)."""
        self.on_requests: Callable[[list[memoryview]], None] | None = None
        """The request log's callback for the frames of a socket read, before they are served."""
        self._muted_until_ms = 0.0
        self._scratch = hooks.scratch
        self._frames = FrameReader(hooks.scratch, hooks.request_size_max, hooks.spares)
        self._slots: deque[_Slot] = deque()
        self._postponed: list[RecordBytes] = []  # unserved frames: one large frame, or any number of small ones
        self._postponed_bytes = 0  # the size of the postponed large frame
        self._pending_count = 0  # the slots without a response
        self._in_flight_bytes = 0
        self._out: Encoded = []
        self.has_eof = False
        self._is_ended = False  # whether this node closed the connection
        self.has_failed_request = False
        """Whether a pending request has failed with an error that closes the connection.

        A request that is rejected at once does not count, because earlier requests may still be queued.
        """
        self._error: ProtocolError | None = None  # the reason to close after the last response
        self._is_serving_later = False
        self._held_bytes = 0

    # --- asyncio's side

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        peer = transport.get_extra_info("peername")
        self.client_host = peer[0] if peer else ""
        self.is_encrypted = transport.get_extra_info("sslcontext") is not None
        if not self._hooks.opened(self):
            self.abort()

    def get_buffer(self, sizehint: int) -> memoryview:
        frames = self._frames
        if not frames.tail and not frames.is_large:
            return self._scratch
        if self._held_bytes and self._hooks.memory.is_short:
            return frames.small_buffer(READ_BYTES)
        return frames.buffer()

    def buffer_updated(self, nbytes: int) -> None:
        self.active_s = self._now()
        frames = self._frames
        error: Exception | None
        try:
            if self.shortcut is None or self._slots or self._postponed or frames.is_large:
                received = frames.received(nbytes)
            else:
                end = frames.join(nbytes) if frames.tail else nbytes
                position = native.c.serve_produce(self.shortcut, self._scratch, end, self._out)
                if position != _DECLINED and nbytes > _SHORT_READ_BYTES and self._hooks.is_turn_over():
                    self.pause(_ORDER)  # otherwise the event loop would keep reading this connection
                    self._serve_later()
                if position == _ALL_DONE:
                    return
                received = frames.split(position, end)
            if self.on_requests is not None:
                self.on_requests(received)
            for frame in received:
                held_bytes = len(frame) if frames.owned else 0
                is_behind_others = self._postponed or (self._slots and self._must_wait(frame))
                is_pipelined = frame is not received[0]
                if is_behind_others or (is_pipelined and self._must_yield()):
                    self._postpone(frame, held_bytes)
                else:
                    self._serve(frame, held_bytes)
            error = self._error = frames.error
        except Exception as refused:
            error = refused
        if error is not None:
            is_invalid_frame = self._error is not None  # and not a request that has failed
            if is_invalid_frame and self.is_busy:
                self._write()
                self.pause(_CLOSING)
            else:
                self._fail(error)
            self._hooks.read_done()
            return
        if frames.is_large:
            # A frame is charged only once more of it has arrived than fits into one read.
            charged_bytes = frames.buffer_bytes if frames.pending_bytes > SCRATCH_BYTES else 0
            self._hold(charged_bytes, frames.missing_bytes)
        elif self._held_bytes:
            self._hold(0)
        if self._out:
            self._write()
        self._hooks.read_done()

    def eof_received(self) -> bool:
        self.has_eof = True
        if self._slots and not self._postponed:
            self._hooks.half_closed(self)
        self._end_long_poll()
        return bool(self._slots or self._postponed)

    def close(self) -> None:
        self._is_ended = True
        super().close()

    def abort(self) -> None:
        self._is_ended = True
        super().abort()

    @property
    def was_closed_by_node(self) -> bool:
        """Whether this node closed the connection while the client still had it open. Such a client may reconnect."""
        return self._is_ended and not self.has_eof

    def connection_lost(self, exc: Exception | None) -> None:
        self.transport = self.shortcut = None
        self._hold(0)
        self._hooks.memory.give(self._postponed_bytes + sum(slot.held_bytes for slot in self._slots))
        self._postponed_bytes = 0
        self._slots.clear()
        self._pending_count = 0
        self._postponed.clear()
        self._hooks.closed(self, exc)
        if self.long_poll is not None:
            self.long_poll.follow()

    def pause_writing(self) -> None:
        self.pause(_PEER)

    def resume_writing(self) -> None:
        self.resume(_PEER)
        if self._postponed:
            self._serve_later()

    @property
    def unsent_bytes(self) -> int:
        """The number of response bytes in the transport's write buffer."""
        return 0 if self.transport is None else self.transport.get_write_buffer_size()

    @property
    def waiting_apis(self) -> list[int]:
        """The API keys of the requests whose responses are pending. They all arrived at or before `active_s`."""
        return [slot.api_key for slot in self._slots if slot.response is None]

    @property
    def postponed_apis(self) -> list[int]:
        """The API keys of the requests that were read, but are not served yet."""
        return [_api_key_of(frame) for frame in self._postponed]

    def has_moved(self) -> bool:
        """Return whether the peer has sent or received any data since the last call."""
        before, self._seen = self._seen, (self.active_s, self.unsent_bytes)
        return self._seen != before

    def limit_requests(self, size_max: int) -> None:
        """Reject requests larger than `size_max` until the client has authenticated."""
        self._frames.size_max = min(size_max, self._hooks.request_size_max)

    @property
    def request_size_max(self) -> int:
        return self._frames.size_max

    def authenticated(self, principal: str, *, is_token: bool = False) -> None:
        """Attribute all further requests to `principal`. `is_token` means that it used a delegation token."""
        self.principal, self.is_token = principal, is_token
        self.known_headers.clear()  # their contexts hold the old principal
        self.shortcut = None
        self._frames.size_max = self._hooks.request_size_max

    def ignore(self) -> None:
        """Stop serving requests, because the connection is about to be closed.

        Pausing is not enough, because uvloop starts reading even if `connection_made` pauses it. So this queues a
        placeholder response that never completes, and all requests wait behind it.
        """
        self._slots.append(_Slot(-1, 0))
        self._pending_count += 1

    # --- moving to another node in this process, during a restore

    def suspend(self) -> None:
        """Stop reading requests until `proceed` is called, and end a pending long poll."""
        self.pause(_SUSPENDED)
        if self.long_poll is not None and self._pending_count:
            self.long_poll.follow()

    def proceed(self) -> None:
        if self.long_poll is not None and not self._postponed and not self.has_eof:
            self.long_poll.is_followed = False
        self.resume(_SUSPENDED)

    @property
    def is_busy(self) -> bool:
        """Whether a request that was read has no response yet."""
        return bool(self._slots or self._postponed)

    def detach(self) -> asyncio.Transport | None:
        """Release a suspended connection's transport without closing it. Return None if a request is in progress."""
        transport, frames = self.transport, self._frames
        if transport is None or transport.is_closing() or self.is_busy or frames.tail or frames.is_large:
            return None
        transport.set_protocol(asyncio.Protocol())
        self._is_ended = True
        self.connection_lost(None)
        return transport

    # --- serving

    def _serve(self, frame: memoryview, held_bytes: int) -> None:
        """Serve a request.

        `held_bytes` is the size of the frame's own buffer, or 0 if the frame is in the shared scratch buffer.
        """
        if self.transport is None or self.transport.is_closing():
            return
        response = self._hooks.serve(self, frame)
        if type(response) is list:
            if not self._slots:
                self._out += response
                return
            held_bytes = 0
        slot = _Slot(_api_key_of(frame), held_bytes)
        if held_bytes or self._slots:
            self._add(slot)
        else:  # a single small request reaches no limit
            self._slots.append(slot)
        if isinstance(response, Reply):
            self._pending_count += 1
            response.then(partial(self._resolved, slot))
        else:
            slot.response = response

    def expect(self, api_key: int) -> Callable[[Encoded | Exception], None]:
        """Queue a response to a request that native code has served, and return the function that completes it."""
        slot = _Slot(api_key, 0)
        self._slots.append(slot)
        self._pending_count += 1
        return partial(self._resolved, slot)

    def _must_wait(self, frame: RecordBytes) -> bool:
        """Return whether a request must wait for the pending requests' responses."""
        if not self._pending_count:
            return False
        api_key = _api_key_of(frame)
        return api_key not in _PIPELINED or api_key != self._slots[-1].api_key

    def _must_yield(self) -> bool:
        """Return whether the rest of a pipeline must wait, for the next event loop iteration or for the peer to read.

        Large responses are written first, because only the transport can tell that the peer is not reading.
        """
        if len(self._out) >= _BATCH_CHUNKS or sum(map(len, self._out)) >= _BATCH_BYTES:
            self._write()
        return bool(self._reasons & _PEER) or self._hooks.is_turn_over()

    def _postpone(self, frame: memoryview, held_bytes: int) -> None:
        """Queue a request to be served later, and pause reading until then."""
        if held_bytes:
            self._hooks.memory.take(held_bytes)
            self._postponed_bytes = held_bytes
        self._postponed.append(frame if held_bytes else bytes(frame))
        self.pause(_ORDER)
        if not self._is_serving_later and not self._must_wait(self._postponed[0]):
            self._serve_later()
        if len(self._postponed) == 1:
            self._end_long_poll()

    def _end_long_poll(self) -> None:
        """End a pending long poll if the client has sent another request or EOF.

        A pending fetch is not ended if the new request is another fetch, because a client that keeps two fetches in
        flight would then busy-poll.
        """
        if self.long_poll is not None and self._pending_count:
            if self._postponed:
                if _is_further_fetch(self._postponed[0], self._slots[-1].api_key):
                    return
            elif not self.has_eof:
                return
            self.long_poll.follow()

    def _serve_later(self) -> None:
        """Serve the postponed requests in the next event loop iteration."""
        if not self._is_serving_later:
            self._is_serving_later = True
            self._hooks.clock.call_soon(self._serve_postponed)

    def _serve_postponed(self) -> None:
        self._is_serving_later = False
        postponed = self._postponed
        error: Exception | None = None
        try:
            while postponed and self._can_serve(postponed[0]):
                frame, held_bytes = postponed.pop(0), self._postponed_bytes
                if held_bytes:
                    self._postponed_bytes = 0
                    self._hooks.memory.give(held_bytes)
                if self.long_poll is not None:
                    self.long_poll.is_followed = False
                self._serve(memoryview(frame if held_bytes else bytearray(frame)), held_bytes)
                if postponed and self._must_yield():
                    self._serve_later()
                    break
            self._end_long_poll()
        except Exception as refused:
            error = refused
        self._flush()
        if error is not None:
            self._fail(error)
        self._hooks.read_done()

    def _can_serve(self, frame: RecordBytes) -> bool:
        is_peer_reading = not self._reasons & _PEER
        return self.is_open and is_peer_reading and not self._must_wait(frame)

    def _add(self, slot: _Slot) -> None:
        if slot.held_bytes:
            self._hooks.memory.take(slot.held_bytes)
            self._in_flight_bytes += slot.held_bytes
        self._slots.append(slot)
        if self._is_full:
            self.pause(_IN_FLIGHT)

    def _resolved(self, slot: _Slot, result: Encoded | Exception) -> None:
        if isinstance(result, Exception):
            self.has_failed_request = True
            if self.transport is not None:
                slot.response = _CLOSE
                self._fail(result)
            return
        if self.transport is None:
            return
        self.active_s = self._now()
        self._pending_count -= 1
        is_alone = len(self._slots) == 1 and not self._out
        needs_bookkeeping = self._reasons or slot.held_bytes or self.has_eof
        if is_alone and len(result) == 1 and not needs_bookkeeping:
            self._slots.clear()
            self.send_one(result[0])
            return
        slot.response = result
        if self._postponed:
            self._serve_later()  # not now: the code that resolved the reply may not have finished
        self._flush()

    def _flush(self) -> None:
        """Write the completed responses in order, and stop at the first response that is still pending."""
        slots = self._slots
        while slots and slots[0].response is not None:
            if slots[0].response is _CLOSE:
                self._write()
                self.close()
                return
            done = slots.popleft()
            if done.held_bytes:
                self._hooks.memory.give(done.held_bytes)
                self._in_flight_bytes -= done.held_bytes
            self._out += done.response or ()
        if self._out:
            self._write()
        if self.is_paused:
            if not self._postponed:
                self.resume(_ORDER)
            if not self._is_full:
                self.resume(_IN_FLIGHT)
        if not slots and not self._postponed:
            error, self._error = self._error, None
            if error is not None:
                self._fail(error)
            elif self.has_eof:
                self.close()

    def _write(self) -> None:
        out = self._out
        if len(out) == 1:
            self.send_one(out.pop())
        elif out:
            self._out = []
            self.send(out)

    def _fail(self, error: Exception) -> None:
        """Log the error, serve no further request, and close the connection after the earlier requests' responses.

        Kafka has sent those before it reads the failing request. Without them, a producer would repeat stored records.
        """
        self._hooks.fault(self, error)
        without_frames(error)
        self.ignore()
        self._slots[-1].response = _CLOSE
        self.pause(_CLOSING)
        self._flush()

    # --- flow control

    @property
    def _is_full(self) -> bool:
        return len(self._slots) >= MAX_IN_FLIGHT or self._in_flight_bytes >= MAX_IN_FLIGHT_BYTES

    def _hold(self, size: int, missing: int = 0) -> None:
        """Charge `size` bytes of an incomplete frame to the node's request memory.

        Reading is paused if that memory is exhausted.
        """
        self._held_bytes = size
        if not self._hooks.memory.hold(self, size, missing):
            self.pause(_MEMORY)

    def mute(self, clock: Clock, wait_ms: float) -> None:
        """Stop reading for `wait_ms`, because the client has exceeded a quota.

        Requests already read are still served.
        """
        until_ms = clock.monotonic_ms() + wait_ms
        if until_ms > self._muted_until_ms:
            self._muted_until_ms = until_ms
            self.pause(_MUTED)
            clock.call_later(wait_ms, lambda: self._end_mute(until_ms))

    def _end_mute(self, until_ms: float) -> None:
        if until_ms == self._muted_until_ms:
            self.unmute()

    def unmute(self) -> None:
        if self._muted_until_ms:
            self._muted_until_ms = 0.0
            self.resume(_MUTED)

    def resume_reading(self) -> None:
        self.resume(_MEMORY)

    def give_up(self) -> None:
        self._hooks.fault(self, ProtocolError("its incomplete request holds memory that other requests need"))
        self.abort()
