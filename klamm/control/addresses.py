"""Describes a cluster to a program that attaches to its control port."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from klamm.control.call import ControlledCluster


def describe_cluster(cluster: ControlledCluster, client_settings: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields of a ready file, and the client settings. By default these name only the brokers."""
    brokers = [node.serving for node in cluster.brokers]
    servers = ",".join(broker.address for broker in brokers)
    return {
        "bootstrap_servers": servers,
        "cluster_id": cluster.cluster_id,
        "nodes": [
            {
                "id": node_id,
                "pid": node.serving.pid if node.is_ready else None,
                "address": node.serving.address,
                "roles": node.serving.roles,
            }
            for node_id, node in cluster.nodes.items()
        ],
        **{name: ",".join(broker.urls[name] for broker in brokers) for name in brokers[0].urls},
        "client_config": {"bootstrap.servers": servers},
        "client_properties": {"bootstrap.servers": servers},
        **client_settings,
    }
