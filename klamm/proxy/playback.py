"""Passes the events of a trace to a watcher, with their recorded times."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING

from klamm.kproto.apis import APIS
from klamm.proxy import trace as kinds
from klamm.proxy.exchange import Exchange, read_exchange
from klamm.proxy.trace import Event, Trace, TraceStream
from klamm.runtime.clock import StoppedClock
from klamm.system.addresses import split_address

if TYPE_CHECKING:
    from klamm.proxy.addresses import Address
    from klamm.proxy.watcher import Watcher


class TraceClock(StoppedClock):
    """A clock that reads the time of the event being played back."""

    def __init__(self) -> None:
        self.now_ms = 0.0

    def time_ms(self) -> int:
        return int(self.now_ms)


class RecordedLink:
    """A connection in a trace, as a `WatchedLink`."""

    def __init__(self, link_id: int, to: Address) -> None:
        self.id, self.to = link_id, to
        self.client_address: Address = ("", 0)
        self.is_raw, self.first_bytes = False, b""
        self.raw_bytes = [0, 0]
        self.pending: deque[Exchange] = deque()


def play_back(trace: Trace | TraceStream, watcher: Watcher, clock: TraceClock) -> None:
    """Pass all events to a watcher that uses `clock`."""
    links: dict[int, RecordedLink] = {}
    for event in trace.events:
        clock.now_ms = trace.began_ms + event.at_ms
        if event.kind == kinds.OPEN:
            links[event.connection] = RecordedLink(event.connection, split_address(event.fields["to"]))
            watcher.on_open(links[event.connection])
        elif (link := links.get(event.connection)) is not None:
            _pass_event(event, link, watcher)


def _pass_event(event: Event, link: RecordedLink, watcher: Watcher) -> None:
    if event.kind == kinds.REQUEST:
        exchange = _exchange(event)
        exchange.sent_ms = event.at_ms
        if exchange.has_response:
            link.pending.append(exchange)
        watcher.on_request(link, exchange)
    elif event.kind == kinds.RESPONSE:
        correlation_id = event.fields["correlation_id"]
        known = next((exchange for exchange in link.pending if exchange.correlation_id == correlation_id), None)
        if known is not None:
            link.pending.remove(known)
            known.response_frame = event.frame if event.frame is not None else bytes(event.fields["size_bytes"])
            known.fault = event.fields.get("fault", "")
            if event.frame is None:
                known.api = None
            watcher.on_response(link, known, event.at_ms - known.sent_ms)
    elif event.kind == kinds.CLOSE:
        watcher.on_close(link, event.fields["by"])
    elif event.kind == kinds.NOTE:
        watcher.on_note(link, event.fields["text"])


def _exchange(event: Event) -> Exchange:
    frame = event.frame
    if frame is not None:
        exchange = read_exchange(memoryview(frame))
        exchange.request_frame = frame
        return exchange
    fields = event.fields
    api_key = next((key for key, api in APIS.items() if api.name == fields["api"]), -1)
    exchange = Exchange(api_key, fields["version"], fields["correlation_id"], fields["client_id"], fields["size_bytes"])
    exchange.is_token = fields["api"] == "SaslToken"
    return exchange
