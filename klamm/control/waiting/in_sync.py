"""`wait(in_sync=True)`, which waits until every replica is in its partition's ISR."""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.control.catching_up.barrier import catch_up
from klamm.control.catching_up.isr import describe_behind, list_partitions, replicas_behind
from klamm.control.errors import NotYet

if TYPE_CHECKING:
    from klamm.control import results
    from klamm.control.call import ControlCall


async def wait_until_in_sync(call: ControlCall, topic: str | None) -> results.InSync:
    """Wait for the replicas of one topic, or of all topics including the internal ones."""
    cluster = call.cluster

    async def attempt() -> results.InSync:
        views = await call.run_on_brokers(list_partitions, topic)
        states = {node_id: cluster.state_of(cluster.nodes[node_id]) for node_id in cluster.unavailable_ids}
        if behind := replicas_behind(views, states):
            raise NotYet(describe_behind(behind, states))
        return {"partitions": max(map(len, views))}

    await catch_up(call)
    return await call.retry(attempt)
