"""Selects a replica in the consumer's rack for it to read from (KIP-392, RackAwareReplicaSelector)."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from klamm.metadata.image.image import MetadataImage
    from klamm.server.replication.partition import Partition

NO_PREFERENCE = -1


def preferred_replica(
    image: MetadataImage | None, partition: Partition, rack_id: str, fetch_offset: int, listener_name: str
) -> int:
    """Return the broker in `rack_id` to read from, or NO_PREFERENCE to read from the leader.

    The leader is always chosen if it is in that rack. Otherwise the candidates are the in-sync replicas in the rack
    that have `fetch_offset`, and the one with the highest end offset is chosen.
    """
    replication = partition.replication
    if replication is None or image is None or not rack_id:
        return NO_PREFERENCE
    brokers = image.cluster.brokers
    leader = brokers.get(partition.leader_id)
    if leader is not None and leader.rack == rack_id:
        return NO_PREFERENCE
    best, best_rank = NO_PREFERENCE, (-1, float("-inf"))
    for replica_id, follower in replication.followers.items():
        broker = brokers.get(replica_id)
        if (
            broker is not None
            and not broker.fenced
            and broker.rack == rack_id
            and listener_name in broker.listeners
            and replica_id in replication.isr
            and follower.log_start_offset <= fetch_offset <= follower.log_end_offset
            and (rank := (follower.log_end_offset, follower.last_caught_up_ms)) > best_rank
        ):
            best, best_rank = replica_id, rank
    return best
