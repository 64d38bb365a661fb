"""Pauses client requests while `reset` or `restore` runs, so that clients see the control as a single step."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Collection
from typing import TYPE_CHECKING, Final

from klamm.control.node_context import per_engine
from klamm.server.network.injected_fault import faults_of

if TYPE_CHECKING:
    from klamm.control.call import ControlCall
    from klamm.control.node_context import NodeContext
    from klamm.runtime.steps import Work

_REASON: Final = "control"
_RELEASE_S: Final = 2.0
"""How long a control waits at its end for the nodes to resume the paused requests.

If a stalled node misses this timeout, the node still resumes its requests later.
"""


async def hold_requests(call: ControlCall, api_keys: Collection[int] | None) -> None:
    """On every broker, pause client requests of the APIs `api_keys`, and resume requests of all other APIs.

    If `api_keys` is None, requests of all APIs are paused.
    """
    await call.cluster.repeat("hold", _hold, api_keys)


@contextlib.asynccontextmanager
async def released_at_exit(call: ControlCall) -> AsyncIterator[None]:
    """Resume all paused client requests when the block exits, even if the control fails."""
    try:
        yield
    finally:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_RELEASE_S):
                await hold_requests(call, ())


@per_engine(lambda engine: engine.hold)
def _hold(context: NodeContext, api_keys: Collection[int] | None) -> Work[None]:
    """Pause client requests of the APIs `api_keys` in one broker, or of all APIs if `api_keys` is None.

    If `api_keys` is not None, the broker also stops refusing new transactions.
    """
    faults = faults_of(context.broker)
    pauses_nothing = api_keys is not None and len(api_keys) == 0
    if pauses_nothing:
        faults.admit_clients(_REASON)
    else:
        faults.hold_clients(_REASON, api_keys)
    if api_keys is not None and context.broker.has_transactions:
        context.broker.transactions.is_paused = False
    yield  # let the released requests run first
