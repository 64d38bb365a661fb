"""`Scheduler`: the first step runs immediately, and the others round-robin, one step of each generator at a time."""

from __future__ import annotations

import asyncio
import gc
import sys
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from klamm.runtime import steps
from klamm.runtime.clock import SystemClock, Timer
from klamm.runtime.reply import Reply
from klamm.runtime.steps import Pace, Scheduler, Work, in_parts, run_to_completion
from tests.clock import FakeClock


class SlowClock(FakeClock):
    """A clock that advances by 3 ms with each reading."""

    def monotonic_ms(self) -> float:
        self.now_ms += 3
        return super().monotonic_ms()


@pytest.fixture
def clock() -> FakeClock:
    return SlowClock()


def counting(name: str, count: int, told: list[str]) -> Work[str]:
    for number in range(count):
        told.append(f"{name}{number}")
        yield
    return name


def results(*replies: Any) -> list[Any]:
    found: list[Any] = []
    for reply in replies:
        reply.then(found.append)
    return found


def test_a_work_of_one_step_is_done_at_once(clock: FakeClock) -> None:
    assert Scheduler(clock).begin(counting("a", 0, [])) == "a"
    assert clock.pending == 0


def test_works_take_turns(clock: FakeClock) -> None:
    told: list[str] = []
    both = Scheduler(clock)
    first, second = both.begin(counting("a", 5, told)), both.begin(counting("b", 2, told))
    assert told == ["a0", "b0"]
    found = results(first, second)
    clock.advance(1000)
    assert told == ["a0", "b0", "a1", "b1", "a2", "a3", "a4"]
    assert found == ["b", "a"]


def test_a_turn_ends_when_its_time_is_over(clock: FakeClock, monkeypatch: pytest.MonkeyPatch) -> None:
    told: list[str] = []
    Scheduler(clock).begin(counting("a", 100, told))
    clock.advance(0)
    assert len(told) == 1 + steps.MS_PER_TURN // 3 + 1
    assert clock.pending == 1


def test_nothing_goes_on_after_the_end() -> None:
    clock, told, waited_for = FakeClock(), list[str](), Reply[None]()

    def waiting() -> Work[None]:
        yield waited_for
        told.append("waited")

    both = Scheduler(clock)
    found = results(both.begin(counting("a", 9, told)), both.begin(waiting()))
    both.close()
    waited_for.resolve(None)
    clock.advance(1)
    assert (told, found) == (["a0"], [])


def test_errors_come_where_the_result_would() -> None:
    clock = FakeClock()

    def failing(count: int) -> Work[None]:
        yield from (None for _ in range(count))
        raise KeyError(count)

    with pytest.raises(KeyError):
        Scheduler(clock).begin(failing(0))
    found = results(Scheduler(clock).begin(failing(1)))
    clock.advance(1)
    assert [type(error) for error in found] == [KeyError]


def test_a_work_waits_for_replies() -> None:
    clock = FakeClock()
    early, late, failed = Reply[int](), Reply[int](), Reply[int]()
    early.resolve(1)

    def waiting() -> Work[list[int]]:
        found = [(yield early), (yield late)]
        try:
            yield failed
        except KeyError:
            found.append(3)
        return found

    found = results(Scheduler(clock).begin(waiting()))
    clock.advance(1)
    late.resolve(2)
    assert found == []
    failed.resolve(KeyError())
    assert found == [[1, 2, 3]]


def test_parts_and_pace() -> None:
    assert list(in_parts(range(5), 2)) == [[0, 1], [2, 3], [4]]
    pace = Pace(3)
    assert [pace.is_over() for _ in range(7)] == [False, False, True] * 2 + [False]


def test_at_once() -> None:
    def work() -> Iterator[None]:
        yield
        yield

    assert run_to_completion(counting("a", 9, [])) == "a"
    assert run_to_completion(work()) is None  # type: ignore[arg-type]


def test_a_work_goes_on_behind_a_first_step_by_hand() -> None:
    clock, reply = FakeClock(), Reply[int]()

    def work() -> Work[list[Any]]:
        found: list[Any] = [(yield reply)]
        try:
            yield failed
        except KeyError as error:
            found.append(type(error))
        yield
        return found

    failed = Reply[int]()
    failed.resolve(KeyError())
    begun = work()
    found = results(Scheduler(clock).begin(steps.resumed(begun, next(begun))))
    reply.resolve(7)
    clock.advance(1)
    assert found == [[7, KeyError]]


class StoppedTime(SystemClock):
    """A stopped clock on a real event loop. Its timers never fire."""

    def monotonic_ms(self) -> float:
        return 0.0

    def call_later(self, delay_ms: float, callback: Callable[[], None]) -> Timer:
        return super().call_later(3_600_000, callback)


async def test_work_continues_while_time_stands_still() -> None:
    clock = StoppedTime(asyncio.get_running_loop())
    reply = Scheduler(clock).begin(counting("a", 5, []))
    assert isinstance(reply, Reply)
    assert await asyncio.wait_for(reply.future(), 10) == "a"


def test_abandoned_work_is_collected_without_errors(monkeypatch):
    def inner():
        yield from steps.waited(Reply())

    def outer():
        gc.collect(0)  # ages this generator, so that a full collection closes the inner one first
        yield from inner()

    gc.collect()
    errors = []
    monkeypatch.setattr(sys, "unraisablehook", errors.append)
    Scheduler(FakeClock()).begin(outer())
    gc.collect()
    assert errors == []
