"""Serves fetches of very many partitions in steps, so that they do not block other clients."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Final, Protocol

from klamm.kproto import errors
from klamm.runtime.reply import Reply
from klamm.runtime.steps import Work, in_parts

if TYPE_CHECKING:
    from klamm.kproto.messages.fetch import FetchRequest, FetchResponse
    from klamm.server.fetching.fetch_responses import Data
    from klamm.server.fetching.fetch_sessions import CachedPartition, FetchContext, FetchSessions

LARGE: Final = 500
"""The maximum number of partitions that are read without yielding to the event loop."""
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
    def wait(self, done: Callable[[], None], *, has_moved: bool) -> bool: ...
    def response(self) -> FetchResponse: ...


def is_large(topics: Sequence[FetchRequest.FetchTopic]) -> bool:
    return len(topics) > LARGE or any(len(topic.partitions) > LARGE for topic in topics)


def serve(
    sessions: FetchSessions,
    request: FetchRequest,
    by_id: bool,
    now_ms: float,
    new: Callable[[FetchContext], ConsumerFetch],
) -> Work[FetchResponse]:
    """Serve a Fetch request with very many partitions (see `is_large`). Raises KafkaError for session errors."""
    fetch = yield from sessions.begin_in_parts(request, by_id, now_ms)
    return (yield from read_and_respond(new(fetch)))


def read_and_respond(reading: ConsumerFetch) -> Work[FetchResponse]:
    """Read the partitions and return the response. If there is too little data, wait and read again first."""
    is_enough, wants, marks = yield from _read(reading)
    if not is_enough:
        waited: Reply[None] = Reply()
        # Appends to partitions that were read in earlier steps do not wake this fetch.
        has_moved = _marks(wants) != marks
        if reading.wait(lambda: waited.resolve(None), has_moved=has_moved):
            yield waited
            yield from _read(reading)
        elif has_moved:
            yield from _read(reading)
    rows, whole = reading.results, None
    for part in in_parts(rows, _PART):
        reading.results = part
        response = reading.response()
        if whole is None:
            whole = response
        else:
            _append(whole, response)
        yield
    return whole or reading.response()


def _read(reading: ConsumerFetch) -> Work[tuple[bool, list[CachedPartition], list[int]]]:
    """Read all partitions of the fetch, and return three values.

    They are whether there is enough data to respond, the list of partitions, and each partition's progress marker (see
    `_marks`) at the time it was read.
    """
    is_enough = False
    wants = list(reading.fetch.wants.values())
    marks: list[int] = []
    present: list[tuple[CachedPartition, Data]] = []
    absent: dict[int, list[tuple[CachedPartition, Data]]] = {code: [] for code in _ABSENT}
    reading.begin()
    for part in in_parts(wants, _PART):
        is_enough |= reading.read(part)
        marks += _marks(part)
        for row in reading.results:
            absent.get(row[1].error_code, present).append(row)
        yield
    reading.results = present + [row for code in _ABSENT for row in absent[code]]
    return is_enough, wants, marks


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
