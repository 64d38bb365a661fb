"""Long controller commands run in steps, one at a time, and are atomic."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import pairwise
from typing import Any

import pytest

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.formats.metadata_records import (
    AbortTransactionRecord,
    BeginTransactionRecord,
    EndTransactionRecord,
    TopicRecord,
)
from klamm.kproto.schema import Message
from klamm.log.state_machine import Decision, Driver, SetTimer
from klamm.metadata.controller.commands import RECORDS_PER_STEP, CommandQueue
from klamm.runtime.steps import Scheduler, Work
from tests.clock import FakeClock


class Log:
    """Commits at once. `room`: the number of batches before an append fails."""

    def __init__(self) -> None:
        self.batches: list[list[Message]] = []
        self.high_watermark = 0
        self.room = 1000
        self.refusal: Exception = KafkaError(errors.RECORD_LIST_TOO_LARGE)

    def append(self, records: Sequence[Message]) -> int:
        self.room -= 1
        if self.room == 0:
            raise self.refusal
        self.batches.append(list(records))
        self.high_watermark += len(records)
        return self.high_watermark

    def on_commit(self, callback: Callable[[int], None]) -> None: ...


class Bench:
    def __init__(self) -> None:
        self.log, self.clock = Log(), FakeClock()
        self.applied: list[Message] = []
        self.driver: Driver[Message] = Driver(self, self.log, self.clock)
        self.commands = CommandQueue(self.driver, Scheduler(self.clock))

    def apply(self, record: Message) -> None:
        self.applied.append(record)


@pytest.fixture
def bench() -> Bench:
    return Bench()


def topics(count: int, name: str = "t") -> list[Message]:
    return [TopicRecord(name=f"{name}{i}", topic_id=bytes(16)) for i in range(count)]


def decide_slowly(response: str, records: list[Message], steps: int = 3) -> Work[Decision[str, Message]]:
    for _ in range(steps):
        yield
    return Decision(response, records)


async def settled(bench: Bench, answer: Any) -> Any:
    bench.clock.advance(100)
    return answer.result()


async def test_few_records_are_one_batch(bench: Bench) -> None:
    assert bench.commands.execute(lambda: Decision("now", topics(2))) == "now"
    assert await settled(bench, bench.commands.execute(lambda: decide_slowly("later", topics(3)))) == "later"
    assert [len(batch) for batch in bench.log.batches] == [2, 3]


async def test_others_wait_for_the_end_of_a_long_command(bench: Bench) -> None:
    first = bench.commands.execute(lambda: decide_slowly("first", topics(1, "a")))
    second = bench.commands.execute(lambda: Decision("second", topics(1, "b")))
    refused = bench.commands.execute(lambda: raised(KafkaError(errors.INVALID_REQUEST)))
    assert bench.log.batches == []
    assert await settled(bench, second) == "second"
    assert first.result() == "first"  # type: ignore[union-attr]
    with pytest.raises(KafkaError):
        refused.result()
    assert [batch[0].name for batch in bench.log.batches] == ["a0", "b0"]  # type: ignore[attr-defined]


def raised(error: Exception) -> Any:
    raise error


async def test_many_records_are_a_transaction(bench: Bench) -> None:
    records = topics(2 * RECORDS_PER_STEP)
    assert await settled(bench, bench.commands.execute(lambda: Decision("all", records))) == "all"
    written = [record for batch in bench.log.batches for record in batch]
    assert isinstance(written[0], BeginTransactionRecord)
    assert isinstance(written[-1], EndTransactionRecord)
    assert written[1:-1] == records
    assert max(map(len, bench.log.batches)) <= RECORDS_PER_STEP


async def test_a_transaction_is_aborted_if_an_append_fails(bench: Bench) -> None:
    bench.log.room = 2
    answer = bench.commands.execute(lambda: Decision("all", topics(3 * RECORDS_PER_STEP)))
    with pytest.raises(KafkaError) as refused:
        await settled(bench, answer)
    assert refused.value.code == errors.RECORD_LIST_TOO_LARGE
    assert isinstance(bench.log.batches[-1][-1], AbortTransactionRecord)
    assert bench.commands.execute(lambda: Decision("next", topics(1))) == "next"


async def test_a_transaction_with_a_record_that_cannot_be_written_is_aborted(bench: Bench) -> None:
    """An open transaction would block all later records."""
    bench.log.room, bench.log.refusal = 2, ProtocolError("value has length 40000")
    answer = bench.commands.execute(lambda: Decision("all", topics(3 * RECORDS_PER_STEP)))
    with pytest.raises(ProtocolError):
        await settled(bench, answer)
    assert isinstance(bench.log.batches[-1][-1], AbortTransactionRecord)
    assert bench.commands.execute(lambda: Decision("next", topics(1))) == "next"


async def test_a_resignation_ends_the_command(bench: Bench) -> None:
    answer = bench.commands.execute(lambda: decide_slowly("never", topics(1)))
    bench.driver.close(errors.NOT_CONTROLLER)
    with pytest.raises(KafkaError) as refused:
        await settled(bench, answer)
    assert refused.value.code == errors.NOT_CONTROLLER


async def test_commands_by_timer_wait_too(bench: Bench) -> None:
    timer = SetTimer("tick", 5, lambda: Decision(None, topics(1, "tick")))
    bench.commands.execute(lambda: Decision("set", (), [timer]))
    waits = bench.commands.execute(lambda: decide_slowly("long", topics(1, "long"), steps=1))
    bench.clock.now_ms += 5  # the timer is due before the next step
    assert await settled(bench, waits) == "long"
    assert [batch[0].name for batch in bench.log.batches] == ["long0", "tick0"]  # type: ignore[attr-defined]


async def test_any_number_of_commands_may_wait(bench: Bench) -> None:
    first = bench.commands.execute(lambda: decide_slowly("first", topics(1)))
    others = [bench.commands.execute(lambda: decide_slowly("other", topics(1), steps=0)) for _ in range(900)]
    assert await settled(bench, first) == "first"
    assert [other.result() for other in others] == ["other"] * 900  # type: ignore[union-attr]


async def test_waiting_commands_run_in_separate_turns(bench: Bench) -> None:
    done: list[int] = []
    seen: list[int] = []

    def costly() -> Decision[str, Message]:
        bench.clock.now_ms += 5
        done.append(len(done))
        return Decision("done", topics(1))

    def look() -> None:
        seen.append(len(done))
        if len(done) < 20:
            bench.clock.call_later(0, look)

    bench.commands.execute(lambda: decide_slowly("first", topics(1)))
    last = [bench.commands.execute(costly) for _ in range(20)][-1]
    bench.clock.call_later(0, look)
    assert await settled(bench, last) == "done"
    assert done == list(range(20))
    assert max(after - before for before, after in pairwise([0, *seen])) <= 3
