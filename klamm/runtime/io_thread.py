"""Runs slow disk work: on one thread, on several threads with a lane for each log, or in the caller itself.

Jobs of one lane run in the order of their submission, and with one thread all jobs do. A job never touches the state of
a log: it gets copies as arguments, and returns its results on the event loop through `done`.
"""

from __future__ import annotations

import asyncio
import threading
from collections import deque
from collections.abc import Callable, Hashable
from queue import SimpleQueue
from typing import Protocol

Work = Callable[[], object]
Done = Callable[[Exception | None], None]


class IoThread(Protocol):
    """Runs the jobs of each lane in the order in which they were submitted."""

    @property
    def is_idle(self) -> bool:
        """Whether the `done` calls of all jobs have run."""
        ...

    def submit(self, work: Work, done: Done, lane: Hashable = None) -> None:
        """Run `work` off the event loop, then `done(error or None)` on it."""
        ...

    def drain(self) -> None:
        """Wait for the jobs submitted so far and run their `done` calls."""
        ...

    def drain_lane(self, lane: Hashable) -> None:
        """Wait for the jobs of one lane, and run the `done` calls of all finished jobs."""
        ...

    def close(self) -> None:
        """`drain`, and stop the thread; a later job starts another."""
        ...


NewIo = Callable[[str, int], IoThread]
"""Creates an `IoThread` for a node from (name, maximum of threads). Called on the node's event loop."""


def new_thread_io(name: str, threads: int) -> IoThread:
    """The `NewIo` of real threads, which report the end of jobs to the running event loop."""
    post = asyncio.get_running_loop().call_soon_threadsafe
    return ThreadIo(name, post) if threads == 1 else LanesIo(name, post, threads)


class InlineIo:
    """No thread: `submit` runs the job and its `done`. For simulations, tests and the disk in memory."""

    is_idle = True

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


class _Threads:
    """Delivers the results of threads to the event loop. `post` schedules a call there, from any thread."""

    def __init__(self, name: str, post: Callable[[Callable[[], None]], object]) -> None:
        self._name = name
        self._post = post
        self._finished: deque[tuple[Done, Exception | None]] = deque()
        self._unfinished = 0
        """The jobs whose `done` has not been called."""

    @property
    def is_idle(self) -> bool:
        return not self._unfinished

    def _do(self, work: Work, done: Done) -> None:
        """On a thread."""
        error: Exception | None = None
        try:
            work()
        except Exception as caught:
            error = caught
        self._finished.append((done, error))
        # The error's traceback has this frame, and would keep the buffers of a failed job until a garbage collection.
        del error, work, done

    def _ask_to_deliver(self) -> None:
        """Schedule `deliver` on the event loop, from any thread."""
        try:
            self._post(self.deliver)
        except RuntimeError:
            pass  # The loop is closed: `close` delivers what is left.

    def deliver(self) -> None:
        """Run the `done` calls of the finished jobs. On the event loop."""
        finished = self._finished
        try:
            while finished:
                done, error = finished.popleft()
                self._unfinished -= 1
                done(error)
        except Exception:
            self._ask_to_deliver()  # the remaining jobs must not wait until another one finishes
            raise


class ThreadIo(_Threads):
    """One thread, started with the first job."""

    def __init__(self, name: str, post: Callable[[Callable[[], None]], object]) -> None:
        super().__init__(name, post)
        self._jobs: SimpleQueue[tuple[Work, Done] | None] = SimpleQueue()
        self._thread: threading.Thread | None = None

    def submit(self, work: Work, done: Done, lane: Hashable = None) -> None:
        if self._thread is None:
            self._thread = threading.Thread(target=self._run, name=self._name, daemon=True)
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
        """The same as `drain`, as there is one thread."""
        self.drain()

    def close(self) -> None:
        thread, self._thread = self._thread, None
        if thread is not None:
            self._jobs.put(None)
            thread.join()
        self.deliver()

    def abandon(self) -> None:
        """Let the thread end after its jobs, without waiting for it. No job may follow."""
        self._jobs.put(None)


def _nothing(_: Exception | None) -> None:
    pass


class LanesIo(_Threads):
    """Several threads, for syncs: a file system combines concurrent syncs into one commit.

    Threads start when lanes need them. One `post` covers all jobs that finish before it runs.
    """

    def __init__(self, name: str, post: Callable[[Callable[[], None]], object], threads: int) -> None:
        super().__init__(name, post)
        self._threads_max = threads
        self._threads: list[threading.Thread] = []
        self._lanes: dict[Hashable, deque[tuple[Work, Done]]] = {}
        """The jobs of each lane with any; the first one may be running."""
        self._ready: SimpleQueue[tuple[Hashable] | None] = SimpleQueue()
        self._changed = threading.Condition()
        self._is_posted = False

    def submit(self, work: Work, done: Done, lane: Hashable = None) -> None:
        self._unfinished += 1
        with self._changed:
            jobs = self._lanes.get(lane)
            if jobs is not None:
                jobs.append((work, done))
                return
            self._lanes[lane] = deque(((work, done),))
            if len(self._threads) < min(len(self._lanes), self._threads_max):
                name = f"{self._name}-{len(self._threads)}"
                thread = threading.Thread(target=self._run, name=name, daemon=True)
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
        # The job is finished before its lane counts as empty, so that `drain` delivers every result.
        self._do(*jobs[0])
        with self._changed:
            jobs.popleft()

    def deliver(self) -> None:
        """Run the `done` calls of the finished jobs. On the event loop."""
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
