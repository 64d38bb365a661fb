"""Pauses Python's garbage collector, which affects the whole process."""

from __future__ import annotations

import gc
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

_MANY_MODULES: Final = 50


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
