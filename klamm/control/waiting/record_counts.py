"""The waits that count a topic's records: for at least `records`, and for at most `max_records`."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Mapping

from klamm.client.completeness import partition_names
from klamm.client.routing import find_topic
from klamm.control import results
from klamm.control.call import ControlCall
from klamm.control.catching_up import finders
from klamm.control.catching_up.barrier import catch_up
from klamm.control.errors import BAD_ARGUMENT, CONFLICT, NOT_FOUND, ControlError, NotYet
from klamm.control.existence import topic_names
from klamm.control.names import are_same_dead_letters, are_siblings, is_clear_typo, misspelling_of
from klamm.control.node_context import NodeContext
from klamm.control.scopes import AbsenceCheck
from klamm.control.tracking.ledger import Ledger, keep_check, take_checks
from klamm.control.waiting.counting import committed_reader, count_records, held_back
from klamm.control.waiting.partitions import awaited_partitions, partitions_anywhere, partitions_with_records
from klamm.findings import Kind
from klamm.kproto.request import TopicPartition
from klamm.metadata.controller.topic_names import invalid_name_reason
from klamm.runtime.steps import Work
from klamm.tuples import NamedTuple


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
    if during_ms:
        counted = await _hold(call, limits, during_ms)
    unreplicated = await catch_up(call, finders.of_topic(topic, index))
    counted = await _count_within(call, limits, counted)
    if counted.topic_id:
        has_doubt = await _warn_of_hidden_records(call, limits, list(counted.positions), unreplicated)
    else:
        has_doubt = await _warn_of_typo(call, topic) or await hint_at_other_topic(call, topic)
    if has_doubt:  # one warning for the topic is enough
        take_checks(call.scope.heir, topic)
    else:
        check = AbsenceCheck("wait", topic, index, None, most, counted.records, counted.topic_id, counted.positions)
        keep_check(call, check)
    return {"topic": topic, "records": counted.records}


async def _hold(call: ControlCall, limits: _Limits, during_ms: int) -> _Counted:
    """Wait for the least number of records, and then keep counting until there are too many or the time is over."""
    counted = await _count_within(call, limits, _Counted())
    call.extend(during_ms / 1000)
    holding = call.cluster.new_call(during_ms / 1000)

    async def attempt() -> None:
        nonlocal counted
        counted = await _count_within(holding, limits, counted)
        raise NotYet("the time is not over")

    with contextlib.suppress(TimeoutError):
        await holding.retry(attempt)
    return counted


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
        state = {"topic": topic, "records": counted.records}
        raise ControlError(CONFLICT, f"max_records is {most}, but topic {topic} has {counted.records}", state)
    return counted


async def _warn_of_hidden_records(
    call: ControlCall, limits: _Limits, partitions: list[TopicPartition], unreplicated: set[TopicPartition]
) -> bool:
    reason = await call.run_on_any_broker(held_back, partitions)
    if unreplicated and not reason:
        reason = f"; a follower that is down or cut off holds back records in {partition_names(unreplicated)}"
    if reason:
        call.add_finding(
            Kind.HIDDEN_RECORDS, f"wait: topic {limits.topic} may have more than {limits.most} records{reason}"
        )
    return bool(reason)


async def _warn_of_typo(call: ControlCall, topic: str) -> bool:
    """Warn if a missing topic's name is a typo for an existing one, so that the check could never fail."""
    names = await call.run_on_any_broker(topic_names)
    meant = [name for name in names if is_clear_typo(topic, name) and not are_siblings(topic, name)]
    if not meant and (similar := misspelling_of(topic, names)):  # one other letter can make another word
        meant = await filled_twins(call, topic, [similar])
    if meant:
        call.add_finding(
            Kind.MISTYPED_TOPIC,
            f"wait: topic {topic} is empty only because it does not exist; did you mean {meant[0]}?",
        )
    return bool(meant)


async def hint_at_other_topic(call: ControlCall, topic: str) -> bool:
    """Give a hint if a topic with nearly the name of a missing one has records, as "a.DLT" for "a-dlq"."""
    if not (twins := await filled_twins(call, topic, await call.run_on_any_broker(topic_names))):
        return False
    call.add_finding(
        Kind.RELATED_TOPIC,
        f"wait: topic {topic} is empty only because it does not exist; did you mean {twins[0]}, which has records? "
        f"If not, create {topic}",
    )
    return True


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
