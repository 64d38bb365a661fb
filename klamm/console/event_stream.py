"""Server-sent events: named JSON messages over one long response."""

from __future__ import annotations

import json
import logging
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

from klamm.console.errors import ConsoleError, for_page
from klamm.http.message import Response
from klamm.http.streamed_body import StreamedBody
from klamm.kproto.errors import KafkaError

if TYPE_CHECKING:
    from klamm.runtime.steps import Scope, Work

log = logging.getLogger(__name__)

_HEADERS: Final = [("Cache-Control", "no-store"), ("X-Accel-Buffering", "no")]


class StreamClosedError(Exception):
    """The client has disconnected."""


class EventStream:
    def __init__(self, body: StreamedBody) -> None:
        self._body = body
        body.error_text = lambda reason: _event("error", _json({"error": reason}))

    @property
    def is_open(self) -> bool:
        return self._body.is_open

    def send(self, name: str, value: Any) -> None:
        """Send an event with a JSON value. Raises StreamClosedError if the client has disconnected."""
        self.send_text(name, _json(value))

    def send_text(self, name: str, text: str) -> None:
        """Send an event with pre-encoded JSON. Raises StreamClosedError if the client has disconnected."""
        if not self._body.is_open:
            raise StreamClosedError
        self._body.write(_event(name, text).encode("utf-8", "replace"))

    def tick(self) -> None:
        """Send a comment, which tells the client that its data is current although nothing has changed."""
        self._body.write(b": tick\n\n")

    def drained(self) -> Work[None]:
        """Wait until the write buffer has drained (backpressure)."""
        drained = self._body.drained()
        if drained is not None:
            yield drained


Writer = Callable[[EventStream], "Work[None]"]
"""Sends the events of a stream whose request has been accepted."""


def _json(value: Any) -> str:
    return json.dumps(value, ensure_ascii=False, separators=(",", ":"))


def _event(name: str, text: str) -> str:
    return f"event: {name}\ndata: {text}\n\n"


def streamed(steps: Scope, write: Writer) -> Response:
    """Return a streaming response with the events that `write` sends.

    If `write` fails, an error event ends the stream.
    """

    def work(stream: EventStream, body: StreamedBody) -> Work[None]:
        try:
            yield from write(stream)
        except StreamClosedError:
            return
        except (ConsoleError, KafkaError) as error:
            body.fail(for_page(error).message)
        except Exception:
            log.exception("a console event stream failed")
        finally:
            body.close()

    def begin(body: StreamedBody) -> None:
        steps.begin(work(EventStream(body), body))

    return Response(200, content_type="text/event-stream", headers=_HEADERS, stream=begin)
