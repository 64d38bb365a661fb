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
    from collections.abc import Mapping, Sequence

    from klamm.control import results
    from klamm.control.call import ControlCall
    from klamm.control.requests.deliveries import Delivery
    from klamm.control.tracking.ledger import AbsenceCheck
    from klamm.kproto.request import TopicPartition

_LIMIT_S: Final = 5
"""The time for all checks together. A cluster that the test has left broken must not hold up the next test."""
_LONG_POLL_MAX_MS: Final = 10_000
"""How long before a check a fetch may have arrived that returns a later record. Clients wait 500 ms by default."""


async def recheck(call: ControlCall, *, topic: str | None) -> results.Rechecked:
    result: results.Rechecked = {"checks": 0, "too_early": 0}
    checks = call.cluster.singleton(Ledger).take_checks(topic)
    began_ms = call.cluster.clock.monotonic_ms()
    call.extend(_LIMIT_S)
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(_LIMIT_S):
            for check in checks:
                attempt = call.cluster.new_call(0)
                with contextlib.suppress(ControlError, KafkaError, NotYet):  # a broker or the request log is missing
                    await _repeat(attempt, check)
                    result["checks"] += 1
                    result["too_early"] += bool(attempt.hints)
                    call.hints += [text for text in attempt.hints if text not in call.hints]
    call.extend((call.cluster.clock.monotonic_ms() - began_ms) / 1000 - _LIMIT_S)  # a reset keeps its whole timeout
    return result


async def _repeat(call: ControlCall, check: AbsenceCheck) -> None:
    if not check.topic_id and not await partitions_anywhere(call, [check.topic]):
        await hint_at_other_topic(call, check.topic)
        return
    await catch_up(call, scopes.of_topic(check.topic, check.partition))
    arrived = await call.run_on_any_broker(records_after, check)
    read_to = call.cluster.singleton(Ledger).read_to
    if missed_records(check, arrived, read_to, []):  # only then is the request log worth decoding
        from klamm.control.requests.deliveries import FETCHES, deliveries_of, logged

        deliveries = deliveries_of(await logged(call, FETCHES, check.time_ms - _LONG_POLL_MAX_MS))
        if missed := missed_records(check, arrived, read_to, deliveries):
            call.hints.append(_explanation(check, missed))


def missed_records(
    check: AbsenceCheck,
    arrived: Sequence[results.Record],
    read_to: Mapping[TopicPartition, int],
    deliveries: Sequence[Delivery],
) -> list[results.Record]:
    """Return the records that would have failed a check if it had waited for them, among those that came after it."""

    def was_read(record: results.Record) -> bool:
        partition = record.topic, record.partition
        is_returned = record.offset < read_to.get(partition, 0)
        return is_returned or any(each.may_include(partition, record.offset) for each in deliveries)

    if any(map(was_read, arrived)):  # the test expects more records, for example because it was only polling
        return []
    # A newer record may answer something that the test did afterwards, such as an HTTP request.
    missed = [record for record in arrived if record.timestamp < check.time_ms]
    return missed if check.found + len(missed) > check.most else []


def _explanation(check: AbsenceCheck, missed: Sequence[results.Record]) -> str:
    first = missed[0]
    kind = "record" if check.where is None else "matching record"
    return (
        f"{check.control}: the check that topic {check.topic} has {_at_most(check.most, kind)} has returned too early. "
        f"{counted(len(missed), kind)} with an earlier timestamp arrived afterwards, and nobody has read "
        f"{'it' if len(missed) == 1 else 'them'}; offset {first.offset} in {first.topic}-{first.partition} has the "
        f"value {first.value!r:.100}. To fail on late records, wait with max_records and during"
    )


def _at_most(count: int, kind: str) -> str:
    return f"at most {counted(count, kind)}" if count else f"no {kind}"
