"""The event loop of a process: uvloop if it is installed, else asyncio's own."""

from __future__ import annotations

import asyncio

from klamm.log.segment.open_segments import OPENED
from klamm.system import real_time


def new_event_loop() -> asyncio.AbstractEventLoop:
    """A new uvloop if possible. Call it on the thread that runs the loop. Its timers keep the real time."""
    try:
        import uvloop
    except ImportError:
        OPENED.may_map = False
        own = asyncio.new_event_loop()
        # It would read `time.monotonic`, which a test can freeze, and run timers early by a step of that clock.
        vars(own).update(time=real_time.monotonic, _clock_resolution=real_time.RESOLUTION_S)
        return own
    loop: asyncio.AbstractEventLoop = uvloop.new_event_loop()
    return loop
