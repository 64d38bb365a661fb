"""Repeats the standing checks of a test, which are its calls of `expect`, and of `wait` with `max_records`.

An application often queues a record, commits its input, and delivers the record afterwards. A test that waits for the
commit and then finds no record passes. Any further record refutes an `expect`. `max_records` claims nothing about the
time after it, so it needs proof that the record was already due: it was made before the check.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from klamm.client.offsets import LATEST, list_offsets
from klamm.client.reading import BULK_STEP, Reader
from klamm.control.catching_up import finders
from klamm.control.catching_up.barrier import catch_up
from klamm.control.declarations import Declaration, Effect
from klamm.control.errors import UNEXPECTED, ControlError, ExpectationError, NotYet
from klamm.control.node_context import per_engine
from klamm.control.record_lines import listing
from klamm.control.topic_data.records import records_after
from klamm.control.tracking.consumers import reads_of
from klamm.control.tracking.ledger import Ledger, inputs_of, take_checks
from klamm.control.waiting.dropped_records import find_dropped
from klamm.control.waiting.partitions import partitions_anywhere
from klamm.control.waiting.record_counts import filled_twins, find_mistyped_topic
from klamm.findings import Finding, Kind, in_test
from klamm.kproto.errors import KafkaError
from klamm.system.humanize import counted
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence

    from klamm.control import results
    from klamm.control.call import ControlCall
    from klamm.control.node_context import NodeContext
    from klamm.control.scopes import AbsenceCheck, Scope
    from klamm.kproto.request import TopicPartition
    from klamm.observations.reader import BatchRow
    from klamm.runtime.steps import Work
    from klamm.schemas.record_json import DecodedRecord

_REPEATING_S: Final = 5
"""The time for all checks at the end of a test or before a reset. A broken cluster must not hold up the next test."""
_LAST_STEP_S: Final = 1
_COMPARED_MAX: Final = 1000
_INPUTS_MAX: Final = 20_000
"""How many input records are read for their timestamps. With more, a late record stays unproved."""


class Repeated(NamedTuple):
    """A check that could be repeated. `is_exact` says that it is an `expect`."""

    scope: Scope
    findings: list[Finding]
    is_exact: bool = False


async def recheck(call: ControlCall, *, topic: str | None) -> results.Rechecked:
    """Repeat and end the test's checks."""
    scopes = call.cluster.scopes.related_to(call.scope)
    repeated = await _repeat_all(call, scopes, lambda check: topic in (None, check.topic), call.timeout_s)
    call.findings += [finding for each in repeated for finding in each.findings]
    return {"checks": len(repeated), "too_early": sum(bool(each.findings) for each in repeated)}


async def recheck_before(call: ControlCall, control: Declaration) -> None:
    """Repeat the checks that a control is about to end. Raises ExpectationError."""
    if control.rolls_back:
        await _recheck_before_reset(call)
    elif control.effect in (Effect.WRITE, Effect.SEEK, Effect.END_TRANSACTION):
        await _recheck_before_input(call)


async def _recheck_before_input(call: ControlCall) -> None:
    """Repeat the test's expectations, because the new input may cause further records."""
    scopes = call.cluster.scopes.related_to(call.scope)
    repeated = await repeat_checks(call, scopes, only_exact=True)
    if texts := [in_test(finding) for each in repeated for finding in each.findings]:
        raise ExpectationError(UNEXPECTED, "\n".join(texts))


async def _recheck_before_reset(call: ControlCall) -> None:
    """Repeat all checks, because their records are about to go. Another test gets its findings when it ends."""
    for scope, findings, is_exact in await repeat_checks(call, list(call.cluster.scopes.open.values())):
        # Without a test's scope, this reset may already belong to the next test, which must not fail.
        may_fail = is_exact or scope.kind == "test"
        kept = findings if may_fail else [Finding(Kind.EARLY_CHECK, each.text) for each in findings]
        (call.findings if scope.is_related(call.scope) else scope.findings).extend(kept)


async def repeat_checks(call: ControlCall, scopes: Sequence[Scope], *, only_exact: bool = False) -> list[Repeated]:
    """Repeat and end the checks of these scopes. The time for that is not taken from the call."""
    clock, limit_s = call.cluster.clock, _REPEATING_S + _LAST_STEP_S
    until_ms = clock.monotonic_ms() + 2000 * limit_s
    call.extend(2 * limit_s)
    repeated = await _repeat_all(call, scopes, lambda check: check.is_exact or not only_exact, _REPEATING_S)
    for scope in scopes:
        while scope.share_groups and not only_exact:
            group_id, partitions = scope.share_groups.popitem()
            finding = _new_call(call, scope)
            if await _is_done(find_dropped(finding, group_id, partitions, scope.began_ms), _LAST_STEP_S):
                repeated.append(Repeated(scope, finding.remaining_findings))
    call.extend((clock.monotonic_ms() - until_ms) / 1000)
    return repeated


async def _repeat_all(
    call: ControlCall, scopes: Sequence[Scope], is_chosen: Callable[[AbsenceCheck], bool], limit_s: float
) -> list[Repeated]:
    clock, repeated = call.cluster.clock, []
    until_ms = clock.monotonic_ms() + 1000 * (limit_s + _LAST_STEP_S)
    for scope, check in [(owner, each) for owner in scopes for each in take_checks(owner, is_chosen)]:
        repeating = _new_call(call, scope)
        repeating.own_allowed = check.allowed
        if await _is_done(_repeat(repeating, check), (until_ms - clock.monotonic_ms()) / 1000):
            repeated.append(Repeated(scope, repeating.remaining_findings, check.is_exact))
        elif check.is_exact and not call.cluster.unavailable_ids:  # a test may end with a broken cluster
            call.add_finding(Kind.NOT_RECOVERED, f"expect: cannot read topic {check.topic} once more")
    return repeated


def _new_call(call: ControlCall, scope: Scope) -> ControlCall:
    separate = call.cluster.new_call(0)
    separate.scope = scope
    return separate


async def _is_done(step: Awaitable[None], limit_s: float) -> bool:
    with contextlib.suppress(TimeoutError, ControlError, KafkaError, NotYet):  # a broker or the request log is missing
        await asyncio.wait_for(step, limit_s)
        return True
    return False


async def _repeat(call: ControlCall, check: AbsenceCheck) -> None:
    if not await partitions_anywhere(call, [check.topic]):
        if not check.topic_id:  # otherwise the test has cleaned up
            await find_mistyped_topic(call, check.topic)
        return
    is_unchanged = await call.run_on_any_broker(_has_same_ends, check.positions)
    if not (arrived := [] if is_unchanged else await _arrived_since(call, check)):
        if not any(check.positions.values()):
            await _find_automatic_twin(call, check.topic)
    elif check.is_exact:
        text = f"expect: topic {check.topic} has got {counted(len(arrived), 'more record')} after the check"
        call.add_finding(Kind.LATE_RECORD, "\n".join([text, check.expectation, listing("and afterwards", arrived)]))
    elif check.found + len(arrived) > check.most and not await _are_expected(call, check, arrived):
        call.findings += filter(None, [judge_late_records(check, arrived, await _inputs(call, check))])


def _has_same_ends(context: NodeContext, positions: Mapping[TopicPartition, int]) -> Work[bool]:
    """Return whether the leaders have appended nothing to these partitions, which is the usual and quick case."""
    ends = yield from context.retrying_for(0).run(list_offsets(positions, LATEST, is_replicated=False))
    return bool(positions) and all(end.offset == positions[partition] for partition, end in ends.items())


async def _arrived_since(call: ControlCall, check: AbsenceCheck) -> list[DecodedRecord]:
    if not call.cluster.unavailable_ids:  # catching up could wait for an election, and the test is over
        await catch_up(call.cluster.new_call(0), finders.of_topic(check.topic, check.partition))
    return await call.run_on_any_broker(records_after, check.topic, check.partition, check.topic_id, check.positions)


async def _batches_since(call: ControlCall, since_ms: int) -> list[BatchRow]:
    """Return the first batches that clients have written since a time."""
    from klamm.control.requests.listing import logged

    requests = (await logged(call, "Produce", since_ms))[:_COMPARED_MAX]
    return [batch for request in requests for batch in request.content.batches if batch.offset >= 0]


async def _are_expected(call: ControlCall, check: AbsenceCheck, arrived: Sequence[DecodedRecord]) -> bool:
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


async def _find_automatic_twin(call: ControlCall, topic: str) -> None:
    """Find a topic of nearly the same name that a client has filled, and that nobody has created on purpose."""
    automatic = set[str]().union(*await call.run_on_brokers(_automatic_names))
    twins = await filled_twins(call, topic, automatic - call.cluster.singleton(Ledger).used_topics)
    if not twins:
        return
    reads = await reads_of(call.cluster)
    fetched = {name for name, _ in (each.partition for each in reads.deliveries)}
    if not reads.is_complete or not (unread := [name for name in twins if name not in fetched]):
        return
    text = (
        f"the test has checked the empty topic {topic}, but a client has created {unread[0]} by writing to it, and "
        "nobody has read that. Check the name in the test and in the application"
    )
    call.add_finding(Kind.MISTYPED_TOPIC, text)


@per_engine(lambda _: set[str])  # Kafka does not tell how a topic was created
def _automatic_names(context: NodeContext) -> set[str]:
    return set(context.broker.topics.automatic)


# -- a record that has arrived after `max_records` --


class Inputs(NamedTuple):
    """What a test's application has been sent since the test began at `began_ms`.

    `timestamps` is None if they are not all known. `is_read` says whether that includes a record of `produce`.
    """

    began_ms: int
    timestamps: Collection[int] | None
    is_read: bool


async def _inputs(call: ControlCall, check: AbsenceCheck) -> Inputs:
    cluster, reads = call.cluster, await reads_of(call.cluster)
    earlier = {log.partition: end for log, end in call.scope.starts.items()}
    ends = dict(sorted((each.partition, each.end) for each in reads.deliveries if each.partition[0] != check.topic))
    starts = {key: earlier.get(key, 0) for key in ends}
    is_known = reads.is_complete and sum(ends.values()) - sum(starts.values()) <= _INPUTS_MAX
    return Inputs(
        max(call.scope.began_ms, cluster.singleton(Ledger).reset_ms, cluster.created_ms),
        await call.run_on_any_broker(_timestamps, starts, ends) if is_known else None,
        bool(reads.reaching({key: offsets.start for key, offsets in inputs_of(call).items()})),
    )


def _timestamps(
    context: NodeContext, starts: Mapping[TopicPartition, int], ends: Mapping[TopicPartition, int]
) -> Work[set[int]]:
    reader, timestamps = Reader(starts, ends, step=BULK_STEP), set[int]()
    while not reader.is_done:
        timestamps.update(each.record.timestamp for each in (yield from context.run(reader.read(1))))
        yield
    return timestamps


def judge_late_records(check: AbsenceCheck, arrived: Sequence[DecodedRecord], inputs: Inputs) -> Finding | None:
    """Find the records that would have failed a check if it had waited for them, among those that came after it."""
    room = check.most - check.found
    claim = f"at most {counted(check.most, 'record')}" if check.most else "no record"
    claim = f"wait: the check that topic {check.topic} has {claim} has returned too early"
    way_out = "Use expect, which waits until the application has dealt with its input"
    if check.precedes_input and inputs.is_read and len(arrived) > room:
        text = f"{claim}, before anyone had read the test's input. {way_out}\n{listing('afterwards', arrived)}"
        return Finding(Kind.LATE_RECORD, text)
    # A newer record may answer something that the test did afterwards, such as an HTTP request.
    if len(older := [record for record in arrived if record.timestamp < check.time_ms]) <= room:
        return None
    # A correct batcher can write after the check, and copy the timestamp of its input.
    made = [each for each in older if each.timestamp >= inputs.began_ms]
    proved = [] if inputs.timestamps is None else [each for each in made if each.timestamp not in inputs.timestamps]
    kind = Kind.LATE_RECORD if len(proved) > room else Kind.EARLY_CHECK
    return Finding(kind, f"{claim}. {way_out}\n{listing('afterwards, with an earlier timestamp', older)}")
