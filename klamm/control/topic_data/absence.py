"""The `recheck` control, which finds the checks for absence that have returned too early.

An application often queues a record, commits its input, and delivers the record afterwards. A test that waits for the
commit and then finds no record passes. The record's timestamp gives this away: it was made before the check.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from klamm.client.offsets import LATEST, list_offsets
from klamm.control.catching_up import scopes
from klamm.control.catching_up.barrier import catch_up
from klamm.control.errors import ControlError, NotYet
from klamm.control.node_context import per_engine
from klamm.control.tracking.ledger import Ledger
from klamm.control.waiting.partitions import partitions_anywhere
from klamm.control.waiting.record_counts import filled_twins, hint_at_other_topic
from klamm.kproto.errors import KafkaError
from klamm.system.humanize import counted

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from klamm.control import results
    from klamm.control.call import ControlCall
    from klamm.control.node_context import NodeContext
    from klamm.control.tracking.ledger import AbsenceCheck
    from klamm.kproto.request import TopicPartition
    from klamm.runtime.steps import Work

_BEFORE_RESET_S: Final = 5
"""The time for all checks before a reset. A cluster that a test has left broken must not hold up the next one."""
_LAST_STEP_S: Final = 1
_KEPT_MS: Final = 10_000
"""How long a check is repeated at the end of later tests too. An application that several tests share is not stopped,
so its queue is delivered in its own time."""
_COMPARED_MAX: Final = 1000
_LONG_POLL_MAX_MS: Final = 10_000
"""How long before a check a fetch may have arrived that returns a later record. Clients wait 500 ms by default."""


async def recheck(call: ControlCall, *, topic: str | None) -> results.Rechecked:
    result: results.Rechecked = {"checks": 0, "too_early": 0}
    cluster, ledger = call.cluster, call.cluster.singleton(Ledger)
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(call.timeout_s + _LAST_STEP_S):
            for check in ledger.take_checks(topic):
                attempt = cluster.new_call(0)
                with contextlib.suppress(ControlError, KafkaError, NotYet):  # a broker or the request log is missing
                    await _repeat(attempt, check)
                    result["checks"] += not check.is_repeated
                    result["too_early"] += bool(attempt.hints)
                    call.hints += [text for text in attempt.hints if text not in call.hints]
                    if not attempt.hints and cluster.clock.time_ms() - check.time_ms < _KEPT_MS:
                        ledger.add_check(check._replace(is_repeated=True))
    return result


async def recheck_before_reset(call: ControlCall) -> None:
    """Repeat all checks for a reset or restore, which gets the hints and keeps its own time."""
    own = call.cluster.new_call(_BEFORE_RESET_S)
    call.extend(_BEFORE_RESET_S + _LAST_STEP_S)
    await recheck(own, topic=None)
    call.extend(-own.remaining_ms / 1000 - _LAST_STEP_S)
    call.hints += own.hints


async def _repeat(call: ControlCall, check: AbsenceCheck) -> None:
    is_before_reset = check.test_began_ms is None
    if is_before_reset and not check.topic_id and not await partitions_anywhere(call, [check.topic]):
        await hint_at_other_topic(call, check.topic)
        return
    is_unchanged = is_before_reset and await call.run_on_any_broker(_has_same_ends, check.positions)
    arrived = [] if is_unchanged else await _arrived_since(call, check)
    if missed := missed_records(check, arrived):
        if not is_before_reset or not await _are_expected(call, check, arrived):
            call.hints.append(_explanation(check, missed))
    elif is_before_reset and not arrived and not any(check.positions.values()):
        await _hint_at_automatic_twin(call, check.topic)


def _has_same_ends(context: NodeContext, positions: Mapping[TopicPartition, int]) -> Work[bool]:
    """Return whether the leaders have appended nothing to these partitions, which is the usual and quick case."""
    ends = yield from context.retrying_for(0).run(list_offsets(positions, LATEST, is_replicated=False))
    return bool(positions) and all(end.offset == positions[partition] for partition, end in ends.items())


async def _arrived_since(call: ControlCall, check: AbsenceCheck) -> list[results.Record]:
    from klamm.control.topic_data.records import records_after

    if not call.cluster.unavailable_ids:  # catching up could wait for an election, and the test is over
        await catch_up(call, scopes.of_topic(check.topic, check.partition))
    return await call.run_on_any_broker(records_after, check)


def missed_records(check: AbsenceCheck, arrived: Sequence[results.Record]) -> list[results.Record]:
    """Return the records that would have failed a check if it had waited for them, among those that came after it."""
    # A newer record may answer something that the test did afterwards, such as an HTTP request.
    missed = [record for record in arrived if record.timestamp < check.time_ms]
    if check.test_began_ms is not None:  # the next test may use old event times
        missed = [record for record in missed if record.timestamp >= check.test_began_ms]
    return missed if check.found + len(missed) > check.most else []


async def _are_expected(call: ControlCall, check: AbsenceCheck, arrived: Sequence[results.Record]) -> bool:
    """Return whether the test seems to expect the records that have arrived after its check.

    It does if anyone has read one of them, for example because the test was only polling. It also does if a client has
    written new input and another has fetched it, because an application can copy the timestamp of its input.
    """
    from klamm.control.requests.deliveries import deliveries_since, logged

    if any(map(call.cluster.singleton(Ledger).has_returned, arrived)):
        return True
    offsets = {((record.topic, record.partition), record.offset) for record in arrived[:_COMPARED_MAX]}
    for request in (await logged(call, "Produce", check.time_ms))[:_COMPARED_MAX]:
        offsets.update(((row.topic, row.partition), row.offset) for row in request.content.batches if row.offset >= 0)
    firsts = dict(sorted(offsets, reverse=True))
    deliveries = await deliveries_since(call, check.time_ms - _LONG_POLL_MAX_MS)
    return any(
        each.partition in firsts and each.may_include(each.partition, firsts[each.partition]) for each in deliveries
    )


async def _hint_at_automatic_twin(call: ControlCall, topic: str) -> None:
    """Give a hint if a client has filled a topic of nearly the same name, which nobody has created on purpose."""
    ledger = call.cluster.singleton(Ledger)
    known = {name for (name, _), offset in ledger.read_to.items() if offset} | {name for name, _ in ledger.inputs}
    known.update(name for name, _, _ in ledger.matched)
    automatic = set[str]().union(*await call.run_on_brokers(_automatic_names))
    if twins := await filled_twins(call, topic, automatic - known):
        call.hints.append(
            f"the test has checked the empty topic {topic}, but a client has created {twins[0]} by writing to it, and "
            "the test has not read that. Check the name in the test and in the application"
        )


@per_engine(lambda _: set[str])  # Kafka does not tell how a topic was created
def _automatic_names(context: NodeContext) -> set[str]:
    return set(context.broker.topics.automatic)


def _explanation(check: AbsenceCheck, missed: Sequence[results.Record]) -> str:
    first = missed[0]
    kind = "record" if check.where is None else "matching record"
    whose = "an earlier test's" if check.is_repeated else "the"
    when = "afterwards" if check.test_began_ms is None else "after the reset"
    order = "" if check.where is None else "first "
    return (
        f"{check.control}: {whose} check that topic {check.topic} has {_at_most(check.most, kind)} has returned "
        f"too early. {counted(len(missed), kind)} with an earlier timestamp arrived {when}; offset {first.offset} in "
        f"{first.topic}-{first.partition} has the value {first.value!r:.100}. To fail on late records, {order}hold the "
        "topic's count with wait, max_records and during"
    )


def _at_most(count: int, kind: str) -> str:
    return f"at most {counted(count, kind)}" if count else f"no {kind}"
