"""The `expect` control. In each of its steps, a record that is not expected fails it at once."""

from __future__ import annotations

import asyncio
import contextlib
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from klamm.client.completeness import partition_names
from klamm.control.catching_up import finders
from klamm.control.catching_up.barrier import catch_up
from klamm.control.errors import BAD_ARGUMENT, TIMED_OUT, UNEXPECTED, ControlError, ExpectationError, NotYet
from klamm.control.expecting.evidence import judge_commits, judge_delivery, judge_remains, undelivered
from klamm.control.expecting.input import input_facts, produced_beside
from klamm.control.expecting.output import Output
from klamm.control.record_lines import comparison
from klamm.control.scopes import AbsenceCheck
from klamm.control.tracking.consumers import reads_of
from klamm.control.tracking.ledger import add_returned, keep_check, watch_share_group
from klamm.control.tracking.timeline import Timeline
from klamm.control.waiting.holding import hold
from klamm.control.waiting.record_counts import find_mistyped_topic
from klamm.findings import Finding, Kind, in_test
from klamm.kproto.errors import KafkaError
from klamm.metadata.controller.topic_names import invalid_name_reason

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping, Sequence

    from klamm.control.call import ControlCall
    from klamm.schemas.record_json import DecodedRecord

_PROBLEMS: Final = {
    "unexpected": "a record that is not expected",
    "surplus": "a record more often than expected",
    "order": "the records of one key in another order than expected",
}
_ANY_RECORD: Final[Mapping[str, Any]] = {"headers": []}
_DIAGNOSIS_S: Final = 1.0
_COMMIT_WAIT_S: Final = 6.5
"""A little more than auto-commit's default interval of 5 s. It does not cover the 30 s of Kafka Streams."""
_WAY_OUT: Final = 'If that is intended, pass during, such as "1s", to watch the topic for that long instead'


async def expect(
    call: ControlCall, *, topic: str, records: Sequence[Mapping[str, Any]], during: int | None, only_waits: bool = False
) -> list[DecodedRecord]:
    """Assert the records. With `only_waits`, accept any, because `klamm explore` judges them by itself."""
    if reason := invalid_name_reason(topic):
        raise ControlError(BAD_ARGUMENT, f"expect needs the name of one topic. {reason}")
    output = Output(call, topic, [_ANY_RECORD] * len(records) if only_waits else records)
    read = partial(_read_if_incomplete if only_waits else _read, output)
    try:
        await call.retry(lambda: _check_count(output, read))
        if not during:
            find_gap = _delivery_gap if records or only_waits else _commit_gap
            await call.retry(lambda: _check_input(partial(find_gap, call, topic), read))
            if only_waits and not records:
                await _await_commits_briefly(call, topic, read)
        else:
            await hold(call, during, lambda _: read())
        if only_waits:
            return output.records[: len(records)]
        await _await_transactions(call, output)
    except TimeoutError:
        raise await _timeout(call, output) from None
    topic_id, offsets, _ = output.position
    if not topic_id:
        await find_mistyped_topic(call, topic)
    add_returned(call.cluster, topic, output.records, offsets)
    shown = comparison(records, output.records, output.pairing.entries)
    keep_check(call, AbsenceCheck(topic, None, len(records), len(records), topic_id, offsets, expectation=shown))
    return output.in_expected_order()


async def _read(output: Output) -> None:
    await output.read()
    if problem := output.pairing.problem:
        raise _failure(UNEXPECTED, output, f"topic {output.topic} has {_PROBLEMS[problem]}", "expect: ")


async def _read_if_incomplete(output: Output) -> None:
    if len(output.records) < len(output.expected):
        await output.read()


async def _check_count(output: Output, read: Callable[[], Awaitable[None]]) -> None:
    await read()
    if (count := len(output.records)) < len(output.expected):
        topic_id, offsets, ends = output.position
        reason = f"topic {output.topic} has {count} of {len(output.expected)} expected records"
        if blocked := [key for key, end in ends.items() if offsets[key] < end]:
            reason += f"; an open transaction holds back records in {partition_names(blocked)}"
        raise NotYet(reason if topic_id else f"topic {output.topic} does not exist")


async def _check_input(find_gap: Callable[[], Awaitable[str]], read: Callable[[], Awaitable[None]]) -> None:
    if gap := await find_gap():
        await read()
        raise NotYet(gap)


async def _await_commits_briefly(call: ControlCall, topic: str, read: Callable[[], Awaitable[None]]) -> None:
    """Keep an explored test's next input from overtaking the input that the application is still processing.

    The wait is limited, because after a refused commit, the application may commit again only with its next input.
    """

    async def find_gap() -> str:
        return judge_commits(await input_facts(call, topic))

    call.extend(_COMMIT_WAIT_S)
    limited = call.cluster.new_call(_COMMIT_WAIT_S)
    with contextlib.suppress(TimeoutError):
        await limited.retry(lambda: _check_input(find_gap, read))


async def _commit_gap(call: ControlCall, topic: str) -> str:
    facts = await input_facts(call, topic)
    for each in facts.subscribers:
        if each.is_share:
            watch_share_group(call, each.group_id, each.lags)
    if gap := judge_commits(facts):
        return f"{gap}. {_WAY_OUT}"
    remains = [each for each in judge_remains(facts) if each.kind not in call.allowed]
    if stopping := [each for each in remains if each.kind.stops]:
        return in_test(stopping[0])
    call.findings += remains
    return ""


async def _delivery_gap(call: ControlCall, topic: str) -> str:
    produced = produced_beside(call, topic)
    if Kind.UNREAD_INPUT in call.allowed or not produced or not undelivered(produced, await reads_of(call.cluster)):
        return ""
    gap = judge_delivery(await input_facts(call, topic))
    return gap and in_test(Finding(Kind.UNREAD_INPUT, gap))


async def _await_transactions(call: ControlCall, output: Output) -> None:
    """Read what the topic has by now, including the records of the transactions that are still open."""
    await catch_up(call, finders.of_topic(output.topic))
    await call.retry(lambda: _read(output))
    topic_id, _, ends = output.position

    def blocked() -> list[tuple[str, int]]:
        now = output.position
        return [key for key, end in ends.items() if now.topic_id == topic_id and now.offsets[key] < end]

    async def attempt() -> None:
        await _read(output)
        if partitions := blocked():
            text = f"an open transaction holds back records in {partition_names(partitions)}"
            raise NotYet(in_test(Finding(Kind.HIDDEN_RECORDS, text)))

    if blocked() and Kind.HIDDEN_RECORDS not in call.allowed:
        await call.retry(attempt)


async def _timeout(call: ControlCall, output: Output) -> ExpectationError:
    reason = call.silence if call.missing is None else call.missing.reason
    if len(output.records) < len(output.expected):  # unread input would explain that
        with contextlib.suppress(KafkaError, ControlError, TimeoutError):
            async with asyncio.timeout(_DIAGNOSIS_S):
                reason = "; ".join(filter(None, [reason, await _delivery_gap(call, output.topic)]))
    reason += call.cluster.singleton(Timeline).ended_text()
    return _failure(TIMED_OUT, output, f"timed out after {call.timeout_s:g} s: {reason}", "expect ")


def _failure(status: int, output: Output, reason: str, prefix: str) -> ExpectationError:
    saw = {"topic": output.topic, "records": len(output.records)}
    details = comparison(output.expected, output.records, output.pairing.entries)
    return ExpectationError(status, reason, saw, prefix=prefix, details=details)
