"""Detects callbacks that block an event loop for too long, and reports their location.

It measures the CPU time of the loop's thread in one callback, so other processes and threads do not count. Garbage
collection is excluded, because its cost depends on earlier tests. The result still depends on the machine, so tests
that use the watchdog are marked `soak`.
"""

from __future__ import annotations

import asyncio
import gc
import sys
import threading
import time
import traceback
from asyncio import events
from collections import Counter
from types import FrameType, TracebackType
from typing import Any
from unittest import mock

_OWN_FRAMES = (events.__file__, __file__)


class LoopHeld(AssertionError):
    """A callback has held the event loop for longer than the limit."""


class _Call:
    """A callback that is running. `excluded_s`: CPU time in it that is not its own."""

    __slots__ = ("began_s", "excluded_s", "gc_began_s", "places", "what")

    def __init__(self, what: object) -> None:
        self.what = what
        self.began_s = time.thread_time()
        self.excluded_s = self.gc_began_s = 0.0
        self.places: Counter[str] = Counter()


class LoopWatchdog:
    """A context manager: raises `LoopHeld` at its end if a callback within has used more than `limit_ms` of CPU time.

    It covers all of asyncio's own loops in the process, whatever their thread, and what an async test itself does
    between two awaits: prepare data before. `longest_ms` is the longest callback.
    """

    def __init__(self, limit_ms: float = 100) -> None:
        self.limit_ms = limit_ms
        self.longest_ms = 0.0
        self.held: list[str] = []
        self._running: dict[int, _Call] = {}
        self._is_over = threading.Event()
        self._sampler = threading.Thread(target=self._sample, name="loop-watchdog", daemon=True)

    def __enter__(self) -> LoopWatchdog:
        loop = events._get_running_loop()
        if loop is not None and not isinstance(loop, asyncio.BaseEventLoop):
            raise TypeError("only asyncio's own loop can be watched: @pytest.mark.asyncio(loop_factories=['asyncio'])")
        usual = events.Handle._run  # type: ignore[attr-defined]

        def run(handle: Any) -> None:
            self._end()  # the callback in which the watchdog was switched on
            self._running[threading.get_ident()] = _Call(handle)
            try:
                usual(handle)
            finally:
                self._end()

        self._patch = mock.patch.object(events.Handle, "_run", run)
        self._patch.start()
        gc.callbacks.append(self._on_gc)
        self._sampler.start()
        if loop is not None:
            self._running[threading.get_ident()] = _Call("the test itself")
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, _: TracebackType | None) -> None:
        self._end()
        self._patch.stop()
        gc.callbacks.remove(self._on_gc)
        self._is_over.set()
        self._sampler.join()
        if self.held and error is None:
            raise LoopHeld("\n".join(self.held))

    @property
    def has_place(self) -> bool:
        """Whether the sampler has seen where the callback of this thread is. It may have to wait for a processor."""
        call = self._running.get(threading.get_ident())
        return call is not None and bool(call.places)

    def _end(self) -> None:
        """The callback that runs in this thread, if there is one, has ended."""
        call = self._running.pop(threading.get_ident(), None)
        if call is None:
            return
        used_ms = (time.thread_time() - call.began_s - call.excluded_s) * 1000
        self.longest_ms = max(self.longest_ms, used_ms)
        if used_ms > self.limit_ms:
            place = call.places.most_common(1)[0][0] if call.places else f"  {call.what!r}\n"
            self.held.append(f"the event loop was held for {used_ms:.0f} ms of CPU time, mostly here:\n{place}")

    def _on_gc(self, phase: str, _: dict[str, int]) -> None:
        call = self._running.get(threading.get_ident())
        if call is None:
            return
        if phase == "start":
            call.gc_began_s = time.thread_time()
        elif call.gc_began_s:
            call.excluded_s += time.thread_time() - call.gc_began_s
            call.gc_began_s = 0.0

    def _sample(self) -> None:
        """Note where threads are whose callback runs for long; from another thread, between two of their bytecodes."""
        clocks: dict[int, int] = {}
        while not self._is_over.wait(self.limit_ms / 10_000):
            for thread_id, call in list(self._running.items()):
                clock = clocks.get(thread_id) or clocks.setdefault(thread_id, time.pthread_getcpuclockid(thread_id))
                if (time.clock_gettime(clock) - call.began_s) * 1000 > self.limit_ms / 5:
                    frame = sys._current_frames().get(thread_id)
                    if frame is not None and self._running.get(thread_id) is call:
                        call.places[_place(frame)] += 1


def _place(frame: FrameType) -> str:
    """The innermost calls, without those of asyncio."""
    stack = [row for row in traceback.extract_stack(frame) if row.filename not in _OWN_FRAMES]
    return "".join(traceback.format_list(stack[-8:]))
