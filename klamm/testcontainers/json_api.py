"""Helpers for HTTP handlers that are coroutines and speak JSON."""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import Callable, Coroutine
from typing import Any, Final
from urllib.parse import unquote

from klamm.http.message import Request, Response
from klamm.runtime.reply import Reply
from klamm.runtime.tasks import spawn
from klamm.testcontainers.errors import ApiError
from klamm.tuples import NamedTuple

NO_CONTENT: Final = Response(204)
_RUNNING: Final = set[asyncio.Task[None]]()


def in_background(handler: Callable[[Request], Coroutine[Any, Any, Response]], request: Request) -> Reply[Response]:
    """Run a coroutine as the handler of klamm's HTTP server."""
    reply = Reply[Response]()

    async def run() -> None:
        reply.resolve(await handler(request))

    def failed(error: Exception) -> None:
        reply.resolve(json_response({"message": f"klamm has failed: {error!r}"}, 500))

    _RUNNING.add(task := spawn(run(), f"serve {request.method} {request.path}", failed))
    task.add_done_callback(_RUNNING.discard)
    return reply


def json_response(value: object, status: int = 200) -> Response:
    return Response(status, f"{json.dumps(value)}\n".encode(), "application/json")


def json_object(text: bytes | str) -> dict[str, Any]:
    """Parse a request's body or parameter, which may be empty. Raises ApiError."""
    try:
        value = json.loads(text or "{}") or {}
    except (ValueError, RecursionError) as error:
        raise ApiError(400, f"invalid JSON: {error}") from None
    if not isinstance(value, dict):
        raise ApiError(400, "invalid JSON: an object is expected")
    return value


def plain_path(request: Request) -> str:
    """Return a request's path without the API version."""
    return unquote(re.sub(r"^/v[0-9.]+/", "/", request.path))


def is_set(request: Request, name: str) -> bool:
    return request.parameters().get(name, "").lower() not in ("", "0", "false", "no", "none")


class TimeRange(NamedTuple):
    """Two times in seconds since 1970. 0 is no limit."""

    since_s: float
    until_s: float

    def includes(self, time_s: float) -> bool:
        return self.since_s <= time_s and (not self.until_s or time_s <= self.until_s)


def time_range(request: Request) -> TimeRange:
    parameters = request.parameters()
    try:
        return TimeRange(float(parameters.get("since") or 0), float(parameters.get("until") or 0))
    except ValueError:
        raise ApiError(400, "since and until must be seconds since 1970") from None
