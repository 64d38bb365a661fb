"""The waits that count a topic's records: for at least `records`, and for at most `max_records`."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from operator import attrgetter
from typing import TYPE_CHECKING, Final

from klamm.client.completeness import partition_names
from klamm.client.reading import Reader
from klamm.client.routing import find_topic
from klamm.control import results
from klamm.control.call import ControlCall
from klamm.control.catching_up import finders
from klamm.control.catching_up.barrier import catch_up
from klamm.control.errors import BAD_ARGUMENT, CONFLICT, NOT_FOUND, ControlError, NotYet
from klamm.control.existence import topic_names
from klamm.control.names import are_same_dead_letters, are_siblings, is_clear_typo, misspelling_of
from klamm.control.node_context import NodeContext
from klamm.control.record_decoding import as_results, decoded, optional_schemas
from klamm.control.scopes import AbsenceCheck
from klamm.control.tracking.consumers import reads_of
from klamm.control.tracking.ledger import Ledger, inputs_of, keep_check
from klamm.control.waiting.counting import committed_reader, count_records, held_back
from klamm.control.waiting.holding import hold
from klamm.control.waiting.lag import hidden_records
from klamm.control.waiting.partitions import awaited_partitions, partitions_anywhere, partitions_with_records
from klamm.findings import Kind
from klamm.kproto.errors import KafkaError
from klamm.kproto.request import TopicPartition
from klamm.metadata.controller.topic_names import invalid_name_reason
from klamm.runtime.steps import Work
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.schemas.record_json import DecodedRecord

_SHOWN_OFFSETS: Final = 50


class _Limits(NamedTuple):
    topic: str
    partition: int | None
    least: int
    most: int


class _Counted(NamedTuple):
    """The progress of counting a topic's records, kept between attempts. `topic_id` is empty for a missing topic."""

    topic_id: bytes = b""
    positions: Mapping[TopicPartition, int] = {}
    records: int = 0


async def wait_for_records(call: ControlCall, topic: str, index: int | None, count: int) -> results.RecordCount:
    return {"topic": topic, "records": (await _await_count(call, topic, index, count, _Counted())).records}


async def _await_count(call: ControlCall, topic: str, index: int | None, count: int, so_far: _Counted) -> _Counted:
    async def attempt() -> None:
        nonlocal so_far
        so_far = await call.run_on_any_broker(_count, topic, index, so_far)
        if so_far.records < count:
            place = f"topic {topic}" if index is None else f"partition {topic}-{index}"
            reason = f"{place} has {so_far.records} of {count} committed records"
            reason += await call.run_on_any_broker(held_back, list(so_far.positions))
            raise NotYet(reason, {"topic": topic, "records": so_far.records})

    await call.retry(attempt)
    call.cluster.singleton(Ledger).add_counted(so_far.positions)
    return so_far


async def check_max_records(
    call: ControlCall, topic: str, index: int | None, least: int, most: int, during_ms: int | None
) -> results.RecordCount:
    """Wait for `least` records, and raise ControlError if there are more than `most`, now or within `during_ms`."""
    if least > most:
        raise ControlError(BAD_ARGUMENT, f"records={least} contradicts max_records={most}")
    if reason := invalid_name_reason(topic):
        raise ControlError(BAD_ARGUMENT, f"max_records needs the name of one topic. {reason}")
    limits, counted = _Limits(topic, index, least, most), _Counted()

    async def count(counting: ControlCall) -> None:
        nonlocal counted
        counted = await _count_within(counting, limits, counted)

    async def count_all() -> dict[TopicPartition, int]:
        await count(call)
        return await hidden_records(call, counted.positions) if counted.topic_id else {}

    precedes_input = False
    if during_ms:
        await count(call)
        await hold(call, during_ms, count)
        precedes_input = await _is_input_unread(call, topic)
    if unreplicated := await catch_up(call, finders.of_topic(topic, index)):
        reason = f"a follower that is down or cut off holds back records in {partition_names(unreplicated)}"
        call.add_finding(Kind.STALE_RESULT, f"wait: topic {topic} may have more than {most} records; {reason}")
    stored = await call.retry(count_all)  # what an open transaction has written so far is not late
    if not counted.topic_id:
        await find_mistyped_topic(call, topic)
    if not unreplicated:
        positions = {**counted.positions, **stored}
        keep_check(call, AbsenceCheck(topic, index, most, counted.records, counted.topic_id, positions, precedes_input))
    return {"topic": topic, "records": counted.records}


async def _is_input_unread(call: ControlCall, topic: str) -> bool:
    firsts = {key: offsets.start for key, offsets in inputs_of(call).items() if key[0] != topic}
    return bool(firsts) and (reads := await reads_of(call.cluster)).is_complete and not reads.reaching(firsts)


async def _count_within(call: ControlCall, limits: _Limits, so_far: _Counted) -> _Counted:
    """Wait for the least number of records. Raises ControlError if there are too many. A missing topic has none."""
    topic, index, least, most = limits
    existing = await call.retry(lambda: partitions_anywhere(call, [topic]))
    if existing and index is not None and (topic, index) not in existing:
        raise ControlError(NOT_FOUND, f"topic {topic} has no partition {index}")
    if least == 0 and not existing:
        return _Counted()
    counted = await _await_count(call, topic, index, least, so_far)
    if counted.records > most:
        message = f"max_records is {most}, but topic {topic} has {counted.records}"
        message += await _surplus(call, limits, counted)
        raise ControlError(CONFLICT, message, {"topic": topic, "records": counted.records})
    return counted


async def _surplus(call: ControlCall, limits: _Limits, counted: _Counted) -> str:
    """Return the end of a failure's message, which lists the newest records. A dead letter's header has its cause."""
    from klamm.control.record_lines import listing

    try:
        records = await call.run_on_any_broker(_newest, counted.positions, counted.records - limits.most)
    except (KafkaError, ValueError):  # the failure matters more than its details, which need the registry too
        return ""
    return "\n" + listing("the newest", records)


def _newest(context: NodeContext, ends: Mapping[TopicPartition, int], count: int) -> Work[list[DecodedRecord]]:
    reader = Reader({key: max(end - _SHOWN_OFFSETS, 0) for key, end in ends.items()}, ends, is_committed=True)
    records: list[results.Record] = []
    while not reader.is_done:
        records += as_results((yield from context.run(reader.read(1))))
        yield
    newest = sorted(records, key=attrgetter("timestamp"))[-min(count, _SHOWN_OFFSETS) :]
    return (yield from decoded(optional_schemas(context), "json", newest))


async def find_mistyped_topic(call: ControlCall, topic: str) -> None:
    """Find out whether a check of a missing topic could never fail, because the test means another topic.

    That is so if the name is a clear typo, or if a topic with nearly this name has records, as "a.DLT" for "a-dlq".
    """
    names = await call.run_on_any_broker(topic_names)
    meant = [name for name in names if is_clear_typo(topic, name) and not are_siblings(topic, name)]
    meant = meant or [f"{name}, which has records" for name in await filled_twins(call, topic, names)]
    if meant:
        text = f"topic {topic} is empty only because it does not exist; did you mean {meant[0]}? If not, create {topic}"
        call.add_finding(Kind.MISTYPED_TOPIC, text)


async def filled_twins(call: ControlCall, topic: str, candidates: Iterable[str]) -> list[str]:
    """Return the `candidates` that have records, and nearly the name of `topic`."""
    others = set(candidates) - {topic}
    meant = misspelling_of(topic, others)
    similar = [name for name in others if name == meant or are_same_dead_letters(topic, name)]
    filled = await call.run_on_any_broker(partitions_with_records, similar) if similar else {}
    return sorted({name for name, _ in filled})


def _count(context: NodeContext, topic: str, index: int | None, before: _Counted) -> Work[_Counted]:
    partitions = yield from awaited_partitions(context, topic, index)
    topic_id = (yield from context.run(find_topic(topic))).topic_id
    if topic_id != before.topic_id:
        before = _Counted()
    reader = yield from context.run(
        committed_reader({partition: before.positions.get(partition, 0) for partition in partitions})
    )
    count = yield from context.run(count_records(reader))
    return _Counted(topic_id, reader.positions, before.records + count)
