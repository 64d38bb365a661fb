"""The "range" assignor: each member gets a contiguous partition range of every subscribed topic.

Topics that have the same partition count and the same subscribers are co-partitioned: a member gets the same partition
numbers in each of these topics.
"""

from __future__ import annotations

from klamm.coordinators.groups.assignors.group_spec import Assignment, GroupSpec


def assign_ranges(group: GroupSpec) -> dict[str, Assignment]:
    """Assign ranges to static members first, sorted by instance id, then to the others, sorted by member id.

    This order lets static members keep their ranges when they rejoin with a new member id.
    """
    members = group.members
    ranked_ids = sorted(members, key=lambda member_id: _rank(member_id, members[member_id].instance_id))
    subscribers: dict[bytes, list[str]] = {}
    for member_id in ranked_ids:
        for topic_id in members[member_id].topic_ids:
            subscribers.setdefault(topic_id, []).append(member_id)
    assignments: dict[str, dict[bytes, frozenset[int]]] = {member_id: {} for member_id in ranked_ids}
    for topic_id, member_ids in subscribers.items():
        quota, extra = divmod(group.partition_counts[topic_id], len(member_ids))
        start = 0
        for number, member_id in enumerate(member_ids):
            end = start + quota + (number < extra)
            if end == start:
                break
            assignments[member_id][topic_id] = frozenset(range(start, end))
            start = end
    return dict(assignments)


def _rank(member_id: str, instance_id: str | None) -> tuple[bool, bytes]:
    # Java compares UTF-16 units.
    name = member_id if instance_id is None else instance_id
    return instance_id is None, name.encode("utf-16-be", "surrogatepass")
