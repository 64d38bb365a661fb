"""Timers fire at their times, whatever is set, moved or cancelled before."""

from __future__ import annotations

import weakref

from hypothesis import given
from hypothesis import strategies as st

from klamm.runtime.timers import Timers
from tests.clock import FakeClock


class Lab:
    def __init__(self) -> None:
        self.clock = FakeClock()
        self.fired: list[tuple[str, float]] = []
        self.timers = Timers(self.clock, lambda key, command: self.fired.append((str(key), self.clock.monotonic_ms())))

    def set(self, key: str, delay_ms: float) -> None:
        self.timers.set(key, delay_ms, None)


def test_timers_fire_in_the_order_of_their_times() -> None:
    lab = Lab()
    for key, delay_ms in (("c", 30), ("a", 10), ("b", 20), ("b2", 20), ("now", 0), ("past", -5)):
        lab.set(key, delay_ms)
    lab.clock.advance(100)
    assert lab.fired == [("now", 0), ("past", 0), ("a", 10), ("b", 20), ("b2", 20), ("c", 30)]


def test_a_timer_that_returns_to_an_earlier_time_fires_once() -> None:
    lab = Lab()
    for delay_ms in (10, 5, 10):
        lab.set("a", delay_ms)
    lab.set("b", 20)
    lab.clock.advance(50)
    assert lab.fired == [("a", 10), ("b", 20)]


def test_many_timers_need_one_of_the_clock() -> None:
    lab = Lab()
    for number in range(1000):
        lab.set(str(number), 1000 - number)
    assert (len(lab.timers), lab.clock.pending) == (1000, 1)
    for number in range(1000):
        lab.timers.cancel(str(number))
    assert (len(lab.timers), lab.clock.pending) == (0, 0)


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
    lab = Lab()
    lab.set("a", 10)
    lab.timers.close()
    lab.clock.advance(20)
    assert (lab.fired, lab.clock.pending) == ([], 0)


def test_a_cancelled_timer_keeps_no_command() -> None:
    lab = Lab()

    def command() -> None:
        pass

    lab.set("other", 10)
    lab.timers.set("a", 20, command)
    kept = weakref.ref(command)
    del command
    lab.timers.cancel("a")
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
    lab = Lab()
    due: dict[str, float] = {}
    expected = []
    for step, key, value in [*steps, ("advance", 0, 100)]:
        now_ms = lab.clock.monotonic_ms()
        if step == "set":
            lab.set(str(key), value)
            due[str(key)] = now_ms + value
        elif step == "cancel":
            lab.timers.cancel(str(key))
            due.pop(str(key), None)
        else:
            lab.clock.advance(value)
            passed = {name: at_ms for name, at_ms in due.items() if at_ms <= now_ms + value}
            expected += sorted(passed.items())
            due = {name: at_ms for name, at_ms in due.items() if name not in passed}
    assert sorted(lab.fired) == sorted(expected)
    assert lab.clock.pending == len(lab.timers) == 0
