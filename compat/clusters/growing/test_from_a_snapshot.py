"""A cluster of three nodes takes a fourth one, which must fetch a metadata snapshot, while clients write."""

from __future__ import annotations

import time
from pathlib import Path

from compat.chaos.load import SETTINGS, TOPIC, ClusterLoad
from compat.harness.klamm_cluster import KlammCluster, new_broker
from compat.harness.waiting import wait_until
from klamm.client import topics
from klamm.client.blocking import Client
from klamm.client.cluster import describe_cluster

METADATA = "__cluster_metadata-0"


def snapshots(log_dir: Path) -> set[str]:
    """Return the names of the snapshots, without that of the formatting."""
    return {path.name for path in (log_dir / METADATA).glob("*.checkpoint") if int(path.name[:20])}


def test_a_fourth_node_joins_under_load(tmp_path: Path) -> None:
    # A new node gets a snapshot as soon as the leader has one. The default interval is one hour.
    settings = {**SETTINGS, "metadata.log.max.snapshot.interval.ms": "1000", "broker.session.timeout.ms": "9000"}
    with (
        KlammCluster(3, settings, tmp_path / "cluster") as cluster,
        Client(cluster.bootstrap.split(","), time) as client,
    ):
        load = ClusterLoad(cluster, 400)
        load.start()
        quorum = ",".join(node.quorum_address for node in cluster.controllers)
        fourth = new_broker(4, tmp_path / "fourth", quorum, SETTINGS)
        try:
            wait_until(lambda: all(snapshots(cluster.data_dir(each)) for each in cluster.nodes), "snapshots")
            load.await_load()
            fourth.start()
            # With the default interval, the fourth node has written none itself.
            assert snapshots(fourth.data_dir) & snapshots(
                cluster.data_dir(client.run(describe_cluster()).quorum.leader_id)
            )

            assert client.run(topics.reassign({(TOPIC, 0): [4, 1, 2]})) == {}

            def is_replica() -> bool:
                moved = next(
                    one for one in client.run(describe_cluster()).partitions if (one.topic, one.index) == (TOPIC, 0)
                )
                return moved.replicas == [4, 1, 2] and not moved.is_under_replicated

            wait_until(is_replica, "a replica in sync on the fourth node")
            load.await_load()
        finally:
            try:
                totals = load.finish()
            finally:
                fourth.kill()
    assert load.violations == []
    assert totals["acknowledged"] == totals["sent"] > 0
