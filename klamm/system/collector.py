"""Pauses and schedules Python's garbage collector for the whole process, and breaks the cycles of stored errors."""

from __future__ import annotations

import gc
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Final, TypeVar

if TYPE_CHECKING:
    from collections.abc import Callable

E = TypeVar("E", bound=BaseException)

_MANY_MODULES: Final = 50
PERIOD_MIN_S = 60.0
_PERIOD_MAX_S: Final = 3600.0
_PERIOD_FACTOR: Final = 10_000
"""A full collection stops the whole process, so one that finds nothing may take only 0.01 % of the time."""
_FEW_OBJECTS: Final = 1000


def without_frames(error: E) -> E:
    """Drop the tracebacks of an expected error and of its causes, and return the error.

    Call this for an error that is stored in a variable or a `Reply`. Its traceback refers to the frames that hold it,
    and that reference cycle would keep their requests and buffers alive. Errors other than klamm's own and OSError are
    bugs, and keep their tracebacks for the log.
    """
    if isinstance(error, OSError) or type(error).__module__.startswith("klamm."):
        each: BaseException | None = error
        while each is not None and each.__traceback__ is not None:
            each.__traceback__ = each.__context__ = None
            each = each.__cause__
    return error


def collect_fully() -> float:
    """Run a full collection, and return the seconds until the next one is due.

    Steady work creates no reference cycles, but a node that was restarted or restored is one, and so is any that a bug
    leaves. A small heap is collected every minute. A large one is collected less often, but at least once an hour, and
    again after a minute if it had garbage.
    """
    began_s = time.thread_time()
    has_garbage = gc.collect() > _FEW_OBJECTS
    period_s = 0.0 if has_garbage else min(_PERIOD_FACTOR * (time.thread_time() - began_s), _PERIOD_MAX_S)
    return max(period_s, PERIOD_MIN_S)


def return_free_memory() -> None:
    """Give freed memory back to the system. glibc would keep it in the heaps of threads that have ended."""
    if sys.platform != "linux":
        return
    with suppress(ImportError, AttributeError, OSError):  # musl has no such function, and needs none
        import ctypes

        ctypes.CDLL(None).malloc_trim(0)


def collect_periodically(call_later: Callable[[float, Callable[[], None]], object]) -> None:
    """Run full collections on a timer, in a process whose thresholds postpone them. `call_later` takes seconds."""

    def collect() -> None:
        call_later(collect_fully(), collect)

    call_later(PERIOD_MIN_S, collect)


@contextmanager
def collector_paused() -> Iterator[None]:
    """Disable garbage collection during a block that only creates long-lived objects, such as imports."""
    if was_enabled := gc.isenabled():  # another thread's pause can end at any moment, and must not be renewed
        gc.disable()
    try:
        yield
    finally:
        if was_enabled:
            gc.enable()


@contextmanager
def many_imports() -> Iterator[None]:
    """Keep the objects of the modules that a block imports out of the young generations.

    Pausing the collector only postpones its work: the next two collections would each examine all these objects, which
    takes about 8 % of the time of a process's first `Cluster()`. Full collections still examine them.
    """
    before = len(sys.modules)
    with collector_paused():
        yield
        # Unfreezing moves all objects to the oldest generation in O(1), including any that the program has frozen.
        if len(sys.modules) - before >= _MANY_MODULES and not gc.get_freeze_count():
            gc.freeze()
            gc.unfreeze()
