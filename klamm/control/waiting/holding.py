"""Keeps a check up for the time that its argument `during` gives."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

from klamm.control.errors import NotYet

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from klamm.control.call import ControlCall


async def hold(call: ControlCall, during_ms: int, check: Callable[[ControlCall], Awaitable[None]]) -> None:
    """Repeat `check` until it raises or the time is over. That time is added to the call's timeout."""
    call.extend(during_ms / 1000)
    holding = call.cluster.new_call(during_ms / 1000)

    async def attempt() -> None:
        await check(holding)
        raise NotYet("the time is not over")

    with contextlib.suppress(TimeoutError):
        await holding.retry(attempt)
