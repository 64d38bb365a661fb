"""Makes sure that other replicas can take over from a broker that is about to be paused or isolated.

A broker that has come back needs up to a second to rejoin the ISRs. A test that fails one broker after another would
therefore have two replicas out at once, so the next failure waits for the previous broker.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.client.completeness import partition_names
from klamm.control.catching_up.isr import describe_behind, list_partitions
from klamm.control.catching_up.stalled_followers import placements_of
from klamm.control.errors import NotYet
from klamm.findings import Kind

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable

    from klamm.client.topics import Partition
    from klamm.control.call import ControlCall
    from klamm.faults.rules import Rule
    from klamm.kproto.request import TopicPartition


async def await_successors(call: ControlCall, node_id: int) -> set[TopicPartition]:
    """Wait for the returned brokers without which too few replicas would stay in sync.

    This takes at most half of the call's time, because the failover needs the rest. Returns the replicated partitions
    that the broker leads.
    """
    cluster, spare_ms = call.cluster, call.remaining_ms / 2

    async def attempt() -> set[TopicPartition]:
        if len(cluster.available_brokers) < 2 or not cluster.has_quorum():  # no ISR can grow
            return set()
        partitions = await call.run_on_any_broker(list_partitions, None)
        # Forget a broker that has caught up. If it falls behind later, the test may want that.
        cluster.returned &= {each for row in partitions.values() for each in row.replicas if each not in row.isr}
        joining = {key: ids for key, row in partitions.items() if (ids := _joining(call, row, node_id))}
        needed: dict[int, list[TopicPartition]] = {}
        for topic, row, min_isr in await call.run_on_any_broker(placements_of, set(joining)) if joining else ():
            staying = set(row.isr).difference([node_id], cluster.unavailable_ids)
            ids = joining[topic, row.index] - staying
            if is_worth_waiting(len(staying), len(ids), min_isr):
                for each in ids:
                    needed.setdefault(each, []).append((topic, row.index))
        if needed and call.remaining_ms > spare_ms:
            raise NotYet(describe_behind(needed, {}))
        if needed:
            call.add_finding(
                Kind.LOST_REPLICAS,
                f"node {node_id} leaves too few in-sync replicas, because {describe_behind(needed, {})} yet. "
                "Call wait with in_sync first, or pass a longer timeout",
            )
        return {key for key, row in partitions.items() if row.leader_id == node_id and len(row.replicas) > 1}

    return await call.retry(attempt)


def is_worth_waiting(staying_count: int, joining_count: int, min_isr: int) -> bool:
    """Return whether the joining replicas decide if a partition keeps a leader, or keeps accepting acks=all."""
    return staying_count == 0 < joining_count or staying_count < min_isr <= staying_count + joining_count


def _joining(call: ControlCall, partition: Partition, leaving_id: int) -> set[int]:
    """Return the returned brokers that are catching up unhindered, in a partition whose ISR has `leaving_id`."""
    cluster = call.cluster
    candidates = cluster.returned.intersection(partition.replicas).difference(partition.isr, partition.offline)
    if not candidates or leaving_id not in partition.isr:
        return set()
    unavailable = cluster.unavailable_ids
    if partition.leader_id < 0 or partition.leader_id in unavailable:
        return set()
    return {
        each
        for each in candidates.difference(unavailable)
        if not _is_hindered(cluster.fault_rules, each, partition.leader_id)
    }


def _is_hindered(active: Iterable[Rule], follower_id: int, leader_id: int) -> bool:
    """Return whether a rule may hold up a follower. Its topic does not matter, because one fetch has all topics."""
    for rule in active:
        from klamm.faults import rules

        if rule.followers is None or follower_id not in rule.followers or rule.do == rules.COUNT:
            continue
        outlasts_its_hit = rule.do in (rules.HOLD, rules.DROP, rules.DELAY, rules.THROTTLE)
        if (rule.nodes is None or leader_id in rule.nodes) and (outlasts_its_hit or not rule.is_used_up):
            return True
    return False


async def find_lost_leaders(call: ControlCall, node_id: int, led: Collection[TopicPartition]) -> None:
    """After a failover, name the partitions in `led` that no other replica has taken over."""
    if not led or not call.cluster.available_brokers:
        return
    partitions = await call.retry(lambda: call.run_on_any_broker(list_partitions, None))
    if lost := [key for key in led if key in partitions and partitions[key].leader_id < 0]:
        call.add_finding(
            Kind.LOST_REPLICAS,
            f"there is no leader for {partition_names(lost)} until node {node_id} is back, "
            "because no other replica was in sync",
        )
