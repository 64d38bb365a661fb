"""Computes the target assignment of a consumer group: which partitions each member will have."""

from __future__ import annotations

from collections.abc import Mapping, Set
from typing import Final

from klamm.coordinators.groups.assignors.group_spec import Assignment, GroupSpec, MemberSpec
from klamm.coordinators.groups.assignors.java_order import member_order, name_order
from klamm.coordinators.groups.assignors.known_assignors import ASSIGNORS
from klamm.coordinators.groups.consumer.consumer_group import ConsumerGroup
from klamm.coordinators.groups.consumer.consumer_member import ConsumerMember
from klamm.coordinators.groups.consumer.subscriptions import Subscriptions
from klamm.coordinators.groups.group_topics import GroupTopics
from klamm.tuples import NamedTuple

NO_PARTITIONS: Final[Assignment] = {}


class NewTargets(NamedTuple):
    """The result of `compute_targets`.

    `changed` holds the target assignments that have changed, by member id. `own` is the target assignment of the member
    that triggered the computation.
    """

    changed: Mapping[str, Assignment]
    own: Assignment


def compute_targets(
    group: ConsumerGroup, member: ConsumerMember, subscriptions: Subscriptions, assignor: str, topics: GroupTopics
) -> NewTargets:
    """Run the assignor for the whole group.

    `member` is the member that has just joined or changed. `subscriptions` must already include its new subscription.
    """
    replaced = group.static_member(member.instance_id)
    targets = dict(group.targets)
    members = dict(group.members)
    if replaced is not None and replaced.member_id != member.member_id:
        del members[replaced.member_id]
        targets[member.member_id] = targets.pop(replaced.member_id, {})
    added = () if member.member_id in members else (member.member_id,)
    order = member_order(list(members), added)
    members[member.member_id] = member
    topic_ids: dict[frozenset[str], Set[bytes]] = {}
    by_id = topics.image.topics.by_id
    counts: dict[bytes, int] = {}
    specs = {}
    for member_id in order:
        subscribed = members[member_id]
        names = subscriptions.topics_of(subscribed)
        ids = topic_ids.get(names)
        if ids is None:
            ids = topic_ids[names] = topics.ids(name_order(names)).keys()
            counts.update((topic_id, len(by_id[topic_id].partitions)) for topic_id in ids)
        target = _existing_partitions(targets.get(member_id, NO_PARTITIONS), counts)
        specs[member_id] = MemberSpec(ids, target, subscribed.instance_id)
    assignments = ASSIGNORS[assignor](GroupSpec(specs, counts, subscriptions.is_homogeneous))
    changed = {}
    for member_id in order:
        new, old = assignments.get(member_id, NO_PARTITIONS), targets.get(member_id)
        if new is not old and new != old:
            changed[member_id] = new
    return NewTargets(changed, assignments.get(member.member_id, {}))


def _existing_partitions(target: Assignment, counts: Mapping[bytes, int]) -> Assignment:
    """Leave out the partitions beyond a topic's count.

    A converted classic group can have them: it knows a topic by name, and that topic may have been created anew.
    """
    existing = target
    for topic_id, partitions in target.items():
        if topic_id in counts and partitions and max(partitions) >= counts[topic_id]:
            existing = {**existing, topic_id: {each for each in partitions if each < counts[topic_id]}}
            if not existing[topic_id]:
                del existing[topic_id]
    return existing
