"""Replication throttles (KIP-73), which limit the bytes per second for configured replicas.

As in Kafka, the rate is measured over several sampling windows. Throttles delay only replicas that are catching up,
never in-sync ones.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Final

from klamm.server.quotas.rate import Rate

if TYPE_CHECKING:
    from klamm.runtime.clock import Clock

LEADER: Final = "leader.replication.throttled"
FOLLOWER: Final = "follower.replication.throttled"
"""The prefix of the follower-side throttle settings. `LEADER` is the prefix of the leader-side settings.

The broker setting is the prefix plus `.rate`, and the topic setting is the prefix plus `.replicas`.
"""


class ReplicationQuota:
    """A broker's leader-side or follower-side throttle.

    `throttled(topic)` returns the entries of a topic's `.replicas` setting: `partition:broker` pairs, or `*`.
    """

    def __init__(
        self,
        clock: Clock,
        node_id: int,
        throttled: Callable[[str], Iterable[str]],
        *,
        window_count: int = 11,
        window_ms: float = 1000,
    ) -> None:
        self.rate_max: float = float("inf")
        """The limit in bytes per second."""
        self._clock = clock
        self._node_id = str(node_id)
        self._throttled = throttled
        self._rate = Rate(window_count, window_ms)
        self._topics: dict[str, frozenset[str]] = {}

    def reconfigure(self, rate_max: float) -> None:
        """Set a new limit, and drop the cached topic settings."""
        self.rate_max = rate_max
        self._topics.clear()

    def is_throttled(self, topic: str, index: int) -> bool:
        """Return whether this broker's replica of the partition is throttled."""
        partitions = self._topics.get(topic)
        if partitions is None:
            partitions = self._topics[topic] = self._of_this_broker(topic)
        return str(index) in partitions or "*" in partitions

    def _of_this_broker(self, topic: str) -> frozenset[str]:
        indexes = set()
        for text in self._throttled(topic):
            index, _, broker = text.strip().partition(":")
            if index == "*" or broker == self._node_id:
                indexes.add(index)
        return frozenset(indexes)

    def record(self, size_bytes: int) -> None:
        """Add `size_bytes` of throttled replication traffic to the measured rate."""
        self._rate.add(self._clock.monotonic_ms(), size_bytes)

    def clear_usage(self) -> None:
        self._rate.clear()

    @property
    def rate(self) -> float:
        """The current rate in bytes per second."""
        return self._rate.per_second(self._clock.monotonic_ms())

    def is_exceeded(self) -> bool:
        return self.rate > self.rate_max
