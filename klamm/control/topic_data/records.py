"""The `records` control, which lists a topic's records and can wait for them."""

from __future__ import annotations

import asyncio
import contextlib
from collections import defaultdict
from collections.abc import Mapping, Sequence
from itertools import groupby
from operator import attrgetter
from typing import TYPE_CHECKING, Any, Final

from klamm.client.reading import BULK_STEP, Reader
from klamm.client.routing import find_topic
from klamm.control.call import ControlCall
from klamm.control.catching_up import finders
from klamm.control.catching_up.barrier import catch_up
from klamm.control.errors import BAD_ARGUMENT, NOT_FOUND, ControlError, NotYet
from klamm.control.node_context import NodeContext
from klamm.control.record_decoding import as_results, decoded, optional_schemas, schemas_of
from klamm.control.results import Record, RecordPage
from klamm.control.topic_data.topics import existing_partitions
from klamm.control.tracking.ledger import add_returned
from klamm.control.waiting.counting import committed_reader, held_back
from klamm.control.waiting.lag import hidden_records
from klamm.findings import Finding, Kind
from klamm.kproto.errors import KafkaError
from klamm.kproto.request import TopicPartition
from klamm.runtime.steps import Work
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.control.declarations import Decoding
    from klamm.control.filter_facts import FilterFacts
    from klamm.control.record_filter import BlindSpots, Matcher
    from klamm.schemas.lookup import Schemas
    from klamm.schemas.record_json import DecodedRecord

_SURVEY_S: Final = 1.0
"""How long after the deadline the facts about an empty result may be gathered."""
_LATE_MAX: Final = 500
"""How many offsets of a partition are read to repeat a check. A queued record is among the first, and more is slow."""
_CURSORS_MAX: Final = 100
"""The last cursor of a wait is never used, so the oldest ones are dropped. A wait that loses its own reads anew."""


class _Query(NamedTuple):
    topic: str
    partition: int | None
    decode: Decoding
    where: Mapping[str, Any] | None
    is_recheck: bool = False


class _Progress(NamedTuple):
    """How far a topic has been read. `last` is the last record read, whether or not it matches."""

    topic_id: bytes = b""
    positions: Mapping[TopicPartition, int] = {}
    total: int = 0
    last: Record | None = None
    blind: BlindSpots | None = None


class _Cursor(NamedTuple):
    """How far a page has read, and when its wait began. The first page that is read after the deadline `is_last`."""

    progress: _Progress
    began_ms: float
    is_last: bool = False


class _Cursors:
    """The cursors of the latest pages, by id."""

    def __init__(self) -> None:
        self._kept: dict[int, _Cursor] = {}
        self._last_id = 0

    def resume(self, call: ControlCall, cursor_id: int | None) -> _Cursor:
        """Return a cursor, and shorten the call by the time since its wait began."""
        now_ms = call.cluster.clock.monotonic_ms()
        cursor = self._kept.pop(cursor_id or 0, _Cursor(_Progress(), now_ms))
        call.extend(-min((now_ms - cursor.began_ms) / 1000, call.timeout_s))
        return cursor

    def keep(self, cursor: _Cursor) -> int:
        self._last_id += 1
        self._kept[self._last_id] = cursor
        if len(self._kept) > _CURSORS_MAX:
            del self._kept[next(iter(self._kept))]
        return self._last_id


async def records(
    call: ControlCall,
    *,
    topic: str,
    partition: int | None,
    decode: Decoding,
    count: int | None,
    where: Mapping[str, Any] | None,
    cursor: int | None = None,
    matched: int = 0,
) -> list[Record] | list[DecodedRecord] | RecordPage:
    """List the records, or with `cursor` only the next page of them.

    A predicate runs in the test, which asks for pages until it has accepted `count` records. It passes 0 or the last
    page's `cursor`, and how many records it has `matched`. All pages share one timeout.
    """
    wanted = int(where is not None or cursor is not None) if count is None else count
    partition = _only_partition(partition, where or {})
    query, matching = _Query(topic, partition, decode, where), dict[int, list[Any]]()
    before, began_ms, has_ended = call.cluster.singleton(_Cursors).resume(call, cursor)
    progress, is_last = before, call.remaining_ms <= 0

    async def attempt() -> list[Any]:
        nonlocal progress, matched
        try:
            later, rows = (progress, {}) if has_ended else await call.run_on_any_broker(_read, query, progress)
        except ControlError as error:  # the application may still create the topic
            raise NotYet(error.message) if wanted and error.status == NOT_FOUND else error from None
        if later.topic_id != progress.topic_id:
            matching.clear()
            matched = 0
        progress = later
        for index, of_partition in rows.items():
            matching.setdefault(index, []).extend(of_partition)
        total = sum(map(len, matching.values())) if cursor is None else matched
        if total < wanted and not (cursor is not None and matching):
            is_filtered = where is not None or cursor is not None
            reason = _shortage(topic, total, wanted, progress if is_filtered else None)
            reason += await call.run_on_any_broker(held_back, list(progress.positions))
            raise NotYet(reason, {"topic": topic, "records": total})
        if not wanted and not matching:  # the test asserts that there is none
            await hidden_records(call, progress.positions)
        return [row for _, of_partition in sorted(matching.items()) for row in of_partition]

    if cursor:
        call.findings.clear()  # the first page has had those about the arguments
    else:
        await catch_up(call, finders.of_topic(topic, partition))
    try:
        found = await call.retry(attempt)
    except TimeoutError:
        miss = await _doubt_about_misses(call, query, progress, has_found=bool(cursor) or any(matching.values()))
        if miss is not None and call.missing is not None:
            call.missing = NotYet(f"{call.missing.reason}; {miss.text}", call.missing.saw)
        raise
    add_returned(call.cluster, topic, found, progress.positions if where is None else None)
    if where is not None:
        from klamm.control.record_filter import doubt_about

        if doubt := doubt_about(where):
            call.add_finding(Kind.DOUBTFUL_FILTER, f"records: {doubt}")
        # A wait that has ended has what it wanted, so a poison pill beside those records deserves no warning.
        if not wanted and (miss := await _doubt_about_misses(call, query, progress, has_found=bool(found))):
            call.add_finding(miss.kind, f"records: {miss.text}")
    if cursor is None:
        return found
    cursor = call.cluster.singleton(_Cursors).keep(_Cursor(progress, began_ms, is_last))
    return RecordPage(found, cursor, is_first=progress.topic_id != before.topic_id)


def _only_partition(partition: int | None, where: Mapping[str, Any]) -> int | None:
    if partition not in (None, where.get("partition", partition)):
        raise ControlError(BAD_ARGUMENT, f"no record is in both partition {partition} and {where['partition']}")
    return where.get("partition") if partition is None else partition


async def _doubt_about_misses(
    call: ControlCall, query: _Query, progress: _Progress, *, has_found: bool
) -> Finding | None:
    if not query.where or progress.blind is None:
        return None
    from klamm.control.filter_doubts import doubt_about_misses
    from klamm.control.filter_facts import FilterFacts

    facts = None if has_found else FilterFacts([], {})
    if not has_found:
        # The search itself has succeeded, so it must not fail because a broker stops now, or the topic is large.
        with contextlib.suppress(KafkaError, ControlError, TimeoutError):
            async with asyncio.timeout(call.remaining_ms / 1000 + _SURVEY_S):
                facts = await call.run_on_any_broker(_survey, query, progress)
    return doubt_about_misses(query.where, query.topic, progress.total, progress.blind, facts)


def _survey(context: NodeContext, query: _Query, progress: _Progress) -> Work[FilterFacts]:
    """Gather the facts about the records that the filter has been compared with."""
    from klamm.control.filter_survey import Survey

    assert query.where is not None
    survey = Survey(optional_schemas(context), query.topic, query.where)
    reader = Reader(dict.fromkeys(progress.positions, 0), progress.positions, is_committed=True, step=BULK_STEP)
    while survey.needs_more and not reader.is_done:
        yield from survey.add(as_results((yield from context.run(reader.read(1)))))
        yield
    return (yield from survey.facts())


def _shortage(topic: str, count: int, wanted: int, filtered: _Progress | None) -> str:
    """Say that a topic has too few records. With a filter, `filtered` says what has been compared with it."""
    if filtered is None:
        return f"topic {topic} has {count} of {wanted} committed records"
    total, last = filtered.total, filtered.last
    example = ""
    if last is not None:
        example = f"; the last one has the key {_quoted(last.key):.80} and the value {_quoted(last.value):.200}"
    if last is not None and last.headers:
        example += f", with the headers {', '.join(name for name, _ in last.headers):.200}"
    return f"topic {topic} has {count} of {wanted} matching records, among {total} committed records{example}"


def _quoted(data: bytes | None) -> str:
    return "null" if data is None else repr(data[:1000].decode(errors="backslashreplace"))


def records_after(
    context: NodeContext, topic: str, index: int | None, topic_id: bytes, positions: Mapping[TopicPartition, int]
) -> Work[list[DecodedRecord]]:
    """Return the first records that follow `positions`, with their producers' timestamps. This waits for no leader."""
    query = _Query(topic, index, "json", None, is_recheck=True)
    _, rows = yield from _read(context.retrying_for(0), query, _Progress(topic_id, positions))
    return [record for _, of_partition in sorted(rows.items()) for record in of_partition]


def _read(context: NodeContext, query: _Query, before: _Progress) -> Work[tuple[_Progress, dict[int, list[Any]]]]:
    """Read the records that follow `before`. Returns the new progress, and the matching records by partition."""
    is_decoded = bool(query.decode or query.where)
    has_schemas = query.decode is True or (is_decoded and "registry" in context.services)
    schemas = schemas_of(context) if has_schemas else None
    partitions = yield from existing_partitions(context, query.topic, query.partition)
    topic_id = (yield from context.run(find_topic(query.topic))).topic_id
    _, positions, count, last, blind = before if topic_id == before.topic_id else _Progress()
    starts = {each: positions.get(each, 0) for each in partitions}
    reader = yield from context.run(committed_reader(starts, BULK_STEP, _LATE_MAX if query.is_recheck else None))
    reader.has_producer_times = query.is_recheck
    matcher = None
    if query.where:
        from klamm.control.record_filter import BlindSpots, Matcher

        matcher = Matcher(schemas, query.where, blind or BlindSpots())
    rows = defaultdict[int, list[Any]](list)
    while not reader.is_done:
        read = as_results((yield from context.run(reader.read(1))))
        if read:
            count += len(read)
            last = read[-1]
        selected = (yield from _selected(schemas, matcher, query.decode, read)) if is_decoded else read
        for partition, of_partition in groupby(selected, attrgetter("partition")):
            rows[partition].extend(of_partition)
        yield
    if matcher is not None:
        blind = matcher.blind
    return _Progress(topic_id, reader.positions, count, last, blind), rows


def _selected(
    schemas: Schemas | None, matcher: Matcher | None, decode: Decoding, records: list[Record]
) -> Work[Sequence[Record | DecodedRecord]]:
    """Return the matching records, in the form that `decode` asks for."""
    from klamm.schemas.lookup import NoSchemaError

    try:
        if matcher is not None:
            records = yield from matcher.matching(records)
        return (yield from decoded(schemas, decode, records)) if decode else records
    except NoSchemaError as error:
        raise NotYet(f"the Schema Registry is not available: {error}") from None
