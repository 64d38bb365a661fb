"""The cluster at a glance."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from klamm.kproto.release import KAFKA_RELEASE
from klamm.system.addresses import address_text

if TYPE_CHECKING:
    from klamm.console.cluster import Cluster


def overview(cluster: Cluster, has_registry: bool) -> dict[str, Any]:
    broker, image = cluster.broker, cluster.image
    return {
        "cluster": broker.cluster_id,
        "broker": broker.node_id,
        "controller": broker.metadata.controller_id,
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
