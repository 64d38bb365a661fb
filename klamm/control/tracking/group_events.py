"""Collects the groups' events from all brokers. A broker has them only in memory, so they are saved before it stops."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from klamm.control import results
    from klamm.control.call import ControlCall, ControlledCluster
    from klamm.control.controlled_nodes import ControlledNode
    from klamm.control.node_context import NodeContext

_SAVED_MAX: Final = 10_000


class SavedEvents:
    """The events of the brokers that have been stopped or killed."""

    def __init__(self) -> None:
        self.rows: deque[results.GroupEvent] = deque(maxlen=_SAVED_MAX)
        self.is_cut = False

    async def forget(self, call: ControlCall) -> None:
        self.rows.clear()
        self.is_cut = False


async def save_events(cluster: ControlledCluster, node: ControlledNode) -> None:
    """Save the events of a broker that is about to stop, until the next reset."""
    saved = cluster.singleton(SavedEvents)
    cluster.on_reset["events"] = saved.forget
    saved.rows += await node.call(_events, [None])
    saved.is_cut |= len(saved.rows) == _SAVED_MAX or await node.call(_is_full, ())


async def group_events(cluster: ControlledCluster, group_id: str | None) -> list[results.GroupEvent]:
    """Return the events of one group, or of all groups, oldest first."""
    rows = [row for row in cluster.singleton(SavedEvents).rows if group_id in (None, row["group"])]
    for of_broker in await cluster.run_even_if_paused(_events, group_id):
        rows += of_broker
    return sorted(rows, key=lambda row: row["time"])


async def has_dropped_events(cluster: ControlledCluster) -> bool:
    """Return whether a buffer of events is full, so that its oldest ones are gone."""
    return cluster.singleton(SavedEvents).is_cut or any(await cluster.run_even_if_paused(_is_full))


def _is_full(context: NodeContext) -> bool:
    return context.broker.has_groups and context.broker.groups.events.is_full


def _events(context: NodeContext, group_id: str | None) -> list[results.GroupEvent]:
    if not context.broker.has_groups:
        return []
    return [
        {
            "time": event.time_ms,
            "group": event.group_id,
            "kind": event.kind,
            "text": event.text,
            "member_id": event.member_id,
            "client_id": event.client_id,
            "epoch": event.epoch,
        }
        for event in context.broker.groups.events.after(0, group_id)
    ]
