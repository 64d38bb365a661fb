"""The body of a response that is sent piece by piece, such as a stream of events or a long export."""

from __future__ import annotations

from collections.abc import Callable

from klamm.runtime.reply import Reply


class StreamedBody:
    """A streamed response body.

    The body ends when `close` is called or the client disconnects. In both cases, `on_closed` is called once.
    """

    def __init__(self, send: Callable[[bytes], None], end: Callable[[], None], cut: Callable[[], None]) -> None:
        """Create the body from three callbacks.

        `send` sends a piece, `end` sends the end marker, and `cut` closes the connection without an end marker.
        """
        self._send, self._end, self._cut = send, end, cut
        self._drained: Reply[None] | None = None
        self._is_full = False
        self.is_open = True
        self.on_closed: Callable[[], None] | None = None
        self.error_text: Callable[[str], str] | None = None
        """A function that formats an error as the body's last piece, or None if the format cannot express errors."""

    def write(self, data: bytes) -> None:
        """Send data, unless the body is closed."""
        if self.is_open and data:
            self._send(data)

    def drained(self) -> Reply[None] | None:
        """Return a reply to wait for before writing more, or None if there is no need to wait.

        The reply resolves when the send buffer has drained or the client has disconnected.
        """
        if not self._is_full or not self.is_open:
            return None
        if self._drained is None:
            self._drained = Reply()
        return self._drained

    def close(self) -> None:
        """End the body normally, after the data that has been written so far."""
        if self.is_open:
            self._end()
            self.disconnected()

    def fail(self, reason: str) -> None:
        """End the body early with an error message, or abort it if the format cannot express errors."""
        if self.error_text is None:
            self.abort()
        else:
            self.write(self.error_text(reason).encode("utf-8", "replace"))
            self.close()

    def abort(self) -> None:
        """Close the connection, so that the client notices that the body is incomplete."""
        if self.is_open:
            self._cut()
            self.disconnected()

    # --- called by the connection

    def pause(self) -> None:
        self._is_full = True

    def resume(self) -> None:
        self._is_full = False
        drained, self._drained = self._drained, None
        if drained is not None:
            drained.resolve(None)

    def disconnected(self) -> None:
        if not self.is_open:
            return
        self.is_open = False
        self.resume()
        # The callbacks' owners refer to this body, so keeping them would leave reference cycles.
        on_closed, self.on_closed = self.on_closed, None
        del self._send, self._end, self._cut
        if on_closed is not None:
            on_closed()
