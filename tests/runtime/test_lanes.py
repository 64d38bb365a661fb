"""`Lane`: ordering, the limits per event loop iteration, waiting, and closing."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

import pytest

from klamm.runtime.reply import Reply
from klamm.runtime.steps import LANE_MS, LANE_STEPS, Lane, Scheduler


class Turns:
    """A clock whose timers are run by `turn`."""

    def __init__(self) -> None:
        self.due: list[Callable[[], None]] = []
        self.now_ms = 0.0

    def monotonic_ms(self) -> float:
        return self.now_ms

    def call_soon(self, callback: Callable[[], None]) -> Any:
        self.due.append(callback)
        return self

    def cancel(self) -> None:
        self.due.clear()

    def turn(self) -> None:
        due, self.due = self.due, []
        for callback in due:
            callback()


@pytest.fixture
def clock() -> Turns:
    return Turns()


def counting(name: str, steps: int, into: list[str]) -> Iterator[None]:
    for number in range(steps):
        into.append(f"{name}{number}")
        yield
    into.append(f"{name} done")


def test_small_work_is_done_at_once(clock: Any) -> None:
    done: list[str] = []
    lane = Lane(Scheduler(clock))
    lane.do(counting("a", 2, done))
    lane.do(counting("b", 0, done))
    assert done == ["a0", "a1", "a done", "b done"] and not clock.due


def test_long_work_leaves_the_loop_to_others(clock: Any) -> None:
    done: list[str] = []
    lane = Lane(Scheduler(clock))
    lane.do(counting("a", 3 * LANE_STEPS, done))
    seen = []
    while clock.due:
        seen.append(len(done))
        clock.turn()
    assert seen == [LANE_STEPS, 2 * LANE_STEPS, 3 * LANE_STEPS] and done[-1] == "a done"


def test_later_work_waits_for_earlier(clock: Any) -> None:
    done: list[str] = []
    lane = Lane(Scheduler(clock))
    lane.do(counting("a", LANE_STEPS + 1, done))
    lane.do(counting("b", 1, done))
    assert "b0" not in done
    clock.turn()
    assert done[-4:] == [f"a{LANE_STEPS}", "a done", "b0", "b done"] and not clock.due


def test_unfinished_work_is_dropped_at_the_end(clock: Any) -> None:
    done: list[str] = []
    lane = Lane(Scheduler(clock))
    lane.do(counting("a", LANE_STEPS + 1, done))
    lane.close()
    clock.turn()
    assert len(done) == LANE_STEPS


def test_slow_steps_make_short_turns(clock: Any) -> None:
    done: list[int] = []

    def slow() -> Iterator[None]:
        for number in range(6):
            done.append(number)
            clock.now_ms += LANE_MS / 2
            yield

    Lane(Scheduler(clock)).do(slow())
    seen = []
    while clock.due:
        seen.append(len(done))
        clock.turn()
    assert seen == [2, 4, 6]


def test_a_work_may_wait_without_holding_up_the_loop(clock: Any) -> None:
    done: list[str] = []
    waited_for = Reply[None]()

    def waiting() -> Iterator[Reply[None] | None]:
        done.append("begun")
        yield waited_for
        done.append("over")

    lane = Lane(Scheduler(clock))
    lane.do(waiting())
    lane.do(counting("b", 1, done))
    assert done == ["begun"] and not clock.due and not lane.is_idle
    waited_for.resolve(None)
    clock.turn()
    assert done == ["begun", "over", "b0", "b done"] and lane.is_idle


def test_a_work_that_fails_does_not_end_the_others(clock: Any) -> None:
    done: list[str] = []

    def failing() -> Iterator[None]:
        raise ValueError("a fault")
        yield

    lane = Lane(Scheduler(clock))
    lane.do(counting("a", LANE_STEPS, done))
    lane.do(failing())
    lane.do(counting("b", 1, done))
    with pytest.raises(ValueError, match="a fault"):
        clock.turn()
    clock.turn()
    assert done[-1] == "b done" and lane.is_idle
