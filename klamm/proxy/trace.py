"""Reads and writes proxy traces: one JSON line for the header, and one for each event in order.

docs/reference/proxy.md describes the format. Frames are hex-encoded, without their size prefix.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING, Any, Final

from klamm.kproto.errors import ProtocolError
from klamm.proxy.exchange import Exchange, response_start
from klamm.proxy.secrets import hide_secrets, may_have_secrets
from klamm.system.addresses import address_text
from klamm.system.nesting import parse_json
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.proxy.watcher import WatchedLink
    from klamm.runtime.clock import Clock

FORMAT: Final = 1
OPEN, REQUEST, RESPONSE, CLOSE, NOTE = "open", "request", "answer", "close", "note"


class TraceError(ValueError):
    """The file is not a trace, or its format is not supported."""


class Event(NamedTuple):
    """One line of a trace. `at_ms` is relative to the trace's start, and `frame` is None if it was not recorded."""

    at_ms: float
    connection: int
    kind: str
    fields: dict[str, Any]

    @property
    def frame(self) -> bytes | None:
        text = self.fields.get("hex")
        return None if text is None else bytes.fromhex(text)


class Trace(NamedTuple):
    """A parsed trace. `began_ms` is its start in ms since 1970, and `to` is the recorded server's address."""

    began_ms: int
    to: str
    events: list[Event]


class TraceStream(NamedTuple):
    """A `Trace` whose events are parsed as they are iterated over."""

    began_ms: int
    to: str
    events: Iterator[Event]


class TraceWriter:
    """A watcher that writes a trace by calling `write` with whole lines.

    Secrets are left out unless `has_secrets` is set.
    """

    def __init__(self, write: Callable[[str], object], clock: Clock, to: str, *, has_secrets: bool = False) -> None:
        self._write_line, self._clock = write, clock
        self._has_secrets = has_secrets
        self._began_ms = clock.monotonic_ms()
        header = {"klamm_trace": FORMAT, "began_ms": clock.time_ms(), "to": to, "secrets": has_secrets}
        self._line(header)

    def _line(self, fields: dict[str, Any]) -> None:
        self._write_line(json.dumps(fields, separators=(",", ":")) + "\n")

    def _event(self, link: WatchedLink, kind: str, **fields: Any) -> None:
        at_ms = round(self._clock.monotonic_ms() - self._began_ms, 3)
        self._line({"at_ms": at_ms, "connection": link.id, "event": kind, **fields})

    def on_open(self, link: WatchedLink) -> None:
        self._event(link, OPEN, to=address_text(*link.to))

    def on_request(self, link: WatchedLink, exchange: Exchange) -> None:
        fields = self._frame(exchange, exchange.changed_frame or exchange.request_frame, is_response=False)
        if exchange.rule is not None and exchange.rule.withholds_request:
            fields["dropped"] = True
        self._event(
            link,
            REQUEST,
            api=exchange.name,
            version=exchange.version,
            correlation_id=exchange.correlation_id,
            client_id=exchange.client_id,
            **fields,
        )

    def on_response(self, link: WatchedLink, exchange: Exchange, took_ms: float) -> None:
        fields = self._frame(exchange, exchange.response_frame, is_response=True)
        if exchange.fault:
            fields["fault"] = exchange.fault
        if exchange.own_response is not None:
            fields["own"] = True
        self._event(link, RESPONSE, correlation_id=exchange.correlation_id, **fields)

    def on_close(self, link: WatchedLink, closed_by: str) -> None:
        self._event(link, CLOSE, by=closed_by)

    def on_note(self, link: WatchedLink, text: str) -> None:
        self._event(link, NOTE, text=text)

    def _frame(self, exchange: Exchange, frame: bytes | memoryview | None, *, is_response: bool) -> dict[str, Any]:
        assert frame is not None
        if self._has_secrets or (exchange.api is not None and not may_have_secrets(exchange.api_key)):
            return {"hex": frame.hex()}
        if exchange.api is None:
            return {"size_bytes": len(frame), "hidden": True}
        try:
            if is_response:
                start, version = response_start(exchange.api, exchange.version, frame)
                message = exchange.response()
            else:
                start, version = exchange.body_at, exchange.version
                message = exchange.request()
            if not hide_secrets(message):
                return {"hex": frame.hex()}
            return {"hex": bytes(frame[:start]).hex() + message.encode(version).hex(), "hidden": True}
        except ProtocolError:
            return {"size_bytes": len(frame), "hidden": True}


def read_trace(lines: Iterable[str]) -> Trace:
    """Parse a trace. Raises TraceError with the line number."""
    stream = stream_trace(lines)
    return Trace(stream.began_ms, stream.to, list(stream.events))


def stream_trace(lines: Iterable[str]) -> TraceStream:
    """Parse a trace's header. Raises TraceError with the line number, as does iterating over the events."""
    rows = _rows(lines)
    number, header = next(rows, (1, {}))
    if header.get("klamm_trace") != FORMAT:
        raise TraceError(f"line 1 is not the header of a trace in format {FORMAT}; use a file written with --record")
    for key in ("began_ms", "to"):
        if key not in header:
            raise TraceError(f"line {number}: {key!r} is missing")
    return TraceStream(header["began_ms"], header["to"], _events(rows))


def _events(rows: Iterable[tuple[int, dict[str, Any]]]) -> Iterator[Event]:
    for number, row in rows:
        try:
            yield Event(row.pop("at_ms"), row.pop("connection"), row.pop("event"), row)
        except KeyError as missing:
            raise TraceError(f"line {number}: {missing} is missing") from None


def _rows(lines: Iterable[str]) -> Iterator[tuple[int, dict[str, Any]]]:
    for number, line in enumerate(lines, 1):
        if line.strip():
            try:
                row = parse_json(line)
            except ValueError as error:
                raise TraceError(f"line {number}: {error}") from None
            if not isinstance(row, dict):
                raise TraceError(f"line {number} is not a JSON object")
            yield number, row
