"""The waits that count a topic's records: for at least `records`, and for at most `max_records`."""

from __future__ import annotations

from collections.abc import Mapping

from klamm.client.routing import find_topic
from klamm.control import results
from klamm.control.call import ControlCall
from klamm.control.catching_up import scopes
from klamm.control.catching_up.barrier import catch_up
from klamm.control.errors import BAD_ARGUMENT, CONFLICT, NOT_FOUND, ControlError, NotYet
from klamm.control.names import are_siblings, is_clear_typo, misspelling_of, partition_names
from klamm.control.node_context import NodeContext
from klamm.control.waiting.counting import committed_reader, count_records, held_back
from klamm.control.waiting.partitions import awaited_partitions, partitions_anywhere, topic_names
from klamm.kproto.request import TopicPartition
from klamm.metadata.controller.topic_names import invalid_name_reason
from klamm.runtime.steps import Work
from klamm.tuples import NamedTuple


class _Counted(NamedTuple):
    """The progress of counting a topic's records, kept between attempts."""

    topic_id: bytes = b""
    positions: Mapping[TopicPartition, int] = {}
    records: int = 0


async def wait_for_records(call: ControlCall, topic: str, index: int | None, count: int) -> results.RecordCount:
    so_far = _Counted()

    async def attempt() -> results.RecordCount:
        nonlocal so_far
        so_far = await call.run_on_any_broker(_count, topic, index, so_far)
        state: results.RecordCount = {"topic": topic, "records": so_far.records}
        if so_far.records < count:
            place = f"topic {topic}" if index is None else f"partition {topic}-{index}"
            reason = f"{place} has {so_far.records} of {count} committed records"
            reason += await call.run_on_any_broker(held_back, list(so_far.positions))
            raise NotYet(reason, state)
        return state

    return await call.retry(attempt)


async def check_max_records(
    call: ControlCall, topic: str, index: int | None, least: int, most: int
) -> results.RecordCount:
    """Wait for `least` records, and raise ControlError if there are more than `most`."""
    if least > most:
        raise ControlError(BAD_ARGUMENT, f"records={least} contradicts max_records={most}")
    if reason := invalid_name_reason(topic):
        raise ControlError(BAD_ARGUMENT, f"max_records needs the name of one topic. {reason}")
    unreplicated = await catch_up(call, scopes.of_topic(topic, index))
    existing = await call.retry(lambda: partitions_anywhere(call, [topic]))
    if existing and index is not None and (topic, index) not in existing:
        raise ControlError(NOT_FOUND, f"topic {topic} has no partition {index}")
    if least == 0 and not existing:
        names = await call.run_on_any_broker(topic_names)
        clear_typos = (name for name in names if is_clear_typo(topic, name) and not are_siblings(topic, name))
        if meant := misspelling_of(topic, names) or next(clear_typos, None):
            call.warnings.append(f"wait: topic {topic} is empty only because it does not exist; did you mean {meant}?")
        return {"topic": topic, "records": 0}
    state = await wait_for_records(call, topic, index, least)
    if state["records"] > most:
        raise ControlError(CONFLICT, f"max_records is {most}, but topic {topic} has {state['records']}", state)
    partitions = await call.retry(lambda: call.run_on_any_broker(awaited_partitions, topic, index))
    if hidden := await call.run_on_any_broker(held_back, partitions):
        call.warnings.append(f"wait: topic {topic} may have more than {most} records{hidden}")
    elif unreplicated:
        reason = f"a follower that is down or cut off holds back records in {partition_names(unreplicated)}"
        call.warnings.append(f"wait: topic {topic} may have more than {most} records; {reason}")
    return state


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
