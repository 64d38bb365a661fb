"""Keeps a page up to date: reruns its API requests periodically, and sends the responses that have changed."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

from klamm.console.errors import ConsoleError, for_page
from klamm.kproto.errors import KafkaError
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.console.cluster import Cluster
    from klamm.console.event_stream import EventStream
    from klamm.runtime.steps import Work

WATCHED_MAX: Final = 8


class Watched(NamedTuple):
    """An API request that a page watches, so that it is rerun periodically.

    `read` executes the request. `begin` is called when the page starts watching, and `end` when it stops.
    """

    read: Callable[[], Work[Any]]
    begin: Callable[[], None]
    end: Callable[[], None]


def keep_up_to_date(cluster: Cluster, stream: EventStream, requests: list[Watched], every_ms: int) -> Work[None]:
    """Send each request's response whenever it changes. The event name is the request's index in `requests`."""
    sent = [""] * len(requests)
    for watched in requests:
        watched.begin()
    try:
        while stream.is_open:
            for number, watched in enumerate(requests):
                try:
                    value = yield from watched.read()
                except (ConsoleError, KafkaError) as error:
                    shown = for_page(error)
                    value = shown.body | {"status": shown.status}
                text = json.dumps(value, ensure_ascii=False, separators=(",", ":"))
                if text != sent[number]:
                    sent[number] = text
                    stream.send_text(str(number), text)
            stream.tick()
            yield from stream.drained()
            yield cluster.delay(every_ms)
    finally:
        for watched in requests:
            watched.end()
