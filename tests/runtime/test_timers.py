"""Timers fire at their times, whatever is set, moved or cancelled before."""

from __future__ import annotations

import weakref

from hypothesis import given
from hypothesis import strategies as st

from klamm.runtime.timers import Timers
from tests.clock import FakeClock


class TimerHarness:
    def __init__(self) -> None:
        self.clock = FakeClock()
        self.fired: list[tuple[str, float]] = []
        self.timers = Timers(self.clock, lambda key, command: self.fired.append((str(key), self.clock.monotonic_ms())))

    def set(self, key: str, delay_ms: float) -> None:
        self.timers.set(key, delay_ms, None)


def test_timers_fire_in_the_order_of_their_times() -> None:
    harness = TimerHarness()
    for key, delay_ms in (("c", 30), ("a", 10), ("b", 20), ("b2", 20), ("now", 0), ("past", -5)):
        harness.set(key, delay_ms)
    harness.clock.advance(100)
    assert harness.fired == [("now", 0), ("past", 0), ("a", 10), ("b", 20), ("b2", 20), ("c", 30)]


def test_a_timer_that_returns_to_an_earlier_time_fires_once() -> None:
    harness = TimerHarness()
    for delay_ms in (10, 5, 10):
        harness.set("a", delay_ms)
    harness.set("b", 20)
    harness.clock.advance(50)
    assert harness.fired == [("a", 10), ("b", 20)]


def test_many_timers_need_one_of_the_clock() -> None:
    harness = TimerHarness()
    for number in range(1000):
        harness.set(str(number), 1000 - number)
    assert (len(harness.timers), harness.clock.pending) == (1000, 1)
    for number in range(1000):
        harness.timers.cancel(str(number))
    assert (len(harness.timers), harness.clock.pending) == (0, 0)


def test_due_timers_can_be_taken_together() -> None:
    clock, ended = FakeClock(), []
    timers: Timers[str, None] = Timers(clock, lambda key, _: ended.append([key, *timers.take_due()]))
    for key, delay_ms in (("long", 1000), ("short", 10), ("as short", 10), ("extended", 10), ("extended", 500)):
        timers.set(key, delay_ms, None)
    clock.advance(10)
    assert ended == [["short", "as short"]]
    timers.set("between", 100, None)
    clock.advance(990)
    assert ended[1:] == [["between"], ["extended"], ["long"]] and clock.pending == 0


def test_nothing_fires_after_close() -> None:
    harness = TimerHarness()
    harness.set("a", 10)
    harness.timers.close()
    harness.clock.advance(20)
    assert (harness.fired, harness.clock.pending) == ([], 0)


def test_a_cancelled_timer_keeps_no_command() -> None:
    harness = TimerHarness()

    def command() -> None:
        pass

    harness.set("other", 10)
    harness.timers.set("a", 20, command)
    kept = weakref.ref(command)
    del command
    harness.timers.cancel("a")
    assert kept() is None


@given(
    st.lists(
        st.one_of(
            st.tuples(st.just("set"), st.integers(0, 4), st.integers(0, 50)),
            st.tuples(st.just("cancel"), st.integers(0, 4), st.just(0)),
            st.tuples(st.just("advance"), st.just(0), st.integers(0, 30)),
        ),
        max_size=60,
    )
)
def test_each_timer_fires_once_at_its_last_time(steps: list[tuple[str, int, int]]) -> None:
    harness = TimerHarness()
    due: dict[str, float] = {}
    expected = []
    for step, key, value in [*steps, ("advance", 0, 100)]:
        now_ms = harness.clock.monotonic_ms()
        if step == "set":
            harness.set(str(key), value)
            due[str(key)] = now_ms + value
        elif step == "cancel":
            harness.timers.cancel(str(key))
            due.pop(str(key), None)
        else:
            harness.clock.advance(value)
            passed = {name: at_ms for name, at_ms in due.items() if at_ms <= now_ms + value}
            expected += sorted(passed.items())
            due = {name: at_ms for name, at_ms in due.items() if name not in passed}
    assert sorted(harness.fired) == sorted(expected)
    assert harness.clock.pending == len(harness.timers) == 0
