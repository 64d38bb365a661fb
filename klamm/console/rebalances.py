"""The history of group events (joins, leaves, rebalances) across all brokers."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any
from urllib.parse import urlencode

from klamm.client.groups import assigned_partitions
from klamm.console.errors import with_warnings
from klamm.console.groups import Assigned, by_topic
from klamm.console.peers import left_out

if TYPE_CHECKING:
    from klamm.console.cluster import Cluster
    from klamm.console.parameters import Parameters
    from klamm.console.peers import Peers
    from klamm.coordinators.groups.group_events import GroupEvent
    from klamm.runtime.steps import Work

Json = dict[str, Any]


class Rebalances:
    def __init__(self, cluster: Cluster, peers: Peers) -> None:
        self._cluster, self._peers = cluster, peers

    def page(self, parameters: Parameters) -> Work[Json]:
        """List the latest events of one group or of all groups, oldest first."""
        group, limit = parameters.text("group", ""), parameters.number("limit", 500, 1, 2000)
        events = self._cluster.broker.groups.events
        rows = [self.row(event) for event in events.after(parameters.number("after", 0), group or None)]
        warnings = []
        if not parameters.flag("local"):
            others = yield from self._peers.ask("/api/rebalances", urlencode({"group": group, "limit": limit}))
            warnings = left_out(self._cluster.broker, others, "rebalances")
            for other in others.values():
                rows += other["events"]
            rows.sort(key=lambda row: row["time"])
        result = {"events": rows[-limit:], "last": events.last, "broker": self._cluster.broker.node_id}
        return with_warnings(result, warnings)

    def row(self, event: GroupEvent) -> Json:
        return {
            "number": event.number,
            "broker": self._cluster.broker.node_id,
            "time": event.time_ms,
            "group": event.group_id,
            "kind": event.kind,
            "text": event.text,
            "member": event.member_id,
            "client": event.client_id,
            "epoch": event.epoch,
            "holders": [
                {"member": holder.member_id, "client": holder.client_id, "assigned": self._assigned(holder.assigned)}
                for holder in event.holders
            ],
        }

    def _assigned(self, assigned: Any) -> Assigned:
        if isinstance(assigned, bytes):
            return by_topic(assigned_partitions(assigned))
        if not isinstance(assigned, Mapping):
            return {}
        names = self._cluster.image.topics.by_id
        return {names[key].name: sorted(indexes) for key, indexes in assigned.items() if key in names}
