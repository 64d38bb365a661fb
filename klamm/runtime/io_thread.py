"""Runs slow disk I/O outside the event loop: on one thread, on a thread pool, or inline.

Each job belongs to a lane, for example one lane for each log. Jobs in the same lane run in submission order. With a
single thread, all jobs run in that order. A job never touches a log's state: it gets copies as arguments, and reports
its result on the event loop through the callback `done`.
"""

from __future__ import annotations

import asyncio
import operator
import threading
from collections import deque
from collections.abc import Callable, Hashable
from functools import partial
from queue import SimpleQueue
from typing import Protocol

Work = Callable[[], object]
Done = Callable[[Exception | None], None]
Gate = Callable[[Callable[[], None]], None]


class IoThread(Protocol):
    """Runs I/O jobs outside the event loop.

    Jobs with the same `lane` key run in the order in which they were submitted.
    """

    gate: Gate
    """Runs the delivery of results on the event loop. A paused node's gate postpones it."""

    @property
    def is_idle(self) -> bool:
        """Whether the `done` calls of all jobs have run."""
        ...

    def submit(self, work: Work, done: Done, lane: Hashable = None) -> None:
        """Run `work` off the event loop. Then call `done` on the event loop, with the error or None."""
        ...

    def drain(self) -> None:
        """Wait for the jobs submitted so far and run their `done` calls."""
        ...

    def drain_lane(self, lane: Hashable) -> None:
        """Wait for the jobs of one lane, and run the `done` calls of all finished jobs."""
        ...

    def close(self) -> None:
        """Drain the jobs and stop the thread. A later job starts a new one."""
        ...


NewIo = Callable[[str, int], IoThread]
"""A factory that creates an `IoThread` from a name and a maximum thread count. Called on the node's event loop."""


def new_thread_io(name: str, threads: int) -> IoThread:
    """Create an `IoThread` with real threads, which report finished jobs to the running event loop."""
    post = asyncio.get_running_loop().call_soon_threadsafe
    return ThreadIo(name, post) if threads == 1 else LanesIo(name, post, threads)


class InlineIo:
    """Runs each job and its `done` directly in `submit`. Used by simulations, tests and the in-memory disk."""

    is_idle = True

    def __init__(self) -> None:
        self.gate: Gate = operator.call

    def submit(self, work: Work, done: Done, lane: Hashable = None) -> None:
        error: Exception | None = None
        try:
            work()
        except Exception as caught:
            error = caught
        done(error)
        del error  # see `_Threads._do`

    def drain(self) -> None:
        pass

    def drain_lane(self, lane: Hashable) -> None:
        pass

    def close(self) -> None:
        pass


class _Worker(threading.Thread):
    def __init__(self, run: Callable[[], None], name: str) -> None:
        super().__init__(target=run, name=name, daemon=True)
        self.owner = owner_thread()


def owner_thread() -> threading.Thread:
    """Return the thread that the calling I/O thread works for. On any other thread, return that thread itself.

    If several clusters share a process, this tells which cluster a log record belongs to.
    """
    thread = threading.current_thread()
    return thread.owner if isinstance(thread, _Worker) else thread


class _Threads:
    """Base class that delivers job results to the event loop. `post` schedules a callback there from any thread."""

    def __init__(self, name: str, post: Callable[[Callable[[], None]], object]) -> None:
        self._name = name
        self._post = post
        self.gate: Gate = operator.call
        self._finished: deque[tuple[Done, Exception | None]] = deque()
        self._unfinished = 0
        """The number of jobs whose `done` has not been called yet."""
        self._is_halted = False

    @property
    def is_idle(self) -> bool:
        return not self._unfinished

    def close(self) -> None:
        raise NotImplementedError

    def halt(self) -> None:
        """Wait for the running jobs, and stop the threads. Queued and later jobs are dropped, and no `done` runs."""
        self._is_halted = True
        self.close()

    def _do(self, work: Work, done: Done) -> None:
        """Run a job on a worker thread, and queue its result."""
        if self._is_halted:
            return
        error: Exception | None = None
        try:
            work()
        except Exception as caught:
            error = caught
        self._finished.append((done, error))
        # The error's traceback references this frame, which would keep the job's buffers alive until the next garbage
        # collection.
        del error, work, done

    def _ask_to_deliver(self) -> None:
        """Schedule `deliver` on the event loop, from any thread."""
        try:
            self._post(partial(self.gate, self.deliver))
        except RuntimeError:
            pass  # The loop is closed: `close` delivers what is left.

    def deliver(self) -> None:
        """Run the `done` callbacks of the finished jobs. Must be called on the event loop."""
        finished = self._finished
        if self._is_halted:
            finished.clear()
        try:
            while finished:
                done, error = finished.popleft()
                self._unfinished -= 1
                done(error)
        except Exception:
            self._ask_to_deliver()  # the remaining jobs must not wait until another one finishes
            raise


def halt_threads(io: IoThread) -> None:
    """Halt `io` if it has real threads. A simulation decides itself what becomes of the jobs of a killed node."""
    if isinstance(io, _Threads):
        io.halt()


class ThreadIo(_Threads):
    """Runs all jobs on a single thread, which starts with the first job."""

    def __init__(self, name: str, post: Callable[[Callable[[], None]], object]) -> None:
        super().__init__(name, post)
        self._jobs: SimpleQueue[tuple[Work, Done] | None] = SimpleQueue()
        self._thread: threading.Thread | None = None

    def submit(self, work: Work, done: Done, lane: Hashable = None) -> None:
        if self._is_halted:
            return
        if self._thread is None:
            self._thread = _Worker(self._run, self._name)
            self._thread.start()
        self._unfinished += 1
        self._jobs.put((work, done))

    def _run(self) -> None:
        while (job := self._jobs.get()) is not None:
            self._do(*job)
            # Release the buffers of the finished job before waiting for the next one.
            del job
            self._ask_to_deliver()

    def drain(self) -> None:
        if self._thread is not None:
            drained = threading.Event()
            self.submit(drained.set, _nothing)
            drained.wait()
        self.deliver()

    def drain_lane(self, lane: Hashable) -> None:
        """Drain all jobs, because a single thread has no separate lanes."""
        self.drain()

    def close(self) -> None:
        thread, self._thread = self._thread, None
        if thread is not None:
            self._jobs.put(None)
            thread.join()
        self.deliver()

    def abandon(self) -> None:
        """Let the thread exit after its jobs, without waiting for it. No more jobs may be submitted."""
        self._jobs.put(None)


def _nothing(_: Exception | None) -> None:
    pass


class LanesIo(_Threads):
    """A thread pool for fsyncs. They run concurrently so that the file system can combine them into one commit.

    Threads are started on demand. Results are delivered in batches: one event loop callback delivers the results of all
    jobs that have finished by the time it runs.
    """

    def __init__(self, name: str, post: Callable[[Callable[[], None]], object], threads: int) -> None:
        super().__init__(name, post)
        self._threads_max = threads
        self._threads: list[threading.Thread] = []
        self._lanes: dict[Hashable, deque[tuple[Work, Done]]] = {}
        """The queued jobs of each non-empty lane. The first job may be running."""
        self._ready: SimpleQueue[tuple[Hashable] | None] = SimpleQueue()
        self._changed = threading.Condition()
        self._is_posted = False

    def submit(self, work: Work, done: Done, lane: Hashable = None) -> None:
        if self._is_halted:
            return
        self._unfinished += 1
        with self._changed:
            jobs = self._lanes.get(lane)
            if jobs is not None:
                jobs.append((work, done))
                return
            self._lanes[lane] = deque(((work, done),))
            if len(self._threads) < min(len(self._lanes), self._threads_max):
                name = f"{self._name}-{len(self._threads)}"
                thread = _Worker(self._run, name)
                self._threads.append(thread)
                thread.start()
        self._ready.put((lane,))

    def _run(self) -> None:
        while (ready := self._ready.get()) is not None:
            (lane,) = ready
            self._run_one(self._lanes[lane])
            with self._changed:
                if self._lanes[lane]:
                    self._ready.put(ready)
                else:
                    del self._lanes[lane]
                    self._changed.notify_all()
            if not self._is_posted:
                self._is_posted = True
                self._ask_to_deliver()

    def _run_one(self, jobs: deque[tuple[Work, Done]]) -> None:
        # Remove the job only after it has finished, so that `drain` delivers every result.
        self._do(*jobs[0])
        with self._changed:
            jobs.popleft()

    def deliver(self) -> None:
        """Run the `done` callbacks of the finished jobs. Must be called on the event loop."""
        self._is_posted = False
        super().deliver()

    def drain(self) -> None:
        with self._changed:
            self._changed.wait_for(lambda: not self._lanes)
        self.deliver()

    def drain_lane(self, lane: Hashable) -> None:
        with self._changed:
            self._changed.wait_for(lambda: lane not in self._lanes)
        self.deliver()

    def close(self) -> None:
        while self._lanes or self._finished:
            self.drain()  # `done` may have submitted another job
        threads, self._threads = self._threads, []
        for _ in threads:
            self._ready.put(None)
        for thread in threads:
            thread.join()
