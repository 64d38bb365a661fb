"""Helpers for HTTP handlers that are coroutines and speak JSON."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable, Coroutine
from typing import Any, Final

from klamm.http.message import Request, Response
from klamm.runtime.reply import Reply
from klamm.runtime.tasks import spawn
from klamm.testcontainers.errors import ApiError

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
