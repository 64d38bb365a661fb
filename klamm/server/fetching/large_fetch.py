"""Serves fetches of very many partitions in steps, so that they do not block other clients."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Final, Protocol

from klamm.kproto import errors
from klamm.runtime.reply import Reply
from klamm.runtime.steps import Work, in_parts
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.kproto.messages.fetch import FetchRequest, FetchResponse
    from klamm.server.fetching.fetch_responses import Data
    from klamm.server.fetching.fetch_sessions import CachedPartition, FetchContext, FetchSessions

LARGE: Final = 500
"""The maximum number of partitions that Python code reads without yielding to the event loop."""
MUST_WAIT: Final = b""
"""What native code returns in place of a response if no partition has new records."""
_PART: Final = 50
_ABSENT: Final = (errors.UNKNOWN_TOPIC_ID, errors.UNKNOWN_TOPIC_OR_PARTITION)
"""The errors for missing topics or partitions. Partitions with these errors come last in a response, in this order."""


class ConsumerFetch(Protocol):
    """The interface of a consumer's fetch in progress, which `handlers/fetch.py` implements.

    `results` holds the results of the last `read`.
    """

    fetch: FetchContext
    results: list[tuple[CachedPartition, Data]]

    def begin(self) -> None: ...
    def read(self, wants: Sequence[CachedPartition]) -> bool: ...
    def read_natively(self, *, may_wait: bool) -> bytes | None: ...
    def may_wait(self) -> bool: ...
    def wait(self, done: Callable[[], None], *, has_moved: bool) -> bool: ...
    def response(self) -> FetchResponse: ...


def is_large(topics: Sequence[FetchRequest.FetchTopic]) -> bool:
    if len(topics) > LARGE:
        return True
    return max([len(topic.partitions) for topic in topics], default=0) > LARGE


def serve(
    sessions: FetchSessions,
    request: FetchRequest,
    by_id: bool,
    now_ms: float,
    new: Callable[[FetchContext], ConsumerFetch],
) -> Work[FetchResponse | bytes]:
    """Serve a Fetch request with very many partitions (see `is_large`). Raises KafkaError for session errors."""
    fetch = yield from sessions.begin_in_parts(request, by_id, now_ms)
    return (yield from read_and_respond(new(fetch)))


def read_and_respond(reading: ConsumerFetch) -> Work[FetchResponse | bytes]:
    """Read the partitions and return the response. If there is too little data, wait and read again first."""
    # Native code does not yield. It takes up to a millisecond for each thousand idle partitions.
    encoded = reading.read_natively(may_wait=reading.may_wait())
    if encoded is None:
        yield from _read_until_enough(reading)
    elif encoded == MUST_WAIT:
        yield from _wait(reading, has_moved=False)
        encoded = reading.read_natively(may_wait=False)
        if encoded is None:
            yield from _read(reading)
    if encoded is not None:
        return encoded
    return (yield from _build_response(reading))


def _read_until_enough(reading: ConsumerFetch) -> Work[None]:
    first = yield from _read(reading)
    if first.is_enough:
        return
    # Appends to partitions that were read in earlier steps do not wake this fetch.
    has_moved = _marks(first.wants) != first.marks
    has_waited = yield from _wait(reading, has_moved=has_moved)
    if has_waited or has_moved:
        yield from _read(reading)


def _wait(reading: ConsumerFetch, *, has_moved: bool) -> Work[bool]:
    """Wait for records or for the request's timeout. Return False if there was no need to wait."""
    waited: Reply[None] = Reply()
    if not reading.wait(lambda: waited.resolve(None), has_moved=has_moved):
        return False
    yield waited
    return True


def _build_response(reading: ConsumerFetch) -> Work[FetchResponse]:
    whole = None
    for part in in_parts(reading.results, _PART):
        reading.results = part
        response = reading.response()
        if whole is None:
            whole = response
        else:
            _append(whole, response)
        yield
    return whole or reading.response()


class _Read(NamedTuple):
    """One pass over the partitions `wants`. `marks` has each partition's `_marks` at the time when it was read."""

    is_enough: bool
    wants: list[CachedPartition]
    marks: list[int]


def _read(reading: ConsumerFetch) -> Work[_Read]:
    """Read all partitions of the fetch into `reading.results`."""
    is_enough = False
    wants = list(reading.fetch.wants.values())
    marks: list[int] = []
    present: list[tuple[CachedPartition, Data]] = []
    absent: dict[int, list[tuple[CachedPartition, Data]]] = {code: [] for code in _ABSENT}
    reading.begin()
    for part in in_parts(wants, _PART):
        is_enough |= reading.read(part)
        marks += _marks(part)
        for cached, data in reading.results:
            absent.get(data.error_code, present).append((cached, data))
        yield
    reading.results = present + [row for code in _ABSENT for row in absent[code]]
    return _Read(is_enough, wants, marks)


def _marks(wants: Sequence[CachedPartition]) -> list[int]:
    """Return a number for each partition that changes whenever more records become readable."""
    return [
        -1 if (replica := cached.replica) is None else replica.log.high_watermark + replica.log.last_stable_offset
        for cached in wants
    ]


def _append(whole: FetchResponse, part: FetchResponse) -> None:
    """Append the partitions of the response `part` to the response `whole`.

    If the last topic of `whole` is also the first topic of `part`, the two entries are merged.
    """
    first, last = part.responses[0], whole.responses[-1]
    if (first.topic, first.topic_id) == (last.topic, last.topic_id):
        last.partitions += first.partitions
        del part.responses[0]
    whole.responses += part.responses
    known = {node.node_id for node in whole.node_endpoints}
    whole.node_endpoints += [node for node in part.node_endpoints if node.node_id not in known]
