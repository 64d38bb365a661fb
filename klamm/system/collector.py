"""Pauses Python's garbage collector, which affects the whole process."""

from __future__ import annotations

import gc
from collections.abc import Iterator
from contextlib import contextmanager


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
