"""Jobs run in order off the event loop, and their `done` calls on it."""

from __future__ import annotations

import asyncio
import gc
import threading
import weakref
from collections import defaultdict
from collections.abc import Callable

import pytest

from klamm.runtime.io_thread import InlineIo, LanesIo, ThreadIo
from tests.deferred_io import DeferredIo


async def test_thread_keeps_the_order_and_returns_to_the_loop() -> None:
    loop = asyncio.get_running_loop()
    io = ThreadIo("test-io", loop.call_soon_threadsafe)
    here = threading.get_ident()
    seen: list[tuple[int, bool, bool]] = []
    all_done = loop.create_future()

    def submit(n: int) -> None:
        ran_on: list[int] = []

        def done(error: BaseException | None) -> None:
            seen.append((n, ran_on[0] != here, threading.get_ident() == here))
            if n == 99:
                all_done.set_result(None)

        io.submit(lambda: ran_on.append(threading.get_ident()), done)

    for n in range(100):
        submit(n)
    await asyncio.wait_for(all_done, 10)
    assert seen == [(n, True, True) for n in range(100)]
    io.close()


AnyIo = Callable[[Callable[[Callable[[], None]], object]], ThreadIo | LanesIo]


@pytest.fixture(params=["thread", "lanes"])
def any_io(request: pytest.FixtureRequest) -> AnyIo:
    return lambda post: ThreadIo("test-io", post) if request.param == "thread" else LanesIo("test-io", post, 3)


async def test_errors_reach_done(any_io: AnyIo) -> None:
    loop = asyncio.get_running_loop()
    io = any_io(loop.call_soon_threadsafe)
    error = loop.create_future()

    def work() -> None:
        raise OSError(5, "EIO")

    io.submit(work, error.set_result)
    assert isinstance(await asyncio.wait_for(error, 10), OSError)
    io.close()


@pytest.mark.parametrize("end", ["drain", "close"])
def test_drain_and_close_wait(any_io: AnyIo, end: str) -> None:
    started, go = threading.Event(), threading.Event()
    posted: list[object] = []
    io = any_io(posted.append)
    done: list[object] = []

    def work() -> None:
        started.set()
        assert go.wait(10)

    io.submit(work, done.append)
    io.submit(lambda: None, done.append)
    assert started.wait(10)
    threading.Timer(0.01, go.set).start()
    getattr(io, end)()
    assert done == [None, None]
    io.submit(lambda: None, done.append)
    io.close()
    assert done == [None, None, None]


def test_a_closed_loop_loses_no_done_call(any_io: AnyIo) -> None:
    def post(_: object) -> None:
        raise RuntimeError("Event loop is closed")

    io = any_io(post)
    done: list[object] = []
    io.submit(lambda: None, done.append)
    io.close()
    assert done == [None]


async def test_lanes_keep_their_order_and_run_in_parallel() -> None:
    loop = asyncio.get_running_loop()
    io = LanesIo("test-io", loop.call_soon_threadsafe, 4)
    here = threading.get_ident()
    together = threading.Barrier(4, timeout=30)
    ran: dict[int, list[int]] = defaultdict(list)
    ended: dict[int, list[int]] = defaultdict(list)
    all_done = loop.create_future()

    def submit(lane: int, n: int) -> None:
        def work() -> None:
            if n % 10 == 0:
                together.wait()  # passes only if four lanes run at the same time
            ran[lane].append(n)

        def done(error: BaseException | None) -> None:
            assert error is None and threading.get_ident() == here
            ended[lane].append(n)
            if sum(map(len, ended.values())) == 4 * 50:
                all_done.set_result(None)

        io.submit(work, done, lane)

    for n in range(50):
        for lane in range(4):
            submit(lane, n)
    await asyncio.wait_for(all_done, 60)
    assert ran == ended == {lane: list(range(50)) for lane in range(4)}
    io.close()
    before = threading.active_count()
    io.submit(lambda: None, lambda _: None, 7)
    io.close()
    assert threading.active_count() == before


def test_jobs_submitted_by_a_result_are_done_at_close() -> None:
    io = LanesIo("test-io", lambda _: None, 2)
    done: list[object] = []
    io.submit(lambda: None, lambda _: io.submit(lambda: None, done.append, 2), 1)
    io.close()
    assert done == [None]


def test_inline_and_deferred() -> None:
    done: list[object] = []
    InlineIo().submit(lambda: done.append("work"), lambda error: done.append(error))
    assert done == ["work", None]
    io = DeferredIo()
    io.submit(lambda: done.append("late"), lambda error: done.append(error))
    assert done == ["work", None] and len(io) == 1
    io.run_all()
    assert done == ["work", None, "late", None]
    error = OSError(5, "Input/output error")
    for number in range(2):
        io.submit(lambda number=number: done.append(number), done.append)
    io.fail_next(error)
    io.run_all()
    assert done[4:] == [error, 1, None], "only the next job fails, and does nothing"


def test_draining_one_lane_does_not_wait_for_others() -> None:
    io = LanesIo("test-io", lambda _: None, 2)
    release = threading.Event()
    done: list[object] = []
    io.submit(lambda: release.wait(60), done.append, "slow")
    for _ in range(3):
        io.submit(lambda: None, done.append, "quick")
    io.drain_lane("quick")
    assert len(done) == 3
    release.set()
    io.drain_lane("slow")
    assert len(done) == 4
    io.drain_lane("never used")
    io.close()


@pytest.mark.parametrize("kind", ["thread", "lanes", "inline"])
def test_a_failed_job_does_not_keep_its_buffers(kind: str) -> None:
    """A job's buffers can be 100 MB, and garbage collections are rare."""

    class Buffer:
        pass

    def post(_: object) -> None:
        pass

    io = {"thread": lambda: ThreadIo("t", post), "lanes": lambda: LanesIo("t", post, 2), "inline": InlineIo}[kind]()
    errors: list[str] = []

    def submit() -> weakref.ref[Buffer]:
        buffer = Buffer()

        def work() -> None:
            raise ValueError(buffer is not None)

        io.submit(work, lambda error: errors.append(str(error)))
        return weakref.ref(buffer)

    gc.disable()
    try:
        buffer = submit()
        io.close()
        assert errors == ["True"]
        assert buffer() is None
    finally:
        gc.enable()
