"""The fetchers of a broker: up to `num.replica.fetchers` for each leader, created when needed."""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.coordinators.runtime.partitioner import java_hash
from klamm.server.replication.replica_fetcher import ReplicaFetcher

if TYPE_CHECKING:
    from klamm.server.replication.fetched_partition import Key
    from klamm.server.replication.followed_partition import FollowedPartition
    from klamm.server.replication.replica_fetcher import FetcherDependencies


class ReplicaFetchers:
    """Distributes followed partitions among fetchers."""

    def __init__(self, dependencies: FetcherDependencies, fetchers_per_leader: int) -> None:
        self._dependencies = dependencies
        self._per_leader = fetchers_per_leader
        self._fetchers: dict[tuple[int, int], ReplicaFetcher] = {}
        """The fetchers by (leader id, fetcher number)."""
        self._assigned: dict[Key, tuple[int, int]] = {}

    @property
    def requests(self) -> dict[str, int]:
        """The number of Fetch requests that each fetcher has sent, keyed by "leader id/fetcher number"."""
        return {f"{leader_id}/{number}": each.requests for (leader_id, number), each in self._fetchers.items()}

    def follow(self, partition: FollowedPartition) -> None:
        """Fetch `partition` from its current leader, and stop fetching it from any earlier leader."""
        key = partition.topic_id, partition.index
        number = (java_hash(partition.topic) * 31 + partition.index) % self._per_leader
        fetcher_id = partition.leader_id, number
        if self._assigned.get(key, fetcher_id) != fetcher_id:
            self.unfollow(key)
        fetcher = self._fetchers.get(fetcher_id)
        if fetcher is None:
            fetcher = self._fetchers[fetcher_id] = ReplicaFetcher(self._dependencies, *fetcher_id)
        self._assigned[key] = fetcher_id
        fetcher.add(partition)

    def resize(self, fetchers_per_leader: int) -> None:
        """Apply `num.replica.fetchers`.

        If the value has changed, all partitions are redistributed among the fetchers.
        """
        if fetchers_per_leader == self._per_leader:
            return
        followed = [partition for fetcher in self._fetchers.values() for partition in fetcher.followed]
        self.close()
        self._per_leader = fetchers_per_leader
        for partition in followed:
            self.follow(partition)

    def unfollow(self, key: Key) -> None:
        """Stop fetching a partition. A fetcher without partitions is closed."""
        fetcher_id = self._assigned.pop(key, None)
        if fetcher_id is None:
            return
        fetcher = self._fetchers[fetcher_id]
        fetcher.remove(key)
        if not len(fetcher):
            fetcher.close()
            del self._fetchers[fetcher_id]

    def close(self) -> None:
        for fetcher in self._fetchers.values():
            fetcher.close()
        self._fetchers.clear()
        self._assigned.clear()

    def __len__(self) -> int:
        return len(self._fetchers)
