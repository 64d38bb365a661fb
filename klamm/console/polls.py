"""Event streams that a page reads by polling, instead of holding a connection open.

A browser opens at most six connections to a server, across all its windows. If each live view held a connection, a few
windows would block all other requests.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from klamm.console.errors import ConsoleError
from klamm.http.streamed_body import StreamedBody

if TYPE_CHECKING:
    from klamm.console.parameters import Parameters
    from klamm.runtime.clock import Clock, Timer
    from klamm.runtime.entropy import Entropy

Json = dict[str, Any]

OPEN_MAX: Final = 100
IDLE_MS: Final = 90_000
"""The time after which a stream that is not polled is closed.

It is longer than a minute, because browsers run a hidden page's timers only once a minute.
"""
BUFFERED_BYTES: Final = 512 * 1024
"""The number of buffered bytes at which a stream pauses. This is also the approximate size limit of a response."""


class _Poll:
    def __init__(self, principal: str) -> None:
        self.principal = principal
        self.body = StreamedBody(self._add, lambda: None, lambda: None)
        self.timer: Timer | None = None
        self._pieces: list[bytes] = []
        self._size = 0

    def _add(self, data: bytes) -> None:
        self._pieces.append(data)
        self._size += len(data)
        if self._size >= BUFFERED_BYTES:
            self.body.pause()

    def take(self) -> tuple[str, bool]:
        """Remove complete events from the buffer. Returns their text, and whether the stream is finished."""
        count = size = 0
        while count < len(self._pieces) and size < BUFFERED_BYTES:
            size += len(self._pieces[count])
            count += 1
        taken, self._pieces = self._pieces[:count], self._pieces[count:]
        self._size -= size
        if self._size < BUFFERED_BYTES:
            self.body.resume()
        return b"".join(taken).decode(), not self._pieces and not self.body.is_open


class Polls:
    def __init__(self, clock: Clock, entropy: Entropy) -> None:
        self._clock, self._entropy = clock, entropy
        self._open: dict[str, _Poll] = {}
        """The open streams by id, least recently polled first."""

    def begin(self, principal: str, write: Callable[[StreamedBody], None]) -> Json:
        """Start a stream for a user, and return the first events in the same format as `next`."""
        if len(self._open) >= OPEN_MAX:
            self._end(next(iter(self._open)))
        key, poll = self._entropy.uuid().hex(), _Poll(principal)
        self._open[key] = poll
        write(poll.body)
        return self._events(key)

    def next(self, parameters: Parameters) -> Json:
        """Return the events since the last poll, in the server-sent events format."""
        return self._events(self._key(parameters))

    def end(self, parameters: Parameters) -> Json:
        self._end(self._key(parameters))
        return {}

    def close(self) -> None:
        for key in list(self._open):
            self._end(key)

    def _key(self, parameters: Parameters) -> str:
        key = parameters.text("id")
        if key not in self._open or self._open[key].principal != parameters.request.principal:
            raise ConsoleError(404, "the stream has ended: klamm was restarted, or the page was inactive for too long")
        return key

    def _events(self, key: str) -> Json:
        poll = self._open[key] = self._open.pop(key)
        if poll.timer is not None:
            poll.timer.cancel()
        poll.timer = self._clock.call_later(IDLE_MS, partial(self._end, key))
        events, is_done = poll.take()
        if is_done:
            self._end(key)
        return {"id": key, "events": events, "done": is_done}

    def _end(self, key: str) -> None:
        poll = self._open.pop(key)
        if poll.timer is not None:
            poll.timer.cancel()
        poll.body.disconnected()
