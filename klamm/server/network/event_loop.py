"""The event loop of a process: uvloop if it is installed, else asyncio's own."""

from __future__ import annotations

import asyncio

from klamm.log.segment.open_segments import OPENED


def new_event_loop() -> asyncio.AbstractEventLoop:
    """A new uvloop if possible."""
    try:
        import uvloop
    except ImportError:
        OPENED.may_map = False
        return asyncio.new_event_loop()
    loop: asyncio.AbstractEventLoop = uvloop.new_event_loop()
    return loop
