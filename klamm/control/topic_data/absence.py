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
from klamm.control.tracking.consumers import reads_of
from klamm.control.tracking.ledger import Ledger, take_checks
from klamm.control.waiting.partitions import partitions_anywhere
from klamm.control.waiting.record_counts import filled_twins, hint_at_other_topic
from klamm.findings import Finding, Kind
from klamm.kproto.errors import KafkaError
from klamm.system.humanize import counted

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from klamm.control import results
    from klamm.control.call import ControlCall, ControlledCluster
    from klamm.control.node_context import NodeContext
    from klamm.control.scopes import AbsenceCheck, Scope
    from klamm.kproto.request import TopicPartition
    from klamm.observations.reader import BatchRow
    from klamm.runtime.steps import Work

_REPEATING_S: Final = 5
"""The time for all checks at the end of a test or before a reset. A broken cluster must not hold up the next test."""
_LAST_STEP_S: Final = 1
_COMPARED_MAX: Final = 1000


async def recheck(call: ControlCall, *, topic: str | None) -> results.Rechecked:
    """Repeat and end the test's checks."""
    repeated = await _repeat_all(call.cluster, call.cluster.scopes.related_to(call.scope), topic, call.timeout_s)
    call.findings += [each for _, findings in repeated for each in findings]
    return {"checks": len(repeated), "too_early": sum(bool(findings) for _, findings in repeated)}


async def recheck_before_reset(call: ControlCall) -> None:
    """Repeat all checks, because their records are about to go. Another test gets its findings when it ends."""
    for scope, findings in await repeat_checks(call, list(call.cluster.scopes.open.values())):
        (call.findings if scope.is_related(call.scope) else scope.findings).extend(findings)


async def repeat_checks(call: ControlCall, scopes: Sequence[Scope]) -> list[tuple[Scope, list[Finding]]]:
    """Repeat and end the checks of these scopes. The time for that is not taken from the call."""
    clock = call.cluster.clock
    until_ms = clock.monotonic_ms() + 1000 * (_REPEATING_S + _LAST_STEP_S)
    call.extend(_REPEATING_S + _LAST_STEP_S)
    repeated = await _repeat_all(call.cluster, scopes, None, _REPEATING_S)
    call.extend((clock.monotonic_ms() - until_ms) / 1000)
    return repeated


async def _repeat_all(
    cluster: ControlledCluster, scopes: Sequence[Scope], topic: str | None, limit_s: float
) -> list[tuple[Scope, list[Finding]]]:
    """Return the scope and the findings of each check that could be repeated."""
    checks, repeated = [(scope, check) for scope in scopes for check in take_checks(scope, topic)], []
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(limit_s + _LAST_STEP_S):
            for scope, check in checks:
                with contextlib.suppress(ControlError, KafkaError, NotYet):  # a broker or the request log is missing
                    repeated.append((scope, await _repeat(cluster.new_call(0), check)))
    return repeated


async def _repeat(call: ControlCall, check: AbsenceCheck) -> list[Finding]:
    if not check.topic_id and not await partitions_anywhere(call, [check.topic]):
        await hint_at_other_topic(call, check.topic)
        return call.findings
    is_unchanged = await call.run_on_any_broker(_has_same_ends, check.positions)
    arrived = [] if is_unchanged else await _arrived_since(call, check)
    if (finding := judge_late_records(check, arrived)) is not None:
        return [] if await _are_expected(call, check, arrived) else [finding]
    return [] if arrived or any(check.positions.values()) else await _find_automatic_twin(call, check.topic)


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
    from klamm.control.requests.listing import logged

    requests = (await logged(call, "Produce", since_ms))[:_COMPARED_MAX]
    return [batch for request in requests for batch in request.content.batches if batch.offset >= 0]


async def _are_expected(call: ControlCall, check: AbsenceCheck, arrived: Sequence[results.Record]) -> bool:
    """Return whether the test seems to expect the records that have arrived after its check.

    It does if anyone has read one of them, for example because the test was only polling. It also does if a client has
    written new input, and another has fetched it: an application can copy the timestamp of its input.
    """
    if any(map(call.cluster.singleton(Ledger).has_returned, arrived)):
        return True
    offsets = {((record.topic, record.partition), record.offset) for record in arrived[:_COMPARED_MAX]}
    offsets.update(
        ((batch.topic, batch.partition), batch.offset) for batch in await _batches_since(call, check.time_ms)
    )
    reads = await reads_of(call.cluster)
    return not reads.is_complete or bool(reads.reaching(dict(sorted(offsets, reverse=True))))


async def _find_automatic_twin(call: ControlCall, topic: str) -> list[Finding]:
    """Find a topic of nearly the same name that a client has filled, and that nobody has created on purpose."""
    automatic = set[str]().union(*await call.run_on_brokers(_automatic_names))
    twins = await filled_twins(call, topic, automatic - call.cluster.singleton(Ledger).used_topics)
    if not twins:
        return []
    reads = await reads_of(call.cluster)
    fetched = {name for name, _ in (each.partition for each in reads.deliveries)}
    if not reads.is_complete or not (unread := [name for name in twins if name not in fetched]):
        return []
    text = (
        f"the test has checked the empty topic {topic}, but a client has created {unread[0]} by writing to it, and "
        "nobody has read that. Check the name in the test and in the application"
    )
    return [Finding(Kind.RELATED_TOPIC, text)]


@per_engine(lambda _: set[str])  # Kafka does not tell how a topic was created
def _automatic_names(context: NodeContext) -> set[str]:
    return set(context.broker.topics.automatic)


def judge_late_records(check: AbsenceCheck, arrived: Sequence[results.Record]) -> Finding | None:
    """Find the records that would have failed a check if it had waited for them, among those that came after it."""
    # A newer record may answer something that the test did afterwards, such as an HTTP request.
    missed = [record for record in arrived if record.timestamp < check.time_ms]
    if check.found + len(missed) <= check.most:
        return None
    first = missed[0]
    kind = "record" if check.where is None else "matching record"
    claim = f"that topic {check.topic} has {_at_most(check.most, kind)}"
    order = "" if check.where is None else "first "
    return Finding(
        Kind.EARLY_CHECK,
        f"{check.control}: the check {claim} has returned too early. "
        f"{counted(len(missed), kind)} with an earlier timestamp arrived afterwards; offset {first.offset} in "
        f"{first.topic}-{first.partition} has the value {first.value!r:.100}. To fail on late records, {order}hold the "
        "topic's count with wait, max_records and during",
    )


def _at_most(count: int, kind: str) -> str:
    return f"at most {counted(count, kind)}" if count else f"no {kind}"
