"""Serves `GET /events`, from which Compose learns that a container has started or exited."""

from __future__ import annotations

import asyncio
import json
from collections import deque
from collections.abc import Callable, Mapping
from typing import Final

from klamm.http.message import Request, Response
from klamm.http.streamed_body import StreamedBody
from klamm.runtime.tasks import spawn
from klamm.system import real_time
from klamm.testcontainers.filters import Filters
from klamm.testcontainers.json_api import time_range
from klamm.testcontainers.real_engine import RealEngine
from klamm.tuples import NamedTuple

_KEPT: Final = 256
"""How many past events a client can ask for. Docker keeps as many."""


class Event(NamedTuple):
    time_ns: int
    action: str
    container_id: str
    attributes: Mapping[str, str]
    """The container's labels, name and image."""

    def matches(self, filters: Filters) -> bool:
        image = self.attributes["image"]
        own = {
            "type": ["container"],
            "event": [self.action, self.action.partition(":")[0]],
            "container": [self.container_id, self.container_id[:12], self.attributes["name"]],
            "image": [image, image.rpartition(":")[0]],
            "scope": ["local"],
        }
        is_about_containers = filters.wanted.keys() <= {"label", *own}
        return is_about_containers and filters.match(self.attributes, **own)

    def encoded(self) -> bytes:
        described = {
            "Type": "container", "Action": self.action, "status": self.action, "id": self.container_id,
            "Actor": {"ID": self.container_id, "Attributes": self.attributes}, "from": self.attributes["image"],
            "scope": "local", "time": self.time_ns // 10**9, "timeNano": self.time_ns,
        }  # fmt: skip
        return f"{json.dumps(described)}\n".encode()


class Events:
    """The events of klamm's containers. A client also gets those of the real engine."""

    def __init__(self, engine: RealEngine | None) -> None:
        self._engine = engine
        self._past = deque[Event](maxlen=_KEPT)
        self._followers: set[Callable[[Event], None]] = set()

    def add(self, action: str, container_id: str, attributes: Mapping[str, str]) -> None:
        event = Event(real_time.time_ns(), action, container_id, attributes)
        self._past.append(event)
        for follower in list(self._followers):
            follower(event)

    def respond(self, request: Request) -> Response:
        filters = Filters(request)
        times = time_range(request)

        def follow(body: StreamedBody) -> None:
            def send(event: Event) -> None:
                if times.includes(event.time_ns / 1e9) and event.matches(filters):
                    body.write(event.encoded())

            def on_closed() -> None:
                self._followers.discard(send)
                ending.cancel()

            if times.since_s or times.until_s:
                for event in self._past:
                    send(event)
            self._followers.add(send)
            ending = spawn(self._close_at_the_end(request, body, times.until_s), "follow events")
            body.on_closed = on_closed

        return Response(200, content_type="application/json", stream=follow)

    async def _close_at_the_end(self, request: Request, body: StreamedBody, until_s: float) -> None:
        if self._engine is not None:
            if not await self._engine.copy_lines(request, body.write):
                body.abort()
            body.close()
        elif until_s:
            await asyncio.sleep(until_s - real_time.time_ns() / 1e9)
            body.close()
