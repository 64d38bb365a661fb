"""The "uniform" assignor. It spreads the partitions evenly over the members, and moves as few partitions as
possible.
"""

from __future__ import annotations

from collections.abc import Mapping, Set
from itertools import islice

from klamm.coordinators.groups.assignors.group_spec import Assignment, GroupSpec
from klamm.coordinators.groups.assignors.java_order import copied_topic_order, partition_order, topic_order
from klamm.coordinators.groups.assignors.uneven_subscriptions import assign_unevenly


def assign_uniformly(group: GroupSpec) -> dict[str, Assignment]:
    """Compute a balanced assignment. Balance takes priority over stickiness."""
    if not group.members:
        return {}
    return _assign_evenly(group) if group.is_homogeneous else assign_unevenly(group)


def _assign_evenly(group: GroupSpec) -> dict[str, Assignment]:
    """Compute the assignment for a group whose members all subscribe to the same topics."""
    topic_ids = next(iter(group.members.values())).topic_ids
    if not topic_ids:
        return {}
    assigned: dict[bytes, list[Set[int]]] = {}
    for member in group.members.values():
        for topic_id, partitions in member.assignment.items():
            if topic_id in assigned:
                assigned[topic_id].append(partitions)
            else:
                assigned[topic_id] = [partitions]
    counts = {topic_id: group.partition_counts[topic_id] for topic_id in copied_topic_order(topic_ids)}
    unassigned = [
        (topic_id, partition)
        for topic_id, count in counts.items()
        for partition in sorted(set(range(count)).difference(*assigned.get(topic_id, ())))
    ]
    minimum, extra = divmod(sum(counts.values()), len(group.members))
    result: dict[str, Assignment] = {}
    missing: dict[str, int] = {}
    for number, (member_id, member) in enumerate(group.members.items()):
        has_extra = extra > 0
        quota, kept = _kept(member.assignment, topic_ids, minimum + has_extra, unassigned)
        result[member_id] = kept
        if quota and has_extra and len(group.members) - number > extra:
            # A later member may already have one more than the minimum, and can keep it.
            quota -= 1
            has_extra = False
        if quota:
            missing[member_id] = quota
        extra -= has_extra
    rest = iter(unassigned)
    for member_id, quota in missing.items():
        added: dict[bytes, set[int]] = {}
        for topic_id, partition in islice(rest, quota):
            added.setdefault(topic_id, set()).add(partition)
        result[member_id] = _with(result[member_id], added)
    return result


def _kept(
    assignment: Assignment, topic_ids: Set[bytes], quota: int, unassigned: list[tuple[bytes, int]]
) -> tuple[int, Assignment]:
    """Trim a member's assignment to at most `quota` partitions, and append the excess partitions to `unassigned`.

    Return how many partitions the member still needs to reach its quota, and the partitions that it keeps.
    """
    if len(assignment) == 1:
        # Fast path, which almost all members of a large group take.
        ((topic_id, partitions),) = assignment.items()
        if len(partitions) <= quota and topic_id in topic_ids:
            return quota - len(partitions), assignment
    kept: dict[bytes, Set[int]] = {}
    for topic_id in topic_order(assignment):
        partitions = assignment[topic_id]
        if topic_id not in topic_ids:
            continue
        if len(partitions) <= quota:
            kept[topic_id] = partitions
            quota -= len(partitions)
            continue
        ordered = partition_order(partitions)
        if quota:
            kept[topic_id] = set(ordered[:quota])
        unassigned += [(topic_id, partition) for partition in ordered[quota:]]
        quota = 0
    return quota, kept


def _with(kept: Assignment, added: Mapping[bytes, set[int]]) -> Assignment:
    """Return the union of a member's `kept` and `added` partitions. Topics that are only in `added` come first.

    This imitates Java, which prepends new keys to their hash bucket. The order decides which partitions the member
    loses in the next assignment.
    """
    if not kept and len(added) == 1:
        return added
    new = {topic_id: partitions for topic_id, partitions in reversed(list(added.items())) if topic_id not in kept}
    return {**new, **{topic_id: partitions | added.get(topic_id, frozenset()) for topic_id, partitions in kept.items()}}
