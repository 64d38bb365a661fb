"""Splits a request with many independent elements into chunks, calls the handler for each, and joins the results.

Handlers thus need no special code for long lists, and only the encoded results are kept in memory.
"""

from __future__ import annotations

import copy
from collections.abc import Callable
from types import GeneratorType
from typing import TYPE_CHECKING, Any, Final

from klamm.kproto.codec import EncodedElements, encode_struct
from klamm.kproto.schema import Message
from klamm.runtime.reply import Reply

if TYPE_CHECKING:
    from klamm.runtime.steps import Work
    from klamm.server.network.api_table import Split
    from klamm.server.network.routes import HandlerResult, Route

ELEMENTS_PER_STEP: Final = 32


def handle_in_chunks(
    route: Route,
    version: int,
    request: Any,
    handle: Callable[[Any], HandlerResult],
    is_wanted: Callable[[], bool],
) -> Work[HandlerResult]:
    """Call `handle` on the request, in chunks if the request is large.

    When this returns, the request has taken effect, although its response may still be pending.
    """
    split = route.row.split
    if split is not None and version >= split.since and len(getattr(request, split.elements)) > ELEMENTS_PER_STEP:
        joined: Message | None = yield from _join(split, handle, request, version, is_wanted)
        return joined
    result: HandlerResult = handle(request)
    if isinstance(result, GeneratorType):
        result = yield from result
    return result


def _join(
    split: Split, handle: Callable[[Any], HandlerResult], request: Any, version: int, is_wanted: Callable[[], bool]
) -> Work[Any]:
    """Handle the request in chunks and return the joined response, or None once `is_wanted` returns false."""
    elements = getattr(request, split.elements)
    if split.is_distinct:
        elements = list(dict.fromkeys(elements))
    results = EncodedElements()
    whole: Any = None
    for start in range(0, len(elements), ELEMENTS_PER_STEP):
        if not is_wanted():
            return None
        chunk = copy.copy(request)
        setattr(chunk, split.elements, elements[start : start + ELEMENTS_PER_STEP])
        response: Any = yield from completed(handle(chunk))
        if getattr(response, "error_code", 0):
            return response
        rows = getattr(response, split.results)
        results.add(len(rows), b"".join([encode_struct(type(response), row, version) for row in rows]))
        whole = whole or response
        yield
    setattr(whole, split.results, results)
    return whole


def completed(result: HandlerResult) -> Work[Any]:
    """Wait for a handler's final result, which is a Message, bytes or None."""
    if isinstance(result, GeneratorType):
        result = yield from result
    if isinstance(result, Reply):
        return result.result() if result.is_resolved else (yield result)
    return result
