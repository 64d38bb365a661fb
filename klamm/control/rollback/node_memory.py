"""Makes the nodes forget what clients have left in their memory. A reset needs this, because it restarts no node.

`tests/control/like_new/` finds such state: it repeats its requests after a reset, and compares the responses.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from klamm.control.call import ControlCall
    from klamm.control.declarations import KeptKind
    from klamm.control.node_context import NodeContext


async def clear_node_memory(call: ControlCall, keep: Collection[KeptKind]) -> None:
    async def attempt() -> None:
        await asyncio.gather(*(call.run_on(node, _clear, "settings" in keep) for node in call.available))

    await call.retry(attempt)


def _clear(context: NodeContext, keeps_settings: bool) -> None:
    broker = context.broker
    if not keeps_settings:
        broker.clear_log_levels()
    if broker.client_quotas is not None:
        broker.client_quotas.clear_usage()
    broker.listeners.end_throttling()
    if broker.lifecycle is None:  # the node is only a controller
        return
    for directory in broker.log_dirs.healthy:
        directory.end_delays()  # a test suite would otherwise keep a minute's worth of deleted records
    broker.replicas.clear_throttle_usage()
    broker.fetch_sessions.allow_eviction()
    broker.topics.forget_deletions()
    if broker.has_streams_topics:
        broker.streams_topics.forget_failures()
