"""Creates the event loop of a process, using uvloop if it is installed and otherwise asyncio's default loop."""

from __future__ import annotations

import asyncio

from klamm.log.segment.open_segments import OPENED
from klamm.system import real_time


def new_event_loop() -> asyncio.AbstractEventLoop:
    """Create an event loop whose timers follow real time, with uvloop if possible. Call this on the loop's thread."""
    try:
        import uvloop
    except ImportError:
        OPENED.may_map = False
        asyncio_loop = asyncio.new_event_loop()
        # By default asyncio reads `time.monotonic`, which a test can freeze, and fires timers early by up to that
        # clock's resolution.
        vars(asyncio_loop).update(time=real_time.monotonic, _clock_resolution=real_time.RESOLUTION_S)
        return asyncio_loop
    loop: asyncio.AbstractEventLoop = uvloop.new_event_loop()
    return loop
