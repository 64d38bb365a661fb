"""The cluster at a glance."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from klamm.kproto.release import KAFKA_RELEASE
from klamm.metadata.raft.roles import Follower, Role
from klamm.system.addresses import address_text

if TYPE_CHECKING:
    from klamm.console.cluster import Cluster


def active_controller(cluster: Cluster) -> int:
    """Return the id of the active controller, or -1. A node remembers a dead leader until another one is elected."""
    metadata = cluster.broker.metadata
    state = metadata.log.raft.state
    is_in_contact = state.role is Role.LEADER or (isinstance(state, Follower) and state.has_fetched)
    return metadata.controller_id if is_in_contact else -1


def overview(cluster: Cluster, has_registry: bool) -> dict[str, Any]:
    broker, image = cluster.broker, cluster.image
    return {
        "cluster": broker.cluster_id,
        "broker": broker.node_id,
        "controller": active_controller(cluster),
        "kafka": KAFKA_RELEASE,
        "registry": has_registry,
        "time": broker.clock.time_ms(),
        "topics": len(image.topics.by_name),
        "partitions": image.topics.partition_count(),
        "brokers": [
            {
                "id": each.broker_id,
                "active": each.is_active,
                "rack": each.rack,
                "listeners": {name: address_text(end.host, end.port) for name, end in each.listeners.items()},
            }
            for each in image.cluster.brokers.values()
        ],
    }
