"""The `recheck` control, which finds the checks for absence that have returned too early.

An application often queues a record, commits its input, and delivers the record afterwards. A test that waits for the
commit and then finds no record passes. The record's timestamp gives this away: it was made before the check.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from klamm.client.offsets import LATEST, list_offsets
from klamm.control.catching_up import finders
from klamm.control.catching_up.barrier import catch_up
from klamm.control.errors import ControlError, NotYet
from klamm.control.node_context import per_engine
from klamm.control.tracking.ledger import Ledger, Stage
from klamm.control.waiting.partitions import partitions_anywhere
from klamm.control.waiting.record_counts import filled_twins, hint_at_other_topic
from klamm.findings import Kind
from klamm.kproto.errors import KafkaError
from klamm.system.humanize import counted

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from klamm.control import results
    from klamm.control.call import ControlCall
    from klamm.control.node_context import NodeContext
    from klamm.control.tracking.ledger import AbsenceCheck
    from klamm.kproto.request import TopicPartition
    from klamm.observations.reader import BatchRow
    from klamm.runtime.steps import Work

_BEFORE_RESET_S: Final = 5
"""The time for all checks before a reset. A cluster that a test has left broken must not hold up the next one."""
_LAST_STEP_S: Final = 1
_COMPARED_MAX: Final = 1000
_LONG_POLL_MAX_MS: Final = 10_000
"""How long before a check a fetch may have arrived that returns a later record. Clients wait 500 ms by default."""


async def recheck(
    call: ControlCall, *, topic: str | None, forgets: bool = False, has_matched: bool = False
) -> results.Rechecked:
    """Repeat the checks. With `forgets` they end here, so that a failed test's checks cannot fail a later one.

    `has_matched` repeats nothing. It says that the test's last predicate has found a record, and so was no such check.
    """
    ledger = call.cluster.singleton(Ledger)
    if has_matched:
        ledger.withdraw_last_check(topic)
        return {"checks": 0, "too_early": 0}
    # An application that several tests share is not stopped, and delivers its queue in its own time. So a check is
    # repeated once more, for a later test. That has not begun if a fixture has only just reset the cluster.
    kept = (Stage.TEST_RUNS, Stage.AFTER_RESET) if ledger.is_unused_since_reset else (Stage.TEST_RUNS,)
    return await _repeat_all(call, ledger.take_checks(topic), kept=() if forgets else kept)


async def recheck_before_reset(call: ControlCall) -> None:
    """Repeat all checks for a reset or restore, which gets the hints and keeps its own time."""
    own = call.cluster.new_call(_BEFORE_RESET_S)
    call.extend(_BEFORE_RESET_S + _LAST_STEP_S)
    await _repeat_all(own, call.cluster.singleton(Ledger).take_checks(None), kept=(Stage.TEST_RUNS, Stage.REPEATED))
    call.extend(-own.remaining_ms / 1000 - _LAST_STEP_S)
    call.findings += own.findings


async def _repeat_all(call: ControlCall, checks: list[AbsenceCheck], kept: tuple[Stage, ...]) -> results.Rechecked:
    """Repeat checks, and keep those that pass again and are in one of the stages `kept`."""
    result: results.Rechecked = {"checks": 0, "too_early": 0}
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(call.timeout_s + _LAST_STEP_S):
            for check in checks:
                attempt = call.cluster.new_call(0)
                with contextlib.suppress(ControlError, KafkaError, NotYet):  # a broker or the request log is missing
                    await _repeat(attempt, check)
                    result["checks"] += check.stage is Stage.TEST_RUNS
                    early = [each for each in attempt.findings if each.kind is not Kind.STALE_RESULT]
                    result["too_early"] += bool(early)
                    call.findings += early
                    if not early and check.stage in kept:
                        stage = Stage.REPEATED if check.stage is Stage.TEST_RUNS else check.stage
                        call.cluster.singleton(Ledger).add_check(check._replace(stage=stage))
    return result


async def _repeat(call: ControlCall, check: AbsenceCheck) -> None:
    if check.stage is Stage.AFTER_RESET:
        await _repeat_after_reset(call, check)
        return
    if not check.topic_id and not await partitions_anywhere(call, [check.topic]):
        await hint_at_other_topic(call, check.topic)
        return
    is_unchanged = await call.run_on_any_broker(_has_same_ends, check.positions)
    arrived = [] if is_unchanged else await _arrived_since(call, check)
    if missed := missed_records(check, arrived):
        if not await _are_expected(call, check, arrived, await _batches_since(call, check.time_ms)):
            call.add_finding(Kind.EARLY_CHECK, _explanation(check, missed))
    elif not arrived and not any(check.positions.values()):
        await _hint_at_automatic_twin(call, check.topic)


async def _repeat_after_reset(call: ControlCall, check: AbsenceCheck) -> None:
    from klamm.control.topic_data.records import records_created_during_test

    missed = missed_records(check, await call.run_on_any_broker(records_created_during_test, check))
    if not missed or await _are_expected(call, check, missed, ()):
        return
    # The next test can have written input with an old timestamp, which its application copies.
    batches = await _batches_since(call, check.time_ms)
    if not any(batch.topic != check.topic and batch.timestamp_ms < check.time_ms for batch in batches):
        call.add_finding(Kind.EARLY_CHECK, _explanation(check, missed))


def _has_same_ends(context: NodeContext, positions: Mapping[TopicPartition, int]) -> Work[bool]:
    """Return whether the leaders have appended nothing to these partitions, which is the usual and quick case."""
    ends = yield from context.retrying_for(0).run(list_offsets(positions, LATEST, is_replicated=False))
    return bool(positions) and all(end.offset == positions[partition] for partition, end in ends.items())


async def _arrived_since(call: ControlCall, check: AbsenceCheck) -> list[results.Record]:
    from klamm.control.topic_data.records import records_after

    if not call.cluster.unavailable_ids:  # catching up could wait for an election, and the test is over
        await catch_up(call, finders.of_topic(check.topic, check.partition))
    return await call.run_on_any_broker(records_after, check)


async def _batches_since(call: ControlCall, since_ms: int) -> list[BatchRow]:
    """Return the first batches that clients have written since a time."""
    from klamm.control.requests.deliveries import logged

    requests = (await logged(call, "Produce", since_ms))[:_COMPARED_MAX]
    return [batch for request in requests for batch in request.content.batches if batch.offset >= 0]


def missed_records(check: AbsenceCheck, arrived: Sequence[results.Record]) -> list[results.Record]:
    """Return the records that would have failed a check if it had waited for them, among those that came after it."""
    # A newer record may answer something that the test did afterwards, such as an HTTP request.
    missed = [record for record in arrived if record.timestamp < check.time_ms]
    if check.stage is not Stage.TEST_RUNS:  # the next test may use old event times
        missed = [record for record in missed if record.timestamp >= check.test_began_ms]
    return missed if check.found + len(missed) > check.most else []


async def _are_expected(
    call: ControlCall, check: AbsenceCheck, arrived: Sequence[results.Record], batches: Sequence[BatchRow]
) -> bool:
    """Return whether the test seems to expect the records that have arrived after its check.

    It does if anyone has read one of them, for example because the test was only polling. It also does if a client has
    written new input, among `batches`, and another has fetched it: an application can copy the timestamp of its input.
    """
    from klamm.control.requests.deliveries import deliveries_since

    if any(map(call.cluster.singleton(Ledger).has_returned, arrived)):
        return True
    offsets = {((record.topic, record.partition), record.offset) for record in arrived[:_COMPARED_MAX]}
    offsets.update(((batch.topic, batch.partition), batch.offset) for batch in batches)
    firsts = dict(sorted(offsets, reverse=True))
    deliveries = await deliveries_since(call, check.time_ms - _LONG_POLL_MAX_MS)
    return any(
        each.partition in firsts and each.may_include(each.partition, firsts[each.partition]) for each in deliveries
    )


async def _hint_at_automatic_twin(call: ControlCall, topic: str) -> None:
    """Give a hint if a client has filled a topic of nearly the same name, which nobody has created on purpose."""
    automatic = set[str]().union(*await call.run_on_brokers(_automatic_names))
    twins = await filled_twins(call, topic, automatic - call.cluster.singleton(Ledger).used_topics)
    if not twins:
        return
    from klamm.control.requests.deliveries import deliveries_since

    fetched = {name for name, _ in (each.partition for each in await deliveries_since(call))}
    if unread := [name for name in twins if name not in fetched]:
        call.add_finding(
            Kind.RELATED_TOPIC,
            f"the test has checked the empty topic {topic}, but a client has created {unread[0]} by writing to it, and "
            "nobody has read that. Check the name in the test and in the application",
        )


@per_engine(lambda _: set[str])  # Kafka does not tell how a topic was created
def _automatic_names(context: NodeContext) -> set[str]:
    return set(context.broker.topics.automatic)


def _explanation(check: AbsenceCheck, missed: Sequence[results.Record]) -> str:
    first = missed[0]
    kind = "record" if check.where is None else "matching record"
    claim = f"that topic {check.topic} has {_at_most(check.most, kind)}"
    if check.has_predicate:
        claim = f"of topic {check.topic} with a predicate and count=0"
    which = "the" if check.stage is Stage.TEST_RUNS else "an earlier"
    when = "after the reset" if check.stage is Stage.AFTER_RESET else "afterwards"
    order = "" if check.where is None and not check.has_predicate else "first "
    return (
        f"{check.control}: {which} check {claim} has returned "
        f"too early. {counted(len(missed), kind)} with an earlier timestamp arrived {when}; offset {first.offset} in "
        f"{first.topic}-{first.partition} has the value {first.value!r:.100}. To fail on late records, {order}hold the "
        "topic's count with wait, max_records and during"
    )


def _at_most(count: int, kind: str) -> str:
    return f"at most {counted(count, kind)}" if count else f"no {kind}"
