"""Records the request log of a Kafka broker in its proxy, in the same form as a klamm broker does."""

from __future__ import annotations

import contextlib
from collections import deque
from typing import TYPE_CHECKING, Final

from klamm.kproto import apis
from klamm.kproto.errors import ProtocolError
from klamm.server.network.request_log import Entry, RequestRecorder

if TYPE_CHECKING:
    from collections.abc import Callable

    from klamm.kproto.frame import Chunks
    from klamm.kproto.message_summary import TopicNames
    from klamm.kproto.schema import RecordBytes
    from klamm.proxy.exchange import Exchange

_WAITING_MAX: Final = 1024
"""The number of unanswered requests to remember for each connection."""
_LARGE_BYTES: Final = 65536


class _Client:
    """A client's connection. `sent` has the start of an incomplete response."""

    def __init__(self, *, is_logged: bool) -> None:
        self.is_logged = is_logged
        self.waiting: deque[tuple[Exchange, Entry]] = deque(maxlen=_WAITING_MAX)
        self.sent = bytearray()


class ProxyLog:
    """Fills `recorder` from a proxy's events, and calls `answered(exchange, frame)` for each response that is sent."""

    def __init__(self, names: TopicNames, answered: Callable[[Exchange, memoryview], None]) -> None:
        self.recorder, self._answered = RequestRecorder(names.known), answered
        self._clients: dict[int, _Client] = {}

    def on_request(self, link_id: int, exchange: Exchange) -> None:
        if exchange.is_token or exchange.request_frame is None:
            return
        frame = memoryview(exchange.request_frame)
        if (client := self._clients.get(link_id)) is None:
            client = self._clients[link_id] = _Client(is_logged=self.recorder.admit(frame))
        if client.is_logged:
            entry = self.recorder.add_request(link_id, frame)
            if exchange.has_response:
                client.waiting.append((exchange, entry))

    def on_sent(self, link_id: int, chunks: Chunks) -> None:
        """Record the responses that these bytes complete. A throttled response is sent in many pieces."""
        if (client := self._clients.get(link_id)) is None or not client.is_logged:
            return
        sent = client.sent
        for chunk in chunks:
            sent += chunk
        while len(sent) >= (size := int.from_bytes(sent[:4]) + 4):
            response = bytes(memoryview(sent)[:size])
            del sent[:size]
            if any(entry.request[4:8] == response[4:8] for _, entry in client.waiting):
                exchange, entry = client.waiting.popleft()
                while entry.request[4:8] != response[4:8]:  # a rule has dropped its response
                    exchange, entry = client.waiting.popleft()
                self.recorder.add_response(entry, _chunks(exchange, response))
                self._answered(exchange, memoryview(response)[4:])

    def open_connections(self) -> set[int]:
        return {link_id for link_id, client in self._clients.items() if client.is_logged}

    def on_close(self, link_id: int) -> None:
        self._clients.pop(link_id, None)


def _chunks(exchange: Exchange, response: bytes) -> Chunks:
    """Split a large fetch response so that each partition's records are a chunk, which the recorder can shorten."""
    if len(response) > _LARGE_BYTES and exchange.api is not None and exchange.api_key in (apis.FETCH, apis.SHARE_FETCH):
        with contextlib.suppress(ProtocolError):  # a rule has garbled it
            decoded = exchange.decode_response(memoryview(response)[4:])
            parts: list[RecordBytes] = [response[: 4 + decoded.start]]
            decoded.message.encode_to(parts, decoded.version)
            if sum(map(len, parts)) == len(response):
                return parts
    return [response]
