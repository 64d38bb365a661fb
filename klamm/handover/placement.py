"""Chooses the new replicas of partitions. It has no I/O."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence

from klamm.kproto.request import TopicPartition


def place(
    assigned: Mapping[TopicPartition, Sequence[int]], racks: Mapping[int, str | None], replication_factor: int | None
) -> dict[TopicPartition, list[int]]:
    """Return new replica lists for the partitions that have a replica on a leaving broker.

    `racks` maps each staying broker to its rack. Replicas on these brokers do not move. Brokers for the moving replicas
    are chosen first to spread each partition over the racks, and then to balance each topic's replicas and leaders. If
    `replication_factor` is None, each partition keeps its number of replicas.
    """
    replicas, leaders = Counter[object](), Counter[object]()
    """The number of replicas and of leaders.

    Each counter has two kinds of keys: a broker id, and a (topic, broker id) pair.
    """

    def count(topic: str, chosen: Sequence[int]) -> None:
        replicas.update([*chosen, *((topic, node_id) for node_id in chosen)])
        leaders.update([chosen[0], (topic, chosen[0])])

    moving = {partition for partition, ids in assigned.items() if not racks.keys() >= set(ids)}
    for topic, index in assigned.keys() - moving:
        count(topic, assigned[topic, index])
    targets = {}
    for partition in sorted(moving):
        topic, _ = partition
        wanted = min(replication_factor or len(assigned[partition]), len(racks))
        chosen = [node_id for node_id in assigned[partition] if node_id in racks][:wanted]
        while len(chosen) < wanted:
            used = Counter(racks[node_id] for node_id in chosen)
            free = racks.keys() - chosen
            chosen.append(min((used[racks[one]], replicas[topic, one], replicas[one], one) for one in free)[-1])
        chosen.sort(key=lambda one: (leaders[topic, one], leaders[one], one))
        count(topic, chosen)
        targets[partition] = chosen
    return targets
