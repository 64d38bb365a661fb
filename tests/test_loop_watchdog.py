"""Tests that the watchdog reports callbacks that block the loop, and ignores waiting and work on other threads."""

from __future__ import annotations

import asyncio
import gc
import threading
import time

import pytest

from tests.loop_watchdog import LoopHeld, LoopWatchdog

pytestmark = pytest.mark.soak("measures time, so it needs a quiet machine")


def _work(cpu_ms: float, watchdog: LoopWatchdog | None = None) -> None:
    """Use the processor, and with a `watchdog` go on until it has seen where."""
    end_s = time.thread_time() + cpu_ms / 1000
    while time.thread_time() < end_s or (watchdog is not None and not watchdog.has_place):
        sum(range(100))


async def test_a_callback_that_holds_the_loop_is_named(loop_watchdog: type[LoopWatchdog]) -> None:
    with pytest.raises(LoopHeld, match=r"(?s)held for \d+ ms.*in _work"), loop_watchdog(limit_ms=40) as watchdog:
        await asyncio.sleep(0)
        _work(200, watchdog)
        await asyncio.sleep(0)


async def test_what_the_test_calls_itself_counts(loop_watchdog: type[LoopWatchdog]) -> None:
    with pytest.raises(LoopHeld, match="in _work"), loop_watchdog(limit_ms=40) as watchdog:
        _work(200, watchdog)
    with pytest.raises(LoopHeld, match="in _work"), loop_watchdog(limit_ms=40) as watchdog:
        _work(200, watchdog)
        await asyncio.sleep(0)


async def test_slices_pass(loop_watchdog: type[LoopWatchdog]) -> None:
    with loop_watchdog(limit_ms=100) as watchdog:
        for _ in range(20):
            await asyncio.sleep(0)
            _work(10)
    assert watchdog.longest_ms >= 10


async def test_waiting_and_other_threads_are_not_counted(loop_watchdog: type[LoopWatchdog]) -> None:
    with loop_watchdog(limit_ms=100):
        await asyncio.sleep(0)
        busy = threading.Thread(target=_work, args=(300,))
        busy.start()
        busy.join()  # holds the loop by the clock on the wall, as a loaded machine does
        await asyncio.sleep(0)


async def test_garbage_collections_are_not_counted(loop_watchdog: type[LoopWatchdog]) -> None:
    rows = [[n] for n in range(200_000)]
    with loop_watchdog(limit_ms=100) as watchdog:
        await asyncio.sleep(0)
        began_s = time.thread_time()
        while time.thread_time() < began_s + 0.3:
            gc.collect()
        await asyncio.sleep(0)
    assert watchdog.longest_ms < 100 and rows


async def test_a_failure_within_is_not_hidden(loop_watchdog: type[LoopWatchdog]) -> None:
    with pytest.raises(ZeroDivisionError), loop_watchdog(limit_ms=10):
        await asyncio.sleep(0)
        _work(50)
        await asyncio.sleep(0)
        _ = 1 / 0
