"""The "simple" assignor of share groups. If there are more members than partitions, members share partitions.

All members get about the same number of partitions, and keep their current ones as far as balance allows. Partitions
and members are visited in the order of Kafka's hash tables, so that the result matches Kafka's.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from math import ceil
from typing import TypeAlias

from klamm.coordinators.groups.assignors.group_spec import Assignment, MemberSpec
from klamm.coordinators.groups.assignors.java_order import (
    computed_order,
    filled_order,
    partition_hash,
    partition_order,
    topic_order,
)

Key: TypeAlias = tuple[bytes, int]
"""Topic id and partition."""


def assign_shares(
    members: Mapping[str, MemberSpec], partitions: Mapping[bytes, Sequence[int]], is_homogeneous: bool
) -> dict[str, Assignment]:
    """Return each member's new assignment. `partitions` holds the assignable partitions by topic id.

    `members` must be in Kafka's order, as in a `GroupSpec`. As in Kafka, an assignment may contain a topic with no
    partitions.
    """
    specs = list(members.values())
    topics = list(dict.fromkeys(topic_id for member in specs for topic_id in member.topic_ids))
    if not topics:
        return {member_id: {} for member_id in members}
    owned = [{topic_id: set(indexes) for topic_id, indexes in member.assignment.items()} for member in specs]
    if is_homogeneous:
        for own in owned:
            for topic_id in own.keys() - set(topics):
                del own[topic_id]
        keys = [(topic_id, index) for topic_id in topics for index in partitions.get(topic_id, ())]
        _Sharing(keys, range(len(specs)), lambda key: partition_hash(*key)).balance(owned, topics)
    else:
        # Balance each topic separately. A topic that has lost all subscribers is left unchanged.
        for topic_id in topics:
            readers = [number for number, member in enumerate(specs) if topic_id in member.topic_ids]
            keys = [(topic_id, index) for index in partitions.get(topic_id, ())]
            _Sharing(keys, readers, _index_of).balance(owned, [topic_id])
    return dict(zip(members, owned, strict=True))


def _index_of(key: Key) -> int:
    _, index = key
    return index


class _Sharing:
    """Balances a set of partitions over the members that subscribe to them.

    Members are identified by their index in the group.
    """

    def __init__(self, keys: Sequence[Key], readers: Sequence[int], hash_of: Callable[[Key], int]) -> None:
        self._keys, self._readers, self._hash_of = keys, readers, hash_of
        self._sharers_max = -(-len(readers) // len(keys)) if keys else 0
        """The maximum number of members per partition."""
        quota = self._sharers_max * len(keys) / len(readers)
        self._quotas = {number: ceil(quota * (place + 1)) - ceil(quota * place) for place, number in enumerate(readers)}
        self._sharers: dict[Key, dict[int, None]] = {}
        self._held: dict[int, dict[Key, None]] = {}

    def balance(self, owned: Sequence[dict[bytes, set[int]]], topics: Sequence[bytes]) -> None:
        """Rebalance the partitions of `topics` by updating `owned` in place."""
        self._held = {number: {} for number in self._readers}
        for number, own in enumerate(owned):
            topic_ids = [topic_id for topic_id in own if topic_id in topics]
            for topic_id in topic_order(topic_ids) if len(topic_ids) > 1 else topic_ids:
                indexes = own[topic_id]
                for index in partition_order(indexes) if len(indexes) > 1 else indexes:
                    self._held.setdefault(number, {})[topic_id, index] = None
                    self._sharers.setdefault((topic_id, index), {})[number] = None
        self._revoke(owned)
        for key in self._keys:
            self._sharers.setdefault(key, {})
        self._assign(owned)

    def _revoke(self, owned: Sequence[dict[bytes, set[int]]]) -> None:
        """Revoke partitions from the members that are above their quota.

        Then, if a partition is still shared by too many members, revoke it from the surplus members.
        """
        for number, held in self._held.items():
            excess = len(held) - self._quotas.get(number, 0)
            if excess > 0:
                for key in filled_order(held, self._hash_of)[:excess]:
                    self._take(owned, number, key)
        for key, sharers in self._sharers.items():
            excess = len(sharers) - self._sharers_max
            if excess > 0:
                for number in filled_order(sharers, int)[:excess]:
                    self._take(owned, number, key)

    def _take(self, owned: Sequence[dict[bytes, set[int]]], number: int, key: Key) -> None:
        del self._held[number][key]
        del self._sharers[key][number]
        topic_id, index = key
        owned[number][topic_id].discard(index)

    def _assign(self, owned: Sequence[dict[bytes, set[int]]]) -> None:
        """Assign partitions that have too few members, round-robin, to members below their quota."""
        waiting = [number for number in self._readers if len(self._held[number]) < self._quotas[number]]
        turn, has_given = 0, False
        for key in computed_order(self._sharers, self._hash_of, len(self._keys)):
            missing = self._sharers_max - len(self._sharers[key])
            while missing > 0 and waiting:
                if turn == len(waiting):
                    if not has_given:
                        break  # every waiting member already has this partition
                    turn, has_given = 0, False
                number = waiting[turn]
                turn += 1
                if number in self._sharers[key]:
                    continue
                topic_id, index = key
                owned[number].setdefault(topic_id, set()).add(index)
                self._held[number][key] = None
                missing, has_given = missing - 1, True
                if len(self._held[number]) >= self._quotas[number]:
                    turn -= 1
                    del waiting[turn]
