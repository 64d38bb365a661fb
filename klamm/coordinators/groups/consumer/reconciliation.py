"""Moves a member towards its target assignment: it first revokes partitions, then takes those that are free."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence, Set

from klamm.coordinators.groups.assignors.group_spec import Assignment
from klamm.coordinators.groups.consumer.consumer_member import (
    NOTHING,
    ConsumerMember,
    MemberState,
    Owned,
    OwnedTopic,
    owns_any,
)
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.tuples import NamedTuple


class TargetAssignment(NamedTuple):
    """A member's target assignment, and the group epoch for which it was computed."""

    epoch: int
    assignment: Assignment


def reconciled(
    member: ConsumerMember,
    target: TargetAssignment,
    topic_ids: Set[bytes],
    owned: Sequence[OwnedTopic] | None,
    is_taken: Callable[[bytes, int], bool],
    has_new_topics: bool,
) -> ConsumerMember:
    """Return the member's next state, or the unchanged member if it cannot make progress.

    - `topic_ids` are the topics that the member subscribes to.
    - `owned` are the partitions that the member reports as owned.
    - `is_taken` returns whether any member owns a partition.
    - `has_new_topics` is true if this request changed the member's subscription.

    Raises FENCED_MEMBER_EPOCH if the member's state is unknown because a newer release wrote it.
    """
    match member.state:
        case MemberState.STABLE if member.epoch == target.epoch:
            return _without_unsubscribed(member, topic_ids, owned) if has_new_topics else member
        case MemberState.UNREVOKED if owns_any(owned, member.revoking):
            return _without_unsubscribed(member, topic_ids, owned) if has_new_topics else member
        case MemberState.UNKNOWN if owned is None or owned:
            raise KafkaError(
                errors.FENCED_MEMBER_EPOCH,
                "The consumer group member is in a unknown state. The member must abandon all its partitions and "
                "rejoin.",
            )
    return _next(member, target, topic_ids, owned, is_taken)


def _next(
    member: ConsumerMember,
    target: TargetAssignment,
    topic_ids: Set[bytes],
    owned: Sequence[OwnedTopic] | None,
    is_taken: Callable[[bytes, int], bool],
) -> ConsumerMember:
    kept: dict[bytes, dict[int, int]] = {}
    revoked: dict[bytes, dict[int, int]] = {}
    added: dict[bytes, list[int]] = {}
    waits = False
    for topic_id in dict.fromkeys((*target.assignment, *member.assigned)):
        wanted = target.assignment.get(topic_id, frozenset()) if topic_id in topic_ids else frozenset()
        had = member.assigned.get(topic_id, {})
        _put(kept, topic_id, {partition: epoch for partition, epoch in had.items() if partition in wanted})
        _put(revoked, topic_id, {partition: epoch for partition, epoch in had.items() if partition not in wanted})
        for partition in sorted(wanted - had.keys()):
            if is_taken(topic_id, partition) and partition not in member.revoking.get(topic_id, ()):
                waits = True
            else:
                added.setdefault(topic_id, []).append(partition)
    if revoked and owns_any(owned, revoked):
        epoch = target.epoch if member.state == MemberState.UNKNOWN else member.epoch
        return member.moved_to(epoch, MemberState.UNREVOKED, kept, revoked)
    for topic_id, partitions in added.items():
        kept.setdefault(topic_id, {}).update(dict.fromkeys(partitions, target.epoch))
    return member.moved_to(target.epoch, MemberState.UNRELEASED if waits else MemberState.STABLE, kept)


def _put(table: dict[bytes, dict[int, int]], topic_id: bytes, partitions: dict[int, int]) -> None:
    if partitions:
        table[topic_id] = partitions


def _without_unsubscribed(
    member: ConsumerMember, topic_ids: Set[bytes], owned: Sequence[OwnedTopic] | None
) -> ConsumerMember:
    """Revoke the partitions of unsubscribed topics without waiting for a new target assignment."""
    dropped = {topic_id: epochs for topic_id, epochs in member.assigned.items() if topic_id not in topic_ids}
    if not dropped:
        return member
    kept: Owned = {topic_id: epochs for topic_id, epochs in member.assigned.items() if topic_id in topic_ids} or NOTHING
    revoking: Mapping[bytes, Mapping[int, int]] = {
        **member.revoking,
        **{topic_id: {**member.revoking.get(topic_id, {}), **epochs} for topic_id, epochs in dropped.items()},
    }
    if owns_any(owned, revoking):
        return member.moved_to(member.epoch, MemberState.UNREVOKED, kept, revoking)
    return member._replace(previous_epoch=member.epoch, assigned=kept)
