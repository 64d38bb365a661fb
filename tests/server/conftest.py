"""Runs this folder's async tests on both asyncio's loop and uvloop, because the server must work on both."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping

from klamm.server.network.event_loop import new_event_loop


def pytest_asyncio_loop_factories() -> Mapping[str, Callable[[], asyncio.AbstractEventLoop]]:
    return {"asyncio": asyncio.new_event_loop, "fastest": new_event_loop}
