"""The "uniform" assignor for groups whose members subscribe to different topics.

Members keep their current partitions, and unassigned partitions go to the topic's least loaded subscribers. Then
partitions move from the most to the least loaded subscribers, topic by topic, until the balance stops improving.
"""

from __future__ import annotations

from collections.abc import Iterable
from heapq import heapify, heappop, heapreplace
from typing import Final

from klamm.coordinators.groups.assignors.group_spec import Assignment, GroupSpec

ROUNDS_MAX: Final = 16
"""The maximum number of balancing rounds, as in Kafka.

Without a limit, partly overlapping subscriptions could need many rounds.
"""
_NOBODY: Final = -1


def assign_unevenly(group: GroupSpec) -> dict[str, Assignment]:
    builder = _Builder(group)
    if not builder.subscribers:
        return {}
    builder.assign_free_partitions()
    builder.balance()
    return builder.result()


class _Builder:
    """An assignment under construction. Members are identified by their index in the group.

    `_owners` maps each topic id to a list with the owner of each partition.
    """

    def __init__(self, group: GroupSpec) -> None:
        self._group = group
        self._loads = [0] * len(group.members)
        self.subscribers: dict[bytes, list[int]] = {}
        for number, member in enumerate(group.members.values()):
            for topic_id in member.topic_ids:
                self.subscribers.setdefault(topic_id, []).append(number)
        self._owners = {topic_id: [_NOBODY] * group.partition_counts[topic_id] for topic_id in self.subscribers}
        for number, member in enumerate(group.members.values()):
            for topic_id, partitions in member.assignment.items():
                if topic_id in member.topic_ids:
                    self._loads[number] += len(partitions)
                    for partition in partitions:
                        self._owners[topic_id][partition] = number

    def _sorted(self, topic_ids: Iterable[bytes]) -> list[bytes]:
        """Sort topics by their number of partitions per subscriber, highest first.

        On a tie, the topic with fewer subscribers comes first.
        """

        def rank(topic_id: bytes) -> tuple[float, int, int, int]:
            count = len(self.subscribers[topic_id])
            # Java compares the halves of ids as signed numbers.
            high, low = (int.from_bytes(half, "big", signed=True) for half in (topic_id[:8], topic_id[8:]))
            return -self._group.partition_counts[topic_id] / count, count, high, low

        return sorted(topic_ids, key=rank)

    def assign_free_partitions(self) -> None:
        free = {
            topic_id: [p for p, n in enumerate(owners) if n == _NOBODY] for topic_id, owners in self._owners.items()
        }
        for topic_id in self._sorted(topic_id for topic_id, partitions in free.items() if partitions):
            takers = self._least_loaded_first(topic_id)
            for partition in free[topic_id]:
                load, rank, number = takers[0]
                heapreplace(takers, (load + 1, rank, number))
                self._assign(topic_id, partition, number)

    def balance(self) -> None:
        topic_ids = self._sorted(topic_id for topic_id, numbers in self.subscribers.items() if len(numbers) > 1)
        last_changed: bytes | None = None
        for _ in range(ROUNDS_MAX):
            for topic_id in topic_ids:
                if topic_id == last_changed:
                    return  # a full round has moved nothing
                if self._balance_topic(topic_id) or last_changed is None:
                    last_changed = topic_id

    def _balance_topic(self, topic_id: bytes) -> bool:
        """Move partitions from the most to the least loaded subscribers. Return whether any moved."""
        owned: dict[int, list[int]] = {}
        for partition, owner in enumerate(self._owners[topic_id]):
            owned.setdefault(owner, []).append(partition)
        takers = self._least_loaded_first(topic_id)
        # Loads and ranks are negated, so that the heap's first entry is the most loaded member.
        givers = [(-load, -rank, number) for load, rank, number in takers if number in owned]
        heapify(givers)
        has_moved = False
        while givers:
            minus_load, minus_rank, giver = givers[0]
            taker_load, taker_rank, taker = takers[0]
            if -minus_load - taker_load <= 1:
                break
            if not owned[giver]:
                heappop(givers)
                continue
            heapreplace(givers, (minus_load + 1, minus_rank, giver))
            heapreplace(takers, (taker_load + 1, taker_rank, taker))
            self._assign(topic_id, owned[giver].pop(), taker)
            has_moved = True
        return has_moved

    def _least_loaded_first(self, topic_id: bytes) -> list[tuple[int, int, int]]:
        """Return the topic's subscribers as a heap of (load, tie-breaking rank, member index)."""
        loads = sorted((self._loads[number], number) for number in self.subscribers[topic_id])
        return [(load, rank, number) for rank, (load, number) in enumerate(loads)]

    def _assign(self, topic_id: bytes, partition: int, number: int) -> None:
        owners = self._owners[topic_id]
        if owners[partition] != _NOBODY:
            self._loads[owners[partition]] -= 1
        owners[partition] = number
        self._loads[number] += 1

    def result(self) -> dict[str, Assignment]:
        member_ids = list(self._group.members)
        assignments: dict[str, dict[bytes, set[int]]] = {member_id: {} for member_id in member_ids}
        for topic_id, owners in self._owners.items():
            for partition, number in enumerate(owners):
                assignments[member_ids[number]].setdefault(topic_id, set()).add(partition)
        return dict(assignments)
