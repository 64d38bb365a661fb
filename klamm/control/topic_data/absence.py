"""The `recheck` control, which finds the checks for absence that have returned too early.

An application often queues a record, commits its input, and delivers the record afterwards. A test that waits for the
commit and then finds no record passes. The record's timestamp gives this away: it was made before the check.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from klamm.control.catching_up import scopes
from klamm.control.catching_up.barrier import catch_up
from klamm.control.errors import ControlError, NotYet
from klamm.control.topic_data.records import records_after
from klamm.control.tracking.ledger import Ledger
from klamm.control.waiting.partitions import partitions_anywhere
from klamm.control.waiting.record_counts import hint_at_other_topic
from klamm.kproto.errors import KafkaError
from klamm.system.humanize import counted

if TYPE_CHECKING:
    from collections.abc import Sequence

    from klamm.control import results
    from klamm.control.call import ControlCall
    from klamm.control.tracking.ledger import AbsenceCheck

_BEFORE_RESET_S: Final = 5
"""The time for all checks before a reset. A cluster that a test has left broken must not hold up the next one."""
_LAST_STEP_S: Final = 1
_KEPT_MS: Final = 10_000
"""How long a check is repeated at the end of later tests too. An application that several tests share is not stopped,
so its queue is delivered in its own time."""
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
    if not check.topic_id and not await partitions_anywhere(call, [check.topic]):
        await hint_at_other_topic(call, check.topic)
        return
    if not call.cluster.unavailable_ids:  # catching up could wait for an election, and the test is over
        await catch_up(call, scopes.of_topic(check.topic, check.partition))
    arrived = await call.run_on_any_broker(records_after, check)
    ledger = call.cluster.singleton(Ledger)
    # A test that reads a later record expects more records, for example because it was only polling.
    if not (missed := missed_records(check, arrived)) or any(map(ledger.has_returned, arrived)):
        return
    from klamm.control.requests.deliveries import deliveries_since

    deliveries = await deliveries_since(call, check.time_ms - _LONG_POLL_MAX_MS)
    firsts = {(record.topic, record.partition): record.offset for record in reversed(arrived)}
    if not any(each.may_include(*first) for first in firsts.items() for each in deliveries):
        call.hints.append(_explanation(check, missed))


def missed_records(check: AbsenceCheck, arrived: Sequence[results.Record]) -> list[results.Record]:
    """Return the records that would have failed a check if it had waited for them, among those that came after it."""
    # A newer record may answer something that the test did afterwards, such as an HTTP request.
    missed = [record for record in arrived if record.timestamp < check.time_ms]
    return missed if check.found + len(missed) > check.most else []


def _explanation(check: AbsenceCheck, missed: Sequence[results.Record]) -> str:
    first = missed[0]
    kind = "record" if check.where is None else "matching record"
    whose = "an earlier test's" if check.is_repeated else "the"
    return (
        f"{check.control}: {whose} check that topic {check.topic} has {_at_most(check.most, kind)} has returned "
        f"too early. {counted(len(missed), kind)} with an earlier timestamp arrived afterwards, and nobody has "
        f"read {'it' if len(missed) == 1 else 'them'}; offset {first.offset} in {first.topic}-{first.partition} has "
        f"the value {first.value!r:.100}. To fail on late records, wait with max_records and during"
    )


def _at_most(count: int, kind: str) -> str:
    return f"at most {counted(count, kind)}" if count else f"no {kind}"
