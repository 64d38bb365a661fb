"""`Runtime`: idleness, threads, the two clocks, and closing."""

from __future__ import annotations

import asyncio
import threading

import pytest

from klamm.runtime.clock import SystemClock
from klamm.runtime.reply import Reply
from klamm.runtime.runtime import Runtime
from klamm.runtime.steps import LANE_STEPS, MS_PER_TURN, Lane, Scope
from tests.clock import FakeClock, ManualClock


def counting(count, steps):
    for number in range(count):
        steps.append(number)
        yield


def real_runtime():
    return Runtime(SystemClock(asyncio.get_running_loop()))


def test_it_is_not_idle_while_steps_are_ready():
    clock, waited_for, seen = FakeClock(), Reply(), []
    runtime = Runtime(clock)

    def work():
        yield
        seen.append(runtime.idle())
        yield waited_for

    assert runtime.idle()
    runtime.steps.begin(work())
    assert not runtime.idle()
    clock.advance(0)
    assert seen == [False] and runtime.idle(), "work that waits for a reply has nothing to do"
    Lane(runtime.steps).do(counting(LANE_STEPS + 1, []))
    assert not runtime.idle()
    clock.advance(0)
    assert runtime.idle()


def test_it_is_not_idle_while_a_timer_is_due():
    kafka_clock, fired = FakeClock(), []
    runtime = Runtime(FakeClock(), kafka_clock)
    for delay_ms in (10, 20, 1000):
        runtime.kafka_clock.call_later(delay_ms, lambda: fired.append(runtime.idle()))
    runtime.kafka_clock.call_later(5, lambda: fired.append("cancelled")).cancel()
    kafka_clock.now_ms += 9
    assert runtime.idle()
    kafka_clock.now_ms += 11
    assert not runtime.idle()
    kafka_clock.advance(0)
    assert fired == [False, True] and runtime.idle()


@pytest.mark.parametrize("threads", [1, 3])
async def test_it_is_not_idle_until_a_disk_job_is_delivered(threads):
    runtime, release, done = real_runtime(), threading.Event(), Reply()
    io = runtime.new_io("test-io", threads)
    io.submit(lambda: release.wait(60), done.resolve)
    assert not runtime.idle()
    release.set()
    await done
    assert runtime.idle()
    io.drain()
    assert runtime.idle()
    io.close()


async def test_each_kind_of_work_has_a_thread_and_keeps_its_order():
    runtime, release, order = real_runtime(), threading.Event(), []
    runtime.in_thread(lambda: order.append(release.wait(60)), "slow")
    second = runtime.in_thread(lambda: order.append("second"), "slow")
    assert await runtime.in_thread(lambda: threading.current_thread().name, "quick") == "klamm-quick"
    with pytest.raises(ZeroDivisionError):
        await runtime.in_thread(lambda: 1 / 0, "quick")
    assert order == [] and not runtime.idle()
    release.set()
    await second
    assert order == [True, "second"] and runtime.idle()
    runtime.close()
    assert not {"klamm-slow", "klamm-quick"} & {thread.name for thread in threading.enumerate()}


async def test_the_end_drops_pending_work_and_waits_for_no_other_server():
    kafka_clock, started, release, steps = ManualClock(), threading.Event(), threading.Event(), []
    runtime = Runtime(SystemClock(asyncio.get_running_loop()), kafka_clock)

    def hang():
        started.set()
        release.wait(60)

    replies = [
        runtime.in_thread(hang, "issuer", may_hang=True),
        runtime.in_thread(lambda: steps.append("queued"), "issuer", may_hang=True),
        runtime.steps.begin(counting(5, steps)),
    ]
    runtime.kafka_clock.call_later(1, lambda: steps.append("timer"))
    started.wait(60)
    runtime.close()
    (thread,) = (thread for thread in threading.enumerate() if thread.name == "klamm-issuer")
    replies.append(runtime.in_thread(lambda: steps.append("late"), "other"))
    release.set()
    await asyncio.to_thread(thread.join, 60)
    kafka_clock.advance(10)
    assert not thread.is_alive() and steps == [0] and not any(reply.is_resolved for reply in replies)


def test_a_scope_ends_only_its_own_work():
    clock, waited_for, ended, other = FakeClock(), Reply(), [], []
    runtime = Runtime(clock)
    scope = Scope(runtime.steps)

    def waiting():
        yield waited_for
        ended.append("waited")

    scope.begin(counting(3, ended))
    scope.begin(waiting())
    runtime.steps.begin(counting(3, other))
    scope.close()
    waited_for.resolve(None)
    clock.advance(0)
    assert (ended, other) == ([0], [0, 1, 2])


async def test_long_work_is_sliced_while_kafkas_time_stands_still():
    clock, turns = ManualClock(), []
    runtime = Runtime(clock, ManualClock())

    def work():
        for _ in range(21):
            clock.now_ms += MS_PER_TURN / 4
            turns[-1] += 1
            yield

    turns.append(0)
    reply = runtime.steps.begin(work())
    while not reply.is_resolved:
        turns.append(0)
        await asyncio.sleep(0)
    assert turns == [1, 4, 4, 4, 4, 4, 0]


async def test_a_timer_without_a_delay_fires_while_kafkas_time_stands_still():
    """Coordinator commands use such a timer to continue long work."""
    runtime, fired = Runtime(FakeClock(), ManualClock()), []
    runtime.kafka_clock.call_later(0, lambda: fired.append(0))
    runtime.kafka_clock.call_later(1, lambda: fired.append(1))
    for _ in range(3):
        await asyncio.sleep(0)
    assert fired == [0]
