"""Records the requests of a broker's clients and their responses, for the `requests` control.

Recording has to be cheap, so it keeps raw frames and decodes nothing; `klamm/control/requests/` decodes them on demand.
It happens at the socket: a request is recorded when it is read, even if it then has to wait, and a response when it is
written. So the log shows what the client really sent and got, whichever path served the request.

Times are in seconds on `real_time.monotonic`, which all processes of a machine share. A response gets its time before
it is written, so a request that a client sends after that response always has a later time, on any broker.
"""

from __future__ import annotations

import itertools
from collections import deque
from functools import cache, partial
from typing import TYPE_CHECKING, Final

from klamm import native
from klamm.kproto import apis
from klamm.kproto.errors import ProtocolError
from klamm.kproto.frame import read_request_header
from klamm.server.network.connection import Connection
from klamm.server.network.request_counts import is_service
from klamm.system.descriptors import importing
from klamm.system.real_time import monotonic
from klamm.system.stream import Stream
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from klamm.kproto.frame import Chunks
    from klamm.kproto.schema import RecordBytes
    from klamm.metadata.image.image import MetadataDelta, MetadataImage
    from klamm.metadata.image.topics import TopicImage
    from klamm.server.broker import Broker
    from klamm.server.network.connection import ConnectionHooks
    from klamm.server.network.frame_outline import Outline

RING_BYTES: Final = 4 * 1024 * 1024
"""The memory limit of each of a broker's three rings. It is enough for about 8,000 small requests."""
_BLOCK_BYTES: Final = RING_BYTES // 16
_ENTRY_BYTES: Final = 300
"""The memory of an entry apart from its frames. Charging it also limits the number of entries."""
_HEADER_BYTES_MIN: Final = 10
_API_KEY_LOW_BYTE: Final = 1
_WHOLE_REQUEST_BYTES: Final = 2048
_WHOLE_RESPONSE_BYTES: Final = 65536
"""The size up to which a response is kept as it is. The encoder joins such a response into one chunk."""
_WAITING_MAX: Final = 10_000
"""The limit for requests with acks=0 on a connection that is never idle. It is twice as many as one read can have."""
_FORMER_TOPICS_MAX: Final = 10_000


def ring_of(api_key: int) -> int:
    """Return the index of an API's ring. Produce and the fetches have their own, so that they evict nothing else."""
    if api_key == apis.PRODUCE:
        return 0
    if api_key in (apis.FETCH, apis.SHARE_FETCH):
        return 1
    return 2


_RING_BY_API: Final = tuple(map(ring_of, range(256)))


class Entry:
    """A request and its response, or several Produce requests that native code has served together.

    `request` lacks the size prefix of its first frame. `response` has all size prefixes, and has been written
    only if `response_s` is set. The gaps list the bytes that were left out of each (see `frame_outline.py`).
    """

    __slots__ = ("connection", "count", "request", "request_gaps", "response", "response_gaps", "response_s", "time_s")

    # C twin: `new_entry` in native/request_log.c.
    def __init__(self, connection: int, request: bytes, request_gaps: bytes = b"") -> None:
        self.time_s, self.connection, self.count = monotonic(), connection, 1
        self.request, self.request_gaps = request, request_gaps
        self.response = self.response_gaps = b""
        self.response_s: float | None = None

    @property
    def api_key(self) -> int:
        return self.request[1]  # the low byte of the int16, which is enough for every API


class Block(NamedTuple):
    """Consecutive entries of a ring. A ring numbers its blocks in ascending order."""

    number: int
    entries: list[Entry]
    size_bytes: int


class Ring:
    """The newest entries of some APIs. The oldest are evicted a block at a time, and `dropped` counts their requests.

    New entries go to `entries`, and their bytes are subtracted from `room`. A late response is charged to the newest
    block, which outlives the block of its request.
    """

    __slots__ = ("_next_number", "dropped", "entries", "full", "room")

    def __init__(self) -> None:
        self.full: deque[Block] = deque()
        self.entries: list[Entry] = []
        self.room, self.dropped, self._next_number = _BLOCK_BYTES, 0, 0

    @property
    def blocks(self) -> list[Block]:
        """All blocks, including the one that is being filled."""
        return [*self.full, Block(self._next_number, self.entries, _BLOCK_BYTES - self.room)]

    def close_block(self) -> None:
        self.add_block(self.entries, _BLOCK_BYTES - self.room)
        self.entries, self.room = [], _BLOCK_BYTES

    def add_block(self, entries: list[Entry], size_bytes: int) -> None:
        """Add a full block, and evict old blocks until there is room for another one."""
        self.full.append(Block(self._next_number, entries, size_bytes))
        self._next_number += 1
        excess = sum([block.size_bytes for block in self.full]) + _BLOCK_BYTES - RING_BYTES
        while excess > 0 and len(self.full) > 1:
            oldest = self.full.popleft()
            excess -= oldest.size_bytes
            self.dropped += sum([entry.count for entry in oldest.entries])

    def clear(self) -> None:
        self.full.clear()
        self.entries, self.room, self.dropped = [], _BLOCK_BYTES, 0


class RequestRecorder:
    """The raw request log of one broker. `topic_names` returns the names of the topic ids that the broker has seen."""

    def __init__(self, topic_names: Callable[[], Mapping[bytes, str]]) -> None:
        self.topic_names = topic_names
        self.rings = Ring(), Ring(), Ring()
        self.by_api = [self.rings[index] for index in _RING_BY_API]
        """The ring for each value of an API key's low byte."""
        self.has_had_clients = False

    def admit(self, first_frame: memoryview) -> bool:
        """Return whether a connection is a client's, so that it must be logged."""
        try:
            is_client = not is_service(read_request_header(first_frame).client_id)
        except ProtocolError:
            return False
        self.has_had_clients |= is_client
        return is_client

    def add_request(self, connection: int, frame: memoryview) -> Entry:
        """Record a request frame that has at least a header's 10 bytes."""
        if len(frame) <= _WHOLE_REQUEST_BYTES:
            entry = Entry(connection, frame.tobytes())
        else:
            outline_request, _ = _outliners()
            kept, gaps = outline_request(frame)
            entry = Entry(connection, kept, gaps)
        ring = self.by_api[frame[_API_KEY_LOW_BYTE]]
        ring.entries.append(entry)
        ring.room -= len(entry.request) + len(entry.request_gaps) + _ENTRY_BYTES
        if ring.room < 0:
            ring.close_block()
        return entry

    def add_response(self, entry: Entry, chunks: Chunks) -> None:
        """Record a response that is about to be written."""
        ring = self.by_api[entry.request[_API_KEY_LOW_BYTE]]
        if len(chunks) == 1 and len(chunks[0]) <= _WHOLE_RESPONSE_BYTES:
            entry.response = bytes(chunks[0])
        else:
            _, outline_response = _outliners()
            is_fetch = ring is self.rings[ring_of(apis.FETCH)]
            entry.response, entry.response_gaps = outline_response(chunks, is_fetch)
        entry.response_s = monotonic()
        ring.room -= len(entry.response) + len(entry.response_gaps)
        if ring.room < 0:
            ring.close_block()


@cache
def _outliners() -> tuple[Callable[[memoryview], Outline], Callable[[Chunks, bool], Outline]]:
    with importing():
        from klamm.server.network.frame_outline import request_outline, response_outline

    return request_outline, response_outline


class BrokerRecorder(RequestRecorder):
    """The recorder of a klamm broker. It can outlive the broker, and continue with the broker's next run.

    A connection's number in the log is its id, which fault rules match too. The ids of a run follow `last_connection`.
    """

    def __init__(self, last_connection: int = 0) -> None:
        super().__init__(lambda: self._former_topics | {key: topic.name for key, topic in self._topics.items()})
        self.last_connection = last_connection
        self._topics: Mapping[bytes, TopicImage] = {}
        self._former_topics: dict[bytes, str] = {}

    def attach(self, broker: Broker) -> None:
        """Record the requests of a broker that has not opened its listeners yet."""
        broker.listeners.recorder = self
        broker.listeners.connection_ids = itertools.count(self.last_connection + 1)
        broker.metadata.add_publisher(self._publish)
        self._remember(self._topics)  # a restore drops topics without deleting them
        self._topics = broker.metadata.image.topics.by_id

    def new_connection(self, hooks: ConnectionHooks, connection_id: int) -> Connection:
        self.last_connection = max(self.last_connection, connection_id)  # an adopted connection has an older id
        return LoggedConnection(hooks, connection_id, self)

    def _publish(self, delta: MetadataDelta, image: MetadataImage) -> None:
        if delta.topics is not None:
            self._topics = image.topics.by_id
            self._remember(delta.topics.deleted_topics)

    def _remember(self, topics: Mapping[bytes, TopicImage]) -> None:
        self._former_topics |= {key: topic.name for key, topic in topics.items()}
        if len(self._former_topics) > _FORMER_TOPICS_MAX:
            self._former_topics = dict(list(self._former_topics.items())[-_FORMER_TOPICS_MAX // 2 :])


class ConnectionLog:
    """Records the requests of one connection, and matches the responses to them.

    `klamm/native/request_log.c` has fast paths for the usual cases, and reads the slots directly.
    """

    __slots__ = ("_is_idle", "_recorder", "by_api", "entry_type", "now_s", "number", "waiting")

    def __init__(self, recorder: RequestRecorder, number: int, is_idle: Callable[[], bool]) -> None:
        """Create the log. `is_idle` returns whether the connection has written all responses that it will write."""
        self._recorder, self.number, self._is_idle = recorder, number, is_idle
        self.by_api, self.entry_type, self.now_s = recorder.by_api, Entry, monotonic
        self.waiting: list[Entry] = []
        """The entries that may still get a response, oldest first."""

    def add_requests(self, frames: list[memoryview]) -> None:
        waiting = self.waiting
        if waiting and self._is_idle():
            waiting.clear()  # they have acks=0, or a fault rule has dropped their responses
        elif len(waiting) > _WAITING_MAX:
            del waiting[: _WAITING_MAX // 2]
        for frame in frames:
            if len(frame) >= _HEADER_BYTES_MIN:
                waiting.append(self._recorder.add_request(self.number, frame))

    def add_response(self, *chunks: RecordBytes) -> None:
        """Give a response to the oldest request with its correlation id. Earlier requests will get none any more."""
        correlation_id = chunks[0][4:8]
        for index, entry in enumerate(self.waiting):
            if (entry.response or entry.request)[4:8] == correlation_id:
                del self.waiting[: index + 1]
                self._recorder.add_response(entry, chunks)
                return

    def add_responses(self, chunks: Chunks) -> None:
        """Record the responses of one write. Each response begins with a new chunk."""
        end = 0
        while end < len(chunks):
            begin, missing = end, int.from_bytes(chunks[end][:4]) + 4
            while missing > 0 and end < len(chunks):
                missing -= len(chunks[end])
                end += 1
            if missing <= 0:  # otherwise a fault rule has cut it short
                self.add_response(*chunks[begin:end])


_log_requests: Final = native.c.log_requests if native.IS_ON else ConnectionLog.add_requests
_log_response: Final = native.c.log_response if native.IS_ON else ConnectionLog.add_response


class LoggedConnection(Connection):
    """A connection that records what it reads and writes, unless its first request shows that it is a node's."""

    def __init__(self, hooks: ConnectionHooks, connection_id: int, recorder: RequestRecorder) -> None:
        super().__init__(hooks, connection_id)
        self.on_requests = partial(self._begin_log, recorder)

    def _begin_log(self, recorder: RequestRecorder, frames: list[memoryview]) -> None:
        if frames:
            self.on_requests = None
            if recorder.admit(frames[0]):
                self.log = ConnectionLog(recorder, self.id, lambda: not (self.is_busy or self._out))
                self.on_requests = partial(_log_requests, self.log)
                self.on_requests(frames)

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        self.on_requests = self.log = None  # these are reference cycles

    def send_one(self, data: RecordBytes) -> None:
        log, transport = self.log, self.transport
        if log is not None and log.waiting and transport is not None and not transport.is_closing():
            _log_response(log, data)
        Stream.send_one(self, data)

    def send(self, chunks: Sequence[RecordBytes]) -> None:
        if self.log is not None and self.is_open:
            self.log.add_responses(chunks)
        Stream.send(self, chunks)
