"""The runtime of one node: its two clocks, its scheduler, and its threads."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, TypeVar, cast
from weakref import WeakSet

from klamm.runtime.advances import Advances
from klamm.runtime.io_thread import IoThread, NewIo, ThreadIo, new_thread_io
from klamm.runtime.reply import Reply
from klamm.runtime.steps import Scheduler
from klamm.runtime.timers import Timers
from klamm.system.collector import without_frames

if TYPE_CHECKING:
    import asyncio

    from klamm.runtime.clock import Clock, Timer
    from klamm.runtime.network import Network
    from klamm.runtime.pause import Pause
    from klamm.runtime.sockets import Sockets, WatchedNetwork

R = TypeVar("R")


class Runtime:
    """Holds all of a node's pending work except network I/O. Use it only on the node's event loop.

    It has two clocks:

    - `clock` is real time. It is used for scheduler time slices, sockets, long polls, retries, commit timeouts and node
      liveness.
    - `kafka_clock` is the time in which Kafka's state ages: member sessions, transactions, share locks, retention and
      record timestamps. A test can move or stop `kafka_clock` while the cluster keeps running.
    """

    def __init__(
        self, clock: Clock, kafka_clock: Clock | None = None, new_io: NewIo = new_thread_io, *, can_pause: bool = False
    ) -> None:
        """Create the runtime. `kafka_clock` defaults to `clock`. Simulations pass a `new_io` without real threads.

        Only a runtime with `can_pause` can be paused and isolated. That adds a call to each of its timers.
        """
        self.pause: Pause | None = None
        self._sockets: Sockets | None = None
        if can_pause:
            from klamm.runtime import pause, sockets

            self.pause, self._sockets = pause.Pause(clock), sockets.Sockets()
            clock = pause.PausableClock(clock, self.pause)
            if kafka_clock is not None:
                kafka_clock = pause.PausableClock(kafka_clock, self.pause)
        self.clock = clock
        self._kafka_timers: Timers[_KafkaTimer, Callable[[], None]] = Timers(kafka_clock or clock, _call)
        self.kafka_clock = KafkaClock(kafka_clock or clock, self._kafka_timers)
        self.steps = Scheduler(clock)
        self._new_io = new_io
        self._all_threads: WeakSet[IoThread] = WeakSet()
        self._threads: dict[str, IoThread] = {}
        self._abandoned: set[str] = set()
        """The names of the threads that `close` does not wait for."""
        self._is_closed = False

    def in_thread(self, work: Callable[[], R], thread: str, *, may_hang: bool = False) -> Reply[R]:
        """Run `work` on the thread named `thread`. The reply resolves on the event loop, unless the node has stopped.

        Each thread runs its work in order. Use one thread name for each kind of work, so that a slow kind does not
        delay the others. Set `may_hang` if the work waits for another server and touches no node state; shutdown then
        does not wait for it.
        """
        reply: Reply[R] = Reply()
        results: list[R] = []

        def run() -> None:
            if not self._is_closed:
                results.append(work())

        def done(error: Exception | None) -> None:
            if not self._is_closed:
                reply.resolve(results[0] if error is None else without_frames(error))

        if self._is_closed:
            return reply
        if thread not in self._threads:
            self._threads[thread] = self.new_io(f"klamm-{thread}", 1)
        if may_hang:
            self._abandoned.add(thread)
        self._threads[thread].submit(run, done)
        return reply

    def new_io(self, name: str, threads: int) -> IoThread:
        """Create threads for disk I/O.

        The runtime does not close these threads, because their jobs must not be dropped. The caller has to drain and
        close them.
        """
        io = self._new_io(name, threads)
        if self.pause is not None:
            io.gate = self.pause.run
        self._all_threads.add(io)
        return io

    # -- pausing and isolating the node, for tests --

    def watched(self, network: Network) -> Network:
        """Return the network that the node must use in place of `network`, so that its sockets can be paused."""
        if self._sockets is None:
            return network
        from klamm.runtime import sockets

        return sockets.WatchedNetwork(network, self._sockets)

    def unwatched(self, network: Network) -> Network:
        """Return the network that was passed to `watched`."""
        return network if self._sockets is None else cast("WatchedNetwork", network).inner

    def begin_pause(self) -> None:
        """Hold the node's timers, the results of its threads, and its sockets' events."""
        assert self.pause is not None and self._sockets is not None
        self.steps.is_paused = True
        self.pause.begin()
        self._sockets.pause()

    def held_connections(self) -> tuple[set[asyncio.Transport], set[asyncio.Transport]]:
        """Return the connections of a paused node that have unread data, and those that are known to be closed."""
        assert self._sockets is not None
        return self._sockets.held_connections()

    def isolate(self) -> None:
        """Close the node's connections to other nodes, and fail new ones. Listeners refuse theirs by `is_isolated`."""
        assert self._sockets is not None
        self._sockets.isolate()

    @property
    def is_isolated(self) -> bool:
        return self._sockets is not None and self._sockets.is_isolated

    def end_disturbance(self) -> None:
        """End a pause or an isolation, if there is one."""
        if self.pause is not None and self._sockets is not None:
            self.steps.is_paused = False
            self._sockets.rejoin()
            self.pause.end()
            self._sockets.resume()

    def abort_pause(self) -> None:
        """Let a paused node run again so that it can halt, but serve nothing that has arrived during the pause."""
        if self.pause is not None and self._sockets is not None and self.pause.is_on:
            self._sockets.abort_paused()
            self.steps.is_paused = False
            self.pause.end()

    # -- the node's state --

    def idle(self) -> bool:
        """Return whether the node has nothing to do until a request arrives or time passes.

        It is not idle while a step is ready, a thread has work or an undelivered result, or a `kafka_clock` timer is
        due.
        """
        return self.steps.is_idle and all(io.is_idle for io in self._all_threads) and not self._kafka_timers.has_due()

    def close(self) -> None:
        """Drop all steps, `kafka_clock` timers and queued `in_thread` work, and wait for running work."""
        self._is_closed = True
        self.steps.close()
        if self.pause is not None:
            self.pause.steps.close()
        self._kafka_timers.close()
        for name, io in self._threads.items():
            if name in self._abandoned and isinstance(io, ThreadIo) and not io.is_idle:
                io.abandon()
            else:
                io.close()


class KafkaClock:
    """A clock that reads the time from `source`, and keeps its timers in a queue that the runtime can inspect."""

    def __init__(self, source: Clock, timers: Timers[_KafkaTimer, Callable[[], None]]) -> None:
        self.time_ms, self.monotonic_ms = source.time_ms, source.monotonic_ms
        self._timers = timers
        self.advances = Advances()

    def age_ms(self, time_ms: int) -> int:
        """Return the age of a timestamp that a broker has stored, including the time that the `advance` control has
        added to it.
        """
        age_ms = self.time_ms() - time_ms
        return age_ms + self.advances.added_ms(time_ms) if self.advances.times_ms else age_ms

    def call_soon(self, callback: Callable[[], None]) -> Timer:
        return self.call_later(0, callback)

    def call_later(self, delay_ms: float, callback: Callable[[], None]) -> Timer:
        timer = _KafkaTimer(self._timers)
        self._timers.set(timer, delay_ms, callback)
        return timer


class _KafkaTimer:
    __slots__ = ("_timers",)

    def __init__(self, timers: Timers[_KafkaTimer, Callable[[], None]]) -> None:
        self._timers = timers

    def cancel(self) -> None:
        self._timers.cancel(self)


def _call(_: _KafkaTimer, callback: Callable[[], None]) -> None:
    callback()
